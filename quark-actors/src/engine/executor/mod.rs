//! Runs the jobs of one type. A *producer* finds a job that is due: the worker for a task, and the dispatcher for the job of an actor.
//!
//! 1. The [precheck](precheck) does what the job needs in place of a run, such as its expiry.
//! 2. The [attempt](attempt) claims it, and hands it to the host.
//! 3. A [supervisor](supervisor) stays with it, as soon as there is anything to watch.
//! 4. Its [ending](ending) is stored.
//!
//! A task frees its slot before its ending is stored, and the next one is claimed before the worker yields. So both usually share a commit.

mod attempt;
pub(crate) mod cancelled_jobs;
mod crashes;
mod ending;
pub(crate) mod journal_store;
mod precheck;
mod rests;
mod row_updates;
mod running_jobs;
mod stalled_replay;
mod successors;
mod supervisor;
pub(crate) mod task_log;
mod time_limits;

use std::sync::{Arc, Mutex, Weak};

use futures_util::FutureExt as _;
use quark_core::hints::Hint;
use quark_core::{ErrorKind, Result, Text};
use tokio::sync::{Notify, OwnedSemaphorePermit};
use tokio::time::Instant;

use self::attempt::Attempt;
use self::crashes::Crashes;
use self::running_jobs::{Place, RunningJobs};
use super::actors::directory::Mailboxes;
use super::jobs::new_job::NewJob;
use super::jobs::reads;
use super::jobs::waiters::Waiters;
use super::runs::rounds::Next;
use super::runs::scope::RunScope;
use super::tasks::task_clash::ClashWatch;
use super::wakeup::Wakeup;
use crate::base::clock::{Alarm, WorkGuard};
use crate::persist::type_context::TypeContext;
use crate::rules::jobs::{JobId, StoredJob};
use crate::rules::workflows::JobSlots;
use crate::storage::jobs::FoundTask;
use crate::storage::{ActorKey, hints};

pub(crate) struct Executor {
    context: Arc<TypeContext>,
    mailboxes: Weak<dyn Mailboxes>,
    alarm: Arc<Alarm>,
    running: RunningJobs,
    slots: JobSlots,
    waiters: Waiters,
    clash: ClashWatch,
    crashes: Crashes,
    /// When a job has last had to wait for other suspects of a crash.
    suspect_waited: Mutex<Option<Instant>>,
    /// Tells the worker of the jobs of this task.
    hint: Hint,
    task_begins: Arc<Notify>,
}

/// Who has found a job.
#[derive(Clone, Copy)]
enum Producer<'a> {
    Worker,
    Owner(Owner<'a>),
}

/// The round in which the owner of an actor looks at its first job.
#[derive(Clone, Copy)]
pub(crate) struct Owner<'a> {
    /// Lets another round begin while this one goes on.
    pub(crate) make_room: &'a (dyn Fn() + Sync),
    /// Takes the priority of the round's job. Returns true if a round with a higher one waits for room.
    pub(crate) gives_way: &'a (dyn Fn(i16) -> bool + Sync),
}

impl Executor {
    pub(crate) fn new(
        context: Arc<TypeContext>,
        mailboxes: Weak<dyn Mailboxes>,
        alarm: Arc<Alarm>,
    ) -> Arc<Self> {
        let (slots, hint) = (JobSlots::new(&context, alarm.clone()), hints::task(context.name()));
        let (running, waiters, clash, crashes, suspect_waited, task_begins) = Default::default();
        Arc::new(Self {
            context,
            mailboxes,
            alarm,
            running,
            slots,
            waiters,
            clash,
            crashes,
            suspect_waited,
            hint,
            task_begins,
        })
    }

    /// Claims a task, and runs it. Returns the slot if the silo is at work for its id already.
    pub(crate) fn begin_task(
        self: &Arc<Self>,
        task: FoundTask,
        slot: OwnedSemaphorePermit,
    ) -> Option<OwnedSemaphorePermit> {
        let actor = task.row().id.actor().clone();
        let Some(place) = self.running.enter(&actor.actor_id, false) else { return Some(slot) };
        self.task_begins.notify_waiters();
        let task = match task {
            FoundTask::Whole(task) => Ok(StoredJob::of(task)),
            FoundTask::Listed(row) => Err(row.id),
        };
        let mut run = Box::pin(self.clone().run_task(actor, place, task, slot));
        if run.as_mut().now_or_never().is_none() {
            self.context.spawn(run);
        }
        None
    }

