//! Looks through this silo's share of the store's partitions for what is due, by the store's indexes of due times. It also has the
//! store maintain that share.
//!
//! Reminders and queues are shared out by two rings, because silos of early versions read only reminders.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, OnceLock};
use std::time::{Duration, SystemTime};

use bytes::Bytes;
use futures_util::future::OptionFuture;
use quark_core::metrics::{Backlog, JobTrouble, MetricSet, QueueBacklog};
use quark_core::{BoxFuture, Caller, Error, Handler, HashRing, Request, Result, SiloBuilder, SiloInfo, View};
use tokio::runtime::Handle;
use tokio::sync::mpsc;
use tokio::task::JoinHandle;
use tokio::time::{Instant, MissedTickBehavior, sleep_until};

use super::due_queues::{CLOCK_TOLERANCE, DueQueues, INTERVAL};
use super::due_reminders::DueReminders;
use super::failed_jobs::CHANGED;
use super::intake::{self, ENQUEUE, MESSAGES, partition_id};
use super::journals::{self, knows_no_steps};
use super::reminder_calls::{CompletedCall, ReminderCalls};
use super::wakeup::Wakeup;
use super::{admission, limits};
use crate::clock::{Alarm, Clock, Poller, WorkGuard};
use crate::persist::StoreLink;
use crate::settings::OperationOptions;
use crate::storage::queues::Queue;
use crate::storage::{PARTITIONS, Store};
use crate::type_context::TypeContext;

/// The actor type whose ring shares out the partitions for reminders.
const REMINDERS: &str = "quark.reminders";
/// Tells the scanner of a partition that a reminder was set and is due soon.
const SOON: &str = "quark.soon";
/// The pause after a failed read, and after a change of the view, which the other silos may not have seen at the first look.
const RETRY_DELAY: Duration = Duration::from_secs(1);

/// Tells the partition's scanner about a new reminder. `due` is the time until its call.
pub(super) fn announce_reminder(caller: &Caller, clock: &Clock, partition: u16, due: Duration) {
    // The regular looks find reminders that are due later.
    if !clock.wake_pollers(Some(partition)) && due < 2 * INTERVAL {
        let notification = caller.notify((REMINDERS, partition_id(partition)), SOON, Bytes::new());
        tokio::spawn(async move {
            if let Err(error) = notification.await {
                tracing::debug!(target: quark_core::HANDLER, %error, "a reminder may be late");
            }
        });
    }
}

/// Adds a scanner to a silo, unless it has one, or the store of this type keeps nothing that becomes due.
pub(crate) fn add_to(silo: SiloBuilder, context: &TypeContext) -> SiloBuilder {
    let (store, clock) = (context.options().store.clone(), context.options().clock.clone());
    let (Some(store), Ok(link)) = (store.filter(|store| store.reminders().is_some()), context.link()) else {
        return silo;
    };
    silo.internal_actors(REMINDERS, |silo| {
        let shared = Arc::new(Shared {
            queues: Arc::new(DueQueues::new(link.clone(), &clock)),
            link: link.clone(),
            alarm: Alarm::new(clock.clone()),
            requests: Mutex::default(),
            silo: OnceLock::new(),
        });
        let handler = |is_for_messages| Arc::new(ScannerHandler { shared: shared.clone(), is_for_messages });
        let mut silo = silo.actors(REMINDERS, handler(false));
        if link.has_queues() {
            silo = silo.internal_actors(MESSAGES, |silo| silo.actors(MESSAGES, handler(true)));
            silo = limits::add_to(silo, link, &clock);
        }
        silo.before_requests(move |caller| {
            let _ = shared.silo.set((caller.clone(), Handle::current()));
            clock.add_poller(Arc::downgrade(&(shared.clone() as Arc<dyn Poller>)));
            // At once, so that a test clock waits for the first look.
            shared.request_poll(None);
            // Silos that know no steps may have used the store, unless one that does was there to see them. Silos that start together
            // see each other, so each relies only on those with a lower id.
            let view = caller.view();
            let mut others = view
                .ring(MESSAGES)
                .silos()
                .filter(|id| id.as_str() < caller.id().as_str())
                .filter_map(|id| view.silo(id.as_str()));
            if shared.link.has_queues() && others.all(|silo| knows_no_steps(silo)) {
                tokio::spawn(journals::audit(caller.clone(), shared.link.clone(), (0..PARTITIONS).collect()));
            }
            if shared.link.has_transactions() {
                tokio::spawn(admission::run(caller.clone(), shared.link.clone()));
            }
            let (ended, calls) = mpsc::unbounded_channel();
            let reminder_calls = ReminderCalls::new(caller.clone(), shared.alarm.clone(), ended);
            let reminders = DueReminders::new(reminder_calls, clock.clone());
            let (caller, last_time) = (caller.clone(), SystemTime::UNIX_EPOCH);
            tokio::spawn(Scanner { caller, store, clock, shared, reminders, last_time }.run(calls));
        })
    })
}

