//! Stays with a job while its method runs: suspends it when it only waits, takes its news, and ends it when it has left.
//!
//! A job without a time limit has nothing to watch until its journal changes, or its first check is due.

use std::time::Duration;

use tokio::sync::{Notify, oneshot};
use tokio::time::{Instant, sleep, sleep_until, timeout, timeout_at};

use super::journal_store::JournalStore;
use super::rests::Rests;
use super::row_updates::RowUpdates;
use super::stalled_replay;
use super::time_limits::TimeLimits;
use crate::engine::actors::directory::Mailboxes;
use crate::engine::jobs::reads;
use crate::engine::runs::strangers::Strangers;
use crate::engine::runs::suspects;
use crate::persist::StoreLink;
use crate::rules::runs::code::StopReason;
use crate::rules::runs::{JobRun, Run, State};
use crate::rules::workflows::Journal;
use crate::storage::ActorKey;

/// The longest time until a running job looks for news once its actor has moved, because wake-ups then go to the new owner.
const SHORT_JOB_CHECK: Duration = Duration::from_secs(1);
/// The real time in which a failure ends a run whose steps it has cancelled.
const FAILURE_FOLLOWS: Duration = Duration::from_millis(20);
/// The real time for which a test clock waits for the first step of a job, and after which a first step that is not stored yet is noted
/// in the row.
const FIRST_STEP: Duration = Duration::from_millis(250);
/// The further time for which a test clock waits until the code of a job begins, and again if its event loop is blocked.
const BUSY_HOST: Duration = Duration::from_secs(5);
/// The pause between two looks at whether the code of a job has begun, which wakes nobody.
const BEGINNING_LOOK: Duration = Duration::from_millis(5);
/// The iterations of an event loop that a job may need to come to its first step, as through a `gather`.
const ITERATIONS: usize = 4;

pub(super) struct Supervisor<'a> {
    pub(super) store: &'a JournalStore,
    pub(super) link: &'a StoreLink,
    pub(super) mailboxes: &'a dyn Mailboxes,
    /// Lets another job begin.
    pub(super) make_room: &'a (dyn Fn() + Sync),
}

