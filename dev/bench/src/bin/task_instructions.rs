//! The tasks whose instructions and round trips `cargo xtask instructions` counts.
//!
//! `task_instructions NAME COUNT SLOTS` has a worker run a backlog of so many tasks on PostgreSQL within the function `counted`, and
//! prints the number of statements that it has sent for each. The file uses only what the last release has too, so that it can be
//! copied into a checkout of that. `dev/bench/instructions-released.txt` has its counts.

use std::error::Error;
use std::future::ready;
use std::hint::black_box;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use quark_actors::host::Options;
use quark_actors::steps::step;
use quark_actors::tasks::{Task, WithTasks as _};
use quark_actors::{Beside, Silo};
use quark_testbed::Postgres;
use tokio::sync::Notify;

type Result<T> = std::result::Result<T, Box<dyn Error>>;

static LEFT: AtomicUsize = AtomicUsize::new(0);
static ALL_HAVE_RUN: Notify = Notify::const_new();

fn note_run() {
    if LEFT.fetch_sub(1, Ordering::Relaxed) == 1 {
        ALL_HAVE_RUN.notify_one();
    }
}

async fn empty(_: Beside<()>, _: u64) -> quark_core::Result<()> {
    note_run();
    Ok(())
}

async fn five_steps(job: Beside<()>, mut value: u64) -> quark_core::Result<u64> {
    for number in 0..5 {
        value = step(&job, format!("step {number}"), move || ready(Ok(value + number))).await?;
    }
    note_run();
    Ok(value)
}

async fn worker(server: &Postgres, slots: usize) -> Result<Silo> {
    let silo = Silo::builder("a").membership("memory://instructions".parse()?).storage(server.url());
    let tasks = [Task::new("task", empty), Task::new("workflow", five_steps)];
    Ok(silo.tasks_with(Options::default(), slots, tasks).start().await?)
}

/// callgrind finds this function by its name and counts instructions while it runs.
#[inline(never)]
fn counted<T>(work: impl FnOnce() -> T) -> T {
    black_box(work())
}

fn main() -> Result<()> {
    let words: Vec<String> = std::env::args().skip(1).collect();
    let [name, count, slots] = &words[..] else { return Err("needs NAME COUNT SLOTS".into()) };
    let (count, slots): (usize, usize) = (count.parse()?, slots.parse()?);
    let server = Postgres::start("shared_preload_libraries = pg_stat_statements")?;
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    // It creates the schema.
    let silo = runtime.block_on(worker(&server, slots))?;

    LEFT.store(count, Ordering::Relaxed);
    server.sql("CREATE EXTENSION pg_stat_statements")?;
    server.sql(&format!(
        "SELECT count(quark.start_task('{name}', jsonb_build_array(n))) FROM generate_series(1, {count}) n"
    ))?;
    server.sql("SELECT pg_stat_statements_reset()")?;
    counted(|| runtime.block_on(ALL_HAVE_RUN.notified()));
    let statements: f64 = server.sql("SELECT sum(calls) FROM pg_stat_statements")?.trim().parse()?;

    let _ = runtime.block_on(silo.stop(Duration::from_secs(60)));
    let done: usize = server.sql("SELECT count(*) FROM quark.jobs WHERE status = 'done'")?.trim().parse()?;
    assert_eq!(done, count, "the tasks that are done");
    println!("{}", statements / count as f64);
    Ok(())
}
