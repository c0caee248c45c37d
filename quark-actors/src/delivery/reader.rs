//! Polls the reminder partitions that this silo owns, and notifies the actors of due reminders.

mod delivery;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, Weak};
use std::time::{Duration, SystemTime};

use bytes::Bytes;
use quark_core::{Caller, Handler, Request, SiloBuilder, View};
use tokio::sync::{mpsc, watch};
use tokio::time::{Instant, MissedTickBehavior};

use self::delivery::{CompletedCall, Deliveries};
use crate::clock::{Alarm, Clock, ReminderPoller};
use crate::storage::{DueReminder, PARTITIONS, Store};

/// The actor type whose ring distributes the partitions. Its actor ids are the partition numbers in hexadecimal.
const TYPE: &str = "quark.reminders";
/// Tells the reader of a partition that a reminder was set and is due soon.
const SOON: &str = "quark.soon";
/// The interval at which the reader polls all its partitions.
const POLL_INTERVAL: Duration = Duration::from_secs(10);
/// The pause after a failed read.
const RETRY_DELAY: Duration = Duration::from_secs(1);
/// A clock that goes back by less is not reported: the shards of a store may differ a little.
const CLOCK_TOLERANCE: Duration = Duration::from_secs(5);
/// The maximum number of new reminders read from a partition at a time.
const MAX_NEW: usize = 64;

/// Tells the partition's reader about a new reminder. `due` is the time until its call.
pub(crate) fn notify(caller: &Caller, clock: &Clock, partition: u16, due: Duration) {
    // Regular polling finds reminders that are due later.
    if !clock.wake_readers(Some(partition)) && due < 2 * POLL_INTERVAL {
        let notification = caller.notify((TYPE, format!("{partition:03x}")), SOON, Bytes::new());
        tokio::spawn(async move {
            if let Err(error) = notification.await {
                tracing::debug!(target: quark_core::HANDLER, %error, "a reminder may be late");
            }
        });
    }
}

/// Adds a reminder reader to a silo, unless it already has one.
pub(crate) fn add_to(silo: SiloBuilder, store: &Arc<dyn Store>, clock: &Clock) -> SiloBuilder {
    if store.reminders().is_none() {
        return silo;
    }
    silo.internal_actors(TYPE, |silo| {
        let poll_requests =
            Arc::new(PollRequests { alarm: Alarm::new(clock.clone()), partitions: Mutex::default() });
        let (store, clock) = (store.clone(), clock.clone());
        silo.actors(TYPE, Arc::new(ReaderHandler(poll_requests.clone()))).before_requests(move |caller| {
            let reader: Arc<dyn ReminderPoller> = poll_requests.clone();
            clock.add_reader(Arc::downgrade(&reader));
            // Poll at once, so that advancing a test clock waits for the reader.
            poll_requests.request_poll(None);
            let (ended, calls) = mpsc::unbounded_channel();
            let reader = Reader {
                calls: Deliveries::new(caller.clone(), poll_requests.alarm.clone(), ended),
                caller: caller.clone(),
                store,
                clock,
                poll_requests,
                seen: Weak::new(),
                next_polls: BTreeMap::new(),
                failed_lanes: BTreeSet::new(),
                last_time: SystemTime::UNIX_EPOCH,
            };
            tokio::spawn(reader.run(calls, caller.watch()));
        })
    })
}

/// The partitions for which a poll was requested.
struct PollRequests {
    alarm: Arc<Alarm>,
    /// `None` stands for all.
    partitions: Mutex<BTreeSet<Option<u16>>>,
}

impl PollRequests {
    fn take(&self) -> BTreeSet<Option<u16>> {
        std::mem::take(&mut *self.partitions.lock().expect("no panic while locked"))
    }
}

impl ReminderPoller for PollRequests {
    fn request_poll(&self, partition: Option<u16>) {
        self.partitions.lock().expect("no panic while locked").insert(partition);
        self.alarm.set(self.alarm.now());
    }
}