/// What the scanner shares with its handlers.
struct Shared {
    link: StoreLink,
    queues: Arc<DueQueues>,
    alarm: Arc<Alarm>,
    /// The partitions whose reminders are to be read now; `None` for a look at everything.
    requests: Mutex<BTreeSet<Option<u16>>>,
    silo: OnceLock<(Caller, Handle)>,
}

impl Poller for Shared {
    fn request_poll(&self, partition: Option<u16>) {
        self.requests.lock().expect("no panic while locked").insert(partition);
        self.alarm.set(self.alarm.now());
    }
}

struct Scanner {
    caller: Caller,
    store: Arc<dyn Store>,
    clock: Clock,
    shared: Arc<Shared>,
    reminders: DueReminders,
    /// The last reading of the store's clock.
    last_time: SystemTime,
}

impl Scanner {
    async fn run(mut self, mut calls: mpsc::UnboundedReceiver<CompletedCall>) {
        let (mut views, mut interval) =
            (self.caller.watch(), tokio::time::interval_at(Instant::now() + INTERVAL, INTERVAL));
        interval.set_missed_tick_behavior(MissedTickBehavior::Delay);
        // A look at the queues may take long, so it runs beside the calls of reminders, one at a time.
        let (mut look, mut next_look): (Option<JoinHandle<bool>>, Option<WorkGuard>) = (None, None);
        let (mut again, mut is_first, mut view) = (None, true, self.caller.view());
        loop {
            let (mut ended, mut is_all) = (Vec::new(), false);
            tokio::select! {
                Some(call) = calls.recv() => ended.push(call),
                is_due = self.shared.alarm.wait() => if !is_due { return },
                _ = interval.tick() => is_all = true,
                changed = views.changed() => match changed {
                    Ok(()) => (is_all, again) = (true, Some(Instant::now() + RETRY_DELAY)),
                    Err(_) => return,
                },
                Some(()) = OptionFuture::from(again.map(sleep_until)) => (is_all, again) = (true, None),
                Some(was_read) = OptionFuture::from(look.as_mut()) => {
                    look = None;
                    if std::mem::take(&mut is_first) | !was_read.unwrap_or(false) {
                        again = Some(Instant::now() + RETRY_DELAY);
                    }
                }
            }
            // This is the view that decides about the partitions. It may have changed, whatever has ended the wait.
            let before = std::mem::replace(&mut view, self.caller.view());
            if !Arc::ptr_eq(&before, &view) {
                (is_all, again) = (true, Some(Instant::now() + RETRY_DELAY));
                let has_left = |silo: &Arc<SiloInfo>| {
                    view.silo(silo.silo_id.as_str()).is_none_or(|now| !knows_no_steps(now))
                };
                if self.shared.link.has_queues()
                    && before.silos().any(|silo| knows_no_steps(silo) && has_left(silo))
                {
                    // A silo that has come with this view has not seen the other one go.
                    let is_witness = |silo: &SiloInfo| {
                        let earlier = before.silo(silo.silo_id.as_str()).map(|old| old.incarnation);
                        earlier == Some(silo.incarnation) || silo.silo_id == *self.caller.id()
                    };
                    tokio::spawn(journals::audit(
                        self.caller.clone(),
                        self.shared.link.clone(),
                        self.share_among(&view, |silo| !knows_no_steps(silo) && is_witness(silo)),
                    ));
                }
            }
            ended.extend(std::iter::from_fn(|| calls.try_recv().ok()));
            ended.iter().for_each(|call| self.reminders.call_ended(call));
            let requests = std::mem::take(&mut *self.shared.requests.lock().expect("no panic while locked"));
            if is_all || requests.contains(&None) {
                self.reminders.set_partitions(self.owned(REMINDERS));
                next_look = self.shared.link.has_queues().then(|| self.shared.alarm.work());
            }
            requests.into_iter().flatten().for_each(|partition| self.reminders.mark(partition));
            if let Some(work) = next_look.take_if(|_| look.is_none()) {
                let lanes = self.by_lane(self.woken(&view));
                look = Some(tokio::spawn(self.shared.queues.clone().look(
                    self.caller.clone(),
                    self.store.clone(),
                    lanes,
                    self.owned(MESSAGES),
                    work,
                )));
            }
            self.read_reminders().await;
            // Dropped last, so that a test clock waits until the next call has begun.
            drop(ended);
        }
    }

    fn owned(&self, ring: &str) -> Vec<u16> {
        (0..PARTITIONS)
            .filter(|partition| self.caller.owns(ring, &partition_id(*partition)).unwrap_or(false))
            .collect()
    }

    /// Returns the partitions whose due queues this silo wakes. Those of silos that know no steps are shared out among the others.
    fn woken(&self, view: &View) -> Vec<u16> {
        let all = view.ring(MESSAGES);
        let is_old =
            |id: &quark_core::SiloId| view.silo(id.as_str()).is_some_and(|silo| knows_no_steps(silo));
        if !all.silos().any(is_old) {
            return self.owned(MESSAGES);
        }
        self.share_among(view, |silo| !knows_no_steps(silo))
    }