impl Supervisor<'_> {
    fn job(&self) -> &JobRun {
        self.store.job()
    }

    fn journal(&self) -> &Journal {
        self.store.journal()
    }

    /// Waits until the method has ended, or is given up. `permit` is that of a suspect.
    pub(super) async fn attend(&self, permit: Option<suspects::Permit>) {
        let (job, began) = (self.job(), Instant::now());
        let has_limit = job.time_limit().or(job.policy().timeout()).is_some();
        if permit.is_none() && !has_limit && !job.context().options().clock.is_test_clock() {
            tokio::select! {
                biased;
                () = job.until(|run| !matches!(run.state(), State::Queued | State::Running)) => {}
                () = self.journal().stirred() => {}
                () = sleep_until(began + FIRST_STEP) => {}
            }
        }
        if job.read(|run| matches!(run.state(), State::Queued | State::Running | State::Stopping)) {
            Box::pin(self.watch(permit, began)).await;
        }
        // What the method has left running gets no turn, and makes no call.
        job.cancel(StopReason::Left);
    }

    async fn watch(&self, permit: Option<suspects::Permit>, began: Instant) {
        let (job, acquitted, limits) = (self.job(), Notify::new(), TimeLimits::new(self.store));
        let rests = Rests::new(self.store, self.link, self.make_room, &acquitted);
        let row_updates = RowUpdates::new(self.store, self.link);
        let probation = async {
            if let Some(_permit) = permit {
                tokio::select! {
                    biased;
                    () = acquitted.notified() => {}
                    () = suspects::probation(|| job.read(|run| run.history().crashes)) => {}
                }
            }
        };
        let first_step = async {
            let has_test_clock = job.context().options().clock.is_test_clock();
            let mut began = began;
            if has_test_clock {
                let _ = Box::pin(timeout(BUSY_HOST, self.code_begins())).await;
                began = Instant::now();
            }
            sleep_until(began + FIRST_STEP).await;
            if !self.journal().is_used() && has_test_clock {
                let _ = timeout(BUSY_HOST, self.let_loop_run()).await;
            }
            if !self.journal().is_used() {
                self.journal().free_clock();
                self.journal().first_step().await;
            }
            drop(Box::pin(self.store.note_steps()).await);
        };
        let watch = async {
            tokio::join!(
                limits.keep_limits(),
                probation,
                first_step,
                self.end_when_left(),
                self.withdraw_unless_begun(began),
                self.check_job(began),
                self.mark_cancelled_steps(),
                self.watch_replay(),
                rests.attend(),
                row_updates.attend()
            );
        };
        let mut watch = std::pin::pin!(watch);
        let ended = async {
            tokio::select! {
                biased;
                () = job.until(|run| !matches!(run.state(), State::Queued | State::Running)) => {}
                () = &mut watch => {}
            }
            tokio::select! {
                biased;
                () = job.until(|run| *run.state() != State::Stopping) => {}
                () = async { Box::pin(self.attend_clean_up()).await }, if job.is_cleaning_up() => {}
            }
        };
        tokio::select! {
            biased;
            () = ended => {}
            () = limits.outwait_grace() => {}
        }
    }

    async fn end_when_left(&self) {
        self.journal().left().await;
        self.job().cancel(StopReason::Left);
    }

    /// Never returns.
    async fn attend_clean_up(&self) {
        let children = async { drop(self.store.cancel_children().await) };
        tokio::join!(
            children,
            self.end_when_left(),
            self.check_job(Instant::now()),
            std::future::pending::<()>()
        );
    }

    /// Waits until the job's actor is loaded, and its host has begun the method.
    async fn code_begins(&self) {
        while self.job().read(|run| *run.state() == State::Queued || run.waits_for_host()) {
            sleep(BEGINNING_LOOK).await;
        }
    }

    /// Waits until the job's event loop has had the chance to run its code. A host without one is not waited for.
    async fn let_loop_run(&self) {
        for _ in 0..ITERATIONS {
            let (ping, answered) = oneshot::channel();
            self.mailboxes.ping(ping);
            let _ = answered.await;
        }
    }

    /// The worker then claims nothing until the host has looked at this task.
    async fn withdraw_unless_begun(&self, began: Instant) {
        let context = self.job().context();
        if let Some(time) =
            context.job_policy().longest_beginning.filter(|_| !context.options().clock.is_test_clock())
        {
            sleep_until(began + time).await;
            if self.job().read(Run::waits_for_host) {
                self.job().withdraw(self.mailboxes.late_claim());
            }
        }
    }

    /// Never returns.
    async fn mark_cancelled_steps(&self) {
        loop {
            self.journal().step_cancelled().await;
            // A failure cancels the steps beside it too, and then ends the run.
            sleep(FAILURE_FOLLOWS).await;
            drop(Box::pin(self.store.mark_cancelled()).await);
        }
    }

    /// Never returns.
    async fn watch_replay(&self) {
        loop {
            self.journal().step_put_off().await;
            Box::pin(stalled_replay::watch(self.job(), self.journal())).await;
        }
    }

    /// Takes the news of a running job, and cancels it once its claim is gone. If a stranger may have taken that, it goes on while it
    /// works: silos that do not see each other would otherwise take a long job from each other for ever.
    async fn check_job(&self, began: Instant) {
        let (mut has_warned, mut began) = (false, Some(began));
        loop {
            let usual = self.job().context().job_policy().news_interval;
            let interval = if self.journal().leaves_at_next_step() { SHORT_JOB_CHECK } else { usual };
            let _work =
                timeout_at(began.take().unwrap_or_else(Instant::now) + interval, self.journal().doubted())
                    .await;
            if Box::pin(self.store.take_news()).await != Ok(false) {
                continue;
            }
            let Ok(row) = Box::pin(reads::load(self.link, self.job().stored_job().id())).await else {
                continue;
            };
            let Some(row) = row.filter(|row| !row.status().has_ended()) else {
                return self.job().cancel_unclaimed();
            };
            let caller = self.job().context().caller();
            if caller.is_some_and(|caller| Strangers::are_ruled_out(caller, self.job().stored_job(), &row)) {
                tracing::warn!(target: quark_core::HANDLER, id = %row.id(), "a job that still runs here was taken over while this worker did not answer, so this copy is told to stop");
                return self.job().cancel_unclaimed();
            }
            let other = row.history().claim.as_ref();
            if let Some(other) = other.filter(|_| !std::mem::replace(&mut has_warned, true)) {
                let (ActorKey { actor_type, actor_id }, silo) = (row.actor(), &other.silo);
                tracing::warn!(target: quark_core::HANDLER, %actor_type, %actor_id, method = row.method(), %silo, "another silo has taken over a job that still runs here; all silos of a store need the same membership");
                if let Some(caller) = caller {
                    Box::pin(Strangers::check(caller, self.job().stored_job(), &row)).await;
                }
            }
            if self.journal().is_resting() {
                return self.job().cancel_unclaimed();
            }
        }
    }
}
