//! Polls all silos of a cluster, and compares their reports with the previous ones.

use std::collections::{BTreeMap, BTreeSet, HashMap, VecDeque};
use std::sync::{Arc, Weak};
use std::time::{Duration, SystemTime};

use tokio::sync::Mutex;
use tokio::time::Instant;

use super::actor_report;
use super::cluster_report::{
    ActorSummary, ClusterProblem, ClusterReport, EventSummary, MAX_ROWS, MethodSummary, RequestStats,
    RingMove, SiloSummary, TypeSummary, merge_events,
};
use super::history::Trend;
use super::poll::{Oddity, Poll};
use super::problems::{Evidence, StatsByMethod};
use super::request_handler::to_json;
use super::silo_report::{Counts, SiloReport, unix_seconds};
use super::{job_problems, message_problems};
use crate::caller::Caller;
use crate::membership::View;
use crate::metrics::QueueBacklog;
use crate::routing::router::Router;
use crate::types::error::{Result, not_running};
use crate::types::health::Health;
use crate::types::names::SiloId;

/// Lifetime of the cached cluster report.
const REPORT_TTL: Duration = Duration::from_millis(900);
/// The uptime in seconds before which a silo is not called slow: it starts all its actors.
const WARM_UP: f64 = 15.0;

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
    report: ClusterReport,
    oddities: BTreeSet<Oddity>,
    /// The last report of each silo, with the time of its poll. Kept if the silo misses a poll.
    silos: HashMap<SiloId, (Instant, SiloReport)>,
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
        Ok(self.cluster_json(true).await?.into())
    }

    pub(super) async fn cluster_json(&self, with_values: bool) -> Result<String> {
        let mut last = self.last.lock().await;
        if last.at.is_none_or(|at| at.elapsed() >= REPORT_TTL) {
            let caller = self.caller()?;
            let poll = Poll::take(&caller, &last.oddities).await;
            last.update(&caller, poll);
        }
        Ok(to_json(&last.report.shown(with_values)))
    }

    /// Returns the location and state of an actor as JSON.
    ///
    /// # Errors
    /// `INVALID_ARGUMENT` naming the type or the id; `NOT_RUNNING` once the silo or client is gone.
    pub async fn actor(&self, actor_type: &str, actor_id: &str) -> Result<String> {
        self.actor_json(actor_type, actor_id, true).await
    }

    pub(super) async fn actor_json(
        &self,
        actor_type: &str,
        actor_id: &str,
        with_values: bool,
    ) -> Result<String> {
        let report = actor_report::find(&self.caller()?, actor_type, actor_id).await?;
        Ok(to_json(&if with_values { report } else { report.without_values() }))
    }
}

