//! Polls all silos of a cluster, and compares their reports with the previous ones.

use std::collections::{BTreeMap, HashMap, VecDeque};
use std::sync::{Arc, Weak};
use std::time::{Duration, SystemTime};

use futures_util::{StreamExt as _, stream};
use tokio::sync::Mutex;
use tokio::time::Instant;

use super::actor_report::{self, ActorReport};
use super::cluster_report::{
    ActorSummary, ClusterReport, EventSummary, MAX_ROWS, MethodSummary, RequestStats, RingMove, SiloSummary,
    merge_events,
};
use super::message_problems;
use super::problems::{self, COMPARISON_WINDOW, StatsByMethod};
use super::request_handler::{STATUS_METHOD, TYPE, to_json};
use super::silo_report::{SiloReport, unix_seconds};
use crate::caller::Caller;
use crate::membership::View;
use crate::routing::router::Router;
use crate::silo_info::SiloInfo;
use crate::types::error::{Error, Result, not_running};
use crate::types::names::SiloId;

/// The timeout of a status request.
pub(super) const REQUEST_TIMEOUT: Duration = Duration::from_secs(2);
/// Lifetime of the cached cluster report.
const REPORT_TTL: Duration = Duration::from_millis(900);
/// The maximum number of concurrent status requests.
const MAX_CONCURRENT_REQUESTS: usize = 64;

/// Monitors a cluster for `quark top` and the status page: the state of its silos, its busiest actors, and problems.
///
/// Does not keep the silo or client alive.
pub struct ClusterWatch {
    router: Weak<Router>,
    last: Mutex<LastPoll>,
}

/// The results of the last poll.
#[derive(Default)]
struct LastPoll {
    at: Option<Instant>,
    report: Arc<str>,
    /// The last report of each silo, with the time of its poll. Kept if the silo misses a poll.
    silos: HashMap<SiloId, (Instant, SiloReport)>,
    /// Two earlier reports of each silo, at least [`COMPARISON_WINDOW`] apart, the older one first.
    earlier: HashMap<SiloId, [Option<(Instant, SiloReport)>; 2]>,
    view: Arc<View>,
    moves: VecDeque<RingMove>,
}

impl ClusterWatch {
    /// Watches the cluster of a silo or client. Sends no requests before the first poll.
    #[must_use]
    pub fn new(caller: &Caller) -> Self {
        Self { router: Arc::downgrade(&caller.0), last: Mutex::default() }
    }

    /// # Errors
    /// `NOT_RUNNING` once the silo or client is gone.
    fn caller(&self) -> Result<Caller> {
        self.router.upgrade().map(Caller).ok_or_else(not_running)
    }

