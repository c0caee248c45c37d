//! The attempts of a function, a turn or a call, and the outcome that follows from them.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, SystemTime};

use bytes::Bytes;
use quark_core::host::{self, ActorWork, RetryAdvice};
use quark_core::{BoxFuture, Caller, Delivered, Error, ErrorKind, Result};

use super::past::Misfit;
use super::{Next, Report, Round, Shared};
use crate::engine::executor::task_log::TaskLog;
use crate::host::step_plan::StepKind;
use crate::rules::jobs::verdicts::stop_reason;
use crate::rules::runs::code::{Fate, Lateness, StepAttempt, StopReason};
use crate::rules::runs::{Ending, Event, Interruption, Run, RunContext, run_context};
use crate::rules::workflows::{Activity, Entry, EntryKind};
use crate::storage::{ActorKey, to_millis};
use crate::values::step_failed::StepFailed;

impl StepAttempt for Shared {
    fn cut_off(self: Arc<Self>, reason: StopReason) -> BoxFuture<'static, ()> {
        Box::pin(self.end_without_host((reason == StopReason::StepTimeout).then_some(Report::TimedOut)))
    }

    fn fail(self: Arc<Self>, error: Error) -> BoxFuture<'static, ()> {
        TaskLog::of(self.job()).inspect(|log| log.step_lost_process(&self.path.to_string(), &error));
        Box::pin(self.end_without_host(Some(Report::Failed(error))))
    }
}

impl Shared {
    /// Returns `None` if the step has ended without an attempt, or must ask again.
    pub(super) async fn begin_attempt(&self) -> Result<Option<Next>> {
        self.outwait_pause().await?;
        if let Some(limit) = &self.plan.limit {
            self.job().report(Event::WaitsForLimit);
            Box::pin(self.wait_for_slots(limit)).await?;
        }
        self.outwait_errors().await;
        if self.journal().leaves_at_next_step() && !self.journal().is_leaving() {
            self.job().leave();
        }
        self.go_on().await?;
        self.check_may_run().await?;
        self.stop_dry_run_before_attempt().await?;
        if self.plan.kind == StepKind::Call && self.entry(EntryKind::Call).is_none() {
            let key_ends = self.now() + self.job().context().operations().keep_keys;
            self.store(Entry::new(&self.path, EntryKind::Call, Some(key_ends)), Vec::new()).await?;
        }
        if let Some(obstacle) = Run::of_step(self.history(), self.now()).obstacle(self.now(), &self.rules()) {
            self.end_with(Err(self.failed(&obstacle))).await?;
            return Ok(None);
        }
        self.check_races().await?;
        if self.was_interrupted_and_cancelled() {
            let cause = "it was interrupted, and its job is cancelled, so its outcome is unknown";
            self.end_with(Err(self.failed(&cause.into()))).await?;
            return Ok(None);
        }
        if self.plan.has_undo && !self.is_promised() {
            self.store(self.beginning(true), Vec::new()).await?;
            // The answer to that commit may have brought the event of another branch.
            if !self.is_clear() {
                return self.store(self.beginning(false), Vec::new()).await.map(|()| None);
            }
            self.is_only_promised.store(self.plan.kind == StepKind::Function, Ordering::Relaxed);
        }
        if self.job().read(|run| run.history().crashes < run.history().crashes_before_wait) {
            Box::pin(self.steps.store().commit(self.job().held_after(Event::AttemptBegins))).await?;
        }
        // Another silo may have taken the job over, and would run this step too.
        if self.job().context().caller().is_some_and(host::is_absent) {
            self.job().leave();
            self.go_on().await?;
        }
        if let Some(caller) = self.job().context().caller().filter(|_| self.plan.kind == StepKind::Call) {
            let key = || caller.add_step_key(self.job().stored_job().journal().step_id(&self.path));
            self.call_key.get_or_init(key);
        }
        self.journal().start_stopwatch(self.number, self.path.to_string(), self.plan.timeout);
        *self.lateness() = Lateness::InTime;
        *self.round.lock().expect("no panic while locked") = Round::Running(self.now());
        Ok(Some(Next::Run))
    }

