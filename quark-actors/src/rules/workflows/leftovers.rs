//! What the losers of a decided race have left in the journal. No I/O, clocks or locks.
//!
//! 1. **Their children are cancelled, and their slots are freed.**
//! 2. **Their waits give their signals back**, unless a step has followed them.
//! 3. **Their steps with an undo get no further attempt.** One that has no result is given up, so its outcome is unknown.
//! 4. **Their undos are sent once, the last first.**

use super::entries::{Entries, Entry, EntryKind, Mark};
use super::path::StepPath;
use super::races::Races;
use crate::storage::jobs::JobId;
use crate::values::step_failed::StepFailed;

pub(crate) struct Leftovers<'a> {
    entries: &'a Entries,
    races: &'a Races,
    winner: &'a StepPath,
    race: StepPath,
}

impl<'a> Leftovers<'a> {
    pub(super) fn new(entries: &'a Entries, races: &'a Races, winner: &'a StepPath) -> Self {
        Self { entries, races, winner, race: winner.outer() }
    }

    fn steps(&self) -> impl Iterator<Item = &StepPath> {
        self.entries.within(&self.race).filter(|step| !self.winner.contains(step))
    }

    pub(crate) fn children(&self) -> Vec<JobId> {
        let open = self.steps().filter(|step| self.entries.has_open_child(step));
        open.filter_map(|step| self.entries.get(step, EntryKind::Begun)?.child()).collect()
    }

    /// Returns a step without an undo whose child has succeeded. Such a child sends no undos of its own either.
    pub(crate) fn lasting_child(&self) -> Option<StepPath> {
        let is_lasting = |step: &&StepPath| {
            self.entries.delivered(step).is_some_and(|end| end.outcome().is_ok())
                && !self.entries.get(step, EntryKind::Begun).is_some_and(Entry::promises_undo)
        };
        self.steps().find(is_lasting).cloned()
    }

    /// Returns the steps that have a slot of a limit, or have asked for one.
    pub(crate) fn with_slots(&self) -> Vec<StepPath> {
        self.steps().filter(|step| self.entries.place_of(step).is_some()).cloned().collect()
    }

    /// Returns the entries that give their signals back.
    pub(crate) fn returned_signals(&self) -> Vec<Entry> {
        let has_signal = |wait: &&StepPath| {
            let outcome = self.entries.get(wait, EntryKind::Outcome).filter(|outcome| outcome.is_of_signal());
            outcome.is_some_and(|outcome| !outcome.outcome().is_ok_and(|value| value.is_empty()))
        };
        let unused = self.steps().filter(has_signal).filter(|wait| !self.has_used_signal(wait));
        unused.map(|wait| self.entries.renewed_wait(wait)).collect()
    }

    fn has_used_signal(&self, wait: &StepPath) -> bool {
        let (entries, around) = (self.entries, || wait.outer_paths().skip(self.race.depth()));
        let Some(branch) = around().next() else { return false };
        // A retry opens a failed race again, and a step that has ended then keeps what it has made of the signal.
        let is_kept = entries.has_failed(self.winner)
            && around().any(|step| entries.has_ended(&step) || entries.winner(&step).is_some());
        let later = entries.after_end_of(wait);
        is_kept
            || self.races.worked_at(&branch) >= entries.progress() - later.len()
            || later.iter().any(|step| branch.contains(step) && self.has_run(step))
    }

    fn has_run(&self, step: &StepPath) -> bool {
        let entry = |kind| self.entries.get(step, kind);
        let has_trace = entry(EntryKind::Outcome).is_some_and(|outcome| !outcome.is_of_signal())
            || entry(EntryKind::Attempt).is_some()
            || entry(EntryKind::Begun).is_some_and(|begun| begun.promises_undo() || begun.child().is_some());
        has_trace && entry(EntryKind::Wait).is_none() && !self.entries.has_inner_steps(step)
    }

    /// Returns the outcomes of the steps that rule 3 gives up.
    pub(crate) fn given_up(&self) -> Vec<Entry> {
        let outcome = |step: &StepPath| {
            let last = self.entries.get(step, EntryKind::Attempt).map(|attempt| attempt.failures().problem);
            let cause = last.unwrap_or_else(|| "it was interrupted".to_owned());
            let error =
                StepFailed::error(step.to_string(), &format!("{cause}; then it has lost its race").into());
            Entry::with_outcome(step, EntryKind::Outcome, Err(error))
        };
        self.steps().filter(|step| self.entries.is_unsettled(step)).map(outcome).collect()
    }

    /// Returns the marks by which the view `quark.steps` shows their open steps as cancelled. A race that a retry may open again has none.
    pub(crate) fn marks(&self) -> Vec<Entry> {
        let open = self
            .steps()
            .filter(|step| !self.entries.has_ended(step) && !self.entries.has_failed(self.winner));
        open.map(|step| self.entries.marked(step, Mark::CancelledSleep)).collect()
    }

    /// Returns the outcomes whose undos are yet to be sent, the last first.
    pub(crate) fn undos(&self) -> Vec<Entry> {
        self.entries.undos_of(self.steps()).into_iter().cloned().collect()
    }
}
