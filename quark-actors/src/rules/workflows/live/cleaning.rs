//! The [clean-up](crate::rules::workflows::clean_up) of a run whose job is cancelled.

use std::thread::{self, ThreadId};
use std::time::SystemTime;

use quark_core::ErrorKind;

use super::{Inner, Journal, Stage};
use crate::rules::workflows::clean_up::Phase;
use crate::rules::workflows::entries::{Dismissal, Entry};
use crate::rules::workflows::path::StepPath;

impl Inner {
    /// Nothing more is done for a job that is dropped or erased.
    fn needs_clean_up(&self) -> bool {
        self.verdict.kind() == Some(ErrorKind::Cancelled)
            && self.entries.dismissal() < Some(Dismissal::Dropped)
    }

    /// Returns true for a step that the clean-up lets run in spite of the verdict. A replay enters those with inner steps.
    pub(super) fn runs_for_clean_up(&self, path: &StepPath) -> bool {
        match self.clean_up.phase {
            Phase::None => false,
            Phase::Replaying => self.entries.has_inner_steps(path) && !self.entries.has_failed_last(path),
            Phase::Opening | Phase::Running => self.clean_up.has(path),
        }
    }
}

impl Journal {
    /// Returns true if the job is cancelled or has timed out, and is to clean up.
    pub(crate) fn needs_clean_up(&self) -> bool {
        self.lock().needs_clean_up()
    }

    /// Returns true if a replay can lead to that clean-up.
    pub(crate) fn can_replay_for_clean_up(&self) -> bool {
        let inner = self.lock();
        inner.needs_clean_up()
            && (inner.clean_up.has_past() || inner.way.has_begun() && inner.entries.len() > 0)
    }

    pub(crate) fn replay_for_clean_up(&self) {
        self.change(|inner| inner.clean_up.phase = Phase::Replaying);
    }

    pub(crate) fn replays_for_clean_up(&self) -> bool {
        self.lock().clean_up.phase == Phase::Replaying
    }

    /// Returns true if the run has yet to come to a stored step, whether or not that may run.
    pub(crate) fn has_steps_ahead(&self) -> bool {
        self.lock().way.ahead().next().is_some()
    }

    /// See [`CleanUp::was_passed`](crate::rules::workflows::clean_up::CleanUp::was_passed).
    pub(crate) fn was_passed(&self, sleep: &StepPath, now: SystemTime) -> bool {
        let inner = self.lock();
        let end = inner.entries.wait(sleep).and_then(Entry::due);
        end.is_some_and(|end| end <= now && inner.clean_up.was_passed(sleep, end))
    }

    /// Lets steps of the clean-up run. Returns false if the run leaves, has done this before, or is not back where the job was left.
    pub(crate) fn open_clean_up(&self) -> bool {
        let only_waits = self.has_only_waits_ahead();
        self.change(|inner| {
            let is_behind = inner.clean_up.phase == Phase::Replaying
                && !only_waits
                && inner.clean_up.newest().is_some_and(|step| inner.way.is_ahead(step));
            let opens = self.stage.get() == Stage::Running
                && !is_behind
                && inner.needs_clean_up()
                && inner.clean_up.phase < Phase::Opening;
            if opens {
                inner.clean_up.phase = Phase::Opening;
                inner.way.forget_cancelled();
                if inner.is_used {
                    inner.holdings.stop_clock(&self.places);
                }
            }
            opens
        })
    }

    /// Has the regular steps fail.
    pub(crate) fn cancel_regular_steps(&self) {
        self.change(|inner| inner.clean_up.phase = Phase::Running);
    }

    pub(crate) fn is_cleaning_up(&self) -> bool {
        self.lock().clean_up.phase >= Phase::Opening && self.stage.get() < Stage::Closed
    }

    pub(crate) async fn clean_up_begins(&self) {
        self.until(&self.got_verdict, |inner| inner.clean_up.phase == Phase::Running).await;
    }