    /// Polls all silos. Returns a report on the cluster as JSON, with the rates since the last poll. The result is
    /// cached for about a second.
    ///
    /// # Errors
    /// `NOT_RUNNING` once the silo or client is gone.
    pub async fn look(&self) -> Result<Arc<str>> {
        let mut last = self.last.lock().await;
        if last.at.is_some_and(|at| at.elapsed() < REPORT_TTL) {
            return Ok(last.report.clone());
        }
        let caller = self.caller()?;
        let view = caller.view();
        let silos: Vec<_> = view.silos().cloned().collect();
        let requests = stream::iter(silos).map(|silo| request_report(caller.clone(), silo));
        let answers: Vec<_> = requests.buffered(MAX_CONCURRENT_REQUESTS).collect().await;
        let (now, time) = (Instant::now(), unix_seconds(SystemTime::now()));
        last.record_moves(&view, time);
        let mut report = ClusterReport {
            cluster: caller.0.engine().config().cluster.clone(),
            time,
            moves: last.moves.iter().cloned().collect(),
            ..ClusterReport::default()
        };
        let (mut intervals, mut long_intervals, mut views) =
            (StatsByMethod::new(), StatsByMethod::new(), BTreeMap::new());
        last.silos.retain(|id, _| view.silo(id.as_str()).is_some());
        last.earlier.retain(|id, _| view.silo(id.as_str()).is_some());
        for (silo, answer) in view.silos().zip(answers) {
            let mut row = SiloSummary::of(silo);
            match answer {
                None => {}
                Some(Err(error)) => row.error = Some(error.to_string()),
                Some(Ok(answer)) => {
                    let before = last.silos.remove(&silo.silo_id);
                    let before = before.filter(|(_, before)| before.started == answer.started);
                    let since_last =
                        before.as_ref().map(|(at, _)| now.saturating_duration_since(*at).as_secs_f64());
                    let seconds = since_last.unwrap_or(answer.uptime).max(0.1);
                    let before = before.map(|(_, before)| before);
                    let all = add_methods(&mut intervals, silo, before.as_ref(), &answer, seconds);
                    let earlier = last.earlier(&silo.silo_id, &answer, now);
                    add_methods(&mut long_intervals, silo, earlier.as_ref(), &answer, 1.0);
                    row = row.with_report(&answer, all.rate());
                    views.insert(row.id.clone(), answer.view);
                    add_actors_and_events(&mut report, &row.id, &answer);
                    for (actor_type, backlog) in &answer.messages {
                        report.messages.entry(actor_type.clone()).or_default().add(backlog);
                    }
                    last.silos.insert(silo.silo_id.clone(), (now, answer));
                }
            }
            report.silos.push(row);
        }
        report.problems = problems::find(
            &problems::lost_silos(&report.events, time),
            &report.silos,
            &views,
            &intervals,
            &long_intervals,
            &report.actors,
        );
        for (actor_type, backlog) in &report.messages {
            report.problems.extend(message_problems::find(actor_type, backlog, view.has_actors(actor_type)));
        }
        report.methods = method_summaries(intervals);
        report.actors.sort_by(|one, other| {
            (other.waiting, other.busy)
                .partial_cmp(&(one.waiting, one.busy))
                .unwrap_or(std::cmp::Ordering::Equal)
        });
        report.actors.truncate(MAX_ROWS);
        report.events.sort_by(|one, other| other.time.total_cmp(&one.time));
        merge_events(&mut report.events);
        report.events.truncate(MAX_ROWS);
        last.report = to_json(&report).into();
        (last.at, last.view) = (Some(now), view);
        Ok(last.report.clone())
    }

    /// Returns the location and state of an actor as JSON.
    ///
    /// # Errors
    /// `INVALID_ARGUMENT` naming the type or the id; `NOT_RUNNING` once the silo or client is gone.
    pub async fn actor(&self, actor_type: &str, actor_id: &str) -> Result<String> {
        let report: ActorReport = actor_report::find(&self.caller()?, actor_type, actor_id).await?;
        Ok(to_json(&report))
    }
}

/// Requests a silo's report. Returns `None` if its version does not support that.
async fn request_report(caller: Caller, silo: Arc<SiloInfo>) -> Option<Result<SiloReport>> {
    silo.version.as_ref()?;
    let request = caller.call((TYPE, silo.silo_id.as_str()), STATUS_METHOD, "").timeout(REQUEST_TIMEOUT);
    let answer = request.to_silo(silo.silo_id.clone()).await;
    Some(answer.and_then(|answer| {
        serde_json::from_slice(&answer).map_err(|error| Error::invalid("report", "", &error.to_string()))
    }))
}

impl LastPoll {
    /// Returns the earlier report to use as a silo's baseline; `None` to compare with its start.
    fn earlier(&mut self, id: &SiloId, answer: &SiloReport, now: Instant) -> Option<SiloReport> {
        let [older, newer] = self.earlier.entry(id.clone()).or_default();
        if newer.as_ref().is_some_and(|(_, newer)| newer.started != answer.started) {
            (*older, *newer) = (None, None);
        }
        if newer.as_ref().is_none_or(|(at, _)| now.saturating_duration_since(*at) >= COMPARISON_WINDOW) {
            *older = newer.replace((now, answer.clone()));
        }
        older.as_ref().map(|(_, report)| report.clone())
    }

    /// Adds the parts of the ring that have moved since the last poll.
    fn record_moves(&mut self, view: &Arc<View>, time: f64) {
        if self.at.is_none() || self.view.version() == view.version() {
            return;
        }
        let shown = representative_type(view);
        let ring = |view: &View| match &shown {
            Some(actor_type) => view.ring(actor_type).clone(),
            None => view.general_ring().clone(),
        };
        let (before, after) = (ring(&self.view), ring(view));
        for ((from, to), share) in before.moves(&after) {
            if from != to && share > 0.0 {
                let name = |silo: Option<SiloId>| silo.map(|silo| silo.to_string());
                self.moves.push_front(RingMove { time, from: name(from), to: name(to), share });
            }
        }
        self.moves.truncate(MAX_ROWS);
    }
}

