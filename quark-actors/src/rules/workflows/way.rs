//! The way of one run through its journal. No I/O, clocks or locks.
//!
//! 1. **A run is expected to come to each stored step.** Those that it has not come to when it ends or is suspended are *skipped*.
//! 2. **A branch that is cancelled need not get as far as before.** Nobody knows which steps belong to it, so a cancellation excuses
//!    all that are stored by then. So does an error in a host that may drop a branch for it before that has begun.
//! 3. **A cancellation counts only if the code around the step goes on.** One that follows from a failure, or leads to one, must not
//!    hold up the next attempt.

use std::collections::{BTreeMap, BTreeSet};
use std::thread::ThreadId;
use std::time::Duration;

use tokio::time::Instant;

use super::entries::{Entries, Mark};
use super::open_steps::Level;
use super::path::StepPath;

/// The real time that the code of a run may need to get from one stored step to the next.
pub(crate) const CATCHING_UP: Duration = Duration::from_secs(2);
/// How often a run looks whether its parallel branches have come to their stored steps.
pub(crate) const LOOK: Duration = Duration::from_millis(2);

/// A step that the job's code has cancelled.
pub(crate) struct Cancellation {
    /// Where the step has begun.
    pub(crate) level: Level,
    pub(crate) path: StepPath,
    pub(crate) mark: Mark,
    pub(crate) open_for: Duration,
}

/// How far the job's own code has come in one run.
#[derive(Clone, Copy)]
pub(crate) struct ReplayPosition {
    steps_begun: u64,
    has_stored_steps_ahead: bool,
    has_diverged: bool,
}

impl ReplayPosition {
    /// Leaves out inner steps, because a replay does not come to those of a step that has ended.
    pub(crate) fn steps_begun(self) -> u64 {
        self.steps_begun
    }

    /// Returns true if the code here has run before the code at which an earlier run had begun so many steps, or is that code again.
    pub(crate) fn repeats_code_before(self, steps_begun: u64) -> bool {
        !self.has_diverged
            && (self.steps_begun < steps_begun
                || self.steps_begun == steps_begun && self.has_stored_steps_ahead)
    }
}

#[derive(Default)]
pub(super) struct Way {
    /// The number of steps that the job's own code has begun.
    outermost: u64,
    /// The numbers of the open steps whose outcomes an earlier run has stored.
    replayed: BTreeSet<u64>,
    /// The stored steps that the run has not come to.
    ahead: BTreeSet<StepPath>,
    /// The number of stored steps that it has come to.
    passed: usize,
    /// Those that are yet to be stored.
    cancelled: Vec<Cancellation>,
    /// The steps whose failures the job's code has got since it last began a new step.
    failures: Vec<StepPath>,
    /// For new steps, those that have preceded them. They are yet to be stored as handled.
    handled: BTreeMap<StepPath, Vec<StepPath>>,
    /// The names of the steps whose failures the job's code has named as the causes of its own.
    causes: Vec<String>,
    /// The run has come to a step.
    has_begun: bool,
    /// It has come to one that no earlier run has stored.
    has_diverged: bool,
    /// The first thread that has blocked in one of its steps.
    thread: Option<ThreadId>,
    /// Another one has done so too.
    has_branches: bool,
    /// It has let a step run in the past on purpose, so the steps behind that are not skipped while it waits there.
    catches_up: bool,
    /// The number of stored steps that it had passed at a look, and when that was first seen.
    looked: Option<(usize, Instant)>,
    /// The run comes to no further step.
    is_over: bool,
}

impl Way {
    pub(super) fn expect(&mut self, entries: &Entries) {
        self.ahead = entries.on_the_way().cloned().collect();
    }

    pub(super) fn reach(&mut self, path: &StepPath, is_stored: bool) {
        self.ahead.remove(path);
        self.passed += usize::from(is_stored);
        self.outermost += u64::from(path.depth() == 1);
        self.has_diverged |= !is_stored && path.depth() > 0 && !self.is_repeated(path);
        // The job itself is no step.
        self.has_begun |= path.depth() > 0;
        self.is_over = false;
        if !is_stored && !self.failures.is_empty() {
            self.handled.insert(path.clone(), std::mem::take(&mut self.failures));
        }
    }

