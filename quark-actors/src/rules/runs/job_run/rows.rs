//! The rows that a run of a job stores: its entries, its turns and its ending.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, SystemTime};

use quark_core::{Delivered, Error, ErrorKind, Result};

use super::JobRun;
use crate::persist::StoredState;
use crate::persist::rows::Rows;
use crate::persist::turn_changes::{Then, TurnChanges};
use crate::rules::jobs::verdicts::{WITH_PARENT, children_cancelled};
use crate::rules::jobs::{JobEnd, JobRecord, places_freed};
use crate::rules::runs::run::{Ending, Event, Run};
use crate::rules::runs::surroundings::{remark_on_keys, report_hold};
use crate::rules::workflows::{Dismissal, Entries, Entry, EntryKind, StepPath};
use crate::storage::commit::RowChange;
use crate::storage::{ActorKey, whole_millis};

/// The most steps that a warning names.
const MAX_NAMED: usize = 10;

impl JobRun {
    /// Returns the rows that store an ending of this run.
    pub(crate) fn rows_for(&self, ending: &Ending) -> Rows {
        let (journal, ending, has_used_key) = (&self.journal, &self.shortened(ending), self.has_used_key());
        let remark = self.read(|run| remark_on_keys(run, has_used_key));
        let undecided = journal.undecided();
        let news = Some(journal.news_seen());
        if let Some(end) =
            self.job_end(ending, None, |end| JobEnd { news, ..end }.rows_beside(&undecided, remark))
        {
            return self.with_skipped(end);
        }
        let (history, rest) = (self.read(|run| run.history().clone()), self.rest.get().map(|rest| &**rest));
        let (is_paused, resumption) = (journal.is_paused(), journal.entries(Entries::next_pause));
        let mut rows = self.job_with_reports().interrupted(
            ending,
            &history,
            journal.news(),
            rest,
            is_paused,
            journal.entries(Entries::unread_signals),
        );
        if is_paused {
            rows.require(self.job.journal().lacks(resumption.key(), resumption.number()));
        }
        if history.has_steps {
            rows.extend(self.left_for_next_run(ending));
        }
        rows
    }

    /// Ends the pause or the suspension of a job at its deadline, or at once for a verdict that has come meanwhile.
    fn shortened(&self, ending: &Ending) -> Ending {
        let latest = match self.journal.has_fresh_verdict() {
            true => Some(SystemTime::UNIX_EPOCH),
            false => self.deadline().filter(|_| self.journal.verdict().is_none()),
        };
        match (ending.clone(), latest) {
            (Ending::Repeat(due), Some(latest)) => Ending::Repeat(due.min(latest)),
            (Ending::Suspended(due), Some(latest)) => Ending::Suspended(due.min(latest)),
            (Ending::Held, Some(SystemTime::UNIX_EPOCH)) => Ending::Released,
            (ending, _) => ending,
        }
    }

    /// Returns what the ending of a job that goes on later changes in its journal, and tells others.
    fn left_for_next_run(&self, ending: &Ending) -> Vec<RowChange> {
        let journal = &self.journal;
        let mut changes = match ending {
            Ending::Repeat(_) => {
                // Others must not wait for the end of its pause.
                let freed = journal.entries(|all| places_freed(self.job.journal(), all, true));
                [freed, self.added(&journal.after_failure())].concat()
            }
            Ending::Held => journal.entries(|all| places_freed(self.job.journal(), all, true)),
            Ending::Suspended(_) => self.added(&journal.skipped()),
            Ending::Released => self.added(&journal.cancellations()),
            _ => Vec::new(),
        };
        if matches!(ending, Ending::Held | Ending::Suspended(_) | Ending::Released) {
            changes.extend(self.added(&journal.last_requests(*ending != Ending::Released)));
        }
        if let Some(verdict) = journal.verdict() {
            changes.extend(self.added(&[Entry::of_verdict(verdict)]));
            // The run may have ended before it has told them, and the job may wait for them.
            changes.extend(journal.entries(|all| children_cancelled(all, WITH_PARENT)));
        }
        changes
    }

    fn added(&self, entries: &[Entry]) -> Vec<RowChange> {
        entries.iter().map(|entry| self.job.journal().added(entry)).collect()
    }

