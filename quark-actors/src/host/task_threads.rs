//! Knows which task each of a worker's threads runs, and which threads are lost. A thread cannot be interrupted, so one that hangs
//! outlives its task.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, Weak};

use quark_core::Text;

use crate::rules::runs::code::JobCode;
use crate::rules::runs::{JobRun, Run};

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
    /// The value of `next` at the last question of [`TaskThreads::are_quiet_until`].
    asked_at: u64,
    /// Called when the next code begins.
    on_next: Option<Box<dyn FnOnce() + Send>>,
}

/// The code of a task, or of one of its steps, that needs a thread.
pub struct Occupant {
    task: Text,
    id: Text,
    run: Weak<JobRun>,
    code: Arc<JobCode>,
    _call: Option<Arc<()>>,
}

impl Occupant {
    pub(super) fn new(task: Text, id: Text, run: &Arc<JobRun>) -> Self {
        Self { task, id, run: Arc::downgrade(run), code: run.code().clone(), _call: None }
    }

    /// Says that the code is a function which runs to its end, even if its task is interrupted.
    #[must_use]
    pub fn of_call(self) -> Self {
        Self { _call: Some(self.code.call_on_thread()), ..self }
    }

    /// Returns true if the thread hangs, and its run has ended without it. That of a withdrawn run only waits for a process.
    fn is_lost(&self) -> bool {
        self.run.upgrade().is_none_or(|run| run.is_given_up() && !run.read(Run::was_withdrawn))
            && self.code.hang().is_some()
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
    pub fn run<T>(&self, occupant: Occupant, code: impl FnOnce() -> T) -> T {
        /// Frees the thread also if the code panics.
        struct Occupied<'a>(&'a TaskThreads, u64);
        impl Drop for Occupied<'_> {
            fn drop(&mut self) {
                self.0.busy().occupants.remove(&self.1);
            }
        }
        let number = {
            let mut busy = self.busy();
            let number = busy.next;
            busy.next += 1;
            busy.occupants.insert(number, occupant);
            busy.on_next.take().into_iter().for_each(|tell| tell());
            number
        };
        let _occupied = Occupied(self, number);
        code()
    }

    /// Returns true if no code has run since the last such question. `tell` is then called when the next begins.
    pub(super) fn are_quiet_until(&self, tell: impl FnOnce() + Send + 'static) -> bool {
        let busy = &mut *self.busy();
        let is_quiet =
            std::mem::replace(&mut busy.asked_at, busy.next) == busy.next && busy.occupants.is_empty();
        if is_quiet {
            busy.on_next = Some(Box::new(tell));
        }
        is_quiet
    }

    /// Returns true if some threads run code, and all of that was given up.
    pub(super) fn are_all_given_up(&self) -> bool {
        let busy = self.busy();
        !busy.occupants.is_empty() && busy.occupants.values().all(|one| one.code.is_given_up())
    }

    /// Returns the name of the task for each thread whose code was given up.
    pub(super) fn given_up(&self) -> Vec<String> {
        let busy = self.busy();
        busy.occupants.values().filter(|one| one.code.is_given_up()).map(|one| one.task.to_string()).collect()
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
        busy.occupants.len() >= self.most && busy.occupants.values().all(Occupant::is_lost)
    }

    /// Returns the id and the code of each run of a task whose thread is lost.
    pub(crate) fn lost(&self, task: &Text) -> Vec<(Text, Arc<JobCode>)> {
        let busy = self.busy();
        let lost = busy.occupants.values().filter(|one| one.task == *task && one.is_lost());
        lost.map(|one| (one.id.clone(), one.code.clone())).collect()
    }
}