    /// Completes once the step is to fail, because it is a regular one.
    pub(crate) async fn cancels(&self, path: &StepPath) {
        let cancels = |inner: &Inner| inner.clean_up.phase == Phase::Running && !inner.clean_up.has(path);
        self.until(&self.got_verdict, cancels).await;
    }

    /// Decides whether a step that has just begun belongs to the clean-up. `said` is the answer of its host, if that knows.
    pub(crate) fn sort_step(&self, path: &StepPath, said: Option<bool>, holds_thread: bool) {
        let (thread, has_threads) = (thread::current().id(), self.idleness.has_threads());
        let mut inner = self.lock();
        let is_told = || inner.clean_up.is_told((holds_thread && has_threads).then_some(thread));
        if inner.needs_clean_up() && said.unwrap_or_else(is_told) {
            inner.clean_up.add(path.clone());
            inner.clean_up.tell(thread);
        }
    }

    pub(crate) fn is_of_clean_up(&self, path: &StepPath) -> bool {
        self.lock().clean_up.has(path)
    }

    /// Records that the code on this thread learns of the cancellation. Returns true if none has before, and the clean-up has begun.
    pub(crate) fn tell_of_cancellation(&self, thread: ThreadId) -> bool {
        let mut inner = self.lock();
        if inner.clean_up.phase < Phase::Opening {
            return false;
        }
        let is_first = !inner.clean_up.is_told(None);
        inner.clean_up.tell(thread);
        inner.clean_up.has_only_asked = false;
        is_first
    }

    /// The same for code that has asked for it.
    pub(crate) fn answer_cancellation(&self) {
        self.spoil_late_values();
        let had_only_asked = self.lock().clean_up.has_only_asked;
        let is_first = self.tell_of_cancellation(thread::current().id());
        self.lock().clean_up.has_only_asked = is_first || had_only_asked;
    }

    /// Returns true if the clean-up has begun, and none of the job's code has learned of that.
    pub(crate) fn is_untold(&self) -> bool {
        self.is_cleaning_up() && !self.lock().clean_up.is_told(None)
    }

    pub(crate) fn spoil_late_values(&self) {
        self.lock().clean_up.has_learned = true;
    }

    /// Keeps the outcome of a step that has ended after the cancellation. Only the end of the job stores it, so that no replay for
    /// the clean-up passes the step, but a retry does.
    pub(crate) fn keep_late_outcome(&self, outcome: &Entry, now: SystemTime) {
        if !self.lock().clean_up.has_learned {
            let (requests, outcome) = (self.requests_before(outcome), self.stamped(outcome, now));
            self.lock().clean_up.late.extend(requests.into_iter().chain([outcome]));
        }
    }

    pub(crate) fn late_entries(&self) -> Vec<Entry> {
        self.lock().clean_up.late.clone()
    }

    /// Returns true if a turn must fail. Code that has only asked may have left its work half done, and be about to store that.
    pub(crate) fn refuses_turn(&self) -> bool {
        self.refuses_request() || std::mem::take(&mut self.lock().clean_up.has_only_asked)
    }

    /// Returns true if a call must fail, so that its code learns of the cancellation.
    pub(crate) fn refuses_request(&self) -> bool {
        let is_told = self.lock().clean_up.is_told(None);
        !is_told && self.tell_of_cancellation(thread::current().id())
    }

    /// Returns false if a call must fail, as in [`refuses_request`](Self::refuses_request).
    pub(crate) fn admit_call(&self) -> bool {
        let is_admitted = !self.refuses_request();
        let clean_up = &mut self.lock().clean_up;
        clean_up.has_called |= is_admitted && clean_up.phase >= Phase::Opening;
        is_admitted
    }

    pub(crate) fn has_called_in_clean_up(&self) -> bool {
        self.lock().clean_up.has_called
    }

    /// Leaves the clean-up to the next run.
    pub(crate) fn owe_clean_up(&self) {
        self.lock().clean_up.is_owed = true;
    }
}