    fn with_skipped(&self, end: Rows) -> Rows {
        let entries = [self.journal.skipped(), self.journal.causes(), self.journal.late_entries()].concat();
        if entries.is_empty() {
            return end;
        }
        let mut rows = Rows::from(self.added(&entries));
        rows.append(end);
        rows
    }

    /// Asks about the end of a job; `None` for any other ending. `dismissal` is what the same commit does to its actor.
    fn job_end<T>(
        &self,
        ending: &Ending,
        dismissal: Option<Dismissal>,
        query: impl FnOnce(JobEnd<'_>) -> T,
    ) -> Option<T> {
        let journal = &self.journal;
        let outcome = &match ending {
            Ending::Done => Ok(self.result.get().cloned().and_then(Result::ok).unwrap_or_default()),
            Ending::GivenUp(error) => Err(journal.verdict().unwrap_or_else(|| error.clone())),
            _ => return None,
        };
        let (context, history) = (&*self.context, &self.read(|run| run.history().clone()));
        let job = &*self.job_with_reports();
        Some(journal.entries(|entries| {
            query(JobEnd {
                context,
                job,
                history,
                entries,
                outcome,
                dismissal: dismissal.max(entries.dismissal()),
                news: None,
                has_successor: journal.succession().passes_signals_on(),
            })
        }))
    }

    /// Returns the next undos that do not fit into the ending commit, with the entry that counts them.
    pub(crate) fn first_undos(&self) -> Option<(Entry, Rows)> {
        let (undos, entry) =
            self.job_end(&self.read(|run| run.ending().cloned())?, None, |end| end.next_undos())?;
        let mut rows = self.rows_with(entry.as_ref()?);
        rows.extend(undos);
        Some((entry?, rows))
    }

    /// Returns what those get who wait for a job that has ended in this way; `None` if it is not remembered.
    pub(crate) fn record(&self, ending: &Ending) -> Option<JobRecord> {
        // A result that has come after its last turn is not stored.
        let has_result = !self.read(Run::has_finished) || self.has_result_in_turn.load(Ordering::Acquire);
        Some(self.job_end(ending, None, |end| end.record())??.shortened(has_result))
    }

    /// Returns the [traceback](JobEnd::traceback) of a job that has ended in this way.
    pub(crate) fn traceback(&self, ending: &Ending) -> Option<String> {
        self.job_end(ending, None, |end| end.traceback())?
    }

    /// Returns where its code has failed with this error. A host that has noted that logs the failure itself, unless it is a task's.
    pub(crate) fn traceback_of(&self, error: &Error) -> Option<String> {
        self.reports().newest()?.traceback_of(error.message()).map(str::to_owned)
    }

    /// Logs an ending that needs an operator. Returns true if a job's row says so, or no longer does.
    pub(crate) fn report_ending(&self, ending: &Ending) -> bool {
        if matches!(ending, Ending::Done | Ending::GivenUp(_) | Ending::Suspended(_)) {
            self.warn_of_skipped();
        }
        let is_held = *ending == Ending::Held;
        let has_changed = is_held != self.job.history().is_held;
        if is_held && has_changed {
            let reason = self.read(|run| run.history().problem.clone());
            report_hold("job", self.job.actor(), self.job.method(), self.job.id(), &reason);
        }
        self.job_end(ending, None, |end| end.report()) == Some(true) || has_changed
    }

    /// A deploy may change the way of thousands of jobs alike, so a silo names only the first.
    fn warn_of_skipped(&self) {
        let skipped = self.journal.skipped();
        let steps: Vec<_> = skipped.iter().take(MAX_NAMED).map(|mark| mark.path().to_string()).collect();
        let (ActorKey { actor_type, actor_id }, method) = (self.job.actor(), self.job.method());
        let kind = || format!("skipped {method} {}", steps.concat().replace(char::is_numeric, ""));
        if !steps.is_empty() && self.context.is_first_warning(&kind()) {
            let (id, count) = (self.job.id(), skipped.len());
            tracing::warn!(target: quark_core::HANDLER, %actor_type, %actor_id, method, %id, ?steps, count,
                "a job has skipped steps that an earlier run has stored; unless a deploy has changed it, put what decides its way into a step");
        }
    }

    /// Makes the commit of a job's turn depend on this run's claim. Returns the function that takes its result.
    pub(crate) fn guard(self: Arc<Self>, changes: &mut TurnChanges) -> impl FnOnce(&Result<bool>) + use<> {
        // After a deletion it gets no further turn, and must not begin again. That would drop its undos, so then the deletion is refused.
        // The end of a job that cleans up is its verdict.
        let is_last = changes.ends_job() && !self.is_cleaning_up()
            || changes.then() == Some(Then::Delete) && !self.read(|run| run.history().has_undos);
        if self.is_cleaning_up() {
            self.report(Event::CleansUp);
        }
        let held = self.held_after(Event::TurnOffered { is_last });
        let entry = changes.take_step().map(|(path, value, undo)| {
            let entry = Entry::with_outcome(&StepPath::stored(path), EntryKind::Outcome, Ok(value));
            undo.into_iter().fold(entry, |entry, undo| entry.with_undo(undo, self.journal.next_undo()))
        });
        let mut rows = entry.as_ref().map_or(held, |entry| self.rows_with(entry));
        if is_last {
            rows = Rows::from(self.added(entry.as_slice()));
            rows.append(self.end_in_turn(changes));
        }
        if !self.read(|run| run.history().has_undos) {
            rows.require(self.job.journal().lacks(EntryKind::Dismissed.key(&StepPath::default()), 0));
        }
        changes.rows().append(rows);
        match &entry {
            Some(entry) => self.journal.offer(entry),
            None => self.journal.add_turn(),
        }
        move |stored| {
            // After a conflict, another run may have the job, or nobody. Only the next run finds out about an entry in doubt.
            let is_in_doubt = entry.is_some()
                && stored.as_ref().is_err_and(|error| error.delivered() == Delivered::Unknown);
            if is_in_doubt || stored.as_ref().is_err_and(|error| error.kind() == ErrorKind::Conflict) {
                self.leave();
            }
            self.report(Event::TurnDecided { is_last, is_stored: stored.is_ok() });
            if let Some(entry) = entry {
                self.journal.decide(entry, (!is_in_doubt).then_some(stored.is_ok()));
            }
        }
    }

    /// Returns the rows that end a job in the commit of its last turn.
    fn end_in_turn(&self, changes: &TurnChanges) -> Rows {
        self.has_result_in_turn.store(self.result.get().is_some(), Ordering::Release);
        let dismissal = match changes.then() {
            Some(Then::Delete) if changes.forgets() => Some(Dismissal::Erased),
            Some(Then::Delete) => Some(Dismissal::Dropped),
            _ => None,
        };
        let undecided = self.journal.undecided();
        let end = self.job_end(&Ending::Done, dismissal, |end| end.rows_beside(&undecided, ""));
        self.with_skipped(end.unwrap_or_default())
    }

    /// Reports an event. Returns the rows that require the claim, and store the history if the event has changed it.
    pub(crate) fn held_after(&self, event: Event) -> Rows {
        let before = self.read(|run| run.history().clone());
        self.report(event);
        self.read(|run| match run.history() {
            now if *now == before => self.job.held(None),
            now => self.job_with_reports().held(Some(now)),
        })
    }

    /// Returns the rows that add an entry to the journal.
    pub(crate) fn rows_with(&self, entry: &Entry) -> Rows {
        let mut rows = match entry.kind() {
            EntryKind::Outcome => self.held_after(Event::Progressed),
            // Beside other steps, it says nothing about the one that ends the silo.
            EntryKind::Attempt if !self.journal.has_more_open_than(entry.path().depth()) => {
                self.held_after(Event::AttemptFailed)
            }
            EntryKind::Begun if entry.promises_undo() => self.held_after(Event::Promised),
            _ => self.job.held(None),
        };
        rows.extend(self.added(&self.journal.requests_before(entry)));
        let stamped = self.journal.stamped(entry, self.context.now());
        rows.push(self.job.journal().added_after(&stamped, self.journal.news().count));
        rows
    }

    fn deadline(&self) -> Option<SystemTime> {
        self.timeout().map(|(deadline, _)| whole_millis(deadline + Duration::from_micros(999)))
    }

    /// Returns true for a job whose result somebody may ask for.
    pub(crate) fn is_remembered(&self) -> bool {
        self.job.body().is_tracked
            || self.job_end(&Ending::Done, None, |end| end.is_remembered()) == Some(true)
    }

    /// Returns the state on which the suspension of a job depends.
    pub(crate) fn watched(&self) -> Option<Option<StoredState>> {
        self.rest.get()?.seen.first().filter(|_| self.read(|run| run.history().watched.is_some())).cloned()
    }
}