/// Receives [`SOON`] from silos that set reminders.
struct ReaderHandler(Arc<PollRequests>);

impl Handler for ReaderHandler {
    fn handle(&self, mut request: Request) {
        if let Ok(partition) = u16::from_str_radix(request.actor_id(), 16) {
            self.0.request_poll(Some(partition));
        }
        let _ = request.reply(Bytes::new());
    }
}

impl Drop for ReaderHandler {
    /// Stops the reader when the silo is dropped.
    fn drop(&mut self) {
        self.0.alarm.end();
    }
}

struct Reader {
    caller: Caller,
    store: Arc<dyn Store>,
    clock: Clock,
    poll_requests: Arc<PollRequests>,
    calls: Deliveries,
    /// The view from which `next_polls` was built. Empty to force a poll of all partitions.
    seen: Weak<View>,
    /// The partitions that this silo owns, each with the time of its next poll, if one is scheduled.
    next_polls: BTreeMap<u16, Option<Instant>>,
    /// The lanes of the store that could not be read last time.
    failed_lanes: BTreeSet<u64>,
    /// The last reading of the store's clock.
    last_time: SystemTime,
}

impl Reader {
    async fn run(
        mut self,
        mut calls: mpsc::UnboundedReceiver<CompletedCall>,
        mut views: watch::Receiver<Arc<View>>,
    ) {
        let mut interval = tokio::time::interval(POLL_INTERVAL);
        interval.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            let mut ended = Vec::new();
            tokio::select! {
                Some(call) = calls.recv() => ended.push(call),
                is_due = self.poll_requests.alarm.wait() => if !is_due { return },
                _ = interval.tick() => self.seen = Weak::new(),
                changed = views.changed() => if changed.is_err() { return },
            }
            while let Ok(call) = calls.try_recv() {
                ended.push(call);
            }
            for call in &ended {
                self.calls.ended(call);
                // A read after each call would find the same waiting reminders again and again.
                let actor = &call.reminder.actor;
                if self.calls.has_backlog(&actor.actor_type) {
                    self.poll_by(actor.partition(), self.clock.instant() + RETRY_DELAY);
                } else if call.result.is_err() || !self.calls.is_busy(actor) {
                    self.mark(actor.partition());
                }
            }
            self.poll().await;
            // Dropped last, so that a test clock waits until the next call has begun.
            drop(ended);
        }
    }

    /// Marks a partition to be read next, if this silo owns it.
    fn mark(&mut self, partition: u16) {
        if let Some(poll) = self.next_polls.get_mut(&partition) {
            *poll = Some(self.clock.instant());
        }
    }

    /// Finds out which partitions this silo owns, and marks all of them.
    fn mark_all(&mut self, view: &Arc<View>) {
        let owns = |partition: &u16| self.caller.owns(TYPE, &format!("{partition:03x}")).unwrap_or(false);
        let now = self.clock.instant();
        self.next_polls = (0..PARTITIONS).filter(owns).map(|partition| (partition, Some(now))).collect();
        self.seen = Arc::downgrade(view);
        let next_polls = &self.next_polls;
        self.calls.retain(|partition| next_polls.contains_key(&partition));
    }

    async fn poll(&mut self) {
        let (view, poll_requests) = (self.caller.view(), self.poll_requests.take());
        if poll_requests.contains(&None) || self.seen.as_ptr() != Arc::as_ptr(&view) {
            self.mark_all(&view);
        }
        poll_requests.into_iter().flatten().for_each(|partition| self.mark(partition));
        if self.calls.is_full() {
            // The partitions stay marked and are polled when a call completes.
            return;
        }
        let now = self.clock.instant();
        let is_due = |poll: &Option<Instant>| poll.is_some_and(|poll| poll <= now);
        let due = self.next_polls.iter().filter(|(_, poll)| is_due(poll)).map(|(partition, _)| *partition);
        // Each lane is read by itself, so that a shard which is away stops only its own reminders.
        let (commits, mut lanes) = (self.store.commits(), BTreeMap::<u64, Vec<u16>>::new());
        for partition in due {
            lanes
                .entry(commits.as_ref().map_or(0, |store| store.lane(partition)))
                .or_default()
                .push(partition);
        }
        for (lane, due) in lanes {
            let Err(error) = self.read(due.clone()).await else {
                self.failed_lanes.remove(&lane);
                continue;
            };
            if self.failed_lanes.insert(lane) {
                tracing::warn!(target: quark_core::HANDLER, %error, "reminders cannot be read");
            }
            let again = self.clock.instant() + RETRY_DELAY;
            self.next_polls.extend(due.iter().map(|partition| (*partition, Some(again))));
        }
        if let Some(next) = self.next_polls.values().flatten().min() {
            self.poll_requests.alarm.set(*next);
        }
    }

    /// Reads the next reminders of these partitions, and begins the calls that are due.
    async fn read(&mut self, partitions: Vec<u16>) -> quark_core::Result<()> {
        let store = self.store.clone();
        let Some(reminders) = store.reminders() else { return Ok(()) };
        // The local clock is read first, so that the next poll is never late. An early poll is repeated.
        let instant = self.clock.instant();
        let time = reminders.now().await?;
        if let Ok(back) = std::mem::replace(&mut self.last_time, time).duration_since(time)
            && back > CLOCK_TOLERANCE
        {
            tracing::warn!(target: quark_core::HANDLER, seconds = back.as_secs(),
                "the clock of the store was set back; reminders wait until it shows their time");
        }
        let now = time + self.clock.ahead();
        self.next_polls.extend(partitions.iter().map(|partition| (*partition, None)));
        // Reads only one reminder per partition at first, because few partitions have any that are due.
        let first = reminders.next_reminders(partitions, 1).await?;
        let (due, later) = first.into_iter().partition::<Vec<_>, _>(|reminder| reminder.due <= now);
        later.iter().for_each(|reminder| self.poll_when_due(reminder, now, instant));
        let due: Vec<u16> = due.iter().map(|reminder| reminder.actor.partition()).collect();
        if due.is_empty() {
            return Ok(());
        }
        let known = due.iter().map(|partition| self.calls.count(*partition)).max().unwrap_or_default();
        let most = known + MAX_NEW;
        let mut counts = BTreeMap::<u16, usize>::new();
        let mut found = BTreeMap::<u16, Vec<DueReminder>>::new();
        for reminder in reminders.next_reminders(due.clone(), most).await? {
            let partition = reminder.actor.partition();
            *counts.entry(partition).or_default() += 1;
            if reminder.due > now {
                self.poll_when_due(&reminder, now, instant);
            } else {
                found.entry(partition).or_default().push(reminder);
            }
        }
        for partition in due {
            let found = found.remove(&partition).unwrap_or_default();
            let is_complete = counts.get(&partition).is_none_or(|count| *count < most);
            if is_complete {
                self.calls.forget_others(partition, found.iter());
            } else {
                // Reminders of other actors may be hidden behind slow ones.
                self.poll_by(partition, instant + RETRY_DELAY);
            }
            for reminder in found {
                if let Some(retry_at) = self.calls.begin(reminder, instant) {
                    self.poll_by(partition, retry_at);
                }
            }
        }
        Ok(())
    }

    fn poll_when_due(&mut self, reminder: &DueReminder, now: SystemTime, instant: Instant) {
        let wait = reminder.due.duration_since(now).unwrap_or_default();
        self.poll_by(reminder.actor.partition(), instant + wait);
    }

    fn poll_by(&mut self, partition: u16, time: Instant) {
        if let Some(poll) = self.next_polls.get_mut(&partition) {
            *poll = Some(poll.map_or(time, |poll| poll.min(time)));
        }
    }
}