    pub(super) fn set_catching_up(&mut self, catches_up: bool) {
        self.catches_up = catches_up;
    }

    pub(super) fn block(&mut self, thread: ThreadId) {
        self.has_branches |= *self.thread.get_or_insert(thread) != thread;
    }

    pub(super) fn has_branches(&self) -> bool {
        self.has_branches
    }

    /// Returns true while the code of the job, or of this step, is on its way to a stored step. After a new one, nobody knows that.
    pub(super) fn is_repeated(&self, outer: &StepPath) -> bool {
        !self.has_diverged && self.ahead.range(outer..).next().is_some_and(|first| outer.contains(first))
    }

    pub(super) fn replay_outcome(&mut self, step: u64) {
        self.replayed.insert(step);
    }

    pub(super) fn end_step(&mut self, step: u64) {
        self.replayed.remove(&step);
    }

    /// Returns true while a stored outcome is on its way to the job's code.
    pub(super) fn is_giving_outcome(&self) -> bool {
        !self.replayed.is_empty()
    }

    pub(super) fn position(&self) -> ReplayPosition {
        let has_stored_steps_ahead = !self.ahead.is_empty() || !self.replayed.is_empty();
        ReplayPosition {
            steps_begun: self.outermost,
            has_stored_steps_ahead,
            has_diverged: self.has_diverged,
        }
    }

    pub(super) fn give_failure(&mut self, path: StepPath) {
        self.failures.push(path);
    }

    pub(super) fn take_handled(&mut self, step: &StepPath) -> Vec<StepPath> {
        self.handled.remove(step).unwrap_or_default()
    }

    pub(super) fn name_cause(&mut self, step: String) {
        self.causes.push(step);
    }

    pub(super) fn is_cause(&self, step: &StepPath) -> bool {
        self.causes.contains(&step.to_string())
    }

    /// Expects none of the steps within this one any more.
    pub(super) fn excuse(&mut self, outer: &StepPath) {
        let within = self.ahead.range(outer..).take_while(|path| outer.contains(path));
        for path in within.cloned().collect::<Vec<_>>() {
            self.ahead.remove(&path);
        }
    }

    /// Expects none of the steps any more that were stored before the outcome of this one.
    pub(super) fn excuse_before(&mut self, entries: &Entries, step: &StepPath) {
        if !self.ahead.is_empty() {
            entries.before_end_of(step).for_each(|path| _ = self.ahead.remove(path));
        }
    }

    pub(super) fn has_begun(&self) -> bool {
        self.has_begun
    }

    pub(super) fn cancel(&mut self, cancellation: Cancellation) {
        self.ahead.clear();
        self.cancelled.push(cancellation);
    }

    pub(super) fn end(&mut self) {
        self.is_over = !self.catches_up;
    }

    /// Returns false once looks have shown that it passes no more stored steps.
    pub(super) fn is_replaying(&mut self, now: Instant) -> bool {
        self.looked.take_if(|(passed, _)| *passed != self.passed);
        now < self.looked.get_or_insert((self.passed, now)).1 + CATCHING_UP
    }

    pub(super) fn ahead(&self) -> impl Iterator<Item = &StepPath> {
        self.ahead.iter()
    }

    pub(super) fn is_ahead(&self, step: &StepPath) -> bool {
        self.ahead.contains(step)
    }

    pub(super) fn skipped(&self) -> impl Iterator<Item = &StepPath> {
        self.ahead.iter().take_while(|_| self.is_over)
    }

    pub(super) fn passed(&self) -> usize {
        self.passed
    }

    pub(super) fn cancelled(&self) -> &[Cancellation] {
        &self.cancelled
    }

    pub(super) fn forget_cancelled(&mut self) {
        self.cancelled.clear();
    }
}
