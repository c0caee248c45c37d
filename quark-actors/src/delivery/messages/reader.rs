//! Looks through the queues of the partitions that this silo owns: wakes the actors that a crash or a move has left waiting, and
//! counts the backlog.
//!
//! The partitions have a ring of their own, because silos of earlier versions read reminders, but no messages.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock};
use std::time::{Duration, SystemTime};

use bytes::Bytes;
use futures_util::future::join_all;
use quark_core::metrics::{Backlog, Instrument, InstrumentKind, MetricSet, QueueBacklog};
use quark_core::{Caller, Handler, Request, Result, SiloBuilder};
use tokio::runtime::Handle;

use super::intake::{self, ENQUEUE};
use super::{WAKE, Wakeup};
use crate::clock::{Alarm, Clock, ReminderPoller};
use crate::persist::StoreLink;
use crate::settings::OperationOptions;
use crate::storage::queues::{Queue, QueueSummary};
use crate::storage::{ActorKey, PARTITIONS};

/// The actor type whose ring distributes the partitions.
pub(super) const TYPE: &str = "quark.messages";
/// The pause between two looks.
const INTERVAL: Duration = Duration::from_secs(10);
/// The pause after a failed read, and after a change of the view, which the other silos may not have seen at the first look.
const RETRY_DELAY: Duration = Duration::from_secs(1);
/// The number of queues that are read, and woken, at a time.
const PAGE: usize = 500;
/// The number of queues that inspection tools get by name.
const MAX_NAMED: usize = 20;

const WAITING: Instrument = Instrument {
    name: "quark.messages.waiting",
    unit: "{message}",
    kind: InstrumentKind::UpDownCounter,
    description: "Messages and jobs that wait or run, in the partitions that this silo reads.",
};
const SET_ASIDE: Instrument = Instrument {
    name: "quark.messages.set_aside",
    unit: "{message}",
    kind: InstrumentKind::UpDownCounter,
    description: "Messages and jobs that were set aside, in the partitions that this silo reads.",
};
const AGE: Instrument = Instrument {
    name: "quark.messages.age",
    unit: "s",
    kind: InstrumentKind::Gauge,
    description: "Age of the oldest message that waits, in the partitions that this silo reads. Jobs do not count.",
};

pub(super) fn id_of(partition: u16) -> String {
    format!("{partition:03x}")
}

/// Adds a reader to a silo, unless it has one, or its store keeps no messages.
pub(crate) fn add_to(silo: SiloBuilder, link: &StoreLink, clock: &Clock) -> SiloBuilder {
    if !link.has_queues() {
        return silo;
    }
    silo.internal_actors(TYPE, |silo| {
        let reader = Arc::new(Reader {
            link: link.clone(),
            alarm: Alarm::new(clock.clone()),
            caller: OnceLock::new(),
            runtime: OnceLock::new(),
            backlogs: Mutex::default(),
        });
        let clock = clock.clone();
        silo.actors(TYPE, Arc::new(ReaderHandler(reader.clone()))).before_requests(move |caller| {
            let _ = reader.caller.set(caller.clone());
            let poller: Arc<dyn ReminderPoller> = reader.clone();
            clock.add_reader(Arc::downgrade(&poller));
            reader.request_poll(None);
            tokio::spawn(reader.run(caller.clone()));
        })
    })
}

/// `is_outdated` is true if the actor's silo knows no messages.
fn backlog_of(queue: &QueueSummary, now: SystemTime, is_outdated: bool) -> Backlog {
    if queue.queue == Queue::ASIDE {
        return Backlog { set_aside: queue.length, ..Backlog::default() };
    }
    let age = now.duration_since(queue.sent).ok().filter(|_| queue.queue.is_for_turns());
    Backlog {
        waiting: queue.length,
        waiting_for_update: if is_outdated { queue.length } else { 0 },
        set_aside: 0,
        age: age.unwrap_or_default().as_secs_f64(),
    }
}

fn named(queue: &QueueSummary, now: SystemTime) -> QueueBacklog {
    let name = |actor: &ActorKey| format!("{}/{}", actor.actor_type, actor.actor_id);
    QueueBacklog {
        actor: name(&queue.actor),
        sender: queue.queue.sender().as_ref().map(name),
        status: queue.queue.status().to_owned(),
        length: queue.length,
        age: now.duration_since(queue.sent).unwrap_or_default().as_secs_f64(),
    }
}

/// By actor type.
type Backlogs = BTreeMap<String, Backlog>;

/// What a look has found.
#[derive(Default)]
struct Count {
    types: Backlogs,
    most_urgent: Vec<QueueBacklog>,
}

struct Reader {
    link: StoreLink,
    alarm: Arc<Alarm>,
    caller: OnceLock<Caller>,
    runtime: OnceLock<Handle>,
    /// As of the last look, for each lane of the store.
    backlogs: Mutex<BTreeMap<u64, Count>>,
}

impl ReminderPoller for Reader {
    fn request_poll(&self, partition: Option<u16>) {
        // A single partition is named for a new reminder.
        if partition.is_none() {
            self.alarm.set(self.alarm.now());
        }
    }
}

