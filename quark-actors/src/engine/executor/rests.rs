//! Suspends a run that only waits.
//!
//! 1. **A run that is known to be idle is suspended until its waits end.**
//! 2. **Any other stays in memory for far longer**, without a slot unless it blocks a thread. Then it is suspended too, but is due again. So a wrong guess loses
//!    no live code.
//! 3. **A run that is to leave at its next step also does so once it is idle.**
//! 4. **A thread that has got a new error from a step may only wait for the others to end**, as the destructor of a `std::future` does.
//!    So such a run is suspended soon, which ends their waits. If the code has caught the error, its replay rests for the full time.
//! 5. **A run that rests looks for its signals and its verdict**, because a sender that has only the store cannot wake a silo.

use std::sync::Mutex;
use std::time::{Duration, SystemTime};

use tokio::sync::Notify;
use tokio::time::sleep;

use super::journal_store::JournalStore;
use crate::base::clock::{Clock, OneTime};
use crate::base::haste;
use crate::persist::StoreLink;
use crate::rules::runs::{Event, JobRun, Run};
use crate::rules::workflows::{Journal, Thread};
use crate::storage::{ActorKey, hints};

/// The first pause before the host is asked again whether a run has become idle, and the longest.
const ASKING: (Duration, Duration) = (Duration::from_millis(1), Duration::from_secs(1));
/// The first pause between two looks for a signal where no hint would tell of it, and the longest.
const LOOKING: (Duration, Duration) = (Duration::from_millis(4), Duration::from_millis(100));
/// The real time that a thread which the job has just started gets to take its first step. No host can see it before that.
const NEW_THREAD: Duration = Duration::from_millis(20);
/// The real time in which code that has caught the error of a step is expected to take its next step.
const AFTER_ERROR: Duration = Duration::from_secs(1);
/// The real time for which a test clock waits for a run that is not known to be idle.
const TEST_PATIENCE: Duration = Duration::from_secs(5);

pub(super) struct Rests<'a> {
    store: &'a JournalStore,
    link: &'a StoreLink,
    /// Lets another job begin.
    make_room: &'a (dyn Fn() + Sync),
    /// Is told that the run has come to a wait, and so has not ended the silo.
    acquitted: &'a Notify,
    /// The line of the program that the host has last named as live.
    line: Mutex<String>,
}

impl<'a> Rests<'a> {
    pub(super) fn new(
        store: &'a JournalStore,
        link: &'a StoreLink,
        make_room: &'a (dyn Fn() + Sync),
        acquitted: &'a Notify,
    ) -> Self {
        Self { store, link, make_room, acquitted, line: Mutex::default() }
    }

    fn job(&self) -> &JobRun {
        self.store.job()
    }

    fn journal(&self) -> &Journal {
        self.store.journal()
    }

    fn clock(&self) -> &Clock {
        &self.job().context().options().clock
    }

    /// Never returns.
    pub(super) async fn attend(&self) {
        loop {
            let rest = self.journal().rest_begins().await;
            (self.make_room)();
            // Its child may be a suspect of the same crashes, and could not run beside it.
            if self.job().read(|run| run.history().crashes > 0) && self.journal().awaits_child() {
                self.acquitted.notify_one();
            }
            tokio::select! {
                biased;
                () = self.journal().rest_ends(rest) => {}
                () = Box::pin(self.leave_when_idle()) => self.journal().rest_ends(rest).await,
                () = Box::pin(self.suspend_after(rest)) => self.journal().rest_ends(rest).await,
                () = Box::pin(self.look_for_news()) => {}
            }
        }
    }

    /// Never returns.
    async fn look_for_news(&self) {
        if self.clock().is_test_clock() {
            return std::future::pending().await;
        }
        let (mut listener, mut pause) = (self.link.listener(), LOOKING.0);
        listener.follow(hints::news(self.job().stored_job().id()));
        let may_poll =
            self.job().context().job_policy().runs_anywhere() && self.journal().rest().awaits_signal;
        loop {
            tokio::select! {
                biased;
                _ = listener.next() => {}
                () = sleep(haste::pause(pause)), if may_poll && !listener.is_calm() => pause = LOOKING.1.min(2 * pause),
            }
            self.journal().doubt(false);
        }
    }

    async fn leave_when_idle(&self) {
        loop {
            self.journal().asked_to_leave().await;
            self.outwait_live_code(&Notify::new()).await;
            if self.journal().leaves_at_next_step() {
                return self.job().leave();
            }
        }
    }

    async fn suspend_after(&self, rest: u64) {
        let (job, began) = (self.job(), self.job().context().now());
        let (end, doubted) = (
            self.clock().instant() + haste::wait(job.read(|run| run.history().longest_rest())),
            Notify::new(),
        );
        // A host that gives no answer is blocked, and could not end the run either.
        let longest = async {
            doubted.notified().await;
            let timer = self.clock().timer(end.saturating_duration_since(self.clock().instant()));
            timer.ring().await;
            timer
        };
        // A timer that has rung keeps a test clock still until the run is suspended.
        let (_timer, unsure_since, is_overdue) = tokio::select! {
            biased;
            timer = self.rest_when_idle(&doubted) => (timer, None, false),
            timer = longest => (timer, Some(began), true),
            timer = self.rest_after_error() => (timer, Some(began), false),
        };
        if self.journal().needs_clean_up() && self.journal().is_wound_down() {
            return;
        }
        match self.journal().suspend(rest) {
            None => {}
            // Its code comes to no step that it has begun.
            Some(None) if self.journal().verdict().is_some() => job.revoke(),
            Some(waits) => {
                if is_overdue {
                    self.warn(began);
                }
                self.warn_of_early_return();
                job.suspend(waits.unwrap_or_default(), unsure_since);
            }
        }
    }

