//! A silo's status report. Counters are cumulative, so that any number of observers can compute rates.

use std::collections::BTreeMap;
use std::time::SystemTime;

use serde::{Deserialize, Serialize};
use tokio::time::Instant;

use super::history::{History, Sample};
use super::workers::WorkerReport;
use crate::caller::Caller;
use crate::membership::View;
use crate::metrics::{Backlog, JobTrouble, QueueBacklog};
use crate::routing::exported_metrics::{HandlerState, failing, handler_states, job_troubles, ring_shares};
use crate::routing::router::Router;
use crate::telemetry::failures::Failing;
use crate::types::health::Health;

/// The maximum number of actors in each ranking of a report: by request rate and by utilization.
const MAX_ACTORS: usize = 10;
/// The maximum number of events in a report, not counting lost silos.
const MAX_EVENTS: usize = 20;

/// The report of one silo. A silo of another version may omit or add fields.
#[derive(Clone, Debug, Default, Deserialize, Serialize)]
#[serde(default)]
pub(super) struct SiloReport {
    /// The silo's start time, in Unix seconds.
    pub(super) started: f64,
    /// Seconds since the start, according to the silo's own clock.
    pub(super) uptime: f64,
    /// `healthy`, `degraded` or `isolated`. The next two fields give the reason and the time at which it arose.
    pub(super) health: String,
    pub(super) problem: String,
    pub(super) since: Option<f64>,
    /// The number of silos in its view, and the view's fingerprint.
    pub(super) silos: usize,
    pub(super) view: u32,
    /// Outgoing calls that await a reply.
    pub(super) pending_calls: usize,
    pub(super) links: usize,
    /// The silo's shares of the rings, by actor type.
    pub(super) shares: BTreeMap<String, f64>,
    #[serde(flatten)]
    pub(super) counts: Counts,
    /// The counts of some seconds ago.
    pub(super) baseline: Counts,
    /// The last minutes, the newest first.
    pub(super) history: Vec<Sample>,
    /// What fails at the moment.
    pub(super) failing: Vec<Failing>,
    pub(super) busy_actors: Vec<BusyActor>,
    pub(super) events: Vec<EventReport>,
    /// The stored messages in the partitions that the silo reads, by actor type.
    pub(super) messages: BTreeMap<String, Backlog>,
    pub(super) queues: Vec<QueueBacklog>,
    pub(super) jobs: Vec<JobTrouble>,
    pub(super) worker: Option<WorkerReport>,
}

/// The requests of a silo since its start.
#[derive(Clone, Debug, Default, Deserialize, Serialize)]
#[serde(default)]
pub(super) struct Counts {
    pub(super) types: Vec<TypeReport>,
    pub(super) methods: Vec<MethodReport>,
}

/// The requests of an actor type.
#[derive(Clone, Debug, Default, Deserialize, Serialize)]
#[serde(default)]
pub(super) struct TypeReport {
    pub(super) name: String,
    pub(super) queued: usize,
    pub(super) running: usize,
    /// The number of requests started so far, and their total queueing time in seconds.
    pub(super) started: u64,
    pub(super) waited: f64,
    /// Live actors; `None` if the type is served by a handler without actors.
    pub(super) actors: Option<usize>,
    /// The actor with the longest queue, and the number of requests in it.
    pub(super) longest_queue: Option<(String, usize)>,
}

impl From<HandlerState> for TypeReport {
    fn from(state: HandlerState) -> Self {
        Self {
            name: state.actor_type,
            queued: state.queued,
            running: state.running,
            started: state.started,
            waited: state.waited,
            actors: state.live_actors,
            longest_queue: state.longest_queue.map(|(id, waiting)| (id.into(), waiting)),
        }
    }
}

/// The requests of a method.
#[derive(Clone, Debug, Default, Deserialize, Serialize)]
#[serde(default)]
pub(super) struct MethodReport {
    /// As in `Cart/add`.
    pub(super) name: String,
    /// The number of successful requests in each bucket of [`BOUNDS`](crate::metrics::BOUNDS).
    pub(super) answered: Vec<u64>,
    /// Their total duration in seconds.
    pub(super) seconds: f64,
    /// The number of errors and refusals by code.
    pub(super) failed: BTreeMap<String, u64>,
}

