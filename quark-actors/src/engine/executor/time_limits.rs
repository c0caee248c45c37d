//! Keeps the time limits of a run, and carries out what its [code](crate::rules::runs::code) says is due.

use std::time::Duration;

use quark_core::ErrorKind;
use tokio::time::{Instant, sleep};

use super::journal_store::JournalStore;
use super::task_log::TaskLog;
use crate::rules::jobs::verdicts::stop_reason;
use crate::rules::runs::code::{Hang, LAST_WORD, Notice, SLOW_END, StopReason};
use crate::rules::runs::{Event, Interruption, JobRun, Run, State};
use crate::rules::workflows::{CATCHING_UP, Journal};
use crate::storage::ActorKey;

/// The real time between two looks at a task that has timed out before its code has begun, or during a commit.
const LOOK: Duration = Duration::from_millis(20);
/// The real time for which all branches of a replay must only wait, before they get their cancellation.
const AT_REST: Duration = Duration::from_millis(5);

pub(super) struct TimeLimits<'a>(&'a JournalStore);

impl<'a> TimeLimits<'a> {
    pub(super) fn new(store: &'a JournalStore) -> Self {
        Self(store)
    }

    fn job(&self) -> &JobRun {
        self.0.job()
    }

    fn journal(&self) -> &Journal {
        self.0.journal()
    }

    /// Tells the code to stop when a time limit has passed, or the job has a verdict.
    pub(super) async fn keep_limits(&self) {
        let attempt = async {
            if let Some(limit) = self.job().policy().timeout() {
                Box::pin(self.keep_attempt_timeout(limit)).await;
            }
        };
        tokio::join!(self.keep_timeout(), attempt, self.wind_down());
    }

    /// Returns when the job's code is given up, and has ended the run then.
    pub(super) async fn outwait_grace(&self) {
        let (job, code) = (self.job(), self.job().code());
        while !code.is_given_up() {
            for notice in code.notices().await {
                match notice {
                    Notice::Overdue(hang) => self.log_overdue(&hang),
                    Notice::GivenUp(hang) => self.log_given_up(&hang),
                    Notice::CutOff(attempt, reason) => {
                        attempt
                            .upgrade()
                            .into_iter()
                            .for_each(|step| job.context().spawn(step.cut_off(reason)));
                    }
                }
            }
        }
        if job.is_unwound_at_end() && !code.is_in_process() {
            // The host cancels the run when it has raised its exception, so that a thread within a call does not get two.
            code.reason().inspect(|reason| job.stop(*reason));
            sleep(LAST_WORD).await;
        }
        code.reason().inspect(|reason| job.cancel(*reason));
        if code.is_in_process() {
            // The host ends the run when it has killed the process, so that the next attempt cannot overlap this one.
            sleep(SLOW_END).await;
        }
        job.report(Event::Abandoned);
    }

    async fn keep_timeout(&self) {
        if let Some((deadline, verdict)) = self.job().timeout() {
            let context = self.job().context();
            let timer =
                context.options().clock.timer(deadline.duration_since(context.now()).unwrap_or_default());
            timer.ring().await;
            // The beginning of a task wakes nobody, which would cost each a change of threads.
            while self.job().read(Run::waits_for_host) {
                sleep(LOOK).await;
            }
            self.journal().set_verdict(verdict);
        }
    }