    /// Returns this silo's partitions of queues if only some silos take a share.
    fn share_among(&self, view: &View, takes_part: impl Fn(&SiloInfo) -> bool) -> Vec<u16> {
        let all = view.ring(MESSAGES);
        let others = all.silos().filter(|id| view.silo(id.as_str()).is_some_and(|silo| takes_part(silo)));
        let ring = HashRing::of(others.filter_map(|id| Some((id.clone(), all.virtual_nodes(id.as_str())?))));
        let is_own = |partition: &u16| {
            ring.owner_of_actor(MESSAGES, &partition_id(*partition)) == Some(self.caller.id())
        };
        (0..PARTITIONS).filter(is_own).collect()
    }

    /// Each lane is read by itself, so that a shard which is away stops only its own work.
    fn by_lane(&self, partitions: Vec<u16>) -> BTreeMap<u64, Vec<u16>> {
        let mut lanes = BTreeMap::<_, Vec<_>>::new();
        for partition in partitions {
            lanes.entry(self.shared.link.lane(partition)).or_default().push(partition);
        }
        lanes
    }

    async fn read_reminders(&mut self) {
        for (lane, partitions) in self.by_lane(self.reminders.due_partitions()) {
            let read = self.read_lane(partitions.clone()).await;
            self.reminders.lane_was_read(lane, &partitions, read);
        }
        if let Some(next) = self.reminders.next_read() {
            self.shared.alarm.set(next);
        }
    }

    async fn read_lane(&mut self, partitions: Vec<u16>) -> Result<()> {
        let Some(store) = self.store.reminders() else { return Ok(()) };
        // The local clock is read first, so that the next read is never late. An early one is repeated.
        let instant = self.clock.instant();
        let time = store.now().await?;
        if let Ok(back) = std::mem::replace(&mut self.last_time, time).duration_since(time)
            && back > CLOCK_TOLERANCE
        {
            tracing::warn!(target: quark_core::HANDLER, seconds = back.as_secs(),
                "the clock of the store was set back; reminders wait until it shows their time");
            self.shared.queues.distrust_pauses();
        }
        self.reminders.read(store, partitions, time + self.clock.ahead(), instant).await
    }
}

/// Takes [`SOON`], [`CHANGED`], and the messages for types that no silo runs.
struct ScannerHandler {
    shared: Arc<Shared>,
    is_for_messages: bool,
}

impl Handler for ScannerHandler {
    fn handle(&self, mut request: Request) {
        let shared = self.shared.clone();
        match (request.method_name(), self.shared.silo.get()) {
            (SOON, _) => {
                shared.request_poll(u16::from_str_radix(request.actor_id(), 16).ok());
                drop(request.reply(Bytes::new()));
            }
            (CHANGED, Some((_, runtime))) if self.is_for_messages => {
                let job = String::from_utf8_lossy(request.payload()).parse();
                runtime.spawn(async move {
                    if let Ok(job) = job {
                        shared.queues.failed_jobs().check(&shared.link, job).await;
                    }
                    drop(request.reply(Bytes::new()));
                });
            }
            (ENQUEUE, Some((caller, runtime))) if self.is_for_messages => {
                let caller = caller.clone();
                runtime.spawn(async move {
                    let (link, options) = (&shared.link, OperationOptions::default());
                    let wake = |to, wakeup: Wakeup| wakeup.send(&caller, to, shared.alarm.work());
                    let outside = |_: &_| Ok(Queue::OUTSIDE);
                    match intake::take_in(&request, link, &options, outside, |_, _| (), |_| (), wake).await {
                        Ok(reply) => drop(request.reply(reply)),
                        Err(error) => request.refuse(error),
                    }
                });
            }
            (method, _) => {
                let error = Error::invalid("method", method, "is unknown to this version");
                request.refuse(error);
            }
        }
    }

    fn backlogs(&self) -> BTreeMap<String, Backlog> {
        if self.is_for_messages { self.shared.queues.census().backlogs() } else { BTreeMap::new() }
    }

    fn queue_backlogs(&self) -> Vec<QueueBacklog> {
        if self.is_for_messages { self.shared.queues.census().most_urgent() } else { Vec::new() }
    }

    fn job_troubles(&self) -> Vec<JobTrouble> {
        if !self.is_for_messages {
            return Vec::new();
        }
        let counted = self.backlogs();
        self.shared
            .queues
            .failed_jobs()
            .troubles(|name| counted.get(name).map_or(0, |of_type| of_type.failed_jobs))
    }

    fn stop(&self, _deadline: Instant) -> BoxFuture<'static, ()> {
        let (shared, is_for_messages) = (self.shared.clone(), self.is_for_messages);
        Box::pin(async move {
            if let Some((caller, _)) = shared.silo.get().filter(|_| is_for_messages) {
                shared.queues.failed_jobs().hand_over(caller).await;
            }
        })
    }

    fn collect_metrics(&self, metrics: &mut MetricSet) {
        if self.is_for_messages {
            self.shared.queues.census().collect(metrics);
        }
    }
}

impl Drop for ScannerHandler {
    /// Stops the scanner when the silo is dropped.
    fn drop(&mut self) {
        self.shared.alarm.end();
    }
}