/// An actor with many requests or long ones.
#[derive(Clone, Debug, Default, Deserialize, Serialize)]
#[serde(default)]
pub(super) struct BusyActor {
    pub(super) actor_type: String,
    pub(super) actor_id: String,
    /// Requests per second.
    pub(super) rate: f64,
    /// Utilization: the fraction of time spent running the actor's requests; above 1 if they overlap.
    pub(super) busy: f64,
}

/// An entry of the silo's event log.
#[derive(Clone, Debug, Default, Deserialize, PartialEq, Serialize)]
#[serde(default)]
pub(super) struct EventReport {
    /// In Unix seconds.
    pub(super) time: f64,
    pub(super) kind: String,
    /// The id of a silo, if `kind` is `lost` or `unreachable`.
    pub(super) subject: String,
    pub(super) text: String,
    pub(super) count: u64,
}

impl Counts {
    pub(super) fn of(router: &Router) -> Self {
        let mut methods = BTreeMap::<String, MethodReport>::new();
        router.engine().metrics().served.each(|names, ending, histogram| {
            let (counts, seconds) = histogram.read();
            let count: u64 = counts.iter().sum();
            if count == 0 {
                return;
            }
            let name = names
                .map_or_else(|| "_OTHER".to_owned(), |(actor_type, method)| format!("{actor_type}/{method}"));
            let method =
                methods.entry(name.clone()).or_insert(MethodReport { name, ..MethodReport::default() });
            match ending.code() {
                None => (method.answered, method.seconds) = (counts, seconds),
                Some(code) => *method.failed.entry(code.to_owned()).or_default() += count,
            }
        });
        let types = handler_states(router).into_iter().map(TypeReport::from).collect();
        Self { types, methods: methods.into_values().collect() }
    }
}

impl SiloReport {
    /// Describes the silo of this caller.
    pub(super) fn of(caller: &Caller, started: SystemTime, history: &History) -> Self {
        let router = &caller.0;
        let (engine, health, view) = (router.engine(), caller.health(), caller.view());
        let metrics = engine.metrics();
        let busy_actors = metrics.hot_actors.busiest(MAX_ACTORS, Instant::now());
        let busy_actors = busy_actors.into_iter().map(|((actor_type, actor_id), rate, busy)| BusyActor {
            actor_type: actor_type.into(),
            actor_id: actor_id.into(),
            rate,
            busy,
        });
        let events = [metrics.events.last(MAX_EVENTS), router.membership().evictions().last(0)].concat();
        let events = events.into_iter().map(|event| EventReport {
            time: unix_seconds(event.time),
            kind: event.kind.to_owned(),
            subject: event.subject,
            text: event.text,
            count: event.count,
        });
        let handlers = router.inbox().handlers();
        let handlers = || handlers.iter().flat_map(|handlers| handlers.named());
        Self {
            started: unix_seconds(started),
            uptime: started.elapsed().unwrap_or_default().as_secs_f64(),
            health: health.as_str().to_owned(),
            problem: match &health {
                Health::Degraded { part, reason, .. } => format!("{part}: {reason}"),
                _ => String::new(),
            },
            since: health.since().map(unix_seconds),
            silos: view.silos().len(),
            view: fingerprint(&view),
            pending_calls: engine.calls().len(),
            links: engine.link_count(),
            shares: ring_shares(router).into_iter().collect(),
            counts: Counts::of(router),
            baseline: history.baseline().clone(),
            history: history.samples(),
            failing: failing(router),
            busy_actors: busy_actors.collect(),
            events: events.collect(),
            messages: handlers().flat_map(|(_, entry)| entry.handler.backlogs()).collect(),
            queues: handlers().flat_map(|(_, entry)| entry.handler.queue_backlogs()).collect(),
            jobs: job_troubles(router),
            worker: WorkerReport::of(caller),
        }
    }
}

pub(super) fn unix_seconds(time: SystemTime) -> f64 {
    time.duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default().as_secs_f64()
}

/// Hashes the ids, incarnations and statuses of a view's silos.
fn fingerprint(view: &View) -> u32 {
    let silos =
        view.silos().map(|silo| format!("{} {} {}\n", silo.silo_id, silo.incarnation, silo.status as u8));
    crate::ring::hash(&silos.collect::<String>())
}