    /// Waits until the next attempt is due, and neither a verdict nor a race holds it back.
    pub(super) async fn outwait_pause(&self) -> Result<()> {
        if let Some(due) = self.entry(EntryKind::Attempt).and_then(|entry| entry.due()) {
            Box::pin(self.wait(Some(due), None)).await?;
        }
        self.check_may_run().await?;
        self.check_races().await
    }

    /// Such a function may be what has ended its worker, and a cancellation is how an operator stops that.
    fn was_interrupted_and_cancelled(&self) -> bool {
        self.plan.kind == StepKind::Function
            && self.plan.has_undo
            && self.job().read(Run::follows_interruption)
            && self.journal().verdict().is_some_and(|verdict| {
                stop_reason(&verdict) == StopReason::Cancelled && verdict.kind() == ErrorKind::Cancelled
            })
            && self.is_promised()
    }

    /// Within a race, each attempt is stored, because a loser finishes the one that has begun, and gets no other.
    fn is_promised(&self) -> bool {
        self.journal().entries(|all| match self.in_race {
            Some(_) => all.owes_attempt(&self.path),
            None => all.get(&self.path, EntryKind::Begun).is_some_and(Entry::promises_undo),
        })
    }

    /// Returns the entry which says that an attempt with an undo begins, or takes that back.
    fn beginning(&self, begins: bool) -> Entry {
        let number = self.entry(EntryKind::Begun).map_or(0, |earlier| earlier.number() + 1);
        let failures = self.in_race.as_ref().map(|_| self.history().attempts);
        let entry = Entry::of_beginning(&self.path, begins || failures > Some(0), String::new());
        entry.with_number(number).for_attempt(failures.filter(|_| begins).map_or(0, |failures| failures + 1))
    }

    /// Stores that a step with an undo has not begun after all. Otherwise it would have to run, only to be undone.
    pub(super) fn take_back_promise(&self) {
        let is_promised = self.is_only_promised.swap(false, Ordering::Relaxed);
        if is_promised && !self.job().is_cancelled() && !self.job().read(Run::is_finishing) {
            self.steps.store().add(self.beginning(false), Vec::new());
        }
    }

    pub(super) async fn attempt_ended(&self, report: Report, began: SystemTime) -> Result<()> {
        self.is_only_promised.store(false, Ordering::Relaxed);
        let in_past = match self.misfit_of(&report) {
            Some(Misfit::Holds(reason)) => return self.hold(reason).await,
            Some(Misfit::FailsInPast(reason)) => Some(reason),
            None => None,
        };
        // A turn that has stored the outcome was judged before.
        let fate = if self.entry(EntryKind::Outcome).is_some() { Fate::Kept } else { self.fate_of(&report) };
        let report = match fate {
            Fate::Kept => report,
            Fate::TimedOut => Report::TimedOut,
            Fate::Unwanted => {
                self.mark_if_lost().await?;
                self.cancel();
                return Err(self.unneeded_error());
            }
            Fate::Stopped => {
                self.job().stop_without_outcome();
                return Err(self.job().cancelled_error());
            }
        };
        self.close_attempt(&report);
        self.free_place();
        self.store_report(report, began, in_past).await
    }

    /// Ends the running attempt without its host. `report` is `None` if nobody wants its result. The slots of its limits are left to the
    /// next run, because its code may not have ended yet.
    async fn end_without_host(self: Arc<Self>, report: Option<Report>) {
        let began = {
            let mut round = self.round.lock().expect("no panic while locked");
            let Round::Running(began) = *round else { return };
            *round = Round::CutOff;
            began
        };
        self.journal().decided(&self.path).await;
        self.close_attempt(&Report::Nothing);
        // An error means that the run has ended meanwhile.
        let _ = match report {
            Some(report) => self.store_report(report, began, None).await,
            None => self.store_loss().await,
        };
        self.job().leave();
        self.journal().set_activity(self.number, Activity::Halted);
    }

    /// Keeps the replay from beginning a loser again.
    async fn store_loss(&self) -> Result<()> {
        self.mark_if_lost().await?;
        self.note_cancellation();
        self.steps.store().mark_cancelled().await
    }

