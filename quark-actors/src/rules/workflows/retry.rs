//! What the retry of a job forgets of its journal. No I/O or clocks.
//!
//! 1. **It forgets the failure that has ended the job, and all that nobody has handled.** A failure is handled once the job's code has
//!    got it, and has begun a new step after that, unless it then names that failure as the cause of its own.
//! 2. **It retries the children of those steps, and the children that the end of the job has cancelled.**
//! 3. **Nothing changes within a step that keeps its outcome**, because no run enters that again.
//! 4. **Cancelled steps begin again, unless they are [losers](super::losers).**
//! 5. **A race whose winner runs again is open again.** The losers of any other stay closed.

use std::collections::BTreeMap;
use std::time::SystemTime;

use quark_core::Error;

use super::entries::{Entries, Entry, EntryKind, Mark};
use super::path::StepPath;
use crate::storage::jobs::{EntryKey, JobId};
use crate::values::step_failed::{JobError, StepFailed};

pub(crate) struct Retrial<'a> {
    entries: &'a Entries,
    /// The error with which the job has ended.
    cause: &'a Error,
}

impl<'a> Retrial<'a> {
    pub(crate) fn new(entries: &'a Entries, cause: &'a Error) -> Self {
        Self { entries, cause }
    }

    /// Returns the entries to remove at this time.
    pub(crate) fn forgotten(&self, now: SystemTime) -> Vec<EntryKey> {
        let of_failures = self.failed().flat_map(|path| {
            [EntryKind::Outcome, EntryKind::Attempt, EntryKind::Handled].map(|kind| kind.key(&path))
        });
        let of_calls = self
            .old_calls(now)
            .flat_map(|path| [EntryKind::Call, EntryKind::Attempt].map(|kind| kind.key(&path)));
        let decisions =
            self.entries.of_kind(EntryKind::Decided).filter(|decision| self.reopens(&decision.path()));
        of_failures
            .chain(of_calls)
            .chain(decisions.map(Entry::key))
            .chain([EntryKind::Dismissed.key(&StepPath::default())])
            .collect()
    }

    /// Returns the entries that let cancelled steps begin again, and the waits whose timeouts have failed a step. A child that the job has given up stays so.
    pub(crate) fn marks(&self) -> Vec<Entry> {
        let mut marks = self.entries.after_failures(&StepPath::default(), &self.failed().collect());
        marks.extend(self.failed().flat_map(|path| self.entries.renewed_waits(&path)));
        marks
            .retain(|mark| self.entries.get(&mark.path(), EntryKind::Begun).and_then(Entry::child).is_none());
        // Without its failures, a step in a race would seem to be in the middle of an attempt.
        let begun = self
            .failed()
            .filter_map(|path| self.entries.get(&path, EntryKind::Begun))
            .filter(|begun| begun.count() > 0);
        marks.extend(begun.map(|begun| begun.clone().for_attempt(0).with_number(begun.number() + 1)));
        // Without a trace of a failure, the steps that have followed it would make its next attempt look like the past.
        let mut pasts = BTreeMap::new();
        let followed = self.failed().filter(|path| {
            let outer = path.outer_paths().last().unwrap_or_default();
            let past = pasts.entry(outer).or_insert_with_key(|outer| self.entries.past_of(outer));
            let was_handled = self.entries.get(path, EntryKind::Handled).is_some();
            (was_handled || past.ahead_of(path).is_some()) && self.entries.mark(path).is_none()
        });
        marks.extend(followed.map(|path| self.entries.marked(&path, Mark::Resumed)));
        marks
    }

    /// Iterates over the steps that would repeat a call whose key has ended.
    pub(crate) fn old_calls(&self, now: SystemTime) -> impl Iterator<Item = StepPath> {
        let old =
            self.entries.of_kind(EntryKind::Call).filter(move |call| call.due().is_some_and(|end| end < now));
        old.map(Entry::path).filter(|path| self.runs_again(path))
    }

    /// Returns the children to retry, each with its step.
    pub(crate) fn children(&self) -> Vec<(StepPath, JobId)> {
        let is_needed = |(path, _): &(StepPath, JobId)| {
            let outcome = self.entries.delivered(path).map(Entry::outcome);
            self.runs_again(path)
                && self.entries.mark(path).is_none()
                && outcome.is_none_or(|outcome| outcome.is_err_and(|error| JobError::of(&error).is_some()))
        };
        let begun = self.entries.of_kind(EntryKind::Begun);
        begun.filter_map(|begun| Some((begun.path(), begun.child()?))).filter(is_needed).collect()
    }

    /// Returns true if it would open a race again that has sent undos.
    pub(crate) fn meets_undone_loser(&self) -> bool {
        self.entries.of_kind(EntryKind::Undone).any(|undone| self.reopens(&undone.other().into()))
    }

    fn reopens(&self, race: &StepPath) -> bool {
        self.entries
            .winner(race)
            .is_some_and(|winner| self.entries.has_failed(&winner) && self.runs_again(&winner))
    }

    fn failed(&self) -> impl Iterator<Item = StepPath> {
        self.entries.of_kind(EntryKind::Outcome).map(Entry::path).filter(|path| self.runs_again(path))
    }

    fn runs_again(&self, path: &StepPath) -> bool {
        !self.keeps_outcome(path)
            && !path.outer_paths().any(|outer| self.keeps_outcome(&outer))
            && self.entries.winners_against(path).all(|winner| self.entries.has_failed(&winner))
    }

    fn keeps_outcome(&self, path: &StepPath) -> bool {
        let Some(outcome) = self.entries.get(path, EntryKind::Outcome) else { return false };
        let is_cause = StepFailed::of(self.cause).is_some()
            && outcome.outcome().is_err_and(|own| own.data() == self.cause.data());
        !outcome.is_failure() || !is_cause && self.entries.is_handled(path)
    }
}
