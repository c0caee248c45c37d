//! Stays with a job while its method runs: suspends it when it only waits, and ends it when it has left or has a verdict.

use std::time::Duration;

use tokio::sync::{Notify, OwnedSemaphorePermit, oneshot};
use tokio::time::{sleep, timeout};

use super::journal_store::JournalStore;
use super::strangers::Strangers;
use super::task_log::TaskLog;
use crate::directory::Mailboxes;
use crate::haste;
use crate::operation::journal::{CATCHING_UP, Journal, Thread};
use crate::operation::{Delivery, Event, Run, SLOW_END, State};
use crate::persist::StoreLink;
use crate::schedule::jobs::reads;
use crate::storage::ActorKey;

/// The longest time until a running job looks for news once its actor has moved, because wake-ups then go to the new owner.
const SHORT_JOB_CHECK: Duration = Duration::from_secs(1);
/// How long a job that was running in crashes keeps other suspects from running.
const PROBATION: Duration = Duration::from_secs(60);
/// The real time that the other branches of a run have to begin a step, before it counts as one that only waits.
const GRACE: Duration = Duration::from_millis(20);
/// The real time for which a test clock waits for the first step of a job, and after which a first step that is not stored yet is noted
/// in the row.
const FIRST_STEP: Duration = Duration::from_millis(250);
/// The further time for which it waits if the event loop is blocked.
const BLOCKED_LOOP: Duration = Duration::from_secs(5);
/// The iterations of an event loop that a branch may need to come from one step to the next, as through a `gather`.
const ITERATIONS: usize = 4;

pub(crate) struct Attendant<'a> {
    pub(crate) store: &'a JournalStore,
    pub(crate) link: &'a StoreLink,
    pub(crate) mailboxes: &'a dyn Mailboxes,
    /// Lets the round of another job begin.
    pub(crate) make_room: &'a (dyn Fn() + Sync),
}

