//! What a step does that its run comes to [in the past](crate::rules::workflows), where only a changed program has new ones, and
//! the other ways in which a step can show that the code does not follow its journal.

use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use quark_core::{ErrorKind, Result};

use super::{MAX_STEPS, Report, Shared};
use crate::host::step_plan::{IfPast, StepKind};
use crate::host::steps::Steps;
use crate::rules::runs::is_crash;
use crate::rules::workflows::{Arrival, Entry, EntryKind, Mark, StepPath};

/// The real time without progress for which a new step waits for a replay that is not known to be idle, as one with threads. It is
/// long, because code that is only slow would be held again at each try.
const SLOW_REPLAY: Duration = Duration::from_secs(60);
/// The same in tests and checks, where somebody waits for the answer.
const SLOW_TEST_REPLAY: Duration = Duration::from_secs(10);

/// The attempt of a step has ended in a way that does not fit its inner steps, for this reason.
pub(super) enum Misfit {
    Holds(String),
    /// The failure may be a passing one, so it is retried. The job is held if the step would be given up for it.
    FailsInPast(String),
}

/// A job with a verdict ends anyway.
pub(super) fn hold_for_duplicate(steps: &Steps, path: &StepPath) {
    if steps.journal().verdict().is_none() {
        steps.job().hold(format!(
            "the name \"{path}\" is used twice; give each step and wait its own, and number those of a loop"
        ));
    }
}

