//! Lets a silo try each held job of its types once, because it may have other code than those that have held the job.
//!
//! 1. **It looks for them when it starts, when its view changes, and when another silo has held one.** So a rolling deploy needs no
//!    order between the start of a new worker and the hold by an old one.
//! 2. **It claims a task that is not due**, with a slot of its own, so that the workers which have tried it do not find it again.
//! 3. **The job of an actor is tried only by its owner.**

use std::collections::VecDeque;
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

use bytes::Bytes;
use foldhash::HashMap;
use futures_util::future::OptionFuture;
use quark_core::{Caller, Result, Text, host};
use tokio::sync::OwnedSemaphorePermit;
use tokio::time::{Instant, sleep, sleep_until};

use super::dispatcher::Dispatcher;
use super::jobs::reads;
use super::messages::intake::{MESSAGES, partition_id};
use super::runs::hold_news::{HELD, HoldNews};
use super::runs::holders;
use super::tasks::task_queues::takes_queue_of;
use super::wakeup::Wakeup;
use crate::base::clock::{Alarm, Poller};
use crate::persist::type_context::TypeContext;
use crate::persist::{JobPages, StoreLink};
use crate::rules::jobs::{JobId, StoredJob};
use crate::storage::jobs::{FoundTask, JobClass, JobQuery, JobRow};

/// The number of jobs that are read at a time.
const PAGE: usize = 1_000;
/// The time until a look is repeated that may have been too early, or whose tries may have failed.
const SECOND_LOOK: Duration = Duration::from_secs(5);
/// The least pause between two looks, and how many times as long as a look it is at least.
const PAUSE: (Duration, u32) = (Duration::from_millis(100), 5);
/// The pause before a task is tried again whose id has had a round on this silo.
const BUSY_PAUSE: Duration = Duration::from_millis(10);

/// The dispatchers of a silo's types that have jobs.
#[derive(Default)]
struct Types(Mutex<HashMap<Text, Weak<Dispatcher>>>);

/// Has the silo try the held jobs of this type.
pub(crate) fn watch(dispatcher: &Arc<Dispatcher>, caller: &Caller) {
    let (context, types) = (dispatcher.context(), host::silo_data::<Types>(caller));
    if context.operations().jobs.is_empty() || !context.link().is_ok_and(StoreLink::has_queues) {
        return;
    }
    let (news, clock) = (HoldNews::of(caller), &context.options().clock);
    let (alarm, mut all) = (news.alarm(clock), types.0.lock().expect("no panic while locked"));
    all.insert(context.name().clone(), Arc::downgrade(dispatcher));
    news.ask_for_look();
    if all.len() == 1 {
        clock.add_poller(Arc::downgrade(&(news.clone() as Arc<dyn Poller>)));
        let (caller, types, untried) = (caller.clone(), types.clone(), VecDeque::new());
        context.spawn(HeldJobs { context: context.clone(), caller, types, news, alarm, untried }.run());
    }
}

struct HeldJobs {
    /// That of any type: they share the store, the clock and the stop.
    context: Arc<TypeContext>,
    caller: Caller,
    types: Arc<Types>,
    news: Arc<HoldNews>,
    alarm: Arc<Alarm>,
    /// The tasks that the last look has found, the oldest first.
    untried: VecDeque<JobId>,
}

impl HeldJobs {
    async fn run(mut self) {
        let (context, alarm) = (self.context.clone(), self.alarm.clone());
        context.until_stop(self.work()).await;
        alarm.end();
    }

    async fn work(&mut self) {
        let (mut views, mut view) = (self.caller.watch(), None);
        let (mut next_look, mut earliest_look) = (None, Instant::now());
        loop {
            let dispatcher = self.untried.front().and_then(|id| self.dispatcher_of(id));
            let slots = dispatcher.and_then(|it| Some(it.context().task_slots()?.semaphore()));
            let mut slot = None;
            tokio::select! {
                biased;
                _ = self.alarm.wait() => {}
                changed = views.changed() => if changed.is_err() { return },
                Some(()) = OptionFuture::from(next_look.map(sleep_until)) => {}
                Some(Ok(free)) = OptionFuture::from(slots.map(tokio::sync::Semaphore::acquire_owned)) => {
                    slot = Some(free);
                }
            }
            let _work = self.alarm.work();
            self.tell_others();
            if let Some((slot, id)) = slot.and_then(|slot| Some((slot, self.untried.pop_front()?))) {
                let dispatcher = self.dispatcher_of(&id);
                // What fails is left to the second look.
                drop(self.try_task(id.clone(), slot).await);
                // The worker may have found no free slot meanwhile.
                dispatcher.inspect(|it| it.wake(id.actor().actor_id.clone(), Wakeup::Ready));
            }
            let version = self.caller.view().version();
            let has_new_view = view.replace(version) != Some(version);
            if self.news.take_need_of_look() || has_new_view {
                next_look = Some(earliest_look);
            }
            if next_look.is_some_and(|time| time <= Instant::now()) {
                let began = Instant::now();
                let is_done = self.look().await == Ok(false) && !has_new_view;
                if !self.context.options().clock.is_test_clock() {
                    earliest_look = Instant::now() + PAUSE.0.max(PAUSE.1 * began.elapsed());
                }
                next_look = (!is_done).then(|| earliest_look.max(Instant::now() + SECOND_LOOK));
            }
        }
    }

