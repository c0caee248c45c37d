//! Detects problems that need an operator's attention. No I/O or clocks.

use std::collections::{BTreeMap, BTreeSet};

use super::cluster_report::{ActorSummary, ClusterProblem, EventSummary, RequestStats, SiloSummary};
use super::work_problems;
use crate::metrics::Backlog;
use crate::silo_info::machine::ADVICE;
use crate::telemetry::failures::Failing;

/// Time for which the disappearance of a silo is reported, in seconds.
const LOST_SILO_RETENTION_SECS: f64 = 600.0;
/// Time for which a silo counts as unreachable after the last attempt, in seconds. It asks for one every few seconds.
const UNREACHABLE_RETENTION_SECS: f64 = 15.0;
/// More silos than this with the same problem of their health share one line.
const MAX_EQUAL_LINES: usize = 3;
/// The number of silos from which links through the database are a load on it.
const MANY_BEHIND_DATABASE: usize = 30;
/// The queue length at which an actor counts as overloaded. The limit for a silo is ten times as high.
const OVERLOAD_QUEUE_LENGTH: usize = 20;
/// The utilization at which an actor counts as overloaded.
const OVERLOAD_UTILIZATION: f64 = 0.9;
/// The minimum number of successful requests per silo for a meaningful latency.
const MIN_LATENCY_SAMPLES: u64 = 5;
/// A silo is slow if a method's latency exceeds the median of all silos by this factor and by [`SLOW_MARGIN_MS`].
const SLOW_FACTOR: f64 = 3.0;
/// Smaller differences in latency are ignored.
const SLOW_MARGIN_MS: f64 = 5.0;

/// Request statistics by method name, then by silo id.
pub(super) type StatsByMethod = BTreeMap<String, BTreeMap<String, RequestStats>>;

/// What a poll has found.
pub(super) struct Evidence<'a> {
    /// In Unix seconds.
    pub(super) time: f64,
    pub(super) silos: &'a [SiloSummary],
    pub(super) events: &'a [EventSummary],
    pub(super) actors: &'a [ActorSummary],
    /// The silos whose view differs from that of most.
    pub(super) differing: &'a BTreeSet<String>,
    /// The requests of the last 15 to 30 s. In a large cluster, a silo gets too few between two polls.
    pub(super) recent: &'a StatsByMethod,
    /// With the ids of their silos.
    pub(super) failing: &'a [(String, Failing)],
    /// By actor type.
    pub(super) stored: &'a BTreeMap<String, Backlog>,
}

impl Evidence<'_> {
    /// Returns the problems, the most urgent ones first.
    pub(super) fn problems(&self) -> Vec<ClusterProblem> {
        let mut problems = self.of_silos();
        problems.extend(differing_views(self.silos, self.differing));
        problems.extend(work_problems::find(self.failing));
        let mut of_load: Vec<_> =
            self.recent.iter().flat_map(|(name, silos)| slow_silos(name, silos)).collect();
        of_load.extend(
            self.actors.iter().filter_map(|actor| busy_actor(actor, self.stored.get(&actor.actor_type))),
        );
        of_load.extend(self.silos.iter().filter_map(waiting_requests));
        // Behind a blocked event loop, every actor seems slow and busy.
        let blocked = self.failing.iter().filter(|(_, failing)| failing.activity == "loop");
        of_load.retain(|problem| blocked.clone().all(|(silo, _)| problem.silo.as_ref() != Some(silo)));
        problems.extend(of_load);
        problems.extend(many_behind_database(self.silos));
        problems
    }

    /// Returns the problems of silos that are unreachable, lost, silent or not healthy: one for each silo.
    fn of_silos(&self) -> Vec<ClusterProblem> {
        let unreachable = self.events.iter().filter(|event| event.kind == "unreachable");
        let answers = |id: &String| self.silos.iter().any(|silo| silo.id == *id && silo.health == "healthy");
        let still_unreachable: BTreeMap<_, _> = unreachable
            .clone()
            .filter(|event| self.time - event.time < UNREACHABLE_RETENTION_SECS && !answers(&event.subject))
            .map(|event| (&event.subject, &event.text))
            .collect();
        let mut problems: Vec<_> =
            still_unreachable.iter().map(|(id, text)| silo_problem(id, true, (*text).clone())).collect();
        let is_explained = |id: &String| {
            self.silos.iter().any(|silo| silo.id == *id)
                || unreachable.clone().any(|event| event.subject == *id)
        };
        let lost = lost_silos(self.events, self.time).into_iter().filter(|id| !is_explained(id));
        problems.extend(lost.map(|id| silo_problem(&id, true, "disappeared without a stop".to_owned())));
        let mut by_text = BTreeMap::<String, Vec<&str>>::new();
        for silo in self.silos.iter().filter(|silo| !still_unreachable.contains_key(&silo.id)) {
            health_problem(silo).into_iter().for_each(|text| by_text.entry(text).or_default().push(&silo.id));
        }
        for (text, ids) in by_text {
            if ids.len() > MAX_EQUAL_LINES {
                let text = format!("each of {} silos, such as {}, {text}", ids.len(), ids[0]);
                problems.push(ClusterProblem { is_unhealthy: true, ..ClusterProblem::new("health", text) });
            } else {
                problems.extend(ids.into_iter().map(|id| silo_problem(id, true, text.clone())));
            }
        }
        problems
    }
}

