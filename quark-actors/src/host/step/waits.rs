//! How a step waits for a time, or for a state of its actor.

use std::sync::atomic::Ordering;
use std::time::{Duration, SystemTime};

use bytes::Bytes;
use futures_util::future::OptionFuture;
use quark_core::{Error, ErrorKind, Result};

use super::{Next, Round, Shared};
use crate::base::clock::{Clock, OneTime};
use crate::host::step_plan::StepKind;
use crate::persist::StoredState;
use crate::rules::workflows::{Activity, Entries, Entry, EntryKind, Mark, Wait};
use crate::storage::NEVER;

/// How far a condition has come whose time is over. It times out after the messages that were in time, however busy its actor is.
#[derive(Clone, Copy, Default)]
pub(super) struct Overtime {
    /// When it has first looked for those messages.
    since: Option<SystemTime>,
    /// They have had their turns, and the condition was tested after that.
    is_over: bool,
}

impl Shared {
    /// Returns the stored end of the wait. The first run stores `end`.
    pub(super) async fn end_of_wait(&self, end: Option<SystemTime>) -> Result<Option<SystemTime>> {
        if self.journal().entries(|entries| entries.wait(&self.path).is_none()) {
            self.check_may_run().await?;
            let number = self.entry(EntryKind::Wait).map_or(0, |earlier| earlier.number() + 1);
            // Rounded up, so that it never ends early.
            let end = end.map(|end| end.min(*NEVER) + Duration::from_micros(999));
            let wait = Entry::new(&self.path, EntryKind::Wait, end)
                .with_number(number)
                .for_sleep(self.plan.is_sleep());
            self.store(wait.with_signal(self.plan.signal.clone()), Vec::new()).await?;
        }
        Ok(self.entry(EntryKind::Wait).and_then(|entry| entry.due()))
    }

    pub(super) fn end_after_timeout(&self, timeout: Option<Duration>) -> Option<SystemTime> {
        timeout.map(|time| self.start_of_wait() + time.min(Clock::MAX_ADVANCE))
    }

    /// A wait that is the first of several branches may not know of the others.
    pub(super) async fn keep_order_of_waits(&self) {
        let is_in_branch = self.is_in_branch.load(Ordering::Relaxed);
        let may_have_branches =
            is_in_branch || matches!(self.plan.kind, StepKind::Until(_) | StepKind::Signal(_));
        self.journal()
            .keep_order_of_waits(self.number, self.plan.is_sleep(), is_in_branch, may_have_branches)
            .await;
    }

    pub(super) async fn sleep(&self, end: SystemTime) -> Result<Option<Next>> {
        let end = self.end_of_wait(Some(end)).await?;
        self.warn_of_effects(end);
        self.wait(end.or(Some(SystemTime::UNIX_EPOCH)), None).await?;
        self.check_races_after_sleep().await?;
        self.go_on().await?;
        Ok(Some(Next::Done(Bytes::new())))
    }

    /// Waits for another state than the one in which the condition was false, or for the end of the time.
    pub(super) async fn watch(
        &self,
        seen: Option<Option<StoredState>>,
        timeout: Option<Duration>,
    ) -> Result<Option<Next>> {
        if let Some(seen) = seen {
            if self.is_branch() {
                self.journal().note_false_condition(&self.path);
            }
            let end = self.end_of_wait(self.end_after_timeout(timeout)).await?;
            self.warn_of_effects(end);
            self.wait(end, Some(&seen)).await?;
            if let Some(end) = end.filter(|end| *end <= self.now())
                && self.has_timed_out(end, &seen).await?
                && !self.journal().is_leaving()
            {
                // Or the store would show a state from before the one that was seen.
                if self.flush(seen.as_ref()).await.is_err() {
                    self.job().leave();
                    self.go_on().await?;
                }
                // This silo does not know a change whose commit is in doubt.
                return self.look_at_store(Round::TimingOut).await.map(Some);
            }
        }
        // The actor may be elsewhere by now, and this silo's state an old one.
        if self.journal().is_leaving() {
            self.go_on().await?;
        }
        let state = self.steps.actor().state();
        *self.round.lock().expect("no panic while locked") = Round::Looking(state.clone());
        Ok(Some(Next::Look(state)))
    }

    /// Returns true once the condition was false after all messages that were stored by its end.
    async fn has_timed_out(&self, end: SystemTime, seen: &Option<StoredState>) -> Result<bool> {
        let mut overtime = *self.overtime.lock().expect("no panic while locked");
        if overtime.is_over {
            return Ok(true);
        }
        let (store, has_changed) = (self.steps.store(), || self.steps.actor().state() != *seen);
        overtime.is_over = store
            .outwait_messages(end, &mut overtime.since, has_changed, |time| self.rest(time, seen))
            .await?;
        *self.overtime.lock().expect("no panic while locked") = overtime;
        Ok(overtime.is_over && !has_changed())
    }

