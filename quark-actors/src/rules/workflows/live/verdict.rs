//! The error with which a job is to end, and the errors of steps that wait until the steps with an undo have ended.

use std::time::Duration;

use quark_core::{Error, ErrorKind};

use super::{Inner, Journal};
use crate::rules::workflows::path::StepPath;

#[derive(Default)]
pub(super) struct Verdict {
    error: Option<Error>,
    /// It was stored before this run began.
    precedes_run: bool,
    /// The steps whose error has had to wait for steps with an undo.
    held_errors: Vec<u64>,
}

impl Verdict {
    pub(super) fn load(&mut self, stored: Option<Error>, precedes_run: bool) {
        (self.error, self.precedes_run) = (stored.or(self.error.take()), precedes_run);
    }

    /// The first error counts.
    pub(super) fn give(&mut self, error: Option<Error>) {
        self.error = self.error.take().or(error);
    }

    pub(super) fn kind(&self) -> Option<ErrorKind> {
        self.error.as_ref().map(Error::kind)
    }

    pub(super) fn is_given(&self) -> bool {
        self.error.is_some()
    }
}

impl Inner {
    fn is_wound_down(&self) -> bool {
        self.verdict.is_given() && self.entries.is_settled() && self.undecided.is_empty()
    }

    fn attempts_step_with_undo(&self) -> bool {
        self.open.paths().any(|(path, works)| works && self.entries.is_unsettled(path))
    }

    pub(super) fn may_run(&self, path: &StepPath) -> bool {
        !self.verdict.is_given() || self.entries.leads_to_unsettled(path) || self.runs_for_clean_up(path)
    }

    /// Returns false while the error of this step could make the job's code drop a step with an undo.
    ///
    /// With a verdict, other branches may yet come to such a step, also by catching errors of their own. So they get those one at a
    /// time: in the order of the journal, and last the one that has ended the job.
    fn may_give_error(&self, step: &StepPath) -> bool {
        let Some(verdict) = &self.verdict.error else {
            return !self.attempts_step_with_undo();
        };
        let rank = |path| {
            let (position, error) = self.entries.error_of(path)?;
            Some(((error.message(), error.data()) == (verdict.message(), verdict.data()), position))
        };
        !self.open.paths().any(|(path, works)| works || self.entries.is_unsettled(path))
            && self.open.paths().filter_map(|(path, _)| rank(path)).all(|other| rank(step) <= Some(other))
    }

    /// Returns true if a step is about to give the error that it has held back. A rest would free the slots of the steps behind it.
    pub(super) fn has_error_to_give(&self) -> bool {
        let mut held =
            self.verdict.held_errors.iter().filter_map(|step| self.open.path_of(self.open.level_of(*step)));
        held.any(|path| self.may_give_error(path))
    }

    fn holds_error(&self) -> bool {
        !self.verdict.is_given() && self.verdict.held_errors.iter().any(|step| self.open.is_open(*step))
    }
}

impl Journal {
    /// Decides that the job ends with this error, unless it has a verdict.
    pub(crate) fn set_verdict(&self, error: Error) {
        self.change(|inner| inner.verdict.give(Some(error)));
    }

    pub(crate) fn verdict(&self) -> Option<Error> {
        self.lock().verdict.error.clone()
    }

    /// Returns true if an operator has paused the job. A verdict ends that.
    pub(crate) fn is_paused(&self) -> bool {
        let inner = self.lock();
        inner.entries.is_paused() && !inner.verdict.is_given()
    }

    pub(crate) async fn gets_verdict(&self) {
        self.until(&self.got_verdict, |inner| inner.verdict.is_given()).await;
    }

    /// Returns true if the job has a verdict, and nothing is left for it to wait for.
    pub(crate) fn is_wound_down(&self) -> bool {
        self.lock().is_wound_down()
    }

    pub(crate) async fn wound_down(&self) {
        self.until(&self.changed, Inner::is_wound_down).await;
    }

    /// Waits until the running attempts of steps with an undo are stored.
    pub(crate) async fn undo_attempts_ended(&self) {
        self.until(&self.changed, |inner| !inner.attempts_step_with_undo()).await;
    }

    /// Returns true if the job has a verdict for which it must run again at once, whatever it waits for.
    pub(crate) fn has_fresh_verdict(&self) -> bool {
        let inner = self.lock();
        inner.verdict.is_given() && !inner.verdict.precedes_run || inner.is_wound_down()
    }

    /// Returns false for a step that the job's verdict lets begin no more.
    pub(crate) fn may_run(&self, path: &StepPath) -> bool {
        self.lock().may_run(path)
    }

    /// Returns true if this run cannot end the job without success: another one may still settle a step or clean up, or knows more.
    pub(crate) fn needs_another_run(&self) -> bool {
        let inner = self.lock();
        inner.is_unsure
            || inner.clean_up.is_owed
            || !inner.entries.is_settled() && !inner.verdict.precedes_run
    }

    /// See [`Inner::may_give_error`].
    pub(crate) fn may_give_error(&self, path: &StepPath) -> bool {
        self.lock().may_give_error(path)
    }

    /// Waits until a step may give its error to the job's code.
    pub(crate) async fn outwait_undos(&self, step: u64, path: &StepPath) {
        if !self.may_give_error(path) {
            let Inner { verdict: Verdict { held_errors, .. }, open, .. } = &mut *self.lock();
            held_errors.retain(|step| open.is_open(*step));
            held_errors.push(step);
        }
        self.until(&self.changed, |inner| inner.may_give_error(path)).await;
    }

    /// Returns true while the job's code has yet to get such an error, which may make it drop this step.
    pub(crate) fn is_behind_error(&self, path: &StepPath) -> bool {
        let inner = self.lock();
        inner.holds_error() && !inner.entries.leads_to_unsettled(path) && !self.is_leaving()
    }

    /// Waits until those errors are given. After `patience`, nothing is behind them any more.
    pub(crate) async fn errors_given(&self, patience: Duration) {
        let given = self.until(&self.changed, |inner| !inner.holds_error() || self.is_leaving());
        if tokio::time::timeout(patience, given).await.is_err() {
            self.change(|inner| inner.verdict.held_errors.clear());
        }
    }
}