/// Returns the silos that disappeared recently. Excludes silos that announced their leave: a peer that missed the
/// announcement may have evicted such a silo.
fn lost_silos(events: &[EventSummary], time: f64) -> BTreeSet<String> {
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
    let kind = if is_unhealthy { "health" } else { "load" };
    ClusterProblem { silo: Some(silo.to_owned()), is_unhealthy, ..ClusterProblem::new(kind, text) }
}

fn health_problem(silo: &SiloSummary) -> Option<String> {
    // A leaving silo does not answer new callers.
    if silo.status == "leaving" {
        return None;
    }
    Some(match (&silo.error, silo.health.as_str()) {
        // The system accepts connections for a process that is stopped, and so the attempt to reach that has no error of its own.
        (Some(error), _) if error.contains("quark.link") || error.contains(ADVICE) => {
            format!("cannot be asked: {error}")
        }
        (Some(error), _) if error.contains("through the database") => {
            format!(
                "does not answer: {error}; its process is stopped or overloaded, or cannot use quark.link, as its log would say"
            )
        }
        (Some(error), _) if error.ends_with("before the deadline") || error.contains(" did not ") => {
            format!(
                "does not answer: {error}; its process is stopped or overloaded, or the network drops its packets"
            )
        }
        (Some(error), _) if error.starts_with("UNREACHABLE") && is_loopback(&silo.endpoint) => {
            format!("does not answer: {error}; its process has crashed or was killed")
        }
        (Some(error), _) if error.starts_with("UNREACHABLE") => {
            format!(
                "does not answer: {error}; it has crashed or, if it runs, its advertise is wrong, or the port is blocked"
            )
        }
        (Some(error), _) => format!("does not answer: {error}"),
        (None, "healthy" | "unknown") => return None,
        (None, health) if silo.problem.is_empty() => format!("is {health}"),
        (None, health) => format!("is {health}: {}", silo.problem),
    })
}

fn is_loopback(endpoint: &str) -> bool {
    endpoint.parse::<std::net::SocketAddr>().is_ok_and(|address| address.ip().is_loopback())
}

fn many_behind_database(silos: &[SiloSummary]) -> Option<ClusterProblem> {
    let count = silos.iter().filter(|silo| silo.through_database).count();
    let text = || {
        format!("the links of {count} silos go through the database; give so many silos listen and advertise")
    };
    (count >= MANY_BEHIND_DATABASE).then(|| ClusterProblem::new("links", text()))
}