impl Attendant<'_> {
    fn job(&self) -> &Delivery {
        self.store.job()
    }

    fn journal(&self) -> &Journal {
        self.store.journal()
    }

    /// Waits until the method has ended, or has outlasted its cancellation by `turn_timeout`. `permit` is that of a suspect.
    pub(crate) async fn attend(&self, permit: Option<OwnedSemaphorePermit>) {
        let (job, acquitted) = (self.job(), Notify::new());
        let probation = async {
            if let Some(_permit) = permit {
                let _ = timeout(PROBATION, acquitted.notified()).await;
            }
        };
        let first_step = async {
            sleep(FIRST_STEP).await;
            if !self.journal().is_used() && job.context().options().clock.is_test_clock() {
                let _ = timeout(BLOCKED_LOOP, self.let_loop_run()).await;
            }
            if !self.journal().is_used() {
                self.journal().free_clock();
                self.journal().first_step().await;
            }
            drop(Box::pin(self.store.note_steps()).await);
        };
        let leaving = async {
            self.journal().left().await;
            job.cancel();
        };
        let watch = async {
            tokio::join!(
                probation,
                first_step,
                leaving,
                self.withdraw_unless_begun(),
                self.keep_timeout(),
                self.wind_down(),
                self.check_job(),
                self.mark_cancelled_steps(),
                self.attend_waits(&acquitted)
            );
        };
        let mut watch = std::pin::pin!(watch);
        tokio::select! {
            biased;
            () = job.until(|run| !matches!(run.state(), State::Queued | State::Running)) => {}
            () = &mut watch => {}
        }
        let patience = job.context().options().turn_timeout.min(job.context().job_policy().longest_ending);
        let (ActorKey { actor_type, actor_id }, method) = (job.work().actor(), job.work().method());
        let ended = async {
            let ended = || job.until(|run| *run.state() != State::Stopping);
            if let Some(verdict) = self.journal().verdict()
                && timeout(SLOW_END, ended()).await.is_err()
            {
                TaskLog::of(job).inspect(|log| log.still_runs(&verdict));
                tracing::warn!(target: quark_core::HANDLER, %actor_type, %actor_id, method,
                    "a job was cancelled or has timed out, but its code still runs and keeps its slot; a thread cannot be interrupted");
            }
            ended().await;
        };
        if timeout(patience, ended).await.is_err() {
            tracing::warn!(target: quark_core::HANDLER, %actor_type, %actor_id, method, turn_timeout = ?patience,
                "a cancelled job has not ended, and is given up; the next run may overlap it");
            job.report(Event::Abandoned);
        }
        // What the method has left running gets no turn, and makes no call.
        job.cancel();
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
    async fn withdraw_unless_begun(&self) {
        let context = self.job().context();
        if let Some(time) =
            context.job_policy().longest_beginning.filter(|_| !context.options().clock.is_test_clock())
        {
            sleep(time).await;
            if self.job().read(Run::waits_for_host) {
                self.job().withdraw(self.mailboxes.late_claim());
            }
        }
    }

    async fn keep_timeout(&self) {
        if let Some((deadline, verdict)) = self.job().timeout() {
            let context = self.job().context();
            let timer =
                context.options().clock.timer(deadline.duration_since(context.now()).unwrap_or_default());
            timer.ring().await;
            // Its beginning wakes nobody, which would cost each task a change of threads.
            while self.job().read(Run::waits_for_host) {
                sleep(GRACE).await;
            }
            self.journal().set_verdict(verdict);
        }
    }

    /// Ends a job that has a verdict, once its steps with an undo have.
    async fn wind_down(&self) {
        self.journal().gets_verdict().await;
        if !self.journal().is_wound_down() {
            let _work = self.journal().work();
            drop(Box::pin(self.store.cancel_children()).await);
        }
        self.journal().wound_down().await;
        self.job().revoke();
    }

    /// Never returns.
    async fn mark_cancelled_steps(&self) {
        loop {
            self.journal().step_cancelled().await;
            // A failure cancels the steps beside it too, and then ends the run.
            sleep(GRACE).await;
            drop(Box::pin(self.store.mark_cancelled()).await);
        }
    }

    /// Never returns.
    async fn attend_waits(&self, acquitted: &Notify) {
        let mut may_catch_up = true;
        loop {
            let rest = self.journal().rest_begins().await;
            (self.make_room)();
            tokio::select! {
                biased;
                () = self.journal().rest_ends(rest) => {}
                () = Box::pin(self.suspend_after(rest, acquitted, &mut may_catch_up)) => self.journal().rest_ends(rest).await,
            }
        }
    }

    async fn suspend_after(&self, rest: u64, acquitted: &Notify, may_catch_up: &mut bool) {
        let (job, context) = (self.job(), self.job().context());
        sleep(haste::wait(GRACE)).await;
        if self.journal().rest().thread == Thread::None {
            // A branch may be computing between two steps. Nothing would wake the job for it.
            self.let_loop_run().await;
        }
        acquitted.notify_one();
        // A branch on its way to a stored wait would not wake the job.
        if *may_catch_up && self.journal().ahead(|_| true).is_some() {
            sleep(CATCHING_UP).await;
            *may_catch_up = false;
        }
        self.journal().unused_places().iter().for_each(|path| self.store.free_place(path, None));
        if job.read(|run| run.history().crashes > 0) {
            // A job that has come to its wait has not ended the silo. If this is not stored, its suspension says the same.
            drop(self.link.commit_rows(job.work().actor().clone(), job.held_after(Event::Rested)).await);
        }
        let (waits, patience) = (self.journal().rest(), haste::wait(context.job_policy().rest));
        // Another thread of the job may be between two steps, and would not wake it.
        let has_branches = self.journal().has_branches();
        let may_be_long = waits.until.is_none_or(|until| until > context.now() + patience);
        let is_at_once = !has_branches
            && match waits.thread {
                Thread::None => false,
                Thread::Kept => may_be_long,
                Thread::Freed => true,
            };
        let timer = context.options().clock.timer(if is_at_once { Duration::ZERO } else { patience });
        self.journal().free_clock();
        let thread_is_wanted = async {
            sleep(if has_branches { CATCHING_UP } else { Duration::ZERO }).await;
            if waits.thread == Thread::Kept {
                self.journal().place_is_wanted().await;
            }
        };
        tokio::select! {
            biased;
            () = timer.ring() => {}
            () = thread_is_wanted, if waits.thread != Thread::None => {}
        }
        if waits.thread == Thread::None {
            // On a busy loop, a branch may have begun to compute only now.
            self.let_loop_run().await;
        }
        match self.journal().suspend(rest) {
            // Its code comes to no step that it has begun.
            Some(None) if self.journal().verdict().is_some() => job.revoke(),
            waits => waits.into_iter().for_each(|waits| job.suspend(waits.unwrap_or_default())),
        }
    }

    /// Takes the news of a running job, and cancels it once its row is gone. If only its claim is, it goes on while it works: silos that
    /// do not see each other would otherwise take a long job from each other for ever.
    async fn check_job(&self) {
        let mut has_warned = false;
        loop {
            let usual = self.job().context().job_policy().news_interval;
            let interval = if self.journal().leaves_at_first_step() { SHORT_JOB_CHECK } else { usual };
            let _work = timeout(interval, self.journal().doubted()).await;
            if Box::pin(self.store.take_news()).await != Ok(false) {
                continue;
            }
            let Ok(row) = Box::pin(reads::load(self.link, self.job().stored_job().id())).await else {
                continue;
            };
            let Some(row) = row.filter(|row| !row.status().has_ended()) else {
                return self.job().cancel_unclaimed();
            };
            let other = row.history().claim.as_ref();
            if let Some(other) = other.filter(|_| !std::mem::replace(&mut has_warned, true)) {
                let (ActorKey { actor_type, actor_id }, silo) = (row.actor(), &other.silo);
                tracing::warn!(target: quark_core::HANDLER, %actor_type, %actor_id, method = row.method(), %silo, "another silo has taken over a job that still runs here; all silos of a store need the same membership");
                if let Some(caller) = self.job().context().caller() {
                    Box::pin(Strangers::check(caller, self.job().stored_job(), &row)).await;
                }
            }
            if self.journal().is_resting() {
                return self.job().cancel_unclaimed();
            }
        }
    }
}
