//! Looks through this silo's share of the store's partitions for what is due, by the store's indexes of due times. It also has the
//! store maintain that share.
//!
//! Reminders and queues are shared out by two rings, because silos of early versions read only reminders.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, OnceLock};
use std::time::{Duration, SystemTime};

use bytes::Bytes;
use futures_util::future::OptionFuture;
use prost::Message as _;
use quark_core::metrics::{Backlog, JobTrouble, MetricSet, QueueBacklog};
use quark_core::{Caller, Error, ErrorKind, Handler, Request, Result, SiloBuilder, host};
use tokio::runtime::Handle;
use tokio::sync::mpsc;
use tokio::task::JoinHandle;
use tokio::time::{Instant, MissedTickBehavior, sleep_until};

use super::controls::KnownOrders;
use super::handles::book::{self, ASK, Question, Topic};
use super::handles::route;
use super::handles::store_client::StoreClient;
use super::job_census::CHANGED;
use super::jobs::expiries::ExpiryWatch;
use super::jobs::migration;
use super::jobs::start_writer::StartWriter;
use super::limits::keeper;
use super::messages::due_queues::{CLOCK_TOLERANCE, DueQueues, INTERVAL, horizon};
use super::messages::intake::{self, ENQUEUE, MESSAGES, partition_id};
use super::messages::{admission, census};
use super::reminders::calls::{CompletedCall, ReminderCalls};
use super::reminders::due::DueReminders;
use super::reminders::unserved::UnservedSchedules;
use super::runs::hold_news::{HELD, HoldNews};
use super::wakeup::Wakeup;
use crate::base::clock::{Alarm, Clock, Poller, WorkGuard};
use crate::persist::StoreLink;
use crate::persist::type_context::TypeContext;
use crate::storage::{ActorKey, PARTITIONS, Store};
use crate::values::refusal::respond;

/// The actor type whose ring shares out the partitions for reminders.
const REMINDERS: &str = "quark.reminders";
/// Tells the scanner of a partition that a reminder was set and is due soon.
const SOON: &str = "quark.soon";
/// The pause after a failed read, and after a change of the view, which the other silos may not have seen at the first look.
const RETRY_DELAY: Duration = Duration::from_secs(1);
/// The pause after a look during which the silo could not serve.
const ABSENCE_DELAY: Duration = Duration::from_millis(200);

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
            expiries: Arc::new(ExpiryWatch::new(link.clone(), horizon(&clock))),
            link: link.clone(),
            own_store: Arc::new(StoreClient::new(StoreLink::for_tool(&store).on_clock(clock.clone()), None)),
            alarm: Alarm::new(clock.clone()),
            unserved: Arc::default(),
            requests: Mutex::default(),
            silo: OnceLock::new(),
        });
        let handler = |is_for_messages| Arc::new(ScannerHandler { shared: shared.clone(), is_for_messages });
        let mut silo = silo.actors(REMINDERS, handler(false));
        if link.has_queues() {
            silo = silo.internal_actors(MESSAGES, |silo| silo.actors(MESSAGES, handler(true)));
            silo = keeper::add_to(silo, link, &clock);
            let link = link.clone();
            silo = silo.before_joining(move |lookout| Box::pin(migration::before_joining(link, lookout)));
        }
        silo.before_requests(move |caller| {
            let _ = shared.silo.set((caller.clone(), Handle::current()));
            if shared.link.has_queues() {
                route::lend_store(caller, &shared.own_store);
            }
            clock.add_poller(Arc::downgrade(&(shared.clone() as Arc<dyn Poller>)));
            clock.add_poller(Arc::downgrade(&(shared.expiries.clone() as Arc<dyn Poller>)));
            tokio::spawn(shared.expiries.clone().run(caller.clone()));
            // At once, so that a test clock waits for the first look.
            shared.request_poll(None);
            if shared.link.transactions().is_some() {
                tokio::spawn(admission::run(caller.clone(), shared.link.clone()));
            }
            let (ended, calls) = mpsc::unbounded_channel();
            let reminder_calls = ReminderCalls::new(caller.clone(), shared.alarm.clone(), ended);
            let reminders = DueReminders::new(reminder_calls, clock.clone(), shared.unserved.clone());
            let (caller, last_time) = (caller.clone(), SystemTime::UNIX_EPOCH);
            tokio::spawn(Scanner { caller, store, clock, shared, reminders, last_time }.run(calls));
        })
    })
}

/// What the scanner shares with its handlers.
struct Shared {
    link: StoreLink,
    /// Takes the starts and messages of the silo's own code while no silo can, as during its drain.
    own_store: Arc<StoreClient>,
    queues: Arc<DueQueues>,
    expiries: Arc<ExpiryWatch>,
    unserved: Arc<UnservedSchedules>,
    alarm: Arc<Alarm>,
    /// The partitions whose reminders are to be read now; `None` for a look at everything.
    requests: Mutex<BTreeSet<Option<u16>>>,
    silo: OnceLock<(Caller, Handle)>,
}

