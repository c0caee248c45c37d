//! Looks after the stored work of one type's actors on this silo, in [rounds](Rounds). A round runs an actor's
//! [messages](crate::engine::messages::round), or hands its first job to the [executor](Executor).
//!
//! Nothing is read until the actor's hand-over to this silo has ended.

use std::sync::atomic::{AtomicI16, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, Once, Weak};
use std::time::Duration;

use bytes::Bytes;
use futures_util::FutureExt as _;
use prost::Message as _;
use quark_core::metrics::{JobCause, JobTrouble, RunningTask, WorkerLoad};
use quark_core::{Caller, Delivered, Request, Result, Text, host};
use tokio::time::{Instant, sleep};

use super::controls::{KnownOrders, Orders};
use super::executor::{Executor, Owner, cancelled_jobs};
use super::growth::{Growth, PATIENCE};
use super::jobs::dropped::Dropped;
use super::jobs::new_job::NewJob;
use super::jobs::{erasures, lines, order, reads};
use super::messages::round::MessageRound;
use super::messages::{due_queues, held};
use super::runs::active_rounds::ActiveRounds;
use super::runs::holders::{Answer, Question};
use super::runs::rounds::{Kind, Next, Rounds, Source};
use super::runs::scope::RunScope;
use super::runs::strangers::Strangers;
use super::wakeup::{NewestRead, Receivers, Wakeup};
use super::{job_census, scanner};
use crate::base::clock::{Alarm, WorkGuard};
use crate::engine::actors::directory::Mailboxes;
use crate::persist::Draft;
use crate::persist::type_context::{TypeContext, silo_ended};
use crate::rules::jobs::JobId;
use crate::rules::jobs::verdicts::{self, cancellation};
use crate::rules::runs::{JobRun, Run};
use crate::rules::workflows::{Departure, Entry, Rest, Slow};
use crate::storage::ActorKey;
use crate::storage::commit::Outcome;
use crate::storage::queues::MessageId;
use crate::values::reminder::ReminderOp;

/// The number of actors of a type that handle messages at once.
const MAX_ROUNDS: usize = 1_024;
/// How long a round waits for its actor's hand-over before it lets others go first, and how often it looks.
const HANDOVER_WAIT: (Duration, Duration) = (Duration::from_secs(1), Duration::from_millis(10));
/// The time for which jobs may wait for a place while none ends, before the health says so.
const STANDSTILL: Duration = Duration::from_secs(300);

pub(crate) struct Dispatcher {
    context: Arc<TypeContext>,
    mailboxes: Weak<dyn Mailboxes>,
    /// By [`Kind`].
    rounds: [Mutex<Rounds>; 4],
    /// The number of rounds that have begun and not ended.
    under_way: AtomicUsize,
    messages: ActiveRounds,
    newest_read: NewestRead,
    executor: Arc<Executor>,
    /// The course of the jobs that wait for a place, during the view with this version.
    queue: Mutex<(u64, Option<Growth>)>,
    waiting_tasks: AtomicUsize,
    alarm: Arc<Alarm>,
}

impl Dispatcher {
    pub(crate) fn new(context: Arc<TypeContext>, mailboxes: Weak<dyn Mailboxes>) -> Arc<Self> {
        let alarm = Alarm::new(context.options().clock.clone());
        // The owner of a task has rounds for it that need no slot.
        let jobs = if context.is_task() { MAX_ROUNDS } else { context.operations().max_jobs };
        Arc::new(Self {
            executor: Executor::new(context.clone(), mailboxes.clone(), alarm.clone()),
            rounds: [MAX_ROUNDS, jobs, MAX_ROUNDS, MAX_ROUNDS]
                .map(|at_once| Mutex::new(Rounds::new(at_once))),
            queue: Mutex::default(),
            under_way: AtomicUsize::default(),
            messages: ActiveRounds::default(),
            newest_read: NewestRead::default(),
            waiting_tasks: AtomicUsize::default(),
            alarm,
            context,
            mailboxes,
        })
    }

