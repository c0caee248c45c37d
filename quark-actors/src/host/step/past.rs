//! What a step does that its run comes to [in the past](crate::operation::journal), where only a changed program has new ones.

use std::sync::atomic::Ordering;

use bytes::Bytes;
use quark_core::{Error, Result};

use super::Shared;
use crate::host::step_plan::IfPast;
use crate::operation::journal::{Arrival, Entry, EntryKind, Mark, StepPath};
use crate::storage::ActorKey;

impl Shared {
    /// Finds out where the step stands, and holds the job or skips the step if that follows. Returns true for a wait that has ended
    /// without an outcome.
    pub(super) async fn meet_past(&self) -> Result<bool> {
        let journal = self.journal();
        let arrival = journal.arrive(self.number, self.is_in_branch.load(Ordering::Relaxed));
        let (is_stored, mark) = journal.entries(|all| (all.has(&self.path), all.mark(&self.path)));
        match &arrival {
            Arrival::InBranch => self.check_branch()?,
            Arrival::Present => journal.set_catching_up(false),
            Arrival::Past { .. } if self.plan.if_past == Some(IfPast::Run) => journal.set_catching_up(true),
            Arrival::Past { .. } => {}
        }
        if let Some(mark) = mark {
            Box::pin(self.outwait_cancellation(mark)).await?;
        }
        let outcome = self.entry(EntryKind::Outcome);
        if let Arrival::Past { newest } = &arrival {
            let was_cancelled = mark == Some(Mark::Cancelled) && outcome.is_none();
            if (!is_stored || was_cancelled && self.entry(EntryKind::Begun).is_none())
                && journal.verdict().is_none()
            {
                Box::pin(self.add_in_past(newest)).await?;
            }
            let is_error = outcome.as_ref().is_some_and(|outcome| outcome.outcome().is_err());
            if is_error && journal.entries(|all| all.was_present(&self.path)) {
                journal.give_past_error(self.number, &self.path);
            }
        }
        if mark.is_some() {
            Box::pin(self.store_mark(Mark::Resumed)).await?;
        }
        // A wait that was cancelled or left out was not passed. It is open again, so later runs would not pass it either.
        Ok(outcome.is_none() && mark.is_none() && self.was_passed_as_sleep(&arrival))
    }

    /// A sleep stores no outcome. If a deploy has made something else of it, it must not begin anew.
    fn was_passed_as_sleep(&self, arrival: &Arrival) -> bool {
        let was_passed = |wait: &Entry| match arrival {
            Arrival::InBranch => wait.is_sleep(),
            Arrival::Past { .. } => {
                wait.is_sleep() || self.journal().entries(|all| all.was_present(&self.path))
            }
            Arrival::Present => false,
        };
        let wait = self.journal().entries(|all| all.wait(&self.path).cloned());
        !self.plan.is_sleep()
            && wait.is_some_and(|wait| was_passed(&wait) && wait.due().is_some_and(|end| end <= self.now()))
    }

    fn check_branch(&self) -> Result<()> {
        if self.plan.if_past == Some(IfPast::Skip) {
            let problem = format!(
                "\"{}\" runs beside other branches, where nobody knows the past; put those into a step, and give that the option",
                self.path
            );
            return Err(Error::invalid("if_past", "skip", &problem));
        }
        let (actor_type, method) = (self.job().context().name(), self.job().work().method());
        if self.job().is_strict() && self.job().context().is_first_warning(&format!("branches of {method}")) {
            tracing::warn!(target: quark_core::HANDLER, %actor_type, method, step = %self.path,
                "a strict job has branches, in which a new step runs also for the past; make each branch a step, within which its code is sequential");
        }
        Ok(())
    }

    async fn add_in_past(&self, newest: &StepPath) -> Result<()> {
        match self.plan.if_past {
            Some(IfPast::Skip) => return self.end_with(Ok(Bytes::new())).await,
            Some(IfPast::Run) => {}
            None if self.job().is_strict() => {
                self.job().hold(format!(
                    "\"{}\" is new, but the job has gone on to \"{newest}\" before; give it if_past or, if that step was removed on purpose, use `quark jobs retry --force`",
                    self.path
                ));
                return self.halt().await;
            }
            None if self.journal().add_in_past() => self.warn_of_past(newest),
            None => {}
        }
        Ok(())
    }

    /// One step that a deploy has added is usually meant for all jobs. Several places look like the rounds of a loop.
    fn warn_of_past(&self, newest: &StepPath) {
        let (ActorKey { actor_type, actor_id }, method) =
            (self.job().work().actor(), self.job().work().method());
        if self.job().context().is_first_warning(&format!("past of {method}")) {
            tracing::warn!(target: quark_core::HANDLER, %actor_type, %actor_id, method, step = %self.path, %newest,
                "a job runs new steps at several places in its past, as for each old round of a loop; give them if_past, or make the job strict");
        }
    }
}