/// Reports the silos whose view differs from that of most others.
fn differing_views<'a>(
    silos: &'a [SiloSummary],
    differing: &'a BTreeSet<String>,
) -> impl Iterator<Item = ClusterProblem> + 'a {
    let is_usual = |silo: &&SiloSummary| silo.sees > 0 && !differing.contains(&silo.id);
    let of_majority = silos.iter().find(is_usual).map(|silo| silo.sees);
    silos.iter().filter(|silo| differing.contains(&silo.id)).map(move |silo| {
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
    // A few long requests, as after a move, raise the mean but not the median.
    let slow =
        known.iter().filter(|(_, interval)| is_slow(interval.work_ms()) && is_slow(interval.median_ms()));
    slow.map(|(silo, interval)| {
        silo_problem(
            silo,
            false,
            format!("is slow: {method} takes {:.0} ms, on others {usual:.1} ms", interval.work_ms()),
        )
    })
    .collect()
}

/// A mailbox has only the first stored message of each sender, so those in the store are named too.
fn busy_actor(actor: &ActorSummary, stored: Option<&Backlog>) -> Option<ClusterProblem> {
    let name = format!("{}/{}", actor.actor_type, actor.actor_id);
    let mut text = match () {
        () if actor.waiting >= OVERLOAD_QUEUE_LENGTH => {
            format!("{} requests wait for the actor {name}", actor.waiting)
        }
        () if actor.busy >= OVERLOAD_UTILIZATION => {
            format!("the actor {name} is busy {:.0} % of the time", 100.0 * actor.busy)
        }
        () => return None,
    };
    let messages = stored.map_or(0, |stored| stored.waiting.saturating_sub(stored.waiting_jobs));
    if messages >= OVERLOAD_QUEUE_LENGTH as u64 {
        text = format!("{text}; the store has {messages} messages for {}", actor.actor_type);
    }
    Some(ClusterProblem { actor: Some(name), ..silo_problem(&actor.silo, false, text) })
}

fn waiting_requests(silo: &SiloSummary) -> Option<ClusterProblem> {
    (silo.queued >= OVERLOAD_QUEUE_LENGTH * 10)
        .then(|| silo_problem(&silo.id, false, format!("{} requests wait for handlers", silo.queued)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::inspection::silo_report::MethodReport;

    fn silo(id: &str) -> SiloSummary {
        SiloSummary { id: id.to_owned(), health: "healthy".to_owned(), sees: 3, ..SiloSummary::default() }
    }

    /// Statistics of a method with a mean latency of `ms`.
    fn taking(ms: f64) -> RequestStats {
        let mut answered = vec![0; crate::metrics::BOUNDS.partition_point(|bound| 1000.0 * bound < ms)];
        answered.push(100);
        let report = MethodReport { answered, seconds: ms / 10.0, ..MethodReport::default() };
        RequestStats::between(None, &report, 1.0)
    }

    fn event(kind: &str, subject: &str, text: &str) -> EventSummary {
        let [silo, kind, subject, text] = ["a", kind, subject, text].map(str::to_owned);
        EventSummary { time: 0.0, silo, kind, subject, text, count: 1 }
    }

    /// Evidence of these silos alone.
    fn of(silos: &[SiloSummary]) -> Evidence<'_> {
        static NO_SILOS: BTreeSet<String> = BTreeSet::new();
        static NO_METHODS: StatsByMethod = StatsByMethod::new();
        static NO_BACKLOGS: BTreeMap<String, Backlog> = BTreeMap::new();
        Evidence {
            time: 1.0,
            silos,
            events: &[],
            actors: &[],
            differing: &NO_SILOS,
            recent: &NO_METHODS,
            stored: &NO_BACKLOGS,
            failing: &[],
        }
    }

    fn texts(evidence: &Evidence<'_>) -> Vec<String> {
        evidence
            .problems()
            .into_iter()
            .map(|it| format!("{}: {}", it.silo.unwrap_or_default(), it.text))
            .collect()
    }

    fn hot_actor() -> ActorSummary {
        let [actor_type, actor_id, silo] = ["Cart", "ann", "b"].map(str::to_owned);
        ActorSummary { actor_type, actor_id, silo, rate: 50.0, busy: 0.99, waiting: 3 }
    }

    #[test]
    fn a_silo_that_is_cut_off_slow_or_has_a_hot_actor_is_named() {
        let mut silos = ["a", "b", "c"].map(silo);
        assert_eq!(of(&silos).problems(), []);
        silos[0].error = Some("TIMEOUT: no reply".to_owned());
        silos[1].sees = 2;
        let times = [("a", 2.0), ("b", 2.5), ("c", 80.0)].map(|(id, ms)| (id.to_owned(), taking(ms)));
        let evidence = Evidence {
            events: &["c", "z"].map(|id| event("lost", id, "")),
            actors: &[hot_actor()],
            differing: &["b".to_owned()].into(),
            recent: &[("Cart/add".to_owned(), times.into())].into(),
            ..of(&silos)
        };
        let expected = [
            "z: disappeared without a stop",
            "a: does not answer: TIMEOUT: no reply",
            "b: sees other silos than most do: 2, instead of 3",
            "c: is slow: Cart/add takes 80 ms, on others 2.5 ms",
            "b: the actor Cart/ann is busy 99 % of the time",
        ];
        assert_eq!(texts(&evidence), expected);
    }

    #[test]
    fn a_cause_hides_its_effects() {
        let blocked = Failing { activity: "loop".to_owned(), ..Failing::default() };
        let silos = ["a", "b"].map(silo);
        let evidence = Evidence {
            events: &[event("lost", "z", ""), event("unreachable", "z", "runs, but")],
            actors: &[hot_actor()],
            failing: &[("b".to_owned(), blocked)],
            ..of(&silos)
        };
        assert_eq!(texts(&evidence), ["z: runs, but", "b: / blocks the event loop in its method "]);
    }

    #[test]
    fn many_silos_with_the_same_problem_share_a_line() {
        let silos = ["a", "b", "c", "d"].map(|id| SiloSummary { health: "isolated".to_owned(), ..silo(id) });
        assert_eq!(texts(&of(&silos)), [": each of 4 silos, such as a, is isolated"]);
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
    fn neither_a_queue_nor_one_long_request_makes_a_silo_slow() {
        let long = MethodReport {
            answered: [vec![0; 15], vec![1]].concat(),
            seconds: 9.0,
            ..MethodReport::default()
        };
        let mut held_up = taking(2.0);
        held_up.add(&RequestStats::between(None, &long, 1.0));
        let mut queued = taking(80.0);
        queued.wait_ms = 78.5;
        let times = [("a".to_owned(), taking(2.0)), ("b".to_owned(), queued), ("c".to_owned(), held_up)];
        let recent = &[("Cart/add".to_owned(), times.into())].into();
        assert_eq!(Evidence { recent, ..of(&["a", "b"].map(silo)) }.problems(), []);
    }
}
