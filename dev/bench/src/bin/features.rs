//! The program in Rust for `cargo xtask bench --features`, on the store in `QUARK_STORAGE`.
//!
//! `features work` runs the tasks that `dev/bench/features/program.py` describes. `features call` answers the lines of `Native` in
//! `callers.py`.

use std::future::ready;
use std::process::ExitCode;
use std::time::Duration;

use futures_util::future::try_join_all;
use quark_actors::jobs::{Jobs, Starting};
use quark_actors::messages::{Addressee as _, InOperation as _, Letter, Retry};
use quark_actors::steps::{Limit, call_step, child_step, next_signal, race, sleep, step};
use quark_actors::tasks::{Task, Worker};
use quark_actors::{Beside, Refusal, Result, Turn, WithActors as _, actor, storage};
use serde_json::{Value, json};

type Job = Beside<()>;
type Failure = Box<dyn std::error::Error>;

#[derive(Debug, Refusal, serde::Serialize, serde::Deserialize)]
struct Declined {}

struct Counter;

#[actor(state = u64)]
impl Counter {
    async fn add(&self, state: &mut Turn<u64>, amount: u64) -> u64 {
        **state += amount;
        **state
    }
}

fn same(number: u64) -> impl FnMut() -> std::future::Ready<Result<u64>> {
    move || ready(Ok(number))
}

fn child(job: &Job, number: u64) -> impl Future<Output = Result<u64>> + use<> {
    child_step(job, format!("child {number}"), Letter::task("empty", (number,))).into_future()
}

/// Defines a task that returns its argument after this block.
macro_rules! task {
    ($name:literal, |$job:ident, $number:ident| $body:block) => {
        Task::new($name, async |$job: Job, $number: u64| -> Result<u64> {
            $body;
            Ok($number)
        })
    };
}

fn work() -> ExitCode {
    let pause = Duration::from_millis(10);
    let tasks = [
        task!("empty", |_job, number| {}),
        task!("flaky", |job, number| {
            if job.operation().is_some_and(|operation| operation.attempt == 1) {
                return Err("the service is down".into());
            }
        })
        .retry_policy(Retry::new().pauses(pause, pause)),
        task!("reporting", |job, count| {
            (0..count).try_for_each(|done| job.report(&json!({"done": done, "total": count})))?;
        }),
        task!("steps", |job, count| {
            for number in 0..count {
                step(&job, format!("step {number}"), same(number)).await?;
            }
        }),
        task!("side_by_side", |job, count| {
            try_join_all((0..count).map(|n| step(&job, format!("step {n}"), same(n)).into_future())).await?;
        }),
        task!("fan_out", |job, count| {
            try_join_all((0..count).map(|number| child(&job, number))).await?;
        }),
        task!("chain", |job, count| {
            for number in 0..count {
                child(&job, number).await?;
            }
        }),
        task!("napping", |job, number| { sleep(&job, "nap", Duration::from_millis(100)).await? }),
        task!("payments", |job, count| {
            for number in 0..count {
                next_signal::<bool, _>(&job, format!("payment {number}"), "payment", None).await?;
            }
        }),
        Task::new("saga", async |job: Job, count: u64| -> Result<()> {
            for number in 0..count {
                let undo = |result: u64| Letter::task("empty", (result,));
                step(&job, format!("step {number}"), same(number)).undo(undo).await?;
            }
            Err(Declined {}.into())
        }),
        task!("races", |job, count| {
            for number in 0..count {
                let deadline = sleep(&job, "deadline", Duration::from_secs(3600));
                let work = step(&job, "work", same(number));
                race(&job, format!("race {number}")).branch(work, drop).branch(deadline, drop).await?;
            }
        }),
        task!("limited", |job, number| {
            step(&job, "work", same(number)).limit(Limit::new("shared").at_once(4)).await?;
        }),
        task!("within_quota", |job, number| {
            let quota = Limit::new("quota").rate(100_000, Duration::from_secs(60));
            step(&job, "work", same(number)).limit(quota.key((number % 50).to_string())).await?;
        }),
        task!("on_actor", |job, count| {
            for number in 0..count {
                let letter = Counter::to(format!("of {count}")).add(1);
                call_step::<u64, _>(&job, format!("add {number}"), letter).await?;
            }
        }),
    ];
    Worker::new(tasks).with(|silo| silo.actor(|_| Counter)).run()
}

async fn answer(jobs: &Jobs, request: &Value) -> std::result::Result<Value, Failure> {
    let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
    let seconds = |value: &Value| Duration::from_secs(value.as_u64().unwrap_or_default());
    let job = || text(&request[1]).parse().map(|id| jobs.job(id));
    Ok(match text(&request[0]).as_str() {
        "start" => {
            let (mut letter, mut key) = (Letter::task(text(&request[1]), (&request[2],)), None);
            for (option, value) in request[3].as_object().into_iter().flatten() {
                match option.as_str() {
                    "id" => letter = letter.id(text(value)),
                    "delay" => letter = letter.delay(seconds(value)),
                    "expires" => letter = letter.expires(seconds(value)),
                    "priority" => letter = letter.priority(serde_json::from_value(value.clone())?),
                    "fairness_key" => letter = letter.fairness_key(text(value)),
                    "context" => letter = letter.context("request", text(&value["request"])),
                    "if_exists" => letter = letter.if_exists(text(value).parse()?),
                    "idempotency_key" => key = Some(text(value)),
                    other => return Err(format!("there is no option {other:?}").into()),
                }
            }
            let start = key.into_iter().fold(jobs.start(letter), Starting::idempotency_key);
            start.await?.id().to_string().into()
        }
        "signal" => {
            jobs.signal_task(&text(&request[1]), &text(&request[2]), &text(&request[3]), true).await?.into()
        }
        "result" => job()?.result(None).await?,
        "status" => job()?.status().await?.as_str().into(),
        _ => job()?.cancel().await.map(|()| Value::Null)?,
    })
}

#[tokio::main(flavor = "current_thread")]
async fn call() -> std::result::Result<(), Failure> {
    let jobs = Jobs::in_store(&storage::open(&std::env::var("QUARK_STORAGE")?.parse()?, "quark")?);
    for line in std::io::stdin().lines() {
        println!("{}", answer(&jobs, &serde_json::from_str(&line?)?).await?);
    }
    Ok(())
}

fn main() -> std::result::Result<ExitCode, Failure> {
    match std::env::args().nth(1).as_deref() {
        Some("work") => Ok(work()),
        Some("call") => call().map(|()| ExitCode::SUCCESS),
        _ => Err("the argument is `work` or `call`".into()),
    }
}
