//! What a step does that its run comes to [in the past](crate::rules::workflows), where only a changed program has new ones.

use std::sync::atomic::Ordering;

use bytes::Bytes;
use quark_core::{ErrorKind, Result};

use super::{MAX_STEPS, Report, Shared};
use crate::host::step_plan::IfPast;
use crate::rules::runs::is_crash;
use crate::rules::workflows::{Arrival, Entry, EntryKind, Mark, StepPath};
use crate::storage::ActorKey;

impl Shared {
    /// Finds out where the step stands, and holds the job or skips the step if that follows. Returns true if it has ended
    /// without a stored outcome.
    pub(super) async fn meet_past(&self) -> Result<bool> {
        let journal = self.journal();
        let arrival = journal.arrive(self.number, self.is_in_branch.load(Ordering::Relaxed));
        let (is_stored, mark) = journal.entries(|all| (all.has(&self.path), all.mark(&self.path)));
        if is_stored || journal.entries(|all| all.has_inner_steps(&self.path)) {
            Box::pin(self.store_skips()).await;
        }
        match &arrival {
            Arrival::InBranch => Box::pin(self.check_branch(!is_stored)).await?,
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
                && Box::pin(self.add_in_past(newest, is_stored)).await?
            {
                return Ok(true);
            }
            let is_error = outcome.as_ref().is_some_and(|outcome| outcome.outcome().is_err());
            // A run that has left the step out, or has cancelled it, has not gone on from its error.
            if is_error && mark.is_none() && journal.entries(|all| all.was_present(&self.path)) {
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

    async fn check_branch(&self, is_new: bool) -> Result<()> {
        if self.plan.if_past == Some(IfPast::Skip) && is_new && self.journal().verdict().is_none() {
            let reason = format!(
                "\"{}\" has if_past(skip), but runs beside other branches, where nobody knows the past; take it only in new jobs, by a parameter whose default leaves it out",
                self.path
            );
            return self.hold(reason).await;
        }
        Ok(())
    }

    /// Returns true if the step is skipped, and has no entry yet.
    async fn add_in_past(&self, newest: &StepPath, is_stored: bool) -> Result<bool> {
        let (journal, level) = (self.journal(), self.steps.level().step());
        let skips = journal.skips(level, |skips| skips.len());
        match self.plan.if_past {
            Some(IfPast::Skip) if is_stored => self.end_with(Ok(Bytes::new())).await?,
            Some(IfPast::Skip) if skips < MAX_STEPS => {
                let skip = journal.stamped(
                    &Entry::with_outcome(&self.path, EntryKind::Outcome, Ok(Bytes::new())),
                    self.now(),
                );
                journal.skips(level, |skips| skips.push(skip));
                return Ok(true);
            }
            Some(IfPast::Run) => {}
            _ if self.job().is_strict() || skips > 0 => {
                let missing =
                    journal.oldest_unreached(&self.path.outer()).filter(|step| !newest.contains(step));
                let missing = missing
                    .map(|step| format!(", and the code has not come to its stored step \"{step}\""))
                    .unwrap_or_default();
                let reason = format!(
                    "\"{}\" is new, but the job has gone on to \"{newest}\" before{missing}; if that step was renamed, restore its name, because --force would run it again; if it was removed on purpose, use `quark jobs retry --force`; otherwise give the new one if_past",
                    self.path
                );
                self.hold(reason).await?;
            }
            _ if journal.add_in_past() => self.warn_of_past(newest),
            _ => {}
        }
        Ok(false)
    }

    /// Stores the skips before this step, which shows that they were in the past.
    async fn store_skips(&self) {
        let skips = self.journal().skips(self.steps.level().step(), std::mem::take);
        skips.iter().for_each(|skip| self.steps.store().add(skip.clone(), Vec::new()));
        for skip in skips {
            self.journal().decided(&skip.path()).await;
        }
    }

    /// Returns why the end of an attempt shows that its code does not fit its inner steps.
    pub(super) fn misfit_of(&self, report: &Report) -> Option<String> {
        let journal = self.journal();
        let (error, uncaught) = match report {
            Report::Value(_) => (None, None),
            Report::Refused(error) => (Some(error), journal.misfit_of_error(self.number, error)),
            // Its policy decides about a row of failures, the first of which was not in the past.
            Report::Failed(_) if journal.entries(|all| all.has_failed_last(&self.path)) => return None,
            Report::Failed(error) if error.kind() == ErrorKind::HandlerFailed && !is_crash(error) => {
                (Some(error), None)
            }
            _ => return None,
        };
        let is_cut_short = || journal.is_leaving() || journal.was_told(self.number) || self.is_outlived();
        uncaught.or_else(|| {
            journal.misfit_of_ending(self.number, error, self.job().is_strict()).filter(|_| !is_cut_short())
        })
    }

    pub(super) async fn hold(&self, reason: String) -> Result<()> {
        self.job().hold(reason);
        self.halt().await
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
