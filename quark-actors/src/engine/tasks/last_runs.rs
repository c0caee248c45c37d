//! Lets the running tasks of a stopping silo finish. This is the first part of a stop in every language, in which all else goes on.
//!
//! 1. **No task begins any more, and a workflow leaves before its next step.** The claims say so, because a kill is no crash from
//!    then on.
//! 2. **Only a drain limits the wait.** At its end, the code is told to stop, and has its grace.
//! 3. **A commit that is under way is waited for** even then, because its rows would otherwise be written twice.
//! 4. **Code that was told to stop earlier holds nothing up here**, so a thread that hangs cannot keep its worker alive.

use std::sync::Arc;
use std::time::Duration;

use quark_core::Caller;
use tokio::time::{Instant, sleep};

use super::worker::{claimed_tasks, running_tasks};
use crate::engine::executor::task_log::{TASK, TaskLog};
use crate::rules::runs::{JobRun, State};

const LOOK: Duration = Duration::from_millis(5);
/// When the log first warns of the tasks that a stop waits for, and how often it repeats that.
const WARNINGS: (Duration, Duration) = (Duration::from_secs(5), Duration::from_secs(60));

/// Returns when no task runs any more. The slots are closed already.
pub(crate) async fn finish(caller: &Caller, limit: Option<Instant>) {
    let (mut told, mut warn_at) = (Told::default(), Instant::now() + WARNINGS.0);
    if let Some(what) = awaited(caller, limit) {
        tracing::info!(target: TASK, "stopping; waiting {what}");
    }
    loop {
        let mut tasks = unfinished(caller);
        tasks.iter().filter(|task| told.is_new(task)).for_each(|task| {
            task.note_stop();
            task.hand_over();
        });
        tasks.retain(|task| !task.is_cancelled());
        if tasks.is_empty() {
            return;
        }
        if limit.is_some_and(|limit| limit <= Instant::now()) {
            return cut_off(caller).await;
        }
        if warn_at <= Instant::now() {
            warn_at += WARNINGS.1;
            awaited(caller, limit)
                .inspect(|what| tracing::warn!(target: TASK, "stopping; still waiting {what}"));
        }
        sleep(LOOK).await;
    }
}

/// The supervisor of each run gives its code up when the grace is over.
async fn cut_off(caller: &Caller) {
    let mut told = Told::default();
    while let tasks @ [_, ..] = &unfinished(caller)[..] {
        for task in tasks.iter().filter(|task| !task.code().is_committing() && told.is_new(task)) {
            TaskLog::of(task).inspect(TaskLog::cut_off);
            task.end_drain();
        }
        sleep(LOOK).await;
    }
}

/// Returns true while a task of the silo waits for the answer to its COMMIT. Not a stable interface.
#[must_use]
pub fn is_committing(caller: &Caller) -> bool {
    claimed_tasks(caller).iter().any(|task| task.code().is_committing())
}

fn unfinished(caller: &Caller) -> Vec<Arc<JobRun>> {
    let mut tasks = claimed_tasks(caller);
    tasks.retain(|task| {
        task.read(|run| matches!(run.state(), State::Queued | State::Running | State::Stopping))
    });
    tasks
}

/// Names the running tasks, and the time that they have left.
fn awaited(caller: &Caller, limit: Option<Instant>) -> Option<String> {
    let named = |(name, count): (String, usize)| if count == 1 { name } else { format!("{name} ({count})") };
    let names = Vec::from_iter(running_tasks(caller).into_iter().map(named));
    let tenths =
        |limit: Instant| (limit.saturating_duration_since(Instant::now()).as_secs_f64() * 10.0).round();
    let time = limit.map(|limit| format!("up to {} s ", tenths(limit) / 10.0)).unwrap_or_default();
    (!names.is_empty()).then(|| format!("{time}for {}", names.join(", ")))
}

/// The runs that have been told something. A claim that was under way may bring another.
#[derive(Default)]
struct Told(std::collections::BTreeMap<usize, Arc<JobRun>>);

impl Told {
    fn is_new(&mut self, task: &Arc<JobRun>) -> bool {
        self.0.insert(Arc::as_ptr(task).addr(), task.clone()).is_none()
    }
}
