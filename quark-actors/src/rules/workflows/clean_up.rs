//! What a job may still do after a cancellation or its timeout. No I/O, clocks or locks.
//!
//! 1. **A job that was left within its code is replayed first.** It passes what it has passed before, and halts at anything else.
//!    If it does not get to its newest step, it has no clean-up, which would be that of a block that the job has left long ago.
//! 2. **Then the clean-up begins, and the job's regular steps fail with `CANCELLED`.**
//! 3. **Steps of the clean-up run, but do not wait.** A host may say which those are. Otherwise they are the steps that begin once
//!    the code has learned of the cancellation.

use std::collections::{BTreeSet, HashSet};
use std::thread::ThreadId;
use std::time::{Duration, SystemTime};

use super::entries::{Entry, EntryKind};
use super::path::StepPath;

/// How far the times of two runs may disagree about the end of a sleep.
const DRIFT: Duration = Duration::from_millis(100);

#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Phase {
    #[default]
    None,
    Replaying,
    /// The host is being interrupted. That comes first, so that it does not hit what the error of a step has set off.
    Opening,
    Running,
}

#[derive(Default)]
pub(super) struct CleanUp {
    pub(super) phase: Phase,
    /// The outermost steps that belong to it.
    steps: BTreeSet<StepPath>,
    /// The threads that have learned of the cancellation.
    told: HashSet<ThreadId>,
    /// The code knows of it from its own question, and has got no error yet.
    pub(super) has_only_asked: bool,
    /// The regular step that was stored last, and when.
    newest: Option<(StepPath, SystemTime)>,
    /// The method has made a call since its beginning.
    pub(super) has_called: bool,
    /// The job needs another run for it.
    pub(super) is_owed: bool,
    /// Some code has asked whether to stop, or has been refused a request, so what it returns may be half done.
    pub(super) has_learned: bool,
    /// The entries of the steps that have ended after the cancellation without knowing of it.
    pub(super) late: Vec<Entry>,
}

impl CleanUp {
    /// Takes the entries of earlier runs. Those from `began` on belong to a clean-up that was cut off.
    pub(super) fn load(&mut self, stored: &[(Entry, SystemTime)], began: Option<SystemTime>) {
        use EntryKind::{Asked, Attempt, Begun, Call, Decided, Outcome, Wait};
        let is_regular = |(entry, time): &&(Entry, SystemTime)| {
            matches!(entry.kind(), Wait | Call | Attempt | Outcome | Begun | Asked | Decided)
                && began.is_none_or(|began| *time < began)
        };
        self.newest = stored.iter().rfind(is_regular).map(|(entry, time)| (entry.path(), *time));
    }

    /// Returns true if an earlier run has stored a regular step.
    pub(super) fn has_past(&self) -> bool {
        self.newest.is_some()
    }

    pub(super) fn newest(&self) -> Option<&StepPath> {
        self.newest.as_ref().map(|(step, _)| step)
    }

    /// Returns true if an earlier run has gone on from the sleep with this end. A sleep stores no outcome.
    pub(super) fn was_passed(&self, sleep: &StepPath, end: SystemTime) -> bool {
        self.newest.as_ref().is_some_and(|(newest, time)| newest != sleep && end <= *time + DRIFT)
    }

    pub(super) fn add(&mut self, path: StepPath) {
        self.steps.insert(path);
    }

    pub(super) fn has(&self, path: &StepPath) -> bool {
        !self.steps.is_empty()
            && (self.steps.contains(path) || path.outer_paths().any(|outer| self.steps.contains(&outer)))
    }

    pub(super) fn tell(&mut self, thread: ThreadId) {
        self.told.insert(thread);
    }

    /// Without a thread, any counts.
    pub(super) fn is_told(&self, thread: Option<ThreadId>) -> bool {
        thread.map_or(!self.told.is_empty(), |thread| self.told.contains(&thread))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(seconds: u64) -> SystemTime {
        SystemTime::UNIX_EPOCH + Duration::from_secs(seconds)
    }

    #[test]
    fn a_sleep_was_passed_only_if_a_regular_step_was_stored_after_its_end() {
        let entry = |name: &str, kind, time| (Entry::new(&name.into(), kind, None), at(time));
        let stored = [
            entry("first", EntryKind::Wait, 0),
            entry("second", EntryKind::Wait, 10),
            entry("release", EntryKind::Outcome, 50),
        ];
        let mut clean_up = CleanUp::default();
        clean_up.load(&stored, Some(at(50)));
        assert!(clean_up.was_passed(&"first".into(), at(10)));
        assert!(!clean_up.was_passed(&"first".into(), at(20)));
        assert!(!clean_up.was_passed(&"second".into(), at(10)));
    }
}
