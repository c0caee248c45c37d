//! When a replay gives a wait its stored outcome. No I/O, clocks or locks.
//!
//! A wait may stay open beside many steps, as that for a stop button does. If it ended at once in a replay, the job would stop in an
//! earlier round than it did.
//!
//! 1. **A stored wait ends when its level has got as far as it was at that time.**
//! 2. **No further step begins until the job's code has that outcome.**

use std::collections::{BTreeMap, BTreeSet};

use super::path::StepPath;

/// How far a level has got.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Milestone {
    pub(super) step: StepPath,
    /// Otherwise the step has only begun.
    pub(super) has_ended: bool,
}

/// How far the levels of a journal had got when their waits ended.
#[derive(Default)]
pub(super) struct Milestones {
    /// The last of each level.
    of_levels: BTreeMap<StepPath, Milestone>,
    of_waits: BTreeMap<StepPath, Milestone>,
}

impl Milestones {
    /// Takes the first entry of a step, or its outcome.
    pub(super) fn add(&mut self, path: &StepPath, is_outcome: bool, has_waited: bool) {
        let (mut level, mut before) = (StepPath::default(), None);
        for step in path.outer_paths().chain([path.clone()]) {
            let milestone = Milestone { step: step.clone(), has_ended: is_outcome && step == *path };
            before = self.of_levels.insert(std::mem::replace(&mut level, step), milestone);
        }
        if let Some(before) = before.filter(|before| has_waited && before.step != *path) {
            self.of_waits.insert(path.clone(), before);
        }
    }

    /// Returns `None` if nothing has happened beside the wait.
    pub(super) fn of_wait(&self, wait: &StepPath) -> Option<&Milestone> {
        self.of_waits.get(wait)
    }
}

/// The open waits of a run that have come before their milestones, by their numbers.
#[derive(Default)]
pub(super) struct EarlyWaits {
    early: BTreeMap<Milestone, Vec<u64>>,
    /// Those whose milestones have been reached since.
    due: BTreeSet<u64>,
}

impl EarlyWaits {
    pub(super) fn add(&mut self, wait: u64, milestone: Milestone) {
        self.early.entry(milestone).or_default().push(wait);
    }

    /// Returns the waits that are due now.
    pub(super) fn reach(&mut self, milestone: &Milestone, is_open: impl Fn(&u64) -> bool) -> Vec<u64> {
        let mut waits = self.early.remove(milestone).unwrap_or_default();
        waits.retain(is_open);
        self.due.extend(&waits);
        waits
    }

    pub(super) fn end(&mut self, wait: u64) {
        self.due.remove(&wait);
    }

    pub(super) fn forget_due(&mut self) {
        self.due.clear();
    }

    pub(super) fn is_due(&self, wait: u64) -> bool {
        self.due.contains(&wait)
    }

    pub(super) fn has_due(&self) -> bool {
        !self.due.is_empty()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_milestone_of_a_wait_is_the_last_event_of_its_own_level() {
        let mut all = Milestones::default();
        for (step, is_outcome) in [
            ("stop", false),
            ("pause", false),
            ("round\nreview", false),
            ("stop", true),
            ("pause", true),
            ("round\nreview", true),
        ] {
            all.add(&step.into(), is_outcome, is_outcome);
        }
        let of = |wait: &str| all.of_wait(&wait.into()).map(|it| (it.step.as_str(), it.has_ended));
        assert_eq!(
            ["stop", "pause", "round\nreview"].map(of),
            [Some(("round", false)), Some(("stop", true)), None]
        );
    }
}
