//! What a step without an outcome does once its job is cancelled, and is to [clean up](crate::rules::workflows).

use quark_core::{Error, ErrorKind, Result};

use super::Shared;
use crate::host::step_plan::StepKind;
use crate::rules::runs::Event;
use crate::rules::workflows::{Activity, Entries};

impl Shared {
    pub(super) fn cleans_up(&self) -> bool {
        self.journal().is_of_clean_up(&self.path)
    }

    /// Lets a step of the clean-up go on, and halts a regular one at which a replay has caught up. Returns true for a sleep that is over.
    pub(super) async fn meet_clean_up(&self) -> Result<bool> {
        let (journal, cleans_up) = (self.journal(), self.cleans_up());
        if !cleans_up && !journal.replays_for_clean_up() {
            return Ok(false);
        }
        if self.plan.is_sleep() && journal.was_passed(&self.path, self.now()) {
            return Ok(true);
        }
        let is_needed = |all: &Entries| all.leads_to_unsettled(&self.path) || all.has_ended(&self.path);
        // A wait that has begun may stand before a step with an undo.
        let may_be_needed = || self.plan.kind != StepKind::Function && !journal.entries(Entries::is_settled);
        if journal.entries(is_needed) || !cleans_up && (journal.may_run(&self.path) || may_be_needed()) {
            return Ok(false);
        }
        if !cleans_up {
            return self.halt().await.map(|()| false);
        }
        journal.set_activity(self.number, Activity::Halted);
        journal.clean_up_begins().await;
        journal.set_activity(self.number, Activity::Works);
        if self.plan.has_undo
            || !matches!(self.plan.kind, StepKind::Function | StepKind::Turn | StepKind::Call)
        {
            return Err(self.refusal_to_wait());
        }
        if self.job().read(|run| run.history().cleaned_up.is_none()) {
            self.steps.store().commit(self.job().held_after(Event::CleansUp)).await?;
        }
        Ok(false)
    }

    /// Returns the error for what a clean-up cannot do. No error of a cancelled job is logged, so this logs it.
    pub(super) fn refusal_to_wait(&self) -> Error {
        let job = self.job().stored_job();
        let problem = "a job that is cancelled or has timed out cannot wait, or add a compensation; start a task for that";
        let kind = format!("too late {} {}", job.method(), self.plan.name.replace(char::is_numeric, ""));
        if self.job().context().is_first_warning(&kind) {
            tracing::warn!(target: quark_core::HANDLER, id = %job.id(), step = %self.path, "{problem}");
        }
        Error::new(ErrorKind::Cancelled, format!("\"{}\": {problem}", self.path))
    }
}
