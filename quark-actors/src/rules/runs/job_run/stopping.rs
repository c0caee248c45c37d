//! How a run of a job is ended from outside of its code. Its [`JobCode`](crate::rules::runs::code::JobCode) records why.

use std::time::SystemTime;

use super::JobRun;
use crate::persist::type_context::Stage;
use crate::rules::runs::Interruption;
use crate::rules::runs::code::{EndedCode, StopReason};
use crate::rules::runs::run::{Ending, Event, Halt, Run, State};
use crate::rules::workflows::{Departure, Entry, Rest, state_digest};
use crate::storage::NEVER;
use crate::values::task_slots::TaskSlots;

impl JobRun {
    /// Ends a run as soon as its running steps are stored, so at once if there are none.
    pub(crate) fn leave(&self) {
        if self.journal.leave() {
            self.cancel(StopReason::Left);
        }
    }

    /// The same for a run that cannot follow its journal.
    pub(crate) fn hold(&self, reason: String) {
        self.halt(Halt::Journal(reason));
    }

    pub(crate) fn halt(&self, halt: Halt) {
        self.report(Event::Halted(halt));
        self.leave();
    }

    /// The same for a move or a stop. A thread that has begun no step goes on to its end, or to its first step: it cannot be
    /// interrupted, and would only have its effect twice. So does any task that is outside of its steps, also beside a wait.
    pub(crate) fn hand_over(&self) {
        if self.is_cleaning_up() {
            return;
        }
        let goes_on = self.leave_at_next_step(Departure::HandOver)
            && (self.context.job_policy().runs_anywhere() || !self.code.interrupter().can_interrupt());
        if goes_on {
            self.journal.doubt(false);
        } else {
            self.leave();
        }
    }

    /// Has its claim say that the silo stops.
    pub(crate) fn note_stop(&self) {
        self.report(Event::StopBegins);
        self.reports().outdate_row();
        self.journal.stir();
    }

    /// The same as a hand-over for an operator's pause, which interrupts no job without steps.
    pub(crate) fn set_paused(&self, reason: Departure, is_paused: bool) {
        if !is_paused {
            self.journal.lift(reason);
        } else if !self.is_cleaning_up() && !self.leave_at_next_step(reason) {
            self.leave();
        }
    }

    /// Returns true if the run may go on until then.
    fn leave_at_next_step(&self, reason: Departure) -> bool {
        // Only an actor that moves has callers who would wait for the code behind its job's steps.
        let may_have_passed = self.context.job_policy().runs_anywhere();
        self.journal.leave_at_next_step(reason, may_have_passed)
            && self.read(|run| *run.state() == State::Running)
    }

    /// Ends a [hand-over](Self::hand_over) that waits for the method, because that turns out to be ready to end early.
    fn hurry_hand_over(&self) {
        if !self.context.job_policy().runs_anywhere() && self.journal.leaves_at_next_step() {
            self.leave();
        }
    }

    /// Ends the run of a job that only waits. `unsure_since` as in [`Event::Suspended`].
    pub(crate) fn suspend(&self, rest: Rest, unsure_since: Option<SystemTime>) {
        let default = &self.context.options().default_state;
        let (due, watched) = match &rest.seen[..] {
            [] => (rest.until.unwrap_or(*NEVER), None),
            [seen] => (
                rest.until.unwrap_or(*NEVER),
                Some(state_digest(seen.as_ref().map_or(default, |seen| &seen.data))),
            ),
            _ => (SystemTime::UNIX_EPOCH, None),
        };
        let _ = self.rest.set(Box::new(rest));
        self.report(Event::Suspended { due, watched, unsure_since });
        self.cancel(StopReason::Left);
    }

    /// Gives a job the entries of a verdict that this silo has just stored.
    pub(crate) fn tell(&self, verdict: Vec<Entry>) {
        let journal = &self.journal;
        journal.take_news(verdict, None);
        // A job that has yet to read its entries may have steps to settle.
        if journal.is_wound_down()
            && !journal.replays_for_clean_up()
            && self.read(|run| *run.state() == State::Running && !run.is_finishing())
        {
            self.revoke();
        }
    }

    /// Has a job that is given up run once more, if one of its steps with an undo has no outcome. A hold does not put off a verdict.
    pub(crate) fn defer_if_unsettled(&self) {
        if self.read(|run| *run.state() == State::Recording(Ending::Held)) {
            self.revoke();
        }
        if let State::Recording(Ending::GivenUp(error)) = self.read(|run| run.state().clone())
            && self.journal.needs_another_run()
        {
            self.journal.set_verdict(error);
            self.report(Event::Deferred);
        }
    }