    fn dispatcher_of(&self, job: &JobId) -> Option<Arc<Dispatcher>> {
        self.types.0.lock().expect("no panic while locked").get(&job.actor().actor_type)?.upgrade()
    }

    fn tell_others(&self) {
        let (types, view) = (self.news.take_untold(), self.caller.view());
        let mut silos: Vec<_> = types.iter().flat_map(|name| view.ring_of_actors(name).silos()).collect();
        silos.sort_unstable();
        silos.dedup();
        for silo in silos.into_iter().filter(|silo| *silo != self.caller.id()) {
            let (call, work) =
                (self.caller.call((MESSAGES, partition_id(0)), HELD, Bytes::new()), self.alarm.work());
            call.to_silo(silo.clone()).with(move |_| drop(work));
        }
    }

    /// Tries the jobs of actors, and notes the tasks, which need slots. Returns true if it has found any.
    async fn look(&mut self) -> Result<bool> {
        let (link, own) = (self.context.link()?, holders::own_start(&self.caller));
        let query = JobQuery::Newest { class: JobClass::Problem, actor_type: None };
        let (mut pages, mut found) = (JobPages::of(link, query), Vec::new());
        while let Some(page) = pages.next(PAGE).await? {
            let now = link.now().await?.shown;
            let open = page.into_iter().filter(|row| !row.state.status.has_ended() && self.would_run(row));
            let untried = open.map(StoredJob::listed).filter(|job| job.awaits_try_by(own, now));
            found.extend(untried.map(|job| (job.id().clone(), job.row().start.is_task)));
        }
        let has_found = !found.is_empty();
        self.untried.clear();
        for (id, is_task) in found.into_iter().rev() {
            if is_task {
                self.untried.push_back(id);
            } else if let Some((dispatcher, _)) = self.in_its_line(&id).await? {
                dispatcher.wake(id.actor().actor_id.clone(), Wakeup::Jobs);
            }
        }
        Ok(has_found)
    }

    /// Returns true if this silo would run the job if it were due.
    fn would_run(&self, job: &JobRow) -> bool {
        let (actor, Some(dispatcher)) = (job.id.actor(), self.dispatcher_of(&job.id)) else { return false };
        let Some(slots) = dispatcher.context().task_slots() else {
            return !job.start.is_task && self.caller.owns(&actor.actor_type, &actor.actor_id) == Ok(true);
        };
        let view = self.caller.view();
        let own = view.silo(self.caller.id().as_str()).filter(|own| !own.is_draining());
        own.is_some_and(|own| takes_queue_of(&own.tasks, job)) && !slots.is_closed() && dispatcher.can_run()
    }

    /// Lets a job that is still to be tried join its line, if it has left that.
    async fn in_its_line(&self, id: &JobId) -> Result<Option<(Arc<Dispatcher>, JobRow)>> {
        let (link, own) = (self.context.link()?, holders::own_start(&self.caller));
        let now = link.now().await?.shown;
        let is_untried = |job: &StoredJob| job.awaits_try_by(own, now) && self.would_run(job.row());
        let Some(job) = reads::load(link, id).await?.filter(is_untried) else { return Ok(None) };
        if job.row().state.is_delayed && !link.commit_rows(job.actor().clone(), job.made_due()).await? {
            return Ok(None);
        }
        Ok(self.dispatcher_of(id).map(|dispatcher| (dispatcher, job.row().clone())))
    }

    async fn try_task(&mut self, id: JobId, slot: OwnedSemaphorePermit) -> Result<()> {
        if let Some((dispatcher, row)) = self.in_its_line(&id).await?
            && dispatcher.executor().begin_task(FoundTask::Listed(row), slot).is_some()
        {
            self.untried.push_back(id);
            sleep(BUSY_PAUSE).await;
        }
        Ok(())
    }
}
