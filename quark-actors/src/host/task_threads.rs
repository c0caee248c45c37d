//! Knows which task each of a worker's threads runs, and which threads are lost. A thread cannot be interrupted, so one that hangs
//! outlives its task.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, Weak};
use std::time::Duration;

use quark_core::Text;
use tokio::time::{Instant, timeout};

use crate::inspect::Insight;
use crate::operation::{Delivery, SLOW_END};

/// A host that takes longer to name a line is itself stuck.
const LINE_LIMIT: Duration = Duration::from_secs(1);

/// The threads that all tasks of a silo share. Not a stable interface.
#[derive(Clone)]
pub struct TaskThreads {
    most: usize,
    busy: Arc<Mutex<Busy>>,
}

#[derive(Default)]
struct Busy {
    next: u64,
    occupants: BTreeMap<u64, Occupant>,
}

/// The code of a task, or of one of its steps, that needs a thread.
pub struct Occupant {
    task: Text,
    id: Text,
    run: Weak<Delivery>,
    /// When its cancellation was noticed.
    cancelled: Option<Instant>,
    /// Where it was found; empty if the host could not tell.
    line: Option<String>,
}

impl Occupant {
    pub(super) fn new(task: Text, id: Text, run: &Arc<Delivery>) -> Self {
        Self { task, id, run: Arc::downgrade(run), cancelled: None, line: None }
    }

    fn is_lost(&self) -> bool {
        self.cancelled.is_some_and(|since| since.elapsed() >= SLOW_END)
    }

    fn is_given_up(&self) -> bool {
        self.is_lost() && self.run.upgrade().is_none_or(|run| run.is_given_up())
    }
}

impl TaskThreads {
    /// `most` is the number of threads that the host will start.
    #[must_use]
    pub fn new(most: usize) -> Self {
        Self { most, busy: Arc::default() }
    }

    fn busy(&self) -> MutexGuard<'_, Busy> {
        self.busy.lock().expect("no panic while locked")
    }

    /// Runs the code of an occupant on this thread.
    pub fn run(&self, occupant: Occupant, code: impl FnOnce()) {
        let number = {
            let mut busy = self.busy();
            let number = busy.next;
            busy.next += 1;
            busy.occupants.insert(number, occupant);
            number
        };
        code();
        self.busy().occupants.remove(&number);
    }

    /// Returns true if a thread runs the code of a task that was cancelled, or has ended.
    #[must_use]
    pub fn outlive_a_task(&self) -> bool {
        self.busy().occupants.values().any(|one| one.run.upgrade().is_none_or(|run| run.is_cancelled()))
    }

    /// Returns true if tasks that were given up hold all threads, so that no other will ever run.
    #[must_use]
    pub fn are_used_up(&self) -> bool {
        let busy = self.busy();
        busy.occupants.len() >= self.most && busy.occupants.values().all(Occupant::is_given_up)
    }

    /// Looks at the threads of one task. Returns the problem for the silo's health.
    pub(crate) async fn check(&self, task: &Text, insight: Option<&dyn Insight>) -> Option<String> {
        let (mut count, mut first) = (0, None);
        for (number, one) in self.busy().occupants.iter_mut().filter(|(_, one)| one.task == *task) {
            if one.run.upgrade().is_none_or(|run| run.is_cancelled()) {
                one.cancelled.get_or_insert_with(Instant::now);
            }
            if one.is_lost() {
                count += 1;
                first = first.or_else(|| Some((*number, one.id.clone(), one.line.clone())));
            }
        }
        let (number, id, line) = first?;
        let line = match line {
            Some(line) => line,
            None => line_of(&id, insight).await.unwrap_or_default(),
        };
        self.busy().occupants.entry(number).and_modify(|one| one.line = Some(line.clone()));
        let threads = if count == 1 {
            "its thread still runs".to_owned()
        } else {
            format!("{count} of its threads still run")
        };
        let place = if line.is_empty() { line } else { format!(", at {line}") };
        Some(format!("the task {task} was cancelled or has timed out, but {threads}{place}"))
    }
}

async fn line_of(id: &str, insight: Option<&dyn Insight>) -> Option<String> {
    let stacks = timeout(LINE_LIMIT, insight?.stacks(id)).await.ok()?;
    stacks.into_iter().next()?.frames.pop()
}