    /// Returns only if the run may be waiting for itself after an error that no earlier run has had.
    async fn rest_after_error(&self) -> OneTime {
        let idleness = self.journal().idleness();
        if idleness.has_threads() && self.job().read(|run| run.history().unsure_suspensions == 0) {
            sleep(AFTER_ERROR).await;
            if idleness.may_be_unwinding() {
                return self.clock().timer(Duration::ZERO);
            }
        }
        std::future::pending().await
    }

    /// Waits until the run is known to be idle, and has had its usual rest.
    async fn rest_when_idle(&self, doubted: &Notify) -> OneTime {
        let (job, journal) = (self.job(), self.journal());
        let (waits, patience) = (journal.rest(), haste::wait(job.context().job_policy().rest));
        let has_crashed = job.read(|run| run.history().crashes > 0);
        // Most rests are short, and the question costs the host time.
        let can_wait = !self.clock().is_test_clock()
            && waits.thread == Thread::None
            && !has_crashed
            && journal.unused_places().is_empty();
        if can_wait {
            sleep(patience).await;
        } else if waits.thread != Thread::None {
            sleep(haste::wait(NEW_THREAD)).await;
        }
        self.outwait_live_code(doubted).await;
        let is_acquitted = !job.read(Run::waits_as_suspect);
        if is_acquitted {
            self.acquitted.notify_one();
        }
        journal.unused_places().iter().for_each(|path| self.store.free_place(path, None));
        if has_crashed && is_acquitted {
            // A job that has come to its wait has not ended the silo. If this is not stored, its suspension says the same.
            drop(
                self.link.commit_rows(job.stored_job().actor().clone(), job.held_after(Event::Rested)).await,
            );
        }
        let outlasts_rest = waits.until.is_none_or(|until| until > job.context().now() + patience);
        let is_at_once = match waits.thread {
            _ if self.clock().dry_run().is_some() => true,
            Thread::None => can_wait,
            Thread::Kept => outlasts_rest,
            Thread::Freed => true,
        };
        let timer = self.clock().timer(if is_at_once { Duration::ZERO } else { patience });
        if outlasts_rest {
            self.clock().note_rest(&timer);
        }
        journal.free_clock();
        tokio::select! {
            biased;
            () = timer.ring() => {}
            () = journal.place_is_wanted(), if waits.thread == Thread::Kept => {}
        }
        timer
    }

    /// Waits until the host says that the run is idle. A test clock waits for that only for a while, and only once for each job.
    async fn outwait_live_code(&self, doubted: &Notify) {
        let (journal, id) = (self.journal(), self.job().stored_job().id().message().0);
        let asking = async {
            let mut pause = ASKING.0;
            while let Some(line) = journal.idleness().live_code().await {
                *self.line.lock().expect("no panic while locked") = line;
                doubted.notify_one();
                sleep(pause).await;
                if self.clock().has_waited_for(id) {
                    journal.free_clock();
                }
                pause = ASKING.1.min(2 * pause);
            }
        };
        let mut asking = std::pin::pin!(asking);
        if tokio::time::timeout(TEST_PATIENCE, &mut asking).await.is_err() {
            self.clock().note_waited_for(id);
            journal.free_clock();
            asking.await;
        }
    }

    fn warn_of_early_return(&self) {
        let job = self.job();
        let (ActorKey { actor_type, actor_id }, method) =
            (job.stored_job().actor(), job.stored_job().method());
        if self.journal().has_returned() && job.context().is_first_warning(&format!("return of {method}")) {
            let step = self.journal().rest().step.unwrap_or_default();
            tracing::warn!(target: quark_core::HANDLER, %actor_type, %actor_id, method, %step,
                "a job has ended its code while a step is open, so it waits for that and is then replayed; await or cancel the step first");
        }
    }

    fn warn(&self, since: SystemTime) {
        let (job, line) = (self.job(), self.line.lock().expect("no panic while locked").clone());
        let (ActorKey { actor_type, actor_id }, method) =
            (job.stored_job().actor(), job.stored_job().method());
        if job.context().is_first_warning(&format!("live code of {method} {line}")) {
            let wait = self.journal().rest().step.unwrap_or_default();
            let seconds = job.context().now().duration_since(since).unwrap_or_default().as_secs();
            tracing::warn!(target: quark_core::HANDLER, %actor_type, %actor_id, method, %wait, line, seconds,
                "a job is suspended while code outside of its steps may still run, so it is replayed from time to time; make that code a step or a wait");
        }
    }
}
