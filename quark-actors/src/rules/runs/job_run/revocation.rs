//! How a verdict ends a run: at once, or after the [clean-up](crate::rules::workflows) of its code.

use quark_core::Result;

use super::JobRun;
use crate::rules::jobs::verdicts::{is_for_parent, stop_reason};
use crate::rules::runs::code::StopReason;
use crate::rules::runs::run::{Ending, Event, State};

impl JobRun {
    /// Ends a job with its verdict. Code that runs is told to stop, and may clean up within its grace.
    pub(crate) fn revoke(&self) {
        let (journal, interrupter) = (&self.journal, self.code.interrupter());
        let Some(verdict) = journal.verdict() else { return };
        let (reason, only_waits) = (stop_reason(&verdict), journal.is_resting());
        let runs = self.read(|run| *run.state() == State::Running) && self.has_begun();
        // An outcome whose commit has begun is kept, and may still end the job.
        if runs && !self.code().is_committing() && journal.open_clean_up() {
            self.report(Event::Revoked(verdict));
            self.stop(reason);
            interrupter.set(false);
            if !(only_waits && interrupter.prefers_errors()) {
                self.interrupt_for_clean_up();
            }
            journal.cancel_regular_steps();
        } else if !journal.is_cleaning_up() {
            if !journal.replays_for_clean_up() && self.can_replay_for_clean_up() {
                journal.owe_clean_up();
            }
            self.report(Event::Revoked(verdict));
            self.cancel(reason);
        }
    }

    pub(super) fn interrupt_for_clean_up(&self) {
        if self.code.interrupter().can_interrupt() || self.code.is_in_process() {
            self.journal.tell_of_cancellation(std::thread::current().id());
        }
        self.code.interrupter().interrupt();
    }

    /// Returns true for a cancelled job that was left within its code. An attempt that has failed has unwound that already.
    pub(crate) fn can_replay_for_clean_up(&self) -> bool {
        let is_within_code = self.read(|run| {
            let is_open =
                matches!(run.state(), State::Queued | State::Running | State::Recording(Ending::Held));
            is_open && (!run.history().is_between_attempts || run.history().crashes > 0)
        });
        is_within_code && self.journal.can_replay_for_clean_up()
    }

    pub(crate) fn is_cleaning_up(&self) -> bool {
        self.journal.is_cleaning_up()
    }

    /// Returns true once the run is cancelled, and may not even clean up.
    pub(crate) fn is_closed(&self) -> bool {
        self.is_cancelled() && !self.is_cleaning_up()
    }

    /// Precedes a start, a signal or a call. `cleans_up` if the host knows that the code which makes it does so.
    ///
    /// # Errors
    /// `CANCELLED` while a run with steps is unwound, and for code that has yet to learn of its job's cancellation.
    pub(crate) fn admit_request(&self, cleans_up: bool) -> Result<()> {
        if !self.is_stopped() {
            return Ok(());
        }
        let (journal, is_cleaning_up) = (&self.journal, self.is_cleaning_up());
        if if is_cleaning_up { journal.refuses_request() && !cleans_up } else { journal.is_used() } {
            journal.spoil_late_values();
            return Err(self.cancelled_error());
        }
        if is_cleaning_up {
            self.report(Event::CleansUp);
        }
        Ok(())
    }

    /// Returns true for a child without steps whose code has had no sign that it is cancelled for its parent. Its work is whole when it
    /// returns, and the parent's retry must not repeat that.
    pub(super) fn has_outrun_its_parent(&self) -> bool {
        let (journal, is_cancelled) = (&self.journal, self.code.reason() == Some(StopReason::Cancelled));
        is_cancelled
            && journal.is_untold()
            && !journal.is_used()
            && !self.code.is_given_up()
            && journal.verdict().is_some_and(|verdict| is_for_parent(&verdict))
    }

    /// Precedes the event with which the method of a job ends.
    pub(super) fn note_end_of_code(&self) {
        let journal = &self.journal;
        if journal.has_called_in_clean_up() {
            self.report(Event::CleansUp);
        }
        // Whatever a replay that only leads to the clean-up ends with, the verdict stands.
        if journal.replays_for_clean_up() && journal.is_wound_down() && !self.is_stopped() {
            journal.verdict().into_iter().for_each(|verdict| self.report(Event::Revoked(verdict)));
        }
    }

    /// Has the next run complete a clean-up that the end of this silo cuts off.
    pub(super) fn note_cut_off_clean_up(&self, reason: StopReason) {
        if reason == StopReason::EndOfDrain && self.is_cleaning_up() && self.journal.can_replay_for_clean_up()
        {
            self.journal.owe_clean_up();
        }
    }
}
