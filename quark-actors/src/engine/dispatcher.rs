//! Brings the stored messages and jobs of one type to its actors on this silo, in [rounds](crate::engine::runs::round).

use std::sync::atomic::{AtomicI16, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, Once, Weak};
use std::time::Duration;

use bytes::Bytes;
use foldhash::HashSet;
use futures_util::FutureExt as _;
use prost::Message as _;
use quark_core::hints::Hint;
use quark_core::metrics::{JobCause, JobTrouble, RunningTask, WorkerLoad};
use quark_core::{Caller, Delivered, Request, Result, Text, host};
use tokio::sync::{Notify, OwnedSemaphorePermit};
use tokio::time::Instant;

use super::controls::{KnownOrders, Orders};
use super::growth::{Growth, PATIENCE};
use super::jobs::dropped::Dropped;
use super::jobs::new_job::NewJob;
use super::jobs::{erasures, order, reads};
use super::messages::{due_queues, held};
use super::runs::active_rounds::ActiveRounds;
use super::runs::courier::Courier;
use super::runs::holders::{Answer, Question};
use super::runs::round::Round;
use super::runs::rounds::{Kind, Next, Rounds, Source};
use super::runs::strangers::Strangers;
use super::runs::waiters::Waiters;
use super::scanner;
use super::tasks::task_clash::ClashWatch;
use super::wakeup::{NewestRead, Receivers, Wakeup};
use crate::base::clock::{Alarm, WorkGuard};
use crate::engine::actors::directory::Mailboxes;
use crate::persist::Draft;
use crate::persist::type_context::{TypeContext, silo_ended};
use crate::rules::jobs::JobId;
use crate::rules::jobs::verdicts::{self, cancellation};
use crate::rules::runs::{Delivery, Run};
use crate::rules::workflows::{Departure, Entry, JobSlots, Rest, Slow};
use crate::storage::commit::Outcome;
use crate::storage::jobs::FoundTask;
use crate::storage::queues::MessageId;
use crate::storage::{ActorKey, hints};
use crate::values::reminder::ReminderOp;

/// The number of actors of a type that handle messages at once.
const MAX_ROUNDS: usize = 1_024;
/// The time for which jobs may wait for a place while none ends, before the health says so.
const STANDSTILL: Duration = Duration::from_secs(300);

pub(crate) struct Dispatcher {
    context: Arc<TypeContext>,
    mailboxes: Weak<dyn Mailboxes>,
    /// By [`Kind`].
    rounds: [Mutex<Rounds>; 4],
    active: ActiveRounds,
    newest_read: NewestRead,
    places: JobSlots,
    /// The course of the jobs that wait for a place, during the view with this version.
    queue: Mutex<(u64, Option<Growth>)>,
    waiting_tasks: AtomicUsize,
    /// Tells the worker of the jobs of this task.
    hint: Hint,
    round_begins: Arc<Notify>,
    waiters: Waiters,
    clash: ClashWatch,
    alarm: Arc<Alarm>,
}

impl Dispatcher {
    pub(crate) fn new(context: Arc<TypeContext>, mailboxes: Weak<dyn Mailboxes>) -> Arc<Self> {
        let alarm = Alarm::new(context.options().clock.clone());
        // The owner of a task has rounds for it that need no slot.
        let jobs = context.operations().max_jobs.saturating_add(if context.job_policy().runs_anywhere() {
            MAX_ROUNDS
        } else {
            0
        });
        Arc::new(Self {
            places: JobSlots::new(&context, alarm.clone()),
            rounds: [MAX_ROUNDS, jobs, MAX_ROUNDS, MAX_ROUNDS]
                .map(|at_once| Mutex::new(Rounds::new(at_once))),
            queue: Mutex::default(),
            active: ActiveRounds::default(),
            newest_read: NewestRead::default(),
            waiting_tasks: AtomicUsize::default(),
            hint: hints::task(context.name()),
            round_begins: Arc::default(),
            waiters: Waiters::default(),
            clash: ClashWatch::default(),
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
        self.active.jobs().iter().for_each(|job| job.set_paused(Departure::PausedType, is_paused));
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
            Wakeup::Ready if self.context.job_policy().runs_anywhere() => return self.wake_worker(&id),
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
                return self.waiters.ended(id, job, None);
            }
        };
        if kind == Kind::Jobs {
            self.note_news(&id);
        }
        self.rounds(kind).wake(id, source, priority, self.alarm.now());
        self.begin_rounds(kind);
    }