/// Returns the actor type whose ring has the most silos. The report shows the moves of this ring only. `None` stands
/// for the ring of all types that no silo declares.
fn representative_type(view: &View) -> Option<String> {
    let types = view.silos().filter_map(|silo| silo.actor_types.as_ref()).flatten();
    let rings = types.map(|actor_type| (view.ring(actor_type).len(), Some(actor_type)));
    rings.chain([(view.general_ring().len(), None)]).max()?.1.cloned()
}

/// Adds the statistics of a silo's methods to `intervals`. Returns their sum.
fn add_methods(
    intervals: &mut StatsByMethod,
    silo: &SiloInfo,
    before: Option<&SiloReport>,
    now: &SiloReport,
    seconds: f64,
) -> RequestStats {
    let mut all = RequestStats::default();
    for method in &now.methods {
        let earlier = before.and_then(|before| before.methods.iter().find(|it| it.name == method.name));
        let mut interval = RequestStats::between(earlier, method, seconds);
        interval.wait_ms = mean_wait_ms(before, now, &method.name);
        all.add(&interval);
        intervals.entry(method.name.clone()).or_default().insert(silo.silo_id.to_string(), interval);
    }
    all
}

/// Returns the mean queueing time for a method's actor type between two reports.
fn mean_wait_ms(before: Option<&SiloReport>, now: &SiloReport, method: &str) -> f64 {
    let actor_type = method.split('/').next().unwrap_or_default();
    let find = |report: &SiloReport| {
        let of_type = |name: &str| report.types.iter().find(|kind| kind.name == name);
        of_type(actor_type).or_else(|| of_type("_OTHER")).map(|kind| (kind.started, kind.waited))
    };
    let (started, waited) = find(now).unwrap_or_default();
    let (started_before, waited_before) = before.and_then(find).unwrap_or_default();
    1000.0 * (waited - waited_before).max(0.0) / started.saturating_sub(started_before).max(1) as f64
}

fn method_summaries(intervals: StatsByMethod) -> Vec<MethodSummary> {
    let mut rows: Vec<_> = intervals
        .into_iter()
        .map(|(name, silos)| {
            let mut all = RequestStats::default();
            silos.values().for_each(|interval| all.add(interval));
            MethodSummary { name, requests: all.rate(), errors: all.failures }
        })
        .filter(|row| row.requests.rate > 0.0)
        .collect();
    rows.sort_by(|one, other| other.requests.rate.total_cmp(&one.requests.rate));
    rows.truncate(MAX_ROWS);
    rows
}

fn add_actors_and_events(report: &mut ClusterReport, silo: &str, answer: &SiloReport) {
    let row = |actor_type: &str, actor_id: &str| ActorSummary {
        actor_type: actor_type.to_owned(),
        actor_id: actor_id.to_owned(),
        silo: silo.to_owned(),
        rate: 0.0,
        busy: 0.0,
        waiting: 0,
    };
    // A handler without actors runs requests concurrently, so its utilization per id is meaningless.
    let is_actor_type =
        |name: &str| answer.types.iter().any(|kind| kind.name == name && kind.actors.is_some());
    let mut actors: Vec<_> = answer
        .busy_actors
        .iter()
        .map(|actor| ActorSummary {
            rate: actor.rate,
            busy: if is_actor_type(&actor.actor_type) { actor.busy } else { 0.0 },
            ..row(&actor.actor_type, &actor.actor_id)
        })
        .collect();
    for kind in &answer.types {
        let Some((actor_id, waiting)) = &kind.longest_queue else { continue };
        let is_same_actor =
            |actor: &&mut ActorSummary| actor.actor_type == kind.name && actor.actor_id == *actor_id;
        match actors.iter_mut().find(is_same_actor) {
            Some(actor) => actor.waiting = *waiting,
            None => actors.push(ActorSummary { waiting: *waiting, ..row(&kind.name, actor_id) }),
        }
    }
    report.actors.extend(actors);
    report.events.extend(answer.events.iter().map(|event| EventSummary {
        time: event.time,
        silo: silo.to_owned(),
        kind: event.kind.clone(),
        subject: event.subject.clone(),
        text: event.text.clone(),
        count: event.count,
    }));
}
