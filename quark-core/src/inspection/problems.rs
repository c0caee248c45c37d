//! Detects problems that need an operator's attention. No I/O or clocks.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::time::Duration;

use super::cluster_report::{ActorSummary, ClusterProblem, EventSummary, RequestStats, SiloSummary};

/// Time for which the disappearance of a silo is reported, in seconds.
const LOST_SILO_RETENTION_SECS: f64 = 600.0;
/// The queue length at which an actor counts as overloaded. The limit for a silo is ten times as high.
const OVERLOAD_QUEUE_LENGTH: usize = 20;
/// The utilization at which an actor counts as overloaded.
const OVERLOAD_UTILIZATION: f64 = 0.9;
/// The error rate at which a method is reported.
const ERROR_RATE_THRESHOLD: f64 = 0.05;
/// The minimum number of requests per interval for a meaningful error rate.
const MIN_ERROR_RATE_SAMPLES: u64 = 10;
/// The period over which the latencies of silos are compared. Longer than the interval between polls, because in a
/// large cluster each silo gets few requests.
pub(super) const COMPARISON_WINDOW: Duration = Duration::from_secs(30);
/// The minimum number of successful requests per silo and comparison window for a meaningful latency.
const MIN_LATENCY_SAMPLES: u64 = 5;
/// A silo is slow if a method's latency exceeds the median of all silos by this factor and by [`SLOW_MARGIN_MS`].
const SLOW_FACTOR: f64 = 3.0;
/// Smaller differences in latency are ignored.
const SLOW_MARGIN_MS: f64 = 5.0;

/// Request statistics by method name, then by silo id.
pub(super) type StatsByMethod = BTreeMap<String, BTreeMap<String, RequestStats>>;

/// Returns the problems, the most urgent ones first.
pub(super) fn find(
    lost: &BTreeSet<String>,
    silos: &[SiloSummary],
    views: &BTreeMap<String, u32>,
    methods: &StatsByMethod,
    comparison_window: &StatsByMethod,
    actors: &[ActorSummary],
) -> Vec<ClusterProblem> {
    let mut problems = Vec::new();
    let is_back = |id: &&String| silos.iter().any(|silo| silo.id == **id);
    let disappeared = |id: &String| silo_problem(id, true, "disappeared without a stop".to_owned());
    problems.extend(lost.iter().filter(|id| !is_back(id)).map(disappeared));
    problems.extend(silos.iter().filter_map(health_problem));
    problems.extend(differing_views(silos, views));
    problems.extend(comparison_window.iter().flat_map(|(name, silos)| slow_silos(name, silos)));
    problems.extend(actors.iter().filter_map(busy_actor));
    problems.extend(silos.iter().filter_map(waiting_requests));
    problems.extend(methods.iter().filter_map(|(name, silos)| failures(name, silos)));
    problems
}

/// Returns the silos that disappeared recently. Excludes silos that announced their leave: a peer that missed the
/// announcement reports such a silo as lost.
pub(super) fn lost_silos(events: &[EventSummary], time: f64) -> BTreeSet<String> {
    let is_lost =
        |event: &&EventSummary| event.kind == "lost" && time - event.time < LOST_SILO_RETENTION_SECS;
    let has_left = |event: &&EventSummary| {
        let times_of = |verb: &str| {
            let text = format!("silo {} {verb}", event.subject);
            events.iter().filter(move |other| other.text == text).map(|other| other.time)
        };
        // A leave before the last join belongs to an earlier incarnation.
        let joins = times_of("joined").filter(|joined| *joined < event.time);
        let since = joins.fold(event.time - LOST_SILO_RETENTION_SECS, f64::max);
        times_of("leaves").any(|left| left > since)
    };
    events
        .iter()
        .filter(is_lost)
        .filter(|event| !has_left(event))
        .map(|event| event.subject.clone())
        .collect()
}

fn silo_problem(silo: &str, is_unhealthy: bool, text: String) -> ClusterProblem {
    ClusterProblem { silo: Some(silo.to_owned()), is_unhealthy, text }
}