impl Shared {
    /// Does what the silo of an actor would.
    async fn stand_in(&self, caller: &Caller, request: &Request) -> Result<Bytes> {
        let wake = &|to, wakeup: Wakeup| wakeup.send(caller, to, self.alarm.work());
        if request.method_name() != ASK {
            return intake::take_in(request, StartWriter::new(&self.link, wake, None), |_| Ok(None)).await;
        }
        let unreadable = |_| Error::new(ErrorKind::Protocol, "the question about a job cannot be read");
        let question = Question::decode(request.payload().clone()).map_err(unreadable)?;
        let actor = ActorKey::new(&*question.actor_type, &*question.actor_id);
        let answer = book::answer(&self.link, &actor, &question, wake).await?;
        if question.topic() == Topic::Outcome
            && !answer.jobs.first().is_some_and(|job| job.status().has_ended())
        {
            // Its caller asks again at once.
            tokio::time::sleep(RETRY_DELAY / 4).await;
        }
        Ok(answer.encode_to_vec().into())
    }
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
        let mut orders = KnownOrders::of(&self.caller).changes();
        let (mut again, mut is_first, mut view) = (None, true, self.caller.view());
        loop {
            let (mut ended, mut is_all) = (Vec::new(), false);
            tokio::select! {
                Some(call) = calls.recv() => ended.push(call),
                is_due = self.shared.alarm.wait() => if !is_due { return },
                _ = interval.tick() => is_all = true,
                // The other silos may not have read them yet.
                _ = orders.next() => (is_all, again) = (true, Some(Instant::now() + RETRY_DELAY)),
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
            }
            ended.extend(std::iter::from_fn(|| calls.try_recv().ok()));
            ended.iter().for_each(|call| self.reminders.call_ended(call));
            let requests = std::mem::take(&mut *self.shared.requests.lock().expect("no panic while locked"));
            let (is_all, was_absent) = (is_all || requests.contains(&None), host::is_absent(&self.caller));
            let takes_share = is_all || next_look.is_some();
            if is_all {
                self.reminders.set_partitions(self.owned(REMINDERS));
                next_look = self.shared.link.has_queues().then(|| self.shared.alarm.work());
            }
            requests.into_iter().flatten().for_each(|partition| self.reminders.mark(partition));
            if let Some(work) = next_look.take_if(|_| look.is_none()) {
                let (lanes, queues) = (self.by_lane(self.owned(MESSAGES)), self.shared.queues.clone());
                self.shared.expiries.look_at(lanes.values().cloned().collect());
                look = Some(tokio::spawn(queues.look(self.caller.clone(), self.store.clone(), lanes, work)));
            }
            // A silo that checks its membership after a suspension owns nothing, and no change of the view follows its return.
            if takes_share && (was_absent || host::is_absent(&self.caller)) {
                again = Some(Instant::now() + ABSENCE_DELAY);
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

/// Takes [`SOON`], [`CHANGED`], [`HELD`], and the messages, jobs and questions for types that no silo runs.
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
            (CHANGED, Some((caller, runtime))) if self.is_for_messages => {
                let caller = caller.clone();
                runtime.spawn(async move { shared.queues.job_census().refresh(&caller, &shared.link).await });
                drop(request.reply(Bytes::new()));
            }
            (HELD, Some((caller, _))) => {
                HoldNews::of(caller).ask_for_look();
                drop(request.reply(Bytes::new()));
            }
            (ENQUEUE | ASK, Some((caller, runtime))) if self.is_for_messages => {
                let caller = caller.clone();
                runtime.spawn(async move {
                    let result = shared.stand_in(&caller, &request).await;
                    respond(request, result);
                });
            }
            (ENQUEUE | ASK, None) => {
                request.refuse(Error::new(
                    ErrorKind::NoSilo,
                    "the silo that reads the store has not started yet",
                ));
            }
            (method, _) => {
                let error = Error::invalid("method", method, "is unknown to this version");
                request.refuse(error);
            }
        }
    }

    fn backlogs(&self) -> BTreeMap<String, Backlog> {
        if self.is_for_messages { self.shared.queues.backlogs() } else { BTreeMap::new() }
    }

    fn queue_backlogs(&self) -> Vec<QueueBacklog> {
        if self.is_for_messages { self.shared.queues.census().most_urgent() } else { Vec::new() }
    }

    fn job_troubles(&self) -> Vec<JobTrouble> {
        if self.is_for_messages {
            return self.shared.queues.job_census().troubles();
        }
        self.shared.silo.get().map_or_default(|(caller, _)| self.shared.unserved.troubles(&caller.view()))
    }

    fn collect_metrics(&self, metrics: &mut MetricSet) {
        if self.is_for_messages {
            census::collect(self.shared.queues.backlogs(), metrics);
            self.shared.queues.job_census().collect(metrics);
        }
    }
}

impl Drop for ScannerHandler {
    /// Stops the scanner when the silo is dropped.
    fn drop(&mut self) {
        self.shared.alarm.end();
        self.shared.expiries.stop();
    }
}
