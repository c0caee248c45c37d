//! How a run follows what earlier runs have stored: its [past](crate::rules::workflows::past) and its [`Way`](super::Way).

use std::time::Duration;

use quark_core::Error;
use tokio::time::{Instant, sleep, timeout};

use super::{Inner, Journal};
use crate::rules::workflows::entries::{Entry, EntryKind, Mark};
use crate::rules::workflows::open_steps::{Arrival, Level};
use crate::rules::workflows::past::Past;
use crate::rules::workflows::path::StepPath;
use crate::rules::workflows::way::{CATCHING_UP, Cancellation, LOOK, ReplayPosition};

/// The most steps that one run marks as skipped.
const MAX_SKIPPED: usize = 1_000;

impl Inner {
    fn cancellations(&self) -> Vec<Entry> {
        let cancelled = self.way.cancelled().iter().filter(|Cancellation { level, path, mark, .. }| {
            !self.verdict.is_given() && self.open.goes_on(*level) && self.entries.mark(path) != Some(*mark)
        });
        cancelled.map(|one| self.entries.cancelled(&one.path, one.mark, one.open_for)).collect()
    }
}

impl Journal {
    // ---- The past ------------------------------------------------------------------------------------------------

    /// See [`OpenSteps::arrive`](super::OpenSteps::arrive).
    pub(crate) fn arrive(&self, step: u64, is_in_branch: bool) -> Arrival {
        let is_in_branch = is_in_branch || self.idleness.has_threads();
        let Inner { open, entries, .. } = &mut *self.lock();
        open.arrive(step, is_in_branch, entries)
    }

    /// Returns true if a step would be in the past, unless it is in a branch.
    pub(crate) fn may_be_past(&self, step: u64, path: &StepPath) -> bool {
        let Inner { open, entries, .. } = &mut *self.lock();
        open.past_around(step, entries).is_some_and(|past| past.ahead_of(path).is_some())
    }

    /// Returns true if the level of a step has yet to come to steps that its branches have stored.
    pub(crate) fn has_due_branches(&self, step: u64) -> bool {
        let Inner { open, entries, .. } = &mut *self.lock();
        open.past_around(step, entries).is_some_and(|past| past.has_due_branches())
    }

    /// Returns a stored step that a level has yet to come to. With a verdict, it need not.
    pub(crate) fn missing(&self, level: u64) -> Option<StepPath> {
        let Inner { open, entries, verdict, .. } = &mut *self.lock();
        open.missing_within(level, entries).filter(|_| !verdict.is_given())
    }

    /// Returns true if the run has yet to come to stored steps, and each of those may be a wait for a condition.
    pub(crate) fn has_only_waits_ahead(&self) -> bool {
        let Inner { way, entries, .. } = &*self.lock();
        let mut ahead = way.ahead().peekable();
        ahead.peek().is_some() && ahead.all(|step| entries.wait(step).is_some_and(Entry::may_be_condition))
    }

    /// Waits until a level has come to its stored steps, or until the replay stands still. Returns a step that is then left.
    ///
    /// Code outside of steps may be slow, so the host is asked. If that cannot tell, `patience` limits the time without progress.
    pub(crate) async fn outwait_branches(&self, level: u64, patience: Duration) -> Option<StepPath> {
        let _first = self.watching_replay.lock().await;
        let (mut passed, mut since) = (self.passed(), Instant::now());
        loop {
            self.missing(level)?;
            let is_still = since.elapsed() >= CATCHING_UP;
            let is_stuck = is_still && timeout(patience, self.is_idle_in_replay()).await.unwrap_or(false);
            if passed != self.passed() {
                (passed, since) = (self.passed(), Instant::now());
            } else if is_stuck || since.elapsed() >= patience {
                return self.missing(level);
            }
            sleep(if is_still { CATCHING_UP / 20 } else { LOOK }).await;
        }
    }

    async fn is_idle_in_replay(&self) -> bool {
        let is_on_its_way = self.lock().way.is_giving_outcome() || self.held_up_at().is_some();
        !is_on_its_way && self.idleness.live_code().await.is_none()
    }

    /// Returns true if a sequential step of the level has waited in vain for that.
    pub(crate) fn has_stalled(&self, level: u64) -> bool {
        let Inner { open, entries, .. } = &mut *self.lock();
        open.past_within(level, entries).is_some_and(|past| past.has_stalled())
    }