fn health_problem(silo: &SiloSummary) -> Option<ClusterProblem> {
    // A leaving silo does not answer new callers.
    if silo.status == "leaving" {
        return None;
    }
    let text = match (&silo.error, silo.health.as_str()) {
        (Some(error), _) => format!("does not answer: {error}"),
        (None, "healthy" | "unknown") => return None,
        (None, health) if silo.problem.is_empty() => format!("is {health}"),
        (None, health) => format!("is {health}: {}", silo.problem),
    };
    Some(silo_problem(&silo.id, true, text))
}

/// Reports the silos whose view differs from that of most others.
fn differing_views<'a>(
    silos: &'a [SiloSummary],
    views: &'a BTreeMap<String, u32>,
) -> impl Iterator<Item = ClusterProblem> + 'a {
    let mut counts = HashMap::<u32, usize>::new();
    views.values().for_each(|view| *counts.entry(*view).or_default() += 1);
    let usual = counts.into_iter().max_by_key(|(view, count)| (*count, *view)).map(|(view, _)| view);
    let differs = move |silo: &&SiloSummary| views.get(&silo.id).is_some_and(|view| Some(*view) != usual);
    let of_majority = silos.iter().find(|silo| views.get(&silo.id).copied() == usual).map(|silo| silo.sees);
    silos.iter().filter(differs).map(move |silo| {
        let counts = of_majority.filter(|usual| *usual != silo.sees);
        let counts = counts.map(|usual| format!(": {}, instead of {usual}", silo.sees)).unwrap_or_default();
        silo_problem(&silo.id, true, format!("sees other silos than most do{counts}"))
    })
}

/// Reports the silos on which a method takes much longer than on the others.
fn slow_silos(method: &str, silos: &BTreeMap<String, RequestStats>) -> Vec<ClusterProblem> {
    let known: Vec<_> =
        silos.iter().filter(|(_, interval)| interval.answered() >= MIN_LATENCY_SAMPLES).collect();
    let mut means: Vec<_> = known.iter().map(|(_, interval)| interval.work_ms()).collect();
    means.sort_by(f64::total_cmp);
    // The lower median, so that with two silos the faster one is the baseline.
    let Some(usual) = means.get(means.len().saturating_sub(1) / 2).copied().filter(|_| means.len() > 1)
    else {
        return Vec::new();
    };
    let is_slow = |mean: f64| mean > SLOW_FACTOR * usual && mean > usual + SLOW_MARGIN_MS;
    let slow = known.iter().filter(|(_, interval)| is_slow(interval.work_ms()));
    slow.map(|(silo, interval)| {
        silo_problem(
            silo,
            false,
            format!("is slow: {method} takes {:.0} ms, on others {usual:.1} ms", interval.work_ms()),
        )
    })
    .collect()
}

fn busy_actor(actor: &ActorSummary) -> Option<ClusterProblem> {
    let name = format!("{}/{}", actor.actor_type, actor.actor_id);
    if actor.waiting >= OVERLOAD_QUEUE_LENGTH {
        return Some(silo_problem(
            &actor.silo,
            false,
            format!("{} requests wait for the actor {name}", actor.waiting),
        ));
    }
    let text = || format!("the actor {name} is busy {:.0} % of the time", 100.0 * actor.busy);
    (actor.busy >= OVERLOAD_UTILIZATION).then(|| silo_problem(&actor.silo, false, text()))
}

fn waiting_requests(silo: &SiloSummary) -> Option<ClusterProblem> {
    (silo.queued >= OVERLOAD_QUEUE_LENGTH * 10)
        .then(|| silo_problem(&silo.id, false, format!("{} requests wait for handlers", silo.queued)))
}