    /// Begins the rounds that have waited for their time, until the [end](Self::end).
    pub(crate) async fn run(self: Arc<Self>) {
        while self.alarm.wait().await {
            Kind::ALL.into_iter().for_each(|kind| self.begin_rounds(kind));
        }
    }

    /// Carries out what operators tell all silos, until this one stops.
    pub(crate) fn follow_orders(self: &Arc<Self>, caller: &Caller) {
        let (this, known) = (self.clone(), KnownOrders::of(caller));
        let mut changes = known.changes();
        known.keep(&self.context);
        self.context.spawn(async move {
            let mut before = Arc::<Orders>::default();
            loop {
                let orders = tokio::select! {
                    biased;
                    () = this.context.stop_begins() => return,
                    orders = changes.next() => orders,
                };
                this.obey(&orders, &before);
                before = orders;
            }
        });
    }

    fn obey(&self, orders: &Orders, before: &Orders) {
        let name = self.context.name();
        let is_paused = orders.paused.contains_key(name.as_str());
        self.executor
            .running()
            .jobs()
            .iter()
            .for_each(|job| job.set_paused(Departure::PausedType, is_paused));
        if let Some((is_erased, mailboxes)) = orders.erased_since(before).zip(self.mailboxes.upgrade()) {
            mailboxes.reload(&|id| is_erased(name, id));
        }
        self.context.task_slots().inspect(|slots| slots.alarm().set(slots.alarm().now()));
    }

    /// Makes a test clock wait until the guard is dropped.
    pub(crate) fn work(&self) -> WorkGuard {
        self.alarm.work()
    }