    /// See [`OpenSteps::put_in_past`](super::OpenSteps::put_in_past).
    pub(crate) fn put_in_past(&self, step: u64) {
        let Inner { open, entries, .. } = &mut *self.lock();
        open.put_in_past(step, entries);
    }

    /// Expects none of the steps any more that the branches of a level have stored last.
    pub(crate) fn excuse_branches(&self, level: Level) {
        let Inner { open, entries, .. } = &mut *self.lock();
        open.past_within(level.step(), entries).into_iter().for_each(Past::excuse_branches);
    }

    /// Records whether a step runs in the past on purpose.
    pub(crate) fn set_catching_up(&self, catches_up: bool) {
        self.lock().way.set_catching_up(catches_up);
    }

    /// Records that the job's code gets the stored error of a step in the past.
    pub(crate) fn give_past_error(&self, step: u64, path: &StepPath) {
        let Inner { open, entries, .. } = &mut *self.lock();
        open.past_around(step, entries).into_iter().for_each(|past| past.give_error(path.clone()));
    }

    /// Gives access to the skips within a step, or within the job, that are not stored yet.
    pub(crate) fn skips<T: Default>(&self, level: u64, access: impl FnOnce(&mut Vec<Entry>) -> T) -> T {
        self.lock().open.skips_within(level).map(access).unwrap_or_default()
    }

    /// Returns why the code of a step, or of the job, must not end with this error: an earlier run has got it too, and has gone on.
    pub(crate) fn misfit_of_error(&self, step: u64, error: &Error) -> Option<String> {
        let Inner { open, entries, .. } = &mut *self.lock();
        let past = open.past_within(step, entries).filter(|past| past.newest().is_some())?;
        let (source, newest) =
            past.source_of(!entries.has_error(error), |path| entries.has_ended_with(path, error))?;
        Some(format!(
            "it would end at the stored error of \"{source}\", although it has gone on from that to \"{newest}\" before; catch it again: {}",
            error.message()
        ))
    }

    /// Returns why that code must not end at all, with this error or without one: it is still in the past.
    pub(crate) fn misfit_of_ending(
        &self,
        step: u64,
        error: Option<&Error>,
        is_strict: bool,
    ) -> Option<String> {
        let missing = self.missing(step).filter(|_| is_strict || self.skips(step, |all| !all.is_empty()))?;
        let ending = error.map_or("return".to_owned(), |error| format!("end with {}", error.message()));
        Some(format!(
            "its code ends before the stored step \"{missing}\". Roll back or fix the code, or let it end with `quark jobs retry --force`. It would {ending}"
        ))
    }

    // ---- The way -------------------------------------------------------------------------------------------------

    /// Records that the job's code has cancelled a step. A run that leaves holds outcomes back, so a timeout of its code says
    /// nothing then.
    pub(crate) fn cancel_step(&self, cancellation: Cancellation) {
        {
            // The code may cancel a step before that has arrived.
            let Inner { open, entries, .. } = &mut *self.lock();
            if let Some(past) = open.past_within(cancellation.level.step(), entries) {
                past.pass(&cancellation.path);
                past.excuse_branches();
            }
        }
        if !self.is_leaving() && !self.is_cleaning_up() {
            self.change(|inner| inner.way.cancel(cancellation));
            self.step_cancelled.notify_one();
        }
    }

    /// Records that the job's code gets the failure of a step.
    pub(crate) fn give_failure(&self, path: &StepPath) {
        let mut inner = self.lock();
        if !inner.entries.is_handled(path) {
            inner.way.give_failure(path.clone());
        }
    }

    /// Returns the steps whose failures the job's code has gone on from by beginning this one.
    pub(crate) fn take_handled(&self, step: &StepPath) -> Vec<StepPath> {
        self.lock().way.take_handled(step)
    }

    /// Records that the job's code ends with an error whose cause is the failure of the step with this name.
    pub(crate) fn name_cause(&self, step: String) {
        self.lock().way.name_cause(step);
    }

    /// Returns the entries that say so, for the failures that count as handled.
    pub(crate) fn causes(&self) -> Vec<Entry> {
        let Inner { entries, way, .. } = &*self.lock();
        let handled =
            entries.of_kind(EntryKind::Handled).map(Entry::path).filter(|path| entries.is_handled(path));
        // The error of a race, or of a step with steps, names the inner step that has failed.
        let named =
            handled.filter(|path| way.is_cause(path) || entries.within(path).any(|step| way.is_cause(step)));
        named.map(|path| entries.with_other_handling(&path)).collect()
    }