    /// Counts only the program's code: neither the time in which the run rests, nor its waits for the store or for a slot.
    async fn keep_attempt_timeout(&self, mut left: Duration) {
        let (job, journal, clock) = (self.job(), self.journal(), &self.job().context().options().clock);
        job.until(|run| *run.state() != State::Queued && !run.waits_for_host()).await;
        let _work = loop {
            let (since, timer) = (clock.instant(), clock.timer(left));
            let rest = tokio::select! {
                biased;
                rest = journal.rest_begins() => Some(rest),
                () = timer.ring() => None,
            };
            let without_code = self.take_time_without_code().await;
            let passed = clock.instant().saturating_duration_since(since);
            left = left.saturating_add(without_code).saturating_sub(passed);
            if let Some(rest) = rest {
                drop(timer);
                journal.rest_ends(rest).await;
            } else if left.is_zero() {
                break journal.work();
            }
        };
        job.report(Event::Interrupted(Interruption::AttemptTimeout));
        job.code().wind_down(StopReason::AttemptTimeout);
        journal.leave();
        journal.undo_attempts_ended().await;
        job.cancel(StopReason::AttemptTimeout);
    }

    /// Waits while the run waits for the store or for a slot. Returns the time of all such waits since the last call.
    async fn take_time_without_code(&self) -> Duration {
        let code = self.job().code();
        while code.is_committing() {
            sleep(LOOK).await;
        }
        self.journal().take_time_without_code().await + code.take_time_in_commits()
    }

    /// Ends a job that has a verdict, once its steps with an undo have.
    async fn wind_down(&self) {
        let journal = self.journal();
        journal.gets_verdict().await;
        if !journal.is_wound_down() {
            let cancellation = journal.verdict().filter(|verdict| verdict.kind() == ErrorKind::Cancelled);
            cancellation.inspect(|verdict| self.job().code().wind_down(stop_reason(verdict)));
            let _work = journal.work();
            drop(Box::pin(self.0.cancel_children()).await);
        }
        journal.wound_down().await;
        let _work = journal.work();
        if journal.replays_for_clean_up() {
            Box::pin(self.outwait_replay()).await;
            // Its ending says whether another run follows.
            if journal.is_leaving() {
                return;
            }
        }
        self.job().revoke();
    }

    /// Waits until the code is back where the job was left, or seems not to get there.
    async fn outwait_replay(&self) {
        let (job, journal) = (self.job(), self.journal());
        while job.read(|run| *run.state() == State::Queued || run.waits_for_host()) {
            sleep(AT_REST).await;
        }
        let (mut seen, mut since) = (None, Instant::now());
        loop {
            let now = (journal.passed(), journal.has_steps_ahead(), journal.is_resting());
            if seen.replace(now) != Some(now) {
                since = Instant::now();
            }
            let patience = match now {
                (_, false, true) => AT_REST,
                // A test clock stands still meanwhile.
                (_, true, false) if !job.context().options().clock.is_test_clock() => {
                    job.code().grace().max(SLOW_END)
                }
                (_, true, false) => SLOW_END,
                _ => CATCHING_UP,
            };
            if since.elapsed() >= patience {
                return;
            }
            sleep(AT_REST).await;
        }
    }

    fn log_overdue(&self, hang: &Hang) {
        match TaskLog::of(self.job()) {
            Some(log) => log.still_runs(hang),
            None => self.warn(hang, "a job was cancelled or has timed out, but its code still runs and keeps its slot; a thread cannot be interrupted"),
        }
    }

    fn log_given_up(&self, hang: &Hang) {
        match TaskLog::of(self.job()) {
            // The end of the run says that a stop has interrupted it.
            _ if hang.reason == StopReason::EndOfDrain => {}
            Some(log) => log.code_given_up(hang),
            None if hang.step.is_some() => self.warn(hang, "a step has not ended when it was told to, and is given up; its job is replayed beside it, so its code outside of steps runs again"),
            None => {
                self.warn(
                    hang,
                    "a cancelled job has not ended, and is given up; the next run may overlap it",
                );
            }
        }
    }

    fn warn(&self, Hang { step, reason }: &Hang, message: &str) {
        let (ActorKey { actor_type, actor_id }, method) =
            (self.job().stored_job().actor(), self.job().stored_job().method());
        let step = step.as_ref().map(tracing::field::display);
        tracing::warn!(target: quark_core::HANDLER, %actor_type, %actor_id, method, step, ?reason, "{message}");
    }
}