impl LastPoll {
    /// Makes the report of a new poll.
    fn update(&mut self, caller: &Caller, poll: Poll) {
        let Poll { view, answers, differing, oddities } = poll;
        let (now, time) = (Instant::now(), unix_seconds(SystemTime::now()));
        self.record_moves(&view, time);
        let mut report = ClusterReport {
            cluster: caller.0.engine().config().cluster.clone(),
            time,
            moves: self.moves.iter().cloned().collect(),
            ..ClusterReport::default()
        };
        let (mut intervals, mut recent, mut failing) =
            (StatsByMethod::new(), StatsByMethod::new(), Vec::new());
        let mut jobs = Vec::new();
        self.silos.retain(|id, _| view.silo(id.as_str()).is_some());
        let has_machines =
            view.silos().zip(view.silos().skip(1)).any(|(one, next)| one.machine != next.machine);
        for (silo, answer) in view.silos().zip(answers) {
            let (mut row, mut worker) = (SiloSummary::of(silo), None);
            row.through_database = silo.relay.is_some() && (has_machines || silo.is_on_other_loopback());
            match answer {
                None => {}
                Some(Err(error)) => row.error = Some(error.to_string()),
                Some(Ok(mut answer)) => {
                    let before = self.silos.remove(&silo.silo_id);
                    let before = before.filter(|(_, before)| before.started == answer.started);
                    let since_last =
                        before.as_ref().map(|(at, _)| now.saturating_duration_since(*at).as_secs_f64());
                    let seconds = since_last.unwrap_or(answer.uptime).max(0.1);
                    let before = before.map(|(_, before)| before.counts).unwrap_or_default();
                    let all = add_methods(&mut intervals, &row.id, &before, &answer.counts, seconds);
                    if answer.uptime >= WARM_UP {
                        add_methods(&mut recent, &row.id, &answer.baseline, &answer.counts, 1.0);
                    }
                    failing.extend(answer.failing.drain(..).map(|one| (row.id.clone(), one)));
                    row = row.with_report(&answer, all.rate());
                    add_actors_and_events(&mut report, &row.id, &answer);
                    for (actor_type, backlog) in &answer.messages {
                        report.messages.entry(actor_type.clone()).or_default().add(backlog);
                    }
                    report.queues.append(&mut answer.queues);
                    jobs.append(&mut answer.jobs);
                    worker = answer.worker.take();
                    self.silos.insert(silo.silo_id.clone(), (now, answer));
                }
            }
            report.workers.add(silo, worker);
            report.silos.push(row);
        }
        let ClusterReport { silos, events, actors, .. } = &report;
        let evidence = Evidence {
            time,
            silos,
            events,
            actors,
            differing: &differing,
            recent: &recent,
            failing: &failing,
            stored: &report.messages,
        };
        report.problems = evidence.problems();
        report.problems.extend(job_problems::find(jobs));
        for (actor_type, backlog) in &report.messages {
            report.problems.extend(message_problems::find(actor_type, backlog, view.has_actors(actor_type)));
        }
        if let Health::Degraded { part, reason, .. } = caller.health()
            && part == "membership store"
            && caller.id().is_client()
        {
            report.problems.push(ClusterProblem::new(
                "membership",
                format!("the list of silos may be out of date: {reason}"),
            ));
        }
        let answered = || self.silos.values().filter(|(at, _)| *at == now).map(|(_, answer)| answer);
        report.trend = Trend::of(answered().map(|answer| &answer.history[..]));
        report.types = type_summaries(answered().map(|answer| &answer.counts), &intervals);
        report.methods = method_summaries(intervals);
        report.actors.sort_by(|one, other| {
            (other.waiting, other.busy, other.rate)
                .partial_cmp(&(one.waiting, one.busy, one.rate))
                .unwrap_or(std::cmp::Ordering::Equal)
        });
        report.actors.truncate(MAX_ROWS);
        QueueBacklog::keep_most_urgent(&mut report.queues, MAX_ROWS);
        report.events.sort_by(|one, other| other.time.total_cmp(&one.time));
        merge_events(&mut report.events);
        report.events.truncate(MAX_ROWS);
        (self.report, self.oddities, self.at, self.view) = (report, oddities, Some(now), view);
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
    silo: &str,
    before: &Counts,
    now: &Counts,
    seconds: f64,
) -> RequestStats {
    let mut all = RequestStats::default();
    for method in &now.methods {
        let earlier = before.methods.iter().find(|it| it.name == method.name);
        let mut interval = RequestStats::between(earlier, method, seconds);
        interval.wait_ms = mean_wait_ms(before, now, &method.name);
        all.add(&interval);
        intervals.entry(method.name.clone()).or_default().insert(silo.to_owned(), interval);
    }
    all
}

/// Returns the mean queueing time for a method's actor type between two reports.
fn mean_wait_ms(before: &Counts, now: &Counts, method: &str) -> f64 {
    let actor_type = method.split('/').next().unwrap_or_default();
    let find = |counts: &Counts| {
        let of_type = |name: &str| counts.types.iter().find(|kind| kind.name == name);
        of_type(actor_type).or_else(|| of_type("_OTHER")).map(|kind| (kind.started, kind.waited))
    };
    let (started, waited) = find(now).unwrap_or_default();
    let (started_before, waited_before) = find(before).unwrap_or_default();
    1000.0 * (waited - waited_before).max(0.0) / started.saturating_sub(started_before).max(1) as f64
}

fn type_summaries<'a>(
    silos: impl Iterator<Item = &'a Counts>,
    intervals: &StatsByMethod,
) -> Vec<TypeSummary> {
    let mut types = BTreeMap::<&str, (TypeSummary, RequestStats)>::new();
    for kind in silos.flat_map(|counts| &counts.types) {
        let (row, _) = types.entry(&kind.name).or_default();
        (row.silos, row.running, row.queued) =
            (row.silos + 1, row.running + kind.running, row.queued + kind.queued);
        row.actors = kind.actors.map(|actors| actors + row.actors.unwrap_or(0)).or(row.actors);
    }
    for (method, silos) in intervals {
        let own =
            method.rsplit_once('/').map(|(actor_type, _)| actor_type).filter(|name| types.contains_key(name));
        if let Some((_, requests)) = types.get_mut(own.unwrap_or("_OTHER")) {
            silos.values().for_each(|interval| requests.add(interval));
        }
    }
    let summary = |(name, (row, requests)): (&str, (TypeSummary, RequestStats))| TypeSummary {
        name: name.to_owned(),
        requests: requests.rate(),
        ..row
    };
    types.into_iter().map(summary).collect()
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
        |name: &str| answer.counts.types.iter().any(|kind| kind.name == name && kind.actors.is_some());
    let mut actors: Vec<_> = answer
        .busy_actors
        .iter()
        .map(|actor| ActorSummary {
            rate: actor.rate,
            busy: if is_actor_type(&actor.actor_type) { actor.busy.min(1.0) } else { 0.0 },
            ..row(&actor.actor_type, &actor.actor_id)
        })
        .collect();
    for kind in &answer.counts.types {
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