fn failures(method: &str, silos: &BTreeMap<String, RequestStats>) -> Option<ClusterProblem> {
    let mut all = RequestStats::default();
    silos.values().for_each(|interval| all.add(interval));
    let (failed, answered) = (all.failed.values().sum::<u64>(), all.answered());
    let share = failed as f64 / (failed + answered).max(1) as f64;
    let (code, _) = all.failed.iter().max_by_key(|(_, count)| **count)?;
    let text = || {
        format!(
            "{method} fails in {:.0} % of {} requests, mostly with {code}",
            100.0 * share,
            failed + answered
        )
    };
    (failed + answered >= MIN_ERROR_RATE_SAMPLES && share >= ERROR_RATE_THRESHOLD).then(|| ClusterProblem {
        silo: None,
        is_unhealthy: false,
        text: text(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::inspection::silo_report::MethodReport;

    fn silo(id: &str) -> SiloSummary {
        SiloSummary { id: id.to_owned(), health: "healthy".to_owned(), sees: 3, ..SiloSummary::default() }
    }

    /// Statistics of a method with a mean latency of `ms`.
    fn taking(ms: f64, failed: u64) -> RequestStats {
        let failed = [("TIMEOUT".to_owned(), failed)].into();
        let report =
            MethodReport { answered: vec![100], seconds: ms / 10.0, failed, ..MethodReport::default() };
        RequestStats::between(None, &report, 1.0)
    }

    fn texts(problems: Vec<ClusterProblem>) -> Vec<String> {
        problems.into_iter().map(|it| format!("{}: {}", it.silo.unwrap_or_default(), it.text)).collect()
    }

    #[test]
    fn a_healthy_cluster_has_no_problems() {
        let silos = ["a", "b", "c"].map(silo);
        let views = ["a", "b", "c"].map(|id| (id.to_owned(), 7)).into();
        let methods =
            [("Cart/add".to_owned(), ["a", "b", "c"].map(|id| (id.to_owned(), taking(2.0, 1))).into())];
        assert_eq!(find(&BTreeSet::new(), &silos, &views, &StatsByMethod::new(), &methods.into(), &[]), []);
    }

    #[test]
    fn a_silo_that_is_cut_off_slow_or_has_a_hot_actor_is_named() {
        let mut silos = ["a", "b", "c"].map(silo);
        silos[0].error = Some("TIMEOUT: no reply".to_owned());
        silos[1].sees = 2;
        let views = [("b".to_owned(), 5), ("c".to_owned(), 7), ("d".to_owned(), 7)].into();
        let times = [("a", 2.0), ("b", 2.5), ("c", 80.0)].map(|(id, ms)| (id.to_owned(), taking(ms, 0)));
        let methods = [("Cart/add".to_owned(), times.into())].into();
        let hot = ActorSummary {
            actor_type: "Cart".to_owned(),
            actor_id: "ann".to_owned(),
            silo: "b".to_owned(),
            rate: 50.0,
            busy: 0.99,
            waiting: 3,
        };
        let lost = ["c", "z"].map(str::to_owned).into();
        let expected = [
            "z: disappeared without a stop",
            "a: does not answer: TIMEOUT: no reply",
            "b: sees other silos than most do: 2, instead of 3",
            "c: is slow: Cart/add takes 80 ms, on others 2.5 ms",
            "b: the actor Cart/ann is busy 99 % of the time",
        ];
        assert_eq!(texts(find(&lost, &silos, &views, &StatsByMethod::new(), &methods, &[hot])), expected);
    }

    #[test]
    fn an_earlier_stop_does_not_hide_a_crash() {
        let lost_after = |verbs: [&str; 2]| {
            let event = |(time, verb): (u8, &str)| EventSummary {
                time: time.into(),
                silo: "b".to_owned(),
                kind: verb.to_owned(),
                subject: "a".to_owned(),
                text: format!("silo a {verb}"),
                count: 1,
            };
            lost_silos(&[(1, verbs[0]), (2, verbs[1]), (3, "lost")].map(event), 4.0).len()
        };
        assert_eq!((lost_after(["joined", "leaves"]), lost_after(["leaves", "joined"])), (0, 1));
    }

    #[test]
    fn a_queue_does_not_make_a_silo_slow() {
        let mut queued = taking(80.0, 0);
        queued.wait_ms = 78.5;
        let times = [("a".to_owned(), taking(2.0, 0)), ("b".to_owned(), queued)];
        let methods = [("Cart/add".to_owned(), times.into())].into();
        assert_eq!(
            find(
                &BTreeSet::new(),
                &["a", "b"].map(silo),
                &BTreeMap::new(),
                &StatsByMethod::new(),
                &methods,
                &[]
            ),
            []
        );
    }

    #[test]
    fn a_method_that_often_fails_is_named() {
        let methods = [("Cart/add".to_owned(), [("a".to_owned(), taking(1.0, 25))].into())].into();
        let problems = texts(find(
            &BTreeSet::new(),
            &[silo("a")],
            &BTreeMap::new(),
            &methods,
            &StatsByMethod::new(),
            &[],
        ));
        assert_eq!(problems, [": Cart/add fails in 20 % of 125 requests, mostly with TIMEOUT"]);
    }
}
