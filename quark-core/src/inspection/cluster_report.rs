//! The cluster report for `quark top` and the status page, and the computation of rates and latencies from two
//! consecutive reports of a silo.

use std::collections::BTreeMap;

use serde::Serialize;

use super::history::Trend;
use super::redaction::error_without_values;
use super::silo_report::{MethodReport, SiloReport};
use super::workers::Workers;
use crate::metrics::{BOUNDS, Backlog, Ending, QueueBacklog};
use crate::silo_info::{SiloInfo, SiloStatus};

/// Equal events from several silos within this many seconds are merged.
const EVENT_MERGE_WINDOW_SECS: f64 = 10.0;
/// The maximum length of each list of methods, actors, events and ring moves.
pub(super) const MAX_ROWS: usize = 50;

/// A cluster at one moment. Rates are per second.
#[derive(Clone, Debug, Default, Serialize)]
pub(super) struct ClusterReport {
    pub(super) cluster: String,
    /// In Unix seconds.
    pub(super) time: f64,
    pub(super) problems: Vec<ClusterProblem>,
    pub(super) silos: Vec<SiloSummary>,
    pub(super) types: Vec<TypeSummary>,
    pub(super) methods: Vec<MethodSummary>,
    pub(super) actors: Vec<ActorSummary>,
    pub(super) events: Vec<EventSummary>,
    /// The most recent changes of the ring.
    pub(super) moves: Vec<RingMove>,
    /// The stored messages, by actor type.
    pub(super) messages: BTreeMap<String, Backlog>,
    /// The most urgent of their queues.
    pub(super) queues: Vec<QueueBacklog>,
    pub(super) trend: Trend,
    #[serde(flatten)]
    pub(super) workers: Workers,
}

impl ClusterReport {
    /// Returns the report as it is sent, with the errors in the texts of its problems.
    pub(super) fn shown(&self, with_values: bool) -> Self {
        let mut shown = self.clone();
        for problem in &mut shown.problems {
            if let Some(error) = problem.error.take() {
                let error = if with_values { error } else { error_without_values(&error) };
                problem.text = format!("{}: {error}", problem.text);
            }
        }
        for event in shown.events.iter_mut().filter(|event| event.kind == "error" && !with_values) {
            let (method, error) = event.text.split_once(": ").unwrap_or_default();
            event.text = format!("{method}: {}", error_without_values(error));
        }
        shown
    }
}

/// A problem that needs an operator's attention.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub(super) struct ClusterProblem {
    /// The page has one line for all problems of a kind.
    pub(super) kind: &'static str,
    pub(super) silo: Option<String>,
    /// The actor that it names, as in `Cart/ann`.
    pub(super) actor: Option<String>,
    /// The silo does not answer, is not healthy, or has a view that differs from the majority's.
    pub(super) is_unhealthy: bool,
    pub(super) text: String,
    /// The type and the number of the jobs that have it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) jobs: Option<(String, u64)>,
    /// The error that causes it, which may quote the program's values.
    #[serde(skip)]
    pub(super) error: Option<String>,
}

impl ClusterProblem {
    /// Creates a problem that belongs to no silo.
    pub(super) fn new(kind: &'static str, text: String) -> Self {
        Self { kind, silo: None, actor: None, is_unhealthy: false, text, jobs: None, error: None }
    }
}

/// An actor type on all silos.
#[derive(Clone, Debug, Default, Serialize)]
pub(super) struct TypeSummary {
    pub(super) name: String,
    pub(super) silos: usize,
    /// `None` if handlers serve it.
    pub(super) actors: Option<usize>,
    pub(super) running: usize,
    pub(super) queued: usize,
    pub(super) requests: Rate,
}

#[derive(Clone, Debug, Default, Serialize)]
pub(super) struct SiloSummary {
    pub(super) id: String,
    pub(super) endpoint: String,
    /// Other silos, or whoever asks, reach it through the database.
    pub(super) through_database: bool,
    pub(super) zone: Option<String>,
    /// The types of its handlers, actors and tasks. `*` stands for a fallback handler.
    pub(super) types: Vec<String>,
    /// `None` for a silo that announces none, such as an original silo or an entry of a static list.
    pub(super) version: Option<String>,
    /// `joining`, `active`, `draining` or `leaving`.
    pub(super) status: &'static str,
    /// The reason why the silo did not answer.
    pub(super) error: Option<String>,
    /// `healthy`, `degraded`, `isolated`, or `unknown` if it did not answer.
    pub(super) health: String,
    pub(super) problem: String,
    pub(super) since: Option<f64>,
    /// In seconds.
    pub(super) uptime: f64,
    /// The largest share that it owns of any ring.
    pub(super) share: f64,
    /// The number of silos in its view.
    pub(super) sees: usize,
    pub(super) queued: usize,
    pub(super) running: usize,
    pub(super) pending_calls: usize,
    pub(super) actors: usize,
    pub(super) requests: Rate,
}