    /// Ends a run that has not begun, or tells the code of a job to stop.
    pub(crate) fn cancel(&self, reason: StopReason) {
        self.note_cut_off_clean_up(reason);
        self.stop(reason);
        self.tell_host();
    }

    /// Same as [`cancel`](Self::cancel), but interrupts neither the code nor its calls.
    pub(crate) fn stop(&self, reason: StopReason) {
        if self.read(|run| *run.state() == State::Running) {
            Interruption::of(reason, self.journal.is_used())
                .inspect(|how| self.report(Event::Interrupted(*how)));
        }
        self.code.tell(reason);
        if self.read(|run| matches!(run.state(), State::Queued | State::Running)) {
            self.report(Event::Cancelled);
        }
    }

    /// Returns what is known of the job's own code if it ends now.
    pub(crate) fn ended_code(&self) -> EndedCode {
        let is_stopped =
            self.is_stopped() || self.code.is_given_up() || self.context.has_reached(Stage::CutOff);
        EndedCode { is_stopped, ..EndedCode::default() }
    }

    /// Follows the refusal of an outcome, so that whatever the code does next counts as an interruption.
    pub(crate) fn stop_without_outcome(&self) {
        if !self.is_stopped() {
            self.cancel(self.code.reason().unwrap_or(StopReason::EndOfDrain));
        }
    }

    /// Follows the commit or the failure of each of the job's turns.
    pub(crate) fn turn_ended(&self, turn: u64) {
        // Code that was given up may go on reporting. The next run then takes its progress back.
        if !self.is_stopped() {
            self.reports.end_step(turn, &self.journal);
        }
        self.code.end_commit(turn);
    }

    /// Returns true if the host raises an exception in the code's threads once that is given up, because its process is about to exit.
    pub(crate) fn is_unwound_at_end(&self) -> bool {
        self.policy.grace().is_some() && self.context.task_slots().is_some_and(TaskSlots::are_unwound)
    }

    /// Begins the grace that follows the time for a stop. A thread learns of that only if it [asks](Self::should_stop), so its work
    /// counts if it ends in time without.
    pub(crate) fn end_drain(&self) {
        let can_stop = self.code.interrupter().can_interrupt() && !self.code.has_call_on_thread();
        if can_stop || self.code.is_in_process() || !self.has_begun() {
            self.cancel(StopReason::EndOfDrain);
        } else {
            self.code.tell(StopReason::EndOfDrain);
            self.journal.stir();
        }
    }

    /// Answers the program's own question whether its code is to stop.
    pub(crate) fn should_stop(&self) -> bool {
        self.hurry_hand_over();
        self.code
            .reason()
            .filter(|_| !self.is_cancelled() && !self.is_cleaning_up())
            .inspect(|reason| self.cancel(*reason));
        let is_cancelled = self.is_cancelled();
        if is_cancelled {
            self.journal.answer_cancellation();
        }
        is_cancelled
    }

    fn tell_host(&self) {
        let interrupter = self.code.interrupter();
        // A method without steps may still make calls when its host has interrupted it.
        interrupter.set(self.journal.is_used() || !interrupter.can_interrupt());
        self.journal.close();
        interrupter.interrupt();
    }

    /// Cancels a job whose claim is gone, unless its own last turn may be the reason.
    pub(crate) fn cancel_unclaimed(&self) {
        if !self.read(Run::is_finishing) {
            self.cancel(StopReason::LostClaim);
        }
    }

    /// Sets the function with which the host ends the method of a job.
    pub(crate) fn set_interrupt(&self, interrupt: Box<dyn FnOnce() + Send>) {
        self.code.interrupter().set_interrupt(interrupt);
        self.tell_host_again();
        self.hurry_hand_over();
    }

    /// Follows each new way to stop the code, because the run may be cancelled already.
    pub(super) fn tell_host_again(&self) {
        if self.journal.is_cleaning_up() {
            self.interrupt_for_clean_up();
        } else if self.is_cancelled() {
            self.tell_host();
        }
    }

    pub(crate) fn is_cancelled(&self) -> bool {
        self.code.interrupter().is_set()
    }

    /// Also true in the moment before the method is interrupted, in which its steps and turns already fail.
    pub(crate) fn is_stopped(&self) -> bool {
        self.read(|run| *run.state() == State::Stopping) || self.is_cancelled()
    }
}