impl Reader {
    fn backlogs(&self) -> MutexGuard<'_, BTreeMap<u64, Count>> {
        self.backlogs.lock().expect("no panic while locked")
    }

    async fn run(self: Arc<Self>, caller: Caller) {
        let (mut views, mut pause, mut was_read) = (caller.watch(), INTERVAL, true);
        loop {
            let is_routine = tokio::select! {
                biased;
                is_due = self.alarm.wait() => if is_due { false } else { return },
                changed = views.changed() => if changed.is_ok() { false } else { return },
                () = tokio::time::sleep(pause) => pause == INTERVAL,
            };
            let is_unsettled = !is_routine && pause == INTERVAL;
            let looked = self.look(&caller, is_routine).await;
            if let (Err(error), true) = (&looked, was_read) {
                tracing::warn!(target: quark_core::HANDLER, %error, "messages cannot be read");
            }
            was_read = looked.is_ok();
            pause = if is_unsettled || !was_read || views.has_changed().unwrap_or(false) {
                RETRY_DELAY
            } else {
                INTERVAL
            };
        }
    }

    /// Reads each lane by itself, so that a shard which is away stops only its own messages.
    async fn look(&self, caller: &Caller, is_routine: bool) -> Result<()> {
        let mut lanes = BTreeMap::<u64, Vec<u16>>::new();
        for partition in
            (0..PARTITIONS).filter(|partition| caller.owns(TYPE, &id_of(*partition)).unwrap_or(false))
        {
            lanes.entry(self.link.lane(partition)).or_default().push(partition);
        }
        self.backlogs().retain(|lane, _| lanes.contains_key(lane));
        let looks = lanes.into_iter().map(|(lane, partitions)| async move {
            let backlogs = self.look_through(caller, partitions, is_routine).await?;
            self.backlogs().insert(lane, backlogs);
            Ok(())
        });
        join_all(looks).await.into_iter().collect()
    }

    /// In a routine look, the silos of the actors know of the retries that are not due soon.
    async fn look_through(&self, caller: &Caller, partitions: Vec<u16>, is_routine: bool) -> Result<Count> {
        let (mut backlogs, mut after) = (Count::default(), None);
        loop {
            let page = self.link.list_queues(partitions.clone(), after, PAGE).await?;
            let Some(last) = page.last() else { return Ok(backlogs) };
            let now = self.link.now().await?.shown;
            let is_wanted = |queue: &&QueueSummary| {
                queue.queue != Queue::ASIDE && (!is_routine || queue.due <= now + INTERVAL)
            };
            let mut due: Vec<_> = page.iter().filter(is_wanted).collect();
            due.dedup_by_key(|queue| (&queue.actor, queue.queue == Queue::JOBS));
            let calls = due.into_iter().filter_map(|queue| {
                let call = Wakeup::of(&queue.queue).call(caller, queue.actor.clone())?;
                Some(async {
                    call.await.is_err_and(|error| super::is_unknown(WAKE, &error)).then_some(&queue.actor)
                })
            });
            let outdated: BTreeSet<_> = join_all(calls).await.into_iter().flatten().collect();
            for queue in &page {
                let backlog = backlog_of(queue, now, outdated.contains(&queue.actor));
                backlogs.types.entry(queue.actor.actor_type.to_string()).or_default().add(&backlog);
                backlogs.most_urgent.push(named(queue, now));
            }
            QueueBacklog::keep_most_urgent(&mut backlogs.most_urgent, MAX_NAMED);
            if page.len() < PAGE {
                return Ok(backlogs);
            }
            after = Some((last.actor.clone(), last.queue.clone()));
        }
    }
}

struct ReaderHandler(Arc<Reader>);

impl Handler for ReaderHandler {
    fn handle(&self, mut request: Request) {
        let Some(runtime) = self.0.runtime.get().filter(|_| request.method_name() == ENQUEUE) else {
            let error =
                quark_core::Error::invalid("method", request.method_name(), "is unknown to this version");
            return request.refuse(error);
        };
        let reader = self.0.clone();
        runtime.spawn(async move {
            let Some(caller) = reader.caller.get() else { return };
            let (options, work) = (OperationOptions::default(), || reader.alarm.work());
            match intake::take_in(
                &request,
                (caller, &reader.link),
                &options,
                |_| Ok(Queue::OUTSIDE),
                |_| (),
                work,
            )
            .await
            {
                Ok(()) => drop(request.reply(Bytes::new())),
                Err(error) => request.refuse(error),
            }
        });
    }

    fn start(&self, runtime: &Handle) {
        let _ = self.0.runtime.set(runtime.clone());
    }

    fn backlogs(&self) -> Backlogs {
        let mut all = Backlogs::new();
        for (actor_type, backlog) in self.0.backlogs().values().flat_map(|count| &count.types) {
            all.entry(actor_type.clone()).or_default().add(backlog);
        }
        all
    }

    fn queue_backlogs(&self) -> Vec<QueueBacklog> {
        self.0.backlogs().values().flat_map(|count| count.most_urgent.clone()).collect()
    }

    fn collect_metrics(&self, metrics: &mut MetricSet) {
        for (actor_type, Backlog { waiting, set_aside, age, .. }) in self.backlogs() {
            for (instrument, number) in [(WAITING, waiting as f64), (SET_ASIDE, set_aside as f64), (AGE, age)]
            {
                metrics.number(instrument, vec![("quark.actor.type", actor_type.clone())], number);
            }
        }
    }
}

impl Drop for ReaderHandler {
    /// Stops the reader when the silo is dropped.
    fn drop(&mut self) {
        self.0.alarm.end();
    }
}
