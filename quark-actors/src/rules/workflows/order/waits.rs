//! When a replay gives a wait its stored outcome. No I/O, clocks or locks.
//!
//! A wait may stay open beside many steps, as that for a stop button does. If it ended at once in a replay, the job would stop in an
//! earlier round than it did.
//!
//! 1. **A stored wait ends when its level has got as far as it was at that time.**
//! 2. **What has ended after it does not overtake it.** For a sleep, which has no outcome, the times tell that.
//! 3. **A run that cannot keep this order gives it up**, as after a deploy that has removed a step.

use std::collections::BTreeMap;
use std::time::SystemTime;

use crate::rules::workflows::path::StepPath;

/// How far a level has got.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Milestone {
    pub(super) step: StepPath,
    /// Otherwise the step has only begun.
    pub(super) has_ended: bool,
}

impl Milestone {
    /// Returns what an entry of a step means for each level around it, the innermost last.
    pub(super) fn of_levels(path: &StepPath, has_ended: bool) -> impl Iterator<Item = (StepPath, Self)> {
        let steps = path.outer_paths().chain([path.clone()]);
        steps.map(move |step| (step.outer(), Self { has_ended: has_ended && step == *path, step }))
    }
}

/// A milestone that a step follows.
#[derive(Clone)]
pub(crate) struct Precedent {
    pub(super) milestone: Milestone,
    /// Another branch is expected to begin its step. Otherwise it counts only while that is open.
    pub(super) is_expected: bool,
}

/// What has preceded the ends of the steps and waits of a journal.
#[derive(Default)]
pub(super) struct Milestones {
    /// The last of each level.
    of_levels: BTreeMap<StepPath, Milestone>,
    of_steps: BTreeMap<StepPath, Vec<Milestone>>,
    /// The waits of each level with their ends, in that order.
    waits: BTreeMap<StepPath, Vec<(SystemTime, StepPath)>>,
}

impl Milestones {
    /// Takes the first entry of a step, or its outcome. That of a wait comes with its time.
    pub(super) fn add(&mut self, path: &StepPath, is_outcome: bool, end_of_wait: Option<SystemTime>) {
        let mut before = None;
        for (level, milestone) in Milestone::of_levels(path, is_outcome) {
            before = self.of_levels.insert(level, milestone);
        }
        let mut all = if is_outcome { self.waits_before(path, None) } else { return };
        if let Some(end) = end_of_wait {
            all.extend(before);
            self.waits.entry(path.outer()).or_default().push((end, path.clone()));
        }
        all.retain(|milestone| milestone.step != *path);
        if !all.is_empty() {
            self.of_steps.insert(path.clone(), all);
        }
    }

    /// Returns those of a step or wait that has an outcome.
    pub(super) fn of_step(&self, path: &StepPath) -> Vec<Milestone> {
        self.of_steps.get(path).cloned().unwrap_or_default()
    }

    /// Returns the last wait of each level around a step that has ended before this time, or so far.
    pub(super) fn waits_before(&self, path: &StepPath, time: Option<SystemTime>) -> Vec<Milestone> {
        let last = |level| {
            let waits = self.waits.get(&level)?;
            let earlier = waits.partition_point(|(end, _)| time.is_none_or(|time| *end < time));
            Some(Milestone { step: waits[..earlier].last()?.1.clone(), has_ended: true })
        };
        path.outer_paths().chain([StepPath::default()]).filter_map(last).collect()
    }
}

/// The steps of a run that have come before their milestones, by their numbers.
#[derive(Default)]
pub(super) struct EarlySteps {
    early: BTreeMap<Milestone, Vec<u64>>,
    reached: usize,
    is_given_up: bool,
}

impl EarlySteps {
    /// Returns false if the step need not wait after all.
    pub(super) fn add(&mut self, step: u64, milestone: &Milestone) -> bool {
        if !self.is_given_up {
            self.early.entry(milestone.clone()).or_default().push(step);
        }
        !self.is_given_up
    }

    pub(super) fn reached(&self) -> usize {
        self.reached
    }

    pub(super) fn all(&self) -> impl Iterator<Item = u64> {
        self.early.values().flatten().copied()
    }

    pub(super) fn awaited(&self) -> impl Iterator<Item = &StepPath> {
        self.early.keys().map(|milestone| &milestone.step)
    }

    /// Returns the steps that have waited for it.
    pub(super) fn reach(&mut self, milestone: &Milestone) -> Vec<u64> {
        let steps = self.early.remove(milestone).unwrap_or_default();
        self.reached += steps.len();
        steps
    }

    /// Returns the steps that wait no more.
    pub(super) fn give_up(&mut self) -> Vec<u64> {
        self.is_given_up = true;
        let mut steps: Vec<_> = std::mem::take(&mut self.early).into_values().flatten().collect();
        steps.sort_unstable();
        steps
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn a_wait_follows_the_last_event_of_its_level_and_precedes_all_later_ends() {
        let (mut all, at) =
            (Milestones::default(), |seconds| Some(SystemTime::UNIX_EPOCH + Duration::from_secs(seconds)));
        all.add(&"stop".into(), false, None);
        all.add(&"round\nreview".into(), false, None);
        all.add(&"stop".into(), true, at(5));
        all.add(&"round\nreview".into(), true, at(7));
        let only = |step: &str, has_ended| [Milestone { step: step.into(), has_ended }];
        assert_eq!(all.of_step(&"stop".into()), only("round", false));
        assert_eq!(all.of_step(&"round\nreview".into()), only("stop", true));
        assert_eq!(all.waits_before(&"sleep".into(), at(5)), []);
        assert_eq!(all.waits_before(&"sleep".into(), at(6)), only("stop", true));
    }
}