#[derive(Clone, Debug, Serialize)]
pub(super) struct MethodSummary {
    pub(super) name: String,
    pub(super) requests: Rate,
    /// The rates of failures by code.
    pub(super) errors: BTreeMap<String, f64>,
}

#[derive(Clone, Debug, Serialize)]
pub(super) struct ActorSummary {
    pub(super) actor_type: String,
    pub(super) actor_id: String,
    pub(super) silo: String,
    pub(super) rate: f64,
    /// Utilization: the fraction of time spent in the turns of the actor's requests.
    pub(super) busy: f64,
    pub(super) waiting: usize,
}

#[derive(Clone, Debug, Serialize)]
pub(super) struct EventSummary {
    pub(super) time: f64,
    pub(super) silo: String,
    pub(super) kind: String,
    #[serde(skip)]
    pub(super) subject: String,
    pub(super) text: String,
    pub(super) count: u64,
}

/// Merges reports of the same event from several silos.
pub(super) fn merge_events(events: &mut Vec<EventSummary>) {
    let mut merged = Vec::<(EventSummary, usize)>::new();
    for event in events.drain(..) {
        let is_same = |(other, _): &&mut (EventSummary, usize)| {
            other.kind == event.kind
                && other.text == event.text
                && other.time - event.time < EVENT_MERGE_WINDOW_SECS
        };
        match merged.iter_mut().rev().find(is_same) {
            Some((_, others)) => *others += 1,
            None => merged.push((event, 0)),
        }
    }
    events.extend(merged.into_iter().map(|(event, others)| match others {
        0 => event,
        _ => EventSummary { silo: format!("{} and {others} more", event.silo), ..event },
    }));
}

/// A part of the ring that moved from one silo to another.
#[derive(Clone, Debug, Serialize)]
pub(super) struct RingMove {
    pub(super) time: f64,
    pub(super) from: Option<String>,
    pub(super) to: Option<String>,
    /// The share of the ring.
    pub(super) share: f64,
}

/// Request rates and latencies over an interval.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize)]
pub(super) struct Rate {
    /// Per second, failed and refused ones included.
    pub(super) rate: f64,
    pub(super) failed: f64,
    pub(super) refused: f64,
    /// Latencies of successful requests, in milliseconds.
    pub(super) mean_ms: f64,
    pub(super) p99_ms: f64,
}

/// Statistics of the requests between two reports. Statistics of intervals of different length can be added.
#[derive(Clone, Debug, Default)]
pub(super) struct RequestStats {
    answered: Vec<u64>,
    busy: f64,
    /// Mean queueing time for the method's actor type, in milliseconds.
    pub(super) wait_ms: f64,
    pub(super) failed: BTreeMap<String, u64>,
    /// Requests per second. `failures` has the rates of failed requests by error code.
    rate: f64,
    refused: f64,
    pub(super) failures: BTreeMap<String, f64>,
}

impl RequestStats {
    /// Returns a method's statistics since the report `before`, or since the silo's start if that is `None`.
    pub(super) fn between(before: Option<&MethodReport>, now: &MethodReport, seconds: f64) -> Self {
        let empty = MethodReport::default();
        let before = before.unwrap_or(&empty);
        let count = |counts: &[u64], bucket: usize| counts.get(bucket).copied().unwrap_or(0);
        let new =
            |(bucket, count_now): (usize, &u64)| count_now.saturating_sub(count(&before.answered, bucket));
        let failed = now.failed.iter().map(|(code, count)| {
            (code.clone(), count.saturating_sub(before.failed.get(code).copied().unwrap_or(0)))
        });
        let answered: Vec<u64> = now.answered.iter().enumerate().map(new).collect();
        let mut failed: BTreeMap<_, _> = failed.filter(|(_, count)| *count > 0).collect();
        let requests = answered.iter().chain(failed.values()).sum::<u64>();
        let refused = failed.get(Ending::REFUSED).copied().unwrap_or(0);
        failed.retain(|code, _| Ending::is_failure_code(code));
        Self {
            rate: requests as f64 / seconds,
            refused: refused as f64 / seconds,
            failures: failed.iter().map(|(code, count)| (code.clone(), *count as f64 / seconds)).collect(),
            answered,
            busy: (now.seconds - before.seconds).max(0.0),
            wait_ms: 0.0,
            failed,
        }
    }