    fn note_news(&self, id: &Text) {
        self.active.note_news(id);
        self.active.journal(id).inspect(|journal| journal.doubt(true));
    }

    /// Does nothing unless this is the type of a task.
    fn wake_worker(&self, id: &Text) {
        self.context.task_slots().inspect(|slots| slots.wake(self.hint, self.context.key(id).partition()));
    }

    /// For a task without a round, whose [pause](crate::values::task_slots::TaskSlots::pause_of_idle_task) is longer than `least`: returns a wait for
    /// the end of that, which gives false as soon as a round begins.
    pub(crate) fn rest(&self, least: Duration) -> Option<impl Future<Output = bool> + use<>> {
        let pause = self.context.task_slots()?.pause_of_idle_task().filter(|pause| *pause > least)?;
        let begins = self.round_begins.clone().notified_owned();
        self.is_idle().then_some(async move { tokio::time::timeout(pause, begins).await.is_err() })
    }

    /// Begins a round that claims a task and runs it. Returns the slot if its id has a round on this silo already.
    pub(super) fn take_task(
        self: &Arc<Self>,
        task: FoundTask,
        slot: OwnedSemaphorePermit,
    ) -> Option<OwnedSemaphorePermit> {
        debug_assert_eq!(task.row().id.actor().actor_type, *self.context.name());
        let id = task.row().id.actor().actor_id.clone();
        if !self.rounds(Kind::Jobs).begin_at_once(&id) {
            return Some(slot);
        }
        self.context.spawn(self.round(Kind::Jobs, id, Source::Task(Box::new(task), slot), None));
        None
    }

    /// Returns false if a task that is claimed here could not run.
    pub(super) fn can_run(&self) -> bool {
        self.mailboxes.upgrade().is_some_and(|mailboxes| mailboxes.can_begin_tasks())
    }

    pub(super) fn clash(&self) -> &ClashWatch {
        &self.clash
    }

    pub(super) fn running_jobs(&self) -> usize {
        self.active.jobs().iter().filter(|job| job.has_begun() && !job.is_cancelled()).count()
    }