    /// Expects none of the stored steps any more, because a branch has been cut short.
    pub(crate) fn excuse_all(&self) {
        self.lock().way.excuse(&StepPath::default());
    }

    /// See [`Way::excuse_before`](super::Way::excuse_before).
    pub(crate) fn excuse_before(&self, step: &StepPath) {
        let Inner { way, entries, .. } = &mut *self.lock();
        way.excuse_before(entries, step);
    }

    /// Returns the entries that give the job's next attempt its chance. A run that has come to no step, as when its actor did not
    /// start, says nothing about them.
    pub(crate) fn after_failure(&self) -> Vec<Entry> {
        let Inner { way, entries, .. } = &*self.lock();
        if way.has_begun() { entries.after_failure(&StepPath::default()) } else { Vec::new() }
    }

    pub(crate) async fn step_cancelled(&self) {
        self.step_cancelled.notified().await;
    }

    /// Returns the marks of the cancellations that are not stored yet.
    pub(crate) fn cancellations(&self) -> Vec<Entry> {
        self.lock().cancellations()
    }

    /// The same for a caller that stores them.
    pub(crate) fn take_cancellations(&self) -> Vec<Entry> {
        self.change(|inner| {
            let marks = inner.cancellations();
            inner.way.forget_cancelled();
            marks
        })
    }

    /// The same for a caller that stores them with another entry. They count as on their way.
    pub(crate) fn offer_cancellations(&self) -> Vec<Entry> {
        let mut inner = self.lock();
        let marks = inner.cancellations();
        marks.iter().for_each(|mark| inner.undecided.add(mark));
        inner.way.forget_cancelled();
        marks
    }

    /// Records that this thread blocks in a step.
    pub(crate) fn block_thread(&self) {
        self.lock().way.block(std::thread::current().id());
    }

    /// Returns true if several threads have.
    pub(crate) fn has_branches(&self) -> bool {
        self.lock().way.has_branches()
    }

    /// See [`Way::is_repeated`](super::Way::is_repeated).
    pub(crate) fn is_replaying(&self, level: Level) -> bool {
        let inner = self.lock();
        inner.open.path_of(level).is_some_and(|path| inner.way.is_repeated(path))
    }

    pub(crate) fn replay_position(&self) -> ReplayPosition {
        self.lock().way.position()
    }

    /// Returns the number of stored steps that the run has come to.
    pub(crate) fn passed(&self) -> usize {
        self.lock().way.passed()
    }

    /// Returns a stored step that the run is expected to come to, and for which `matches` is true.
    pub(crate) fn ahead(&self, matches: impl Fn(&StepPath) -> bool) -> Option<StepPath> {
        let inner = self.lock();
        inner.way.ahead().find(|path| inner.may_run(path) && matches(path)).cloned()
    }

    /// Returns the oldest stored step within a step, or within the job, that the run has not come to.
    pub(crate) fn oldest_unreached(&self, outer: &StepPath) -> Option<StepPath> {
        let Inner { way, entries, .. } = &*self.lock();
        entries.on_the_way().find(|path| outer.contains(path) && way.is_ahead(path)).cloned()
    }

    /// Returns true if the run has come to a step.
    pub(crate) fn has_begun(&self) -> bool {
        self.lock().way.has_begun()
    }

    /// Records that the run comes to no further step. With a verdict, it need not.
    pub(crate) fn end_way(&self) {
        let mut inner = self.lock();
        if !inner.verdict.is_given() {
            inner.way.end();
        }
    }

    /// Returns the marks of the stored steps that it has left out.
    pub(crate) fn skipped(&self) -> Vec<Entry> {
        let inner = self.lock();
        inner.way.skipped().take(MAX_SKIPPED).map(|path| inner.entries.marked(path, Mark::Skipped)).collect()
    }

    /// Waits until the run has come to the stored steps within this one, or has stopped doing so. A wait that ends before could win a
    /// race against a branch that had come further than it has now.
    pub(crate) async fn outwait_replay(&self, outer: &StepPath) {
        while !self.is_leaving()
            && self.ahead(|step| outer.contains(step)).is_some()
            && self.lock().way.is_replaying(Instant::now())
        {
            sleep(LOOK).await;
        }
    }
}