    fn rounds(&self, kind: Kind) -> MutexGuard<'_, Rounds> {
        self.rounds[kind as usize].lock().expect("no panic while locked")
    }

    pub(crate) fn wake(self: &Arc<Self>, id: Text, wakeup: Wakeup) {
        let priority = if let Wakeup::Ranked(priority) = wakeup { priority } else { 0 };
        let (kind, source) = match wakeup {
            Wakeup::Ready if self.context.job_policy().runs_anywhere() => {
                return self.executor.wake_worker(&id);
            }
            Wakeup::Messages => (Kind::Messages, Source::Store),
            Wakeup::Carried(message) => (Kind::Messages, Source::Wakeups(vec![message])),
            Wakeup::Jobs | Wakeup::Ranked(_) | Wakeup::Ready => (Kind::Jobs, Source::Store),
            Wakeup::Delays => (Kind::Delays, Source::Store),
            Wakeup::Verdicts => {
                self.wake(id.clone(), Wakeup::Jobs);
                (Kind::Verdicts, Source::Store)
            }
            Wakeup::Aside => {
                let (this, work) = (self.clone(), self.work());
                return self.context.spawn(async move {
                    // If the store fails, they are left to an operator or to the next view.
                    if held::take_back(&this.context, &id).await != Ok(false) {
                        this.wake(id, Wakeup::Messages);
                    }
                    drop(work);
                });
            }
            Wakeup::Limit | Wakeup::Line => return,
            Wakeup::Ended(job) => {
                if let Some(caller) = self.context.caller() {
                    host::report_job_end(caller, &id, JobId::new(self.context.key(&id), job));
                }
                return self.executor.waiters().ended(id, job, None);
            }
        };
        if kind == Kind::Jobs {
            self.executor.running().note_news(&id);
        }
        self.rounds(kind).wake(id, source, priority, self.alarm.now());
        self.begin_rounds(kind);
    }

    /// For a task without work, whose [pause](crate::values::task_slots::TaskSlots::pause_of_idle_task) is longer than `least`: returns a wait for
    /// the end of that, which gives false as soon as one of its jobs begins.
    pub(crate) fn rest(&self, least: Duration) -> Option<impl Future<Output = bool> + use<>> {
        let pause = self.context.task_slots()?.pause_of_idle_task().filter(|pause| *pause > least)?;
        let begins = self.executor.task_begins();
        self.is_idle().then_some(async move { tokio::time::timeout(pause, begins).await.is_err() })
    }

    /// Returns false if a task that is claimed here could not run.
    pub(super) fn can_run(&self) -> bool {
        self.mailboxes.upgrade().is_some_and(|mailboxes| mailboxes.can_begin_tasks())
    }

    pub(crate) fn executor(&self) -> &Arc<Executor> {
        &self.executor
    }

    /// Begins the rounds that are due, as far as there is room.
    fn begin_rounds(self: &Arc<Self>, kind: Kind) {
        loop {
            let mut rounds = self.rounds(kind);
            let Some((id, source, woken)) = rounds.begin(self.alarm.now()) else {
                return rounds.next_due().into_iter().for_each(|due| self.alarm.set(due));
            };
            drop(rounds);
            self.context.spawn(self.round(kind, id, source, woken));
        }
    }

    /// Has a new job stored with its claim, if its round comes that far without any wait.
    pub(crate) fn offer(self: &Arc<Self>, id: &Text, job: &NewJob) {
        let may_run = |caller| {
            KnownOrders::of(caller).is_paused(self.context.name()) == Some(false)
                && !self.executor.clash().leaves(caller, job.job())
        };
        if self.context.caller().is_some_and(may_run)
            && !self.executor.slots().are_all_taken()
            && self.rounds(Kind::Jobs).begin_at_once(id)
        {
            let mut round = Box::pin(self.round(Kind::Jobs, id.clone(), Source::New(job.clone()), None));
            if round.as_mut().now_or_never().is_none() {
                self.context.spawn(round);
            }
        }
    }

    /// Returns the task of a round that has begun.
    fn round(
        self: &Arc<Self>,
        kind: Kind,
        id: Text,
        source: Source,
        woken: Option<Instant>,
    ) -> impl Future<Output = ()> + Send + use<> {
        let (this, mut work) = (self.clone(), self.work());
        let reading = (kind == Kind::Messages).then(|| self.messages.add(&id));
        self.under_way.fetch_add(1, Ordering::AcqRel);
        async move {
            let (mailboxes, room, priority) = (this.mailboxes.upgrade(), Once::new(), AtomicI16::new(0));
            let make_room = || room.call_once(|| this.rounds(kind).make_room());
            let owner = Owner {
                make_room: &|| {
                    make_room();
                    this.begin_rounds(kind);
                },
                gives_way: &|own| {
                    priority.store(own, Ordering::Relaxed);
                    this.rounds(kind).has_higher(own)
                },
            };
            let mut next = Next::Nothing;
            if let Some(scope) =
                &RunScope::new(&this.context, mailboxes.as_deref(), &this.alarm, this.context.key(&id))
            {
                // Any worker lets the delayed jobs of a task join their order.
                let is_for_anyone = kind == Kind::Delays && this.context.is_task();
                let is_here = || if is_for_anyone { this.context.is_serving() } else { scope.is_here() };
                let (active, newest_read) = (&this.messages, &this.newest_read);
                let result = match (kind, &reading) {
                    _ if !has_arrived(scope, is_here).await => Ok(Next::Awaited(woken)),
                    (_, Some(reading)) => {
                        Box::pin(MessageRound { scope, active, reading, newest_read }.run(source, woken))
                            .await
                    }
                    (Kind::Verdicts, _) => Box::pin(this.carry_out_verdicts(scope)).await,
                    (Kind::Delays, _) => Box::pin(end_delays(scope)).await,
                    _ => {
                        let new = if let Source::New(new) = source { Some(new) } else { None };
                        Box::pin(this.executor.run_first(scope, owner, new, &mut work)).await
                    }
                };
                next =
                    if is_here() { result.unwrap_or_else(|_| scope.retry()) } else { pass_on(scope, kind) };
            }
            make_room();
            this.end_round(kind, id, next, priority.into_inner());
        }
    }

    async fn carry_out_verdicts(&self, scope: &RunScope<'_>) -> Result<Next> {
        if cancelled_jobs::carry_out(&self.executor, scope).await? {
            scope.wake(scope.actor.clone(), Wakeup::Jobs);
        }
        erasures::carry_out(scope.link, &scope.actor, &|to, wakeup| scope.wake(to, wakeup)).await?;
        Ok(Next::Nothing)
    }

    fn end_round(self: &Arc<Self>, kind: Kind, id: Text, next: Next, priority: i16) {
        self.under_way.fetch_sub(1, Ordering::AcqRel);
        if kind == Kind::Messages
            && self.messages.remove(&id)
            && let Some(mailboxes) = self.mailboxes.upgrade()
        {
            mailboxes.let_go(&id);
        }
        // Work that waits for long takes no memory, because the scanner finds it again.
        let horizon = due_queues::horizon(&self.context.options().clock);
        let is_far = matches!(next, Next::At(time) if time > self.alarm.now() + horizon);
        self.rounds(kind).ended(id.clone(), if is_far { Next::Nothing } else { next }, priority);
        self.begin_rounds(kind);
        if kind != Kind::Messages {
            self.executor.wake_worker(&id);
        }
    }

    /// Commits for an actor, with all that this means for its messages and jobs. `tell` gives the result to the actor.
    pub(crate) async fn commit(&self, id: &Text, mut draft: Draft, tell: impl FnOnce(Result<Outcome>)) {
        let (context, deletes, settles) = (&self.context, draft.deletes(), draft.settles());
        let (Some(caller), Ok(link)) = (context.caller(), context.link()) else {
            return tell(Err(silo_ended()));
        };
        let actor = context.key(id);
        draft.reminders().iter().filter_map(ReminderOp::cron).for_each(|cron| context.check_meaning(cron));
        let (has_jobs, changes_state) = (!context.operations().jobs.is_empty(), draft.changes_state());
        let forgets = draft.rows().forgets();
        let drops_jobs = draft.rows().cancels_jobs() || forgets || deletes && has_jobs;
        let mut dropped = Dropped::default();
        if drops_jobs {
            self.executor.running().set_cancelling(id, true);
        }
        if drops_jobs || has_jobs && (draft.ends_watch() || !draft.rows().changes().is_empty()) {
            match Box::pin(self.complete(&actor, drops_jobs, &mut draft)).await {
                Ok(done) => dropped = done,
                Err(error) => {
                    self.executor.running().set_cancelling(id, false);
                    return tell(Err(error));
                }
            }
        }
        let receivers = Receivers::of(draft.rows());
        let decision = link.commit(actor, caller.id().as_str().into(), draft).await;
        // A test clock must not see a gap between the answer and the messages.
        let _work = self.work();
        let may_be_stored = match &decision {
            Ok(decision) => decision.outcome.is_stored(),
            Err(error) => error.delivered() != Delivered::No,
        };
        if may_be_stored && deletes {
            self.messages.outdate(id);
        }
        if drops_jobs {
            if let Some(job) = may_be_stored.then(|| self.executor.running().outdate(id)).flatten() {
                match dropped.of_job(job.stored_job().id().message()) {
                    Some(how) if decision.is_ok() => job.tell(verdicts::dismissal(how).into()),
                    _ if job.read(Run::is_finishing) => {}
                    // The jobs of others outlive a deletion, and begin again. In doubt, the next run finds out.
                    how if deletes || how.is_some() && !job.is_remembered() => job.leave(),
                    _ => {}
                }
            }
            self.executor.running().set_cancelling(id, false);
        }
        if let Some(mailboxes) = (may_be_stored && deletes).then(|| self.mailboxes.upgrade()).flatten() {
            // Its messages to itself are gone, and must not start it again.
            mailboxes.withdraw_stored(id);
        }
        if let Some(due) = decision.as_ref().ok().and_then(|decision| decision.first_due) {
            scanner::announce_reminder(caller, &context.options().clock, context.key(id).partition(), due);
        }
        let at_front = decision.as_ref().ok().filter(|decision| decision.outcome == Outcome::StoredAtFront);
        let at_front = at_front.map(|decision| decision.sent);
        let has_news = decision.as_ref().is_ok_and(|decision| decision.outcome == Outcome::StoredWithNews);
        if has_news {
            self.executor.running().job(id).inspect(|job| job.journal().doubt(true));
        }
        if forgets && decision.as_ref().is_ok_and(|decision| decision.outcome.is_stored()) {
            // Jobs that could be retried need a commit of their own, and must be gone before the turn answers. If that fails, the
            // wake-ups below repeat it.
            let wake = |to, wakeup: Wakeup| wakeup.send(caller, to, self.work());
            let _ = Box::pin(erasures::carry_out(link, &context.key(id), &wake)).await;
        }
        tell(decision.and_then(|decision| dropped.check(decision.outcome)));
        if may_be_stored {
            receivers.wake(caller, at_front, || self.work());
        }
        for job in dropped.removed().iter().filter(|_| may_be_stored) {
            self.executor.waiters().ended(id.clone(), *job, None);
        }
        // A commit that only writes a tag may have confirmed a change of the state.
        if has_jobs && (changes_state || settles) {
            self.executor.running().job(id).inspect(|job| job.journal().notice_state());
        }
    }

    /// Adds what a commit means for the jobs in the store.
    async fn complete(&self, actor: &ActorKey, drops_jobs: bool, draft: &mut Draft) -> Result<Dropped> {
        let (deletes, ends_watch, rows) = (draft.deletes(), draft.ends_watch(), draft.rows_mut());
        order::arrange(&self.context, actor, deletes, rows).await?;
        if ends_watch {
            rows.extend(reads::end_of_watch(self.context.link()?, actor).await?);
        }
        if !drops_jobs {
            return Ok(Dropped::default());
        }
        let running = self.executor.running().job(&actor.actor_id);
        Dropped::complete(&self.context, actor, running.as_deref(), deletes, rows).await
    }

    // ---- Questions about jobs ------------------------------------------------------------------------------------

    pub(super) fn context(&self) -> &Arc<TypeContext> {
        &self.context
    }

    /// Takes the news that a job was cancelled. It begins no step from now on.
    pub(super) fn has_cancelled(self: &Arc<Self>, id: &Text, job: MessageId) {
        if let Some(running) =
            self.executor.running().job(id).filter(|running| running.stored_job().id().message() == job)
        {
            running.tell(vec![Entry::of_verdict(cancellation(verdicts::BY_CALLER))]);
        }
        self.wake(id.clone(), Wakeup::Verdicts);
    }

    /// Returns what this job of the actor waits for, if it runs here and only waits.
    pub(super) fn rest_of(&self, id: &Text, job: &str) -> Option<Rest> {
        let running =
            self.executor.running().job(id).filter(|running| running.stored_job().id().to_string() == job);
        running.filter(|job| job.journal().is_resting()).map(|job| job.journal().rest())
    }

    // ---- Moves and the stop --------------------------------------------------------------------------------------

    /// Ends the rounds of the actors that match. Returns those whose hand-over must wait for their messages.
    pub(crate) fn interrupt(&self, matches: &dyn Fn(&str) -> bool) -> Vec<Text> {
        self.executor.waiters().dismiss(matches);
        self.executor.running().hand_over(matches);
        self.messages.interrupt(matches)
    }

    /// Ends the run of an actor's job, which can no longer see the state.
    pub(crate) fn begin_job_again(&self, id: &Text) {
        self.executor.running().job(id).filter(|job| !job.read(Run::is_finishing)).inspect(|job| job.leave());
    }

    /// Has all queues read again, because another silo may have run their messages.
    pub(crate) fn distrust(&self) {
        self.messages.interrupt(&|_| true);
        self.executor.running().outdate_all(&|_| true);
    }

    pub(crate) fn runs_messages(&self, id: &Text) -> bool {
        self.messages.is_engaged(id)
    }

    /// Answers [`HOLDS`](crate::engine::runs::holders::HOLDS).
    pub(crate) fn answer_holds(&self, request: &Request) -> Bytes {
        let is_job = Question::decode(request.payload().clone()).unwrap_or_default().is_about_job;
        // The owner of a task gets its wake-ups, and passes them on by asking.
        if is_job && self.context.job_policy().runs_anywhere() {
            self.executor.running().note_news(&request.envelope().actor_id);
        }
        let id = &request.envelope().actor_id;
        let holds =
            if is_job { self.executor.running().is_engaged(id) } else { self.messages.is_engaged(id) };
        self.context.caller().map_or_default(|caller| Answer::of(caller, holds).encode_to_vec().into())
    }

    pub(crate) fn is_idle(&self) -> bool {
        self.under_way.load(Ordering::Acquire) == 0 && self.executor.running().is_empty()
    }

    pub(crate) fn claimed_jobs(&self) -> Vec<Arc<JobRun>> {
        self.executor.running().jobs()
    }

    pub(crate) fn end(&self) {
        self.alarm.end();
        self.interrupt(&|_| true);
        self.executor.running().abandon();
    }

    // ---- For operators -------------------------------------------------------------------------------------------

    fn waiting_jobs(&self) -> usize {
        self.rounds(Kind::Jobs).waiting() + self.executor.slots().waiting()
    }

    /// Looks at the jobs that wait for a place. Those that come with a new view are no growth.
    pub(crate) fn watch_queue(&self, view: u64) {
        let (waiting, mut queue) = (self.waiting_jobs(), self.queue.lock().expect("no panic while locked"));
        *queue = (view, Growth::after(queue.1.filter(|_| queue.0 == view), waiting, Instant::now()));
    }

    pub(crate) fn job_troubles(&self) -> Vec<JobTrouble> {
        [self.trouble_of_places(), self.trouble_of_slots(), self.trouble_of_suspects(), self.slow_jobs()]
            .into_iter()
            .flatten()
            .collect()
    }

    /// Returns `None` unless the type is a task. A run that only waits has no slot, and is left out.
    pub(crate) fn worker_load(&self) -> Option<WorkerLoad> {
        let (slots, jobs) = (self.context.task_slots()?, self.executor.running().jobs());
        let working =
            jobs.iter().filter(|job| job.has_begun() && !job.is_given_up() && !job.journal().is_resting());
        let jobs = working.map(|job| RunningTask {
            id: job.stored_job().id().to_string(),
            task: self.context.name().to_string(),
            queue: job.stored_job().row().start.queue.to_string(),
            seconds: job.time_taken().as_secs_f64(),
        });
        Some(WorkerLoad {
            slots: slots.count(),
            busy: slots.count().saturating_sub(slots.free()),
            jobs: jobs.collect(),
            crashes: self.executor.crashes().recent(),
        })
    }

    fn trouble(&self, count: u64, cause: JobCause) -> JobTrouble {
        job_census::trouble_of_type(self.context.name(), count, cause)
    }

    /// Takes the number of the tasks that the worker has read, and that have been ready for some time.
    pub(super) fn set_waiting_tasks(&self, count: usize) {
        self.waiting_tasks.store(count, Ordering::Relaxed);
    }

    fn trouble_of_slots(&self) -> Option<JobTrouble> {
        let (slots, count) = (self.context.task_slots()?, self.waiting_tasks.load(Ordering::Relaxed) as u64);
        let cause = JobCause::Places { max_jobs: slots.count(), is_stuck: true, is_task: true };
        (count > 0 && slots.full_since()?.elapsed() >= PATIENCE).then(|| self.trouble(count, cause))
    }

    fn trouble_of_suspects(&self) -> Option<JobTrouble> {
        let is_recent =
            self.context.job_policy().runs_anywhere() && self.executor.suspect_waited()?.elapsed() < PATIENCE;
        is_recent.then(|| self.trouble(1, JobCause::Suspects))
    }

    fn trouble_of_places(&self) -> Option<JobTrouble> {
        let (count, now) = (self.waiting_jobs() as u64, Instant::now());
        let is_stuck = self.executor.slots().full_since().is_some_and(|since| now >= since + PATIENCE);
        let (_, growth) = *self.queue.lock().expect("no panic while locked");
        let cause =
            JobCause::Places { max_jobs: self.context.operations().max_jobs, is_stuck, is_task: false };
        (count > 0 && (is_stuck || growth.is_some_and(|growth| growth.is_growing(now))))
            .then(|| self.trouble(count, cause))
    }

    fn slow_jobs(&self) -> Option<JobTrouble> {
        let jobs = self.executor.running().jobs();
        let slow = jobs
            .iter()
            .filter_map(|job| Some((job.stored_job(), job.journal().slow(job.stored_job().method())?)));
        let slow: Vec<_> = slow.collect();
        let count = slow.len() as u64;
        let (job, Slow { step, time, usual }) = slow.into_iter().max_by_key(|(_, slow)| slow.time)?;
        let (seconds, usual) = (time.as_secs_f64(), usual.map(|usual| usual.as_secs_f64()));
        Some(job_census::trouble(job.id(), count, JobCause::Slow { step, seconds, usual }))
    }

    /// Returns the problem for the silo's health.
    pub(crate) fn problem(&self) -> Option<String> {
        let caller = self.context.caller()?;
        let clash = self.executor.clash().problem(caller, self.context.name());
        Strangers::of(caller).problem().or(clash).or_else(|| self.standstill())
    }

    fn standstill(&self) -> Option<String> {
        let full_since = self.rounds(Kind::Jobs).full_since()?;
        (self.alarm.now() >= full_since + STANDSTILL).then(|| {
            format!(
                "jobs of {} wait, because all max_jobs={} slots are taken and none has ended for {} min; those may wait for the others",
                self.context.name(),
                self.context.operations().max_jobs,
                STANDSTILL.as_secs() / 60
            )
        })
    }
}