    fn close_attempt(&self, report: &Report) {
        let has_succeeded = matches!(report, Report::Value(_));
        self.journal().stop_stopwatch(self.number, self.job().stored_job().method(), has_succeeded);
        if has_succeeded {
            let unseen = self.journal().unseen_signals(self.number, &self.path);
            unseen.into_iter().for_each(|renewed| self.steps.store().add(renewed, Vec::new()));
        }
        self.journal().end_attempt(self.number, &self.path, has_succeeded);
    }

    /// `in_past` is the reason of a [failure in the past](Misfit::FailsInPast).
    pub(super) async fn store_report(
        &self,
        report: Report,
        began: SystemTime,
        in_past: Option<String>,
    ) -> Result<()> {
        if self.entry(EntryKind::Outcome).is_some() {
            // Its turn has stored it.
            self.report_recovery();
            self.restart_in_rehearsal().await;
            return Ok(());
        }
        let (kind, limit) = (self.plan.kind, self.plan.timeout.unwrap_or_default());
        // A timeout and a lost process have a line in the log of tasks.
        let is_cut_off = matches!(*self.round.lock().expect("no panic while locked"), Round::CutOff);
        let is_logged =
            (is_cut_off || matches!(report, Report::TimedOut)) && TaskLog::of(self.job()).is_some();
        let took = self.now().duration_since(began).unwrap_or_default();
        let error = match report {
            Report::Value(_) if kind == StepKind::Turn => {
                "the turn of the step has not stored its result".into()
            }
            Report::Value(value) => match self.check_size(&value) {
                Ok(()) => return self.end_after(took, Ok(value)).await,
                Err(error) => error,
            },
            Report::Refused(error) => return self.end_after(took, Err(error.uncaught())).await,
            Report::Failed(error) => self.rules().retry.judge(error),
            Report::TimedOut if self.is_stopped_by_attempt_timeout(took) => {
                Interruption::timeout_error(self.job().policy())
            }
            Report::TimedOut => {
                TaskLog::of(self.job()).inspect(|log| log.step_timed_out(&self.path.to_string(), limit));
                if kind == StepKind::Function && self.job().policy().fails_if_interrupted() {
                    self.job().report(Event::Interrupted(Interruption::StepTimeout));
                    self.job().leave();
                    return self.go_on().await;
                }
                let message =
                    format!("TimeoutError: the attempt took longer than timeout={}", limit.as_secs_f64());
                Error::new(ErrorKind::Timeout, message)
            }
            Report::Nothing => "the attempt has reported nothing".into(),
        };
        // A turn that has met a move or a conflict has not failed, and neither has what a stop has cut off.
        let is_own = error.kind() == ErrorKind::HandlerFailed && error.delivered() != Delivered::Unknown;
        let has_met_move = kind == StepKind::Turn && !is_own && self.journal().is_leaving();
        if has_met_move || self.job().may_be_due_to_stop(&error) {
            if !has_met_move {
                self.job().report(Event::Interrupted(Interruption::Stop));
            }
            self.job().leave();
            return self.go_on().await;
        }
        Box::pin(self.attempt_failed(error, began, is_logged, in_past)).await
    }

    /// Returns true if the attempt has ended after this time for the task's limit, and not for its own.
    fn is_stopped_by_attempt_timeout(&self, took: Duration) -> bool {
        self.job().code().winds_down() == Some(StopReason::AttemptTimeout)
            && self.plan.timeout.is_none_or(|own| took < own)
    }