    /// Waits for real time, without a place of `max_jobs`.
    async fn rest(&self, time: Duration, seen: &Option<StoredState>) {
        let wait = Wait { seen: Some(seen.clone()), ..self.plan.wait(Some(self.now() + time)) };
        self.journal().set_activity(self.number, Activity::Waits(wait));
        tokio::time::sleep(time).await;
        self.journal().set_activity(self.number, Activity::Works);
    }

    /// Stores what `save_every` has put off. Returns false unless the actor has an object with the state that was seen.
    pub(super) async fn flush(&self, seen: Option<&StoredState>) -> Result<bool> {
        Ok(self.job().context().policy().save_every.is_none()
            || self.steps.actor().flush(seen.cloned()).await?)
    }

    pub(super) async fn look_at_store(&self, round: Round) -> Result<Next> {
        let state = self.steps.store().stored_state().await?;
        *self.round.lock().expect("no panic while locked") = round;
        Ok(Next::Look(state))
    }

    /// Waits until a time, or until the state is another than `seen`. In a run that leaves, it waits for the end of that.
    pub(super) async fn wait(
        &self,
        until: Option<SystemTime>,
        seen: Option<&Option<StoredState>>,
    ) -> Result<()> {
        let journal = self.journal();
        loop {
            let changed = journal.state_changed();
            let left = until.map(|until| until.duration_since(self.now()).unwrap_or_default());
            let has_changed = seen.is_some_and(|seen| self.steps.actor().state() != *seen);
            if journal.is_leaving() {
                drop(self.go_on().await);
                return std::future::pending().await;
            }
            if has_changed || left == Some(Duration::ZERO) {
                return Ok(());
            }
            self.check_is_needed().await?;
            // The pause of a step that cleans up.
            let is_within_grace = self.job().is_cleaning_up() && self.cleans_up();
            if is_within_grace && left.is_none_or(|left| left >= self.job().code().grace()) {
                return Err(self.refusal_to_wait());
            }
            let timer = left.map(|left| self.clock().timer(left));
            let failure =
                self.entry(EntryKind::Attempt).map(|attempt| attempt.failures().last_failure().to_owned());
            let wait = Wait { seen: seen.cloned(), failure, ..self.plan.wait(until) };
            journal.set_activity(self.number, Activity::Waits(wait));
            if is_within_grace {
                journal.free_clock();
            }
            tokio::select! {
                biased;
                Some(()) = OptionFuture::from(timer.as_ref().map(OneTime::ring)) => {}
                () = changed, if seen.is_some() => {}
                () = journal.new_entry(self.number) => {}
            }
            journal.set_activity(self.number, Activity::Works);
        }
    }

    /// Returns true if the code around the step has [ended](Steps::finish).
    pub(super) fn is_outlived(&self) -> bool {
        let is_wait = matches!(
            self.plan.kind,
            StepKind::Sleep(_) | StepKind::SleepUntil(_) | StepKind::Until(_) | StepKind::Signal(_)
        );
        self.journal().is_outlived(self.number, is_wait)
    }

    /// Keeps such a step from waiting, unless it has an undo and has begun.
    pub(super) async fn check_is_needed(&self) -> Result<()> {
        self.mark_if_lost().await?;
        if self.is_outlived() && !self.journal().entries(|entries| entries.is_unsettled(&self.path)) {
            let message = format!("the job or the step around \"{}\" has ended", self.path);
            return Err(Error::new(ErrorKind::Cancelled, message));
        }
        Ok(())
    }

    /// An outer step that waits for a step with an undo may run again. The steps that have lost its race must not win then.
    pub(super) async fn mark_if_lost(&self) -> Result<()> {
        let is_due =
            |all: &Entries| !all.is_settled() && !all.mark(&self.path).is_some_and(Mark::is_cancellation);
        if !self.has_lost()
            && self.journal().entries(is_due)
            && self.journal().is_outlived(self.number, false)
        {
            Box::pin(self.store_mark(self.cancellation())).await?;
        }
        Ok(())
    }

    pub(super) fn warn_of_effects(&self, end: Option<SystemTime>) {
        let (message, line) = (self.job().stored_job(), &self.plan.place);
        let (actor_type, method) = (&message.actor().actor_type, message.method());
        if end.is_none_or(|end| end > self.now())
            && self.journal().has_effects_around(self.number)
            && self.job().context().is_first_warning(if line.is_empty() { method } else { line })
        {
            tracing::warn!(target: quark_core::HANDLER, %actor_type, method, wait = %self.path, line,
                "a job waits after a turn outside of steps, which it repeats each time that it resumes; put that into a step");
        }
    }
}
