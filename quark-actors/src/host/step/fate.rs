//! Tells the function of a step to stop, and collects the facts that decide [whether its outcome is kept](EndedCode::fate).

use quark_core::{Error, ErrorKind, Result};

use super::{Report, Round, Shared, Step};
use crate::host::step_plan::StepKind;
use crate::rules::runs::code::{EndedCode, Fate, Lateness, StopReason};
use crate::rules::workflows::{Entry, EntryKind, Journal};

impl Step {
    /// Says that the host interrupts the attempt at its timeout. It still reports how the attempt has ended.
    pub fn interrupt(&self) {
        self.0.lateness().reach(Lateness::Late);
    }

    /// Says that the job's code no longer wants its result. The host cancels it as soon as no attempt runs.
    pub fn abandon(&self) {
        self.0.journal().abandon(self.0.number);
        self.0.job().code().lose_race(&self.0.path);
    }

    /// Answers the function of the running attempt whether it should end: its timeout has passed, or nobody wants its result. What it
    /// returns after that answer is not stored.
    ///
    /// A step with an undo is needed until it has an outcome. It is told of its job's cancellation, and its result is then undone.
    #[must_use]
    pub fn should_stop(&self) -> bool {
        let is_late = self.0.is_late();
        if is_late {
            self.0.lateness().reach(Lateness::Told);
        }
        is_late || self.0.is_unwanted(Journal::tell_if_unwanted)
    }

    /// Answers as [`should_stop`](Self::should_stop) does, but does not count as telling the function.
    #[must_use]
    pub fn would_stop(&self) -> bool {
        self.0.is_late() || self.0.is_unwanted(Journal::is_unwanted)
    }

    /// Fails unless the value of its atomic function would be kept now. A refusal holds for the rest of the attempt.
    pub(in crate::host) fn check_atomic_value(&self) -> Result<()> {
        self.0.check_value(StepKind::Function).inspect_err(|_| _ = self.should_stop())
    }
}

impl Shared {
    fn is_late(&self) -> bool {
        let code = self.job().code();
        // The run waits for a step with an undo, so only the step can tell its function of the `attempt_timeout`.
        let is_awaited = || code.winds_down() == Some(StopReason::AttemptTimeout) && !self.is_job_cancelled();
        *self.lateness() != Lateness::InTime
            || code.is_over_time(&self.key())
            || self.plan.has_undo && is_awaited()
    }

    fn is_unwanted(&self, ask: fn(&Journal, u64) -> bool) -> bool {
        if self.plan.has_undo {
            self.is_job_cancelled()
        } else {
            !self.cleans_up() && ask(self.journal(), self.number)
        }
    }

    fn is_job_cancelled(&self) -> bool {
        self.journal().verdict().is_some_and(|verdict| verdict.kind() == ErrorKind::Cancelled)
    }

    /// Takes note of an attempt that ends after its timeout. What its host could have interrupted has ended in time.
    pub(super) fn note_late_end(&self) {
        if !self.plan.interrupts {
            self.lateness().reach(Lateness::Late);
        }
    }

    fn ended_code(&self) -> EndedCode {
        let (knows_of_loss, lateness) = (self.journal().was_told(self.number), *self.lateness());
        let mut ended = EndedCode { knows_of_loss, lateness, ..self.job().ended_code() };
        ended.is_stopped = ended.is_stopped && !(self.job().is_cleaning_up() && self.cleans_up());
        ended
    }

    fn takes_late_value(&self, kind: StepKind) -> bool {
        self.plan.has_undo || kind != StepKind::Function
    }

    /// Returns what becomes of the report of an attempt.
    pub(super) fn fate_of(&self, report: &Report) -> Fate {
        let may_be_late = self.takes_late_value(self.plan.kind) && matches!(report, Report::Value(_));
        EndedCode { may_be_late, ..self.ended_code() }.fate()
    }

    /// Keeps the value of a plain function that a cancellation of its job could not stop, so that a retry does not repeat it.
    pub(super) fn keep_if_late(&self, report: &Report) {
        let (Report::Value(value), code) = (report, self.job().code()) else { return };
        if self.plan.kind != StepKind::Function || code.reason() != Some(StopReason::Cancelled) {
            return;
        }
        let Round::Running(began) = *self.round.lock().expect("no panic while locked") else { return };
        let ended = self.ended_code();
        let is_whole = EndedCode { is_stopped: false, ..ended }.fate() == Fate::Kept && !code.is_in_process();
        let is_plain = !self.plan.has_undo && self.in_race.is_none() && !*self.is_over.borrow();
        if ended.is_stopped && is_whole && is_plain && self.check_size(value).is_ok() {
            let outcome = Entry::with_outcome(&self.path, EntryKind::Outcome, Ok(value.clone()));
            let took = self.now().duration_since(began).unwrap_or_default();
            self.journal().keep_late_outcome(&outcome.with_duration(took), self.now());
        }
    }

    /// Fails unless a value of the running attempt would be kept now, if that counts as work of this kind.
    pub(super) fn check_value(&self, kind: StepKind) -> Result<()> {
        let (code, key) = (self.job().code(), self.key());
        if code.is_over_time(&key) {
            self.note_late_end();
        }
        let is_running = matches!(*self.round.lock().expect("no panic while locked"), Round::Running(..));
        let mut ended = EndedCode { may_be_late: self.takes_late_value(kind), ..self.ended_code() };
        ended.is_stopped |= !is_running || *self.is_over.borrow() || code.is_step_given_up(&key);
        if ended.fate() == Fate::Kept { Ok(()) } else { Err(self.unneeded_error()) }
    }

    pub(super) fn unneeded_error(&self) -> Error {
        Error::new(ErrorKind::Cancelled, format!("the result of \"{}\" is no longer needed", self.path))
    }
}