    async fn attempt_failed(
        &self,
        error: Error,
        began: SystemTime,
        is_logged: bool,
        in_past: Option<String>,
    ) -> Result<()> {
        // To a run, the codes of a conflict and of a stop would mean that it has met one itself.
        let is_misleading = matches!(error.kind(), ErrorKind::Conflict | ErrorKind::NotRunning);
        let mut run = Run::of_step(self.history(), began);
        let attempt = run.history().attempts + 1;
        run.on(Event::Failed(if is_misleading { error.uncaught() } else { error }), &self.rules());
        if let Some(error) = run.failure() {
            let is_logged = is_logged || self.job().traceback_of(error).is_some();
            let report = if is_logged { host::count_failure } else { host::report_failure };
            self.report(|caller, work| report(caller, work, error, Some(attempt), run.pause()));
        }
        let is_in_past = in_past.is_some();
        match (run.ending(), in_past) {
            (Some(Ending::Repeat(due)), _) => {
                for inner in self.journal().entries(|entries| entries.after_failure(&self.path)) {
                    let path = inner.path();
                    self.steps.store().add(inner, Vec::new());
                    self.journal().decided(&path).await;
                }
                let attempt = Entry::of_attempt(&self.path, run.history().clone(), *due);
                self.store(attempt.in_past(is_in_past), Vec::new()).await
            }
            (Some(Ending::GivenUp(_)), Some(reason)) => self.hold(reason).await,
            (Some(Ending::GivenUp(error)), None) => {
                let took = self.now().duration_since(began).unwrap_or_default();
                self.end_after(took, Err(self.failed(error))).await?;
                self.report(host::report_recovery);
                Ok(())
            }
            _ => Err(Error::new(ErrorKind::Internal, "a failed attempt has no ending")),
        }
    }

    /// Stores an outcome that no attempt has brought.
    pub(super) fn end_with(&self, outcome: Result<Bytes>) -> impl Future<Output = Result<()>> {
        self.end_after(Duration::ZERO, outcome)
    }

    async fn end_after(&self, took: Duration, outcome: Result<Bytes>) -> Result<()> {
        // No run comes to the waits within a step that has an outcome, so a crash would leave their signals taken.
        self.journal().signals_given_back().await;
        self.report_recovery();
        let undo = self.undo.lock().expect("no panic while locked").take().filter(|_| outcome.is_ok());
        let number = self.journal().entries(|entries| entries.number(&self.path, EntryKind::Wait));
        let entry = Entry::with_outcome(&self.path, EntryKind::Outcome, outcome).with_number(number);
        let mut entry =
            entry.with_duration(took).with_end(self.entry(EntryKind::Wait).map(|_| to_millis(self.now())));
        if self.plan.signal_name().is_some() {
            entry = entry
                .for_signal(true)
                .with_signal(self.journal().offered_signal(self.number))
                .by_own_name(self.plan.signal.is_none())
                .correcting(self.journal().unfit_signals(self.number));
        }
        self.store(
            undo.into_iter().fold(entry, |entry, undo| entry.with_undo(undo, self.journal().next_undo())),
            Vec::new(),
        )
        .await
    }

    /// The job has ended in a turn of this step, so there is no journal any more.
    pub(super) fn outcome_after_last_turn(&self, report: Report) -> Result<Bytes> {
        match (self.entry(EntryKind::Outcome), report) {
            (Some(entry), _) => entry.outcome(),
            (None, Report::Value(value)) => Ok(value),
            (None, Report::Refused(error)) => Err(error),
            (None, Report::Failed(error)) => Err(self.failed(&error)),
            (None, _) => Err(self.failed(&"the attempt has not ended".into())),
        }
    }

    fn rules(&self) -> RunContext<'_> {
        run_context(self.job().context(), self.journal().has_used_key(Some(self.number)))
            .with_retry(self.plan.retry.as_ref())
    }

    pub(super) fn failed(&self, cause: &Error) -> Error {
        StepFailed::error(self.path.to_string(), cause)
    }

    pub(super) fn check_size(&self, value: &Bytes) -> Result<()> {
        let limit = self.job().context().policy().max_state;
        if value.len() <= limit {
            return Ok(());
        }
        let message = format!(
            "the result of \"{}\" has {} bytes, the limit is max_state={limit}",
            self.path,
            value.len()
        );
        Err(Error::new(ErrorKind::PayloadTooLarge, message).with_retry_advice(RetryAdvice::Never))
    }

    /// Tells operators about this step.
    fn report(&self, report: impl FnOnce(&Caller, &ActorWork<'_>)) {
        let (message, step) = (self.job().stored_job(), &self.path.to_string());
        let (ActorKey { actor_type, actor_id }, job) = (message.actor(), &message.id().to_string());
        if let Some(caller) = self.job().context().caller() {
            let activity = host::Activity::Job;
            report(
                caller,
                &ActorWork { activity, actor_type, actor_id, method: message.method(), job, step },
            );
        }
    }

    fn report_recovery(&self) {
        if self.history().attempts > 0 {
            self.report(host::report_recovery);
        }
    }
}
