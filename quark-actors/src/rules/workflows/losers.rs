//! Which cancelled steps stay cancelled when their job, or a step around them, is retried. No I/O or clocks.
//!
//! A cancellation may be the cause of a failure, as with a timeout of the host's language, or its effect, as in a task group. Such a step
//! must run again. One that has lost a race must not.
//!
//! 1. **If steps of its level have failed, it stays cancelled if they all have failed later.**
//! 2. **Otherwise it stays cancelled if a parallel step has ended before it, and a sequential one has followed.**

use std::collections::{BTreeMap, BTreeSet};

use super::path::StepPath;

/// The positions in the journal of the steps of one level that were not cancelled.
#[derive(Default)]
struct Positions {
    failed: BTreeSet<usize>,
    sequential: BTreeSet<usize>,
    /// The steps in branches that may have won a race.
    rivals: BTreeSet<usize>,
}

#[derive(Default)]
pub(super) struct Losers {
    levels: BTreeMap<StepPath, Positions>,
}

impl Losers {
    pub(super) fn add_failure(&mut self, step: &StepPath, position: usize) {
        self.levels.entry(step.outer()).or_default().failed.insert(position);
    }

    pub(super) fn add_sequential(&mut self, step: &StepPath, position: usize) {
        self.levels.entry(step.outer()).or_default().sequential.insert(position);
    }

    pub(super) fn add_rival(&mut self, step: &StepPath, position: usize) {
        self.levels.entry(step.outer()).or_default().rivals.insert(position);
    }

    /// Returns true if a step stays cancelled. `cancelled` is the first position after its cancellation.
    pub(super) fn contains(&self, step: &StepPath, cancelled: usize) -> bool {
        let Some(Positions { failed, sequential, rivals }) = self.levels.get(&step.outer()) else {
            return false;
        };
        let has_lost = rivals.range(..cancelled).next_back() > sequential.range(..cancelled).next_back();
        let is_followed = sequential.last() >= Some(&cancelled);
        failed.first().map_or(has_lost && is_followed, |first| *first >= cancelled)
    }
}