    /// `task` is only an id if the worker has not read all of it.
    async fn run_task(
        self: Arc<Self>,
        actor: ActorKey,
        place: Arc<Place>,
        task: Result<StoredJob, JobId>,
        slot: OwnedSemaphorePermit,
    ) {
        let (mailboxes, mut work) = (self.mailboxes.upgrade(), self.alarm.work());
        let Some(scope) = &RunScope::new(&self.context, mailboxes.as_deref(), &self.alarm, actor.clone())
        else {
            self.running.leave(&actor.actor_id);
            return;
        };
        let task = match task {
            _ if !self.context.is_serving() || self.running.is_closed() => Ok(None),
            Ok(task) => Ok(Some(task)),
            Err(id) => Box::pin(reads::load(scope.link, &id)).await,
        };
        // Another worker may have been faster, or a start may have put it off.
        let is_ready = |task: &StoredJob| {
            task.row().waits_for_worker() && (task.row().is_first || StoredJob::ends_at_once(task.row()))
        };
        let attempt = Attempt::new(&self, scope, &place, Producer::Worker);
        let next = match task.map(|task| task.filter(is_ready)) {
            Ok(Some(task)) => attempt.run(task, None, Some(slot), &mut work).await,
            other => {
                drop(slot);
                other.map(|_| Next::Nothing)
            }
        };
        if next.as_ref().is_err_and(|error| error.kind() == ErrorKind::StorageUnavailable) {
            self.context.task_slots().inspect(|slots| slots.note_failure());
        }
        let next =
            if self.context.is_serving() { next.unwrap_or_else(|_| scope.retry()) } else { Next::Again };
        let mut _timer = None;
        if let Next::At(time) = next {
            // It keeps its place meanwhile, so that the worker does not take it again.
            let pause = self.context.options().clock.timer(time.saturating_duration_since(self.alarm.now()));
            self.wake_worker(&actor.actor_id);
            work = WorkGuard::default();
            Box::pin(_timer.insert(pause).ring()).await;
        }
        // The worker finds what follows a task. Only the owner of its id sees to the rest, such as a claim that is left over.
        if self.running.leave(&actor.actor_id) || next != Next::Nothing {
            scope.wake(actor.clone(), Wakeup::Jobs);
        }
        self.wake_worker(&actor.actor_id);
        drop(work);
    }

    /// Looks at the first job of an actor, and runs it if it is due. `new` is a job that is to be stored with its claim. `work` is
    /// dropped while a job runs, because its journal decides whether test clocks wait.
    pub(crate) async fn run_first(
        &self,
        scope: &RunScope<'_>,
        owner: Owner<'_>,
        new: Option<NewJob>,
        work: &mut WorkGuard,
    ) -> Result<Next> {
        let id = &scope.actor.actor_id;
        let Some(place) = self.running.enter(id, true) else { return Ok(Next::Nothing) };
        let attempt = Attempt::new(self, scope, &place, Producer::Owner(owner));
        let next = async {
            let job = match &new {
                _ if self.running.is_closed() => None,
                // A move that precedes the place would not outdate it.
                _ if !scope.is_here() => return Ok(Next::Again),
                Some(new) => Some(new.job().clone()),
                None => reads::first(scope.link, &scope.actor).await?,
            };
            let Some(job) = job else { return Ok(Next::Nothing) };
            attempt.run(job, new.as_ref(), None, work).await
        };
        let next = next.await;
        self.running.leave(id);
        next
    }

    /// Does nothing unless this is the type of a task.
    pub(crate) fn wake_worker(&self, id: &Text) {
        self.context.task_slots().inspect(|slots| slots.wake(self.hint, self.context.key(id).partition()));
    }

    /// Completes when the next task begins.
    pub(crate) fn task_begins(&self) -> impl Future<Output = ()> + use<> {
        self.task_begins.clone().notified_owned()
    }

    pub(crate) fn running(&self) -> &RunningJobs {
        &self.running
    }

    pub(crate) fn slots(&self) -> &JobSlots {
        &self.slots
    }

    pub(crate) fn waiters(&self) -> &Waiters {
        &self.waiters
    }

    pub(in crate::engine) fn clash(&self) -> &ClashWatch {
        &self.clash
    }

    pub(crate) fn crashes(&self) -> &Crashes {
        &self.crashes
    }

    pub(crate) fn suspect_waited(&self) -> Option<Instant> {
        *self.suspect_waited.lock().expect("no panic while locked")
    }

    fn note_waiting_suspect(&self) {
        *self.suspect_waited.lock().expect("no panic while locked") = Some(Instant::now());
    }
}