    /// Adds the requests of another silo or method.
    pub(super) fn add(&mut self, other: &Self) {
        self.answered.resize(self.answered.len().max(other.answered.len()), 0);
        self.answered.iter_mut().zip(&other.answered).for_each(|(count, more)| *count += more);
        self.busy += other.busy;
        self.rate += other.rate;
        self.refused += other.refused;
        for (code, count) in &other.failed {
            *self.failed.entry(code.clone()).or_default() += count;
        }
        for (code, rate) in &other.failures {
            *self.failures.entry(code.clone()).or_default() += rate;
        }
    }

    pub(super) fn answered(&self) -> u64 {
        self.answered.iter().sum()
    }

    pub(super) fn mean_ms(&self) -> f64 {
        1000.0 * self.busy / self.answered().max(1) as f64
    }

    /// Returns the mean latency, excluding queueing time.
    pub(super) fn work_ms(&self) -> f64 {
        (self.mean_ms() - self.wait_ms).max(0.0)
    }

    pub(super) fn median_ms(&self) -> f64 {
        1000.0 * self.quantile(0.5)
    }

    pub(super) fn rate(&self) -> Rate {
        Rate {
            rate: self.rate,
            // Adding 0.0 turns the -0.0 of an empty sum into 0.0.
            failed: self.failures.values().sum::<f64>() + 0.0,
            refused: self.refused,
            mean_ms: self.mean_ms(),
            p99_ms: 1000.0 * self.quantile(0.99),
        }
    }

    /// Estimates a quantile of the durations, in seconds, as if they were spread evenly over their bucket.
    fn quantile(&self, quantile: f64) -> f64 {
        let wanted = quantile * self.answered() as f64;
        let mut below = 0.0;
        for (bucket, count) in self.answered.iter().enumerate() {
            let count = *count as f64;
            if count > 0.0 && below + count >= wanted {
                let lower = if bucket == 0 { 0.0 } else { BOUNDS[(bucket - 1).min(BOUNDS.len() - 1)] };
                let upper = BOUNDS.get(bucket).copied().unwrap_or(lower);
                return lower + (upper - lower) * (wanted - below) / count;
            }
            below += count;
        }
        0.0
    }
}

impl SiloSummary {
    /// Describes a silo of the view, without its own report.
    pub(super) fn of(info: &SiloInfo) -> Self {
        Self {
            id: info.silo_id.to_string(),
            types: info.type_names(),
            endpoint: info.endpoint.to_string(),
            zone: info.zone.clone(),
            version: info.version.clone(),
            status: match info.status {
                SiloStatus::Joining => "joining",
                SiloStatus::Active if info.is_draining() => "draining",
                SiloStatus::Active => "active",
                SiloStatus::ShuttingDown | SiloStatus::Dead => "leaving",
            },
            health: "unknown".to_owned(),
            ..Self::default()
        }
    }

    /// Adds the silo's own report.
    pub(super) fn with_report(mut self, report: &SiloReport, requests: Rate) -> Self {
        self.health.clone_from(&report.health);
        self.problem.clone_from(&report.problem);
        self.since = report.since;
        self.uptime = report.uptime;
        self.share = report.shares.values().copied().fold(0.0, f64::max);
        self.sees = report.silos;
        self.pending_calls = report.pending_calls;
        for kind in &report.counts.types {
            self.queued += kind.queued;
            self.running += kind.running;
            self.actors += kind.actors.unwrap_or(0);
        }
        self.requests = requests;
        self
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn report(answered: &[u64], seconds: f64, timeouts: u64) -> MethodReport {
        let failed = [("TIMEOUT".to_owned(), timeouts)].into();
        MethodReport { name: "Cart/add".to_owned(), answered: answered.to_vec(), seconds, failed }
    }

    #[test]
    fn rates_are_those_between_two_reports() {
        let (before, now) = (report(&[5, 0, 0], 1.0, 2), report(&[15, 0, 10], 1.05, 4));
        let interval = RequestStats::between(Some(&before), &now, 2.0);
        let rate = interval.rate();
        assert_eq!((rate.rate, rate.failed, interval.answered()), (11.0, 1.0, 20));
        assert!((rate.mean_ms - 2.5).abs() < 1e-9, "{rate:?}");
        // The third bucket ends at 0.5 ms.
        assert!((0.45..=0.5).contains(&rate.p99_ms), "{rate:?}");
        assert_eq!(RequestStats::between(None, &now, 10.0).answered(), 25);
    }

    #[test]
    fn intervals_of_several_silos_are_added_up() {
        let mut both = RequestStats::between(None, &report(&[1], 0.001, 0), 1.0);
        both.add(&RequestStats::between(None, &report(&[0, 0, 3], 0.003, 1), 1.0));
        assert_eq!((both.answered(), both.mean_ms(), both.rate().rate), (4, 1.0, 5.0));
    }
}