/// Waits for a while until this silo may start the actor.
async fn has_arrived(scope: &RunScope<'_>, is_here: impl Fn() -> bool) -> bool {
    let began = Instant::now();
    while is_here() && began.elapsed() < HANDOVER_WAIT.0 {
        if scope.mailboxes.has_right(&scope.actor.actor_id) {
            return true;
        }
        sleep(HANDOVER_WAIT.1).await;
    }
    false
}

async fn end_delays(scope: &RunScope<'_>) -> Result<Next> {
    let RunScope { context, actor, alarm, .. } = scope;
    let next = lines::take_in_for(context, actor, &|to, wakeup| scope.wake(to, wakeup)).await?;
    // The workers keep the times of tasks.
    Ok(next
        .filter(|_| !context.is_task())
        .map_or(Next::Nothing, |due| Next::at(due, context.now(), alarm.now())))
}

/// Leaves a round to the owner of its actor.
fn pass_on(scope: &RunScope<'_>, kind: Kind) -> Next {
    let RunScope { context, caller, actor, .. } = scope;
    let owner = caller.owner(&actor.actor_type, &actor.actor_id).ok().flatten();
    if owner.is_none_or(|owner| owner == *caller.id()) {
        // The silo may only be cut off for a moment.
        return if context.is_serving() { scope.retry() } else { Next::Nothing };
    }
    let wakeup = match kind {
        Kind::Messages => Wakeup::Messages,
        Kind::Jobs => Wakeup::Jobs,
        Kind::Verdicts => Wakeup::Verdicts,
        Kind::Delays => Wakeup::Delays,
    };
    scope.wake(actor.clone(), wakeup);
    Next::Nothing
}