    pub(super) fn ids_with_job_rounds(&self) -> HashSet<Text> {
        self.active.ids(Kind::Jobs)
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
                && !self.clash.leaves(caller, job.job())
        };
        if self.context.caller().is_some_and(may_run)
            && !self.places.are_all_taken()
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
        let (this, reading, work) = (self.clone(), self.active.add(kind, &id), self.work());
        self.round_begins.notify_waiters();
        async move {
            let (context, mailboxes, mut work) = (&this.context, this.mailboxes.upgrade(), work);
            let room = Once::new();
            let make_room = || room.call_once(|| this.rounds(kind).make_room());
            let (Some(caller), Ok(link), Some(mailboxes)) =
                (context.caller(), context.link(), mailboxes.as_deref())
            else {
                make_room();
                return this.end_round(kind, id, Next::Nothing, 0);
            };
            let (active, alarm, actor) = (&this.active, &this.alarm, context.key(&id));
            let courier = Courier {
                context,
                caller,
                link,
                mailboxes,
                active,
                waiters: &this.waiters,
                alarm,
                actor,
                reading,
                needs_ownership: !context.job_policy().runs_anywhere()
                    || kind != Kind::Delays && !matches!(source, Source::Task(..)),
            };
            let step_aside = || {
                make_room();
                this.begin_rounds(kind);
                this.wake_worker(&id);
            };
            let priority = AtomicI16::new(0);
            let gives_way = |own| {
                priority.store(own, Ordering::Relaxed);
                this.rounds(kind).has_higher(own)
            };
            let round = Round {
                courier,
                newest_read: &this.newest_read,
                places: &this.places,
                clash: &this.clash,
                make_room: &step_aside,
                gives_way: &gives_way,
            };
            let next = round.run(kind, source, woken, &mut work).await;
            make_room();
            this.end_round(kind, id, next, priority.into_inner());
        }
    }

    fn end_round(self: &Arc<Self>, kind: Kind, id: Text, next: Next, priority: i16) {
        if self.active.remove(kind, &id)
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
            self.wake_worker(&id);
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
            self.active.set_cancelling(id, true);
        }
        if drops_jobs || has_jobs && (draft.ends_watch() || !draft.rows().changes().is_empty()) {
            match Box::pin(self.complete(&actor, drops_jobs, &mut draft)).await {
                Ok(done) => dropped = done,
                Err(error) => {
                    self.active.set_cancelling(id, false);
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
            self.active.outdate(Kind::Messages, id);
        }
        if drops_jobs {
            if let Some(job) = may_be_stored.then(|| self.active.outdate(Kind::Jobs, id)).flatten() {
                match dropped.of_job(job.work().id()) {
                    Some(how) if decision.is_ok() => job.tell(verdicts::dismissal(how).into()),
                    _ if job.read(Run::is_finishing) => {}
                    // The jobs of others outlive a deletion, and begin again. In doubt, the next run finds out.
                    how if deletes || how.is_some() && !job.is_remembered() => job.leave(),
                    _ => {}
                }
            }
            self.active.set_cancelling(id, false);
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
            self.active.journal(id).inspect(|journal| journal.doubt(true));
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
            self.waiters.ended(id.clone(), *job, None);
        }
        // A commit that only writes a tag may have confirmed a change of the state.
        if has_jobs && (changes_state || settles) {
            self.active.journal(id).inspect(|journal| journal.notice_state());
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
        let running = self.active.job(&actor.actor_id);
        Dropped::complete(&self.context, actor, running.as_deref(), deletes, rows).await
    }

    // ---- Questions about jobs ------------------------------------------------------------------------------------

    pub(super) fn context(&self) -> &Arc<TypeContext> {
        &self.context
    }

    pub(super) fn waiters(&self) -> &Waiters {
        &self.waiters
    }

    /// Takes the news that a job was cancelled. It begins no step from now on.
    pub(super) fn has_cancelled(self: &Arc<Self>, id: &Text, job: MessageId) {
        if let Some(running) = self.active.job(id).filter(|running| running.work().id() == job) {
            running.tell(vec![Entry::of_verdict(cancellation(verdicts::BY_CALLER))]);
        }
        self.wake(id.clone(), Wakeup::Verdicts);
    }

    /// Returns what this job of the actor waits for, if it runs here and only waits.
    pub(super) fn rest_of(&self, id: &Text, job: &str) -> Option<Rest> {
        let running = self.active.job(id).filter(|running| running.stored_job().id().to_string() == job);
        running?.journal().filter(|journal| journal.is_resting()).map(|journal| journal.rest())
    }

    // ---- Moves and the stop --------------------------------------------------------------------------------------

    /// Ends the rounds of the actors that match. Returns those whose hand-over must wait for their messages.
    pub(crate) fn interrupt(&self, matches: &dyn Fn(&str) -> bool) -> Vec<Text> {
        self.waiters.dismiss(matches);
        self.active.interrupt(matches)
    }

    /// Ends the run of an actor's job, which can no longer see the state.
    pub(crate) fn begin_job_again(&self, id: &Text) {
        self.active.job(id).filter(|job| !job.read(Run::is_finishing)).inspect(|job| job.leave());
    }

    /// Begins no further job, and waits until those that run have stored their running steps.
    pub(crate) async fn end_steps(&self) {
        self.active.close_jobs();
        while self.active.has_steps() {
            tokio::time::sleep(Duration::from_millis(2)).await;
        }
    }

    /// Says that the stop of the silo has no drain.
    pub(crate) fn lift_limit_of_steps(&self) {
        self.active.lift_limit_of_steps();
    }

    /// In a stop without a drain, waits for the running steps of the jobs that leave.
    pub(crate) async fn outwait_steps(&self) {
        self.active.outwait_steps().await;
    }

    /// Has all queues read again, because another silo may have run their messages.
    pub(crate) fn distrust(&self) {
        self.active.outdate_all();
    }

    pub(crate) fn runs_messages(&self, id: &Text) -> bool {
        self.active.is_engaged(Kind::Messages, id)
    }

    /// Answers [`HOLDS`](crate::engine::runs::holders::HOLDS).
    pub(crate) fn answer_holds(&self, request: &Request) -> Bytes {
        let is_job = Question::decode(request.payload().clone()).unwrap_or_default().is_about_job;
        // The owner of a task gets its wake-ups, and passes them on by asking.
        if is_job && self.context.job_policy().runs_anywhere() {
            self.note_news(&request.envelope().actor_id);
        }
        let holds = self
            .active
            .is_engaged(if is_job { Kind::Jobs } else { Kind::Messages }, &request.envelope().actor_id);
        self.context
            .caller()
            .map(|caller| Answer::of(caller, holds).encode_to_vec().into())
            .unwrap_or_default()
    }

    pub(crate) fn is_idle(&self) -> bool {
        self.active.is_empty()
    }

    pub(crate) fn claimed_jobs(&self) -> Vec<Arc<Delivery>> {
        self.active.jobs()
    }

    /// Cancels the jobs and releases them, although they still run.
    pub(crate) fn abandon_jobs(&self) {
        self.active.abandon_jobs();
    }

    pub(crate) fn end(&self) {
        self.alarm.end();
        self.interrupt(&|_| true);
        self.abandon_jobs();
    }

    // ---- For operators -------------------------------------------------------------------------------------------

    fn waiting_jobs(&self) -> usize {
        self.rounds(Kind::Jobs).waiting() + self.places.waiting()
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
        let (slots, jobs) = (self.context.task_slots()?, self.active.jobs());
        let working = jobs.iter().filter(|job| {
            job.has_begun()
                && !job.is_given_up()
                && job.journal().is_some_and(|journal| !journal.is_resting())
        });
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
            crashes: self.active.crashes().recent(),
        })
    }

    fn trouble(&self, count: u64, cause: JobCause) -> JobTrouble {
        JobTrouble { actor_type: self.context.name().to_string(), count, cause, ..JobTrouble::default() }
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
            self.context.job_policy().runs_anywhere() && self.active.suspect_waited()?.elapsed() < PATIENCE;
        is_recent.then(|| self.trouble(1, JobCause::Suspects))
    }

    fn trouble_of_places(&self) -> Option<JobTrouble> {
        let (count, now) = (self.waiting_jobs() as u64, Instant::now());
        let is_stuck = self.places.full_since().is_some_and(|since| now >= since + PATIENCE);
        let (_, growth) = *self.queue.lock().expect("no panic while locked");
        let cause =
            JobCause::Places { max_jobs: self.context.operations().max_jobs, is_stuck, is_task: false };
        (count > 0 && (is_stuck || growth.is_some_and(|growth| growth.is_growing(now))))
            .then(|| self.trouble(count, cause))
    }

    fn slow_jobs(&self) -> Option<JobTrouble> {
        let jobs = self.active.jobs();
        let slow =
            jobs.iter().filter_map(|job| Some((job.stored_job(), job.journal()?.slow(job.work().method())?)));
        let slow: Vec<_> = slow.collect();
        let count = slow.len() as u64;
        let (job, Slow { step, time, usual }) = slow.into_iter().max_by_key(|(_, slow)| slow.time)?;
        Some(JobTrouble {
            actor_type: self.context.name().to_string(),
            count,
            job: job.id().to_string(),
            actor_id: job.actor().actor_id.to_string(),
            cause: JobCause::Slow {
                step,
                seconds: time.as_secs_f64(),
                usual: usual.map(|usual| usual.as_secs_f64()),
            },
        })
    }

    /// Returns the problem for the silo's health.
    pub(crate) fn problem(&self) -> Option<String> {
        let caller = self.context.caller()?;
        let clash = self.clash.problem(caller, self.context.name());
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