impl Shared {
    /// Finds out where the step stands, and holds the job or skips the step if that follows. Returns true if it has ended
    /// without a stored outcome.
    pub(super) async fn meet_past(&self) -> Result<bool> {
        let journal = self.journal();
        let mut arrival = journal.arrive(self.number, self.is_in_branch.load(Ordering::Relaxed));
        let (is_stored, mark) = journal.entries(|all| (all.has(&self.path), all.mark(&self.path)));
        let has_inner_steps = journal.entries(|all| all.has_inner_steps(&self.path));
        if let Some(reason) = self.swapped_child(has_inner_steps) {
            Box::pin(self.hold(reason)).await?;
        }
        if is_stored || has_inner_steps {
            Box::pin(self.store_skips()).await;
        }
        if matches!(arrival, Arrival::InBranch) {
            Box::pin(self.check_branch(!is_stored)).await?;
        }
        if let Some(mark) = mark {
            Box::pin(self.outwait_cancellation(mark)).await?;
        }
        let outcome = self.entry(EntryKind::Outcome);
        let was_cancelled = mark == Some(Mark::Cancelled) && outcome.is_none();
        let is_new = !is_stored || was_cancelled && self.entry(EntryKind::Begun).is_none();
        if is_new && !has_inner_steps && journal.missing(self.steps.level().step()).is_some() {
            arrival = Box::pin(self.outwait_branches(arrival)).await?;
        }
        match &arrival {
            Arrival::Present => journal.set_catching_up(false),
            Arrival::Past { .. } if self.plan.if_past == Some(IfPast::Run) => journal.set_catching_up(true),
            _ => {}
        }
        if let Arrival::Past { newest } = &arrival {
            if is_new && journal.verdict().is_none() && Box::pin(self.add_in_past(newest, is_stored)).await? {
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
        // A wait that was cancelled or left out was not passed, also if it has been resumed since.
        Ok(outcome.is_none() && self.entry(EntryKind::Mark).is_none() && self.was_passed_as_sleep(&arrival))
    }

    /// Returns where a new step stands once the branches of its level have come as far as they can. Even a step that seems sequential
    /// may have branches beside it that have not begun yet.
    async fn outwait_branches(&self, arrival: Arrival) -> Result<Arrival> {
        let (journal, level) = (self.journal(), self.steps.level().step());
        let is_sequential = match (&arrival, self.plan.if_past) {
            (Arrival::Past { .. }, _) | (Arrival::InBranch, Some(_)) => return Ok(arrival),
            (_, None) if !self.is_strict() => return Ok(arrival),
            (arrival, _) => matches!(arrival, Arrival::Present),
        };
        let patience = if self.clock().is_test_clock() { SLOW_TEST_REPLAY } else { SLOW_REPLAY };
        let missing = if is_sequential && journal.has_stalled(level) {
            journal.missing(level)
        } else {
            tokio::select! {
                biased;
                () = journal.leaving() => return self.halt().await.map(|()| arrival),
                () = journal.gets_verdict() => None,
                missing = journal.outwait_branches(level, patience) => missing,
            }
        };
        let Some(newest) = missing else { return Ok(arrival) };
        journal.put_in_past(self.number);
        Ok(Arrival::Past { newest })
    }

    /// Returns why an open step must not go on: it has begun as a child and is a function now, or the reverse, so it would begin anew.
    fn swapped_child(&self, has_inner_steps: bool) -> Option<String> {
        let was_child = || self.entry(EntryKind::Begun).is_some_and(|begun| begun.child().is_some());
        let (old, new) = match self.plan.kind {
            StepKind::Function if was_child() => ("child", "function"),
            StepKind::Child if has_inner_steps && !was_child() => ("function", "child"),
            _ => return None,
        };
        let is_settled =
            self.journal().entries(|all| all.has_ended(&self.path) || all.was_forced(&self.path));
        (!is_settled && self.journal().verdict().is_none()).then(|| {
            format!(
                "\"{}\" has begun as a {old}, and is a {new} now. Restore the old code, or have it begin anew with `quark jobs retry --force`",
                self.path
            )
        })
    }

    /// A new wait for a signal may be a stored one that was renamed.
    fn is_strict(&self) -> bool {
        let is_signal = matches!(self.plan.kind, StepKind::Signal(_));
        if is_signal { self.job().is_strict() } else { self.job().must_reach_stored_steps() }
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
                "\"{}\" has if_past(skip), but runs beside other branches; take it only in new jobs, by a parameter whose default leaves it out",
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
            _ if self.is_strict() || skips > 0 => {
                let missing = journal.oldest_unreached(&self.path.outer()).unwrap_or_else(|| newest.clone());
                let reason = format!(
                    "\"{}\" is new, but the replay has not reached the stored step \"{missing}\". The cause is a deploy, data read outside of a step, or a step in `finally` or `except` before a retry. Restore the old steps, or give an added one if_past.",
                    self.path
                );
                self.hold(reason).await?;
            }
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
    pub(super) fn misfit_of(&self, report: &Report) -> Option<Misfit> {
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
        if let Some(reason) = uncaught {
            return Some(Misfit::Holds(reason));
        }
        let is_strict =
            if error.is_some() { self.job().is_strict() } else { self.job().must_reach_stored_steps() };
        let reason = journal.misfit_of_ending(self.number, error, is_strict);
        let is_retried = matches!(report, Report::Failed(_)) && self.clock().dry_run().is_none();
        reason.filter(|_| !is_cut_short()).map(if is_retried { Misfit::FailsInPast } else { Misfit::Holds })
    }

    pub(super) async fn hold(&self, reason: String) -> Result<()> {
        self.job().hold(reason);
        self.halt().await
    }

    /// Returns why an open wait must not go on: it would no longer read the signal for which it has begun.
    pub(super) fn renamed_signal(&self) -> Option<String> {
        let StepKind::Signal(_) = self.plan.kind else { return None };
        let (journal, new) = (self.journal(), self.plan.signal.as_deref().unwrap_or(self.path.name()));
        let old = journal.entries(|all| {
            let old = all.awaited_signal(&self.path).filter(|old| *old != new && !all.was_forced(&self.path));
            old.map(str::to_owned)
        })?;
        journal.verdict().is_none().then(|| {
            format!(
                "\"{}\" has begun to wait for the signal {old:?}, and now names {new:?}. Restore the old name, or use `quark jobs retry --force` and send the new one",
                self.path
            )
        })
    }
}
