//! Names what fails in the program's own code, by its cause. It makes no silo unhealthy. No I/O or clocks.

use std::collections::BTreeMap;

use super::cluster_report::ClusterProblem;
use crate::telemetry::failures::Failing;

/// The share of its requests in which a method must fail on a silo, and the least number of such failures.
const FAILED_SHARE: f64 = 0.05;
const MIN_FAILED: u64 = 3;
/// The activities in the order in which they are listed: an earlier one may be the cause of a later one.
const ACTIVITIES: [&str; 7] = ["loop", "start", "reminder", "timer", "message", "job", "call"];

/// The same failure on one or more silos.
struct Finding<'a> {
    failing: Failing,
    silos: Vec<&'a str>,
}

/// Returns the problems among the failures that silos report, each with the id of its silo.
pub(super) fn find(reported: &[(String, Failing)]) -> Vec<ClusterProblem> {
    let mut findings = BTreeMap::<_, Finding<'_>>::new();
    for (silo, failing) in reported.iter().filter(|(_, failing)| is_worth_naming(failing, reported)) {
        let Some(rank) = ACTIVITIES.iter().position(|known| *known == failing.activity) else { continue };
        let first = || Finding { failing: failing.clone(), silos: Vec::new() };
        let finding = findings.entry((rank, &failing.actor_type, &failing.method)).or_insert_with(first);
        if !finding.silos.is_empty() {
            finding.add(failing);
        }
        finding.silos.push(silo);
    }
    findings.values().map(Finding::problem).collect()
}

/// Returns false for calls that fail too seldom, or whose cause has a problem of its own.
fn is_worth_naming(failing: &Failing, all: &[(String, Failing)]) -> bool {
    let is_cause = |other: &Failing| match other.activity.as_str() {
        "start" => failing.error.starts_with("ACTIVATION_FAILED"),
        "message" | "job" => failing.activity == "call" && other.method == failing.method,
        _ => false,
    };
    let mut of_type =
        all.iter().map(|(_, other)| other).filter(|other| other.actor_type == failing.actor_type);
    let is_frequent = failing.failed >= MIN_FAILED && share(failing) >= FAILED_SHARE;
    failing.activity == "start" || (failing.activity != "call" || is_frequent) && !of_type.any(is_cause)
}

fn share(calls: &Failing) -> f64 {
    calls.failed as f64 / (calls.failed + calls.others).max(1) as f64
}

impl Finding<'_> {
    fn add(&mut self, other: &Failing) {
        self.failing.actors += other.actors;
        if other.activity == "call" {
            self.failing.failed += other.failed;
            self.failing.others += other.others;
        }
    }

    fn problem(&self) -> ClusterProblem {
        let Failing { activity, actor_type, method, actor_id, actors, job, step, failed, others, error } =
            &self.failing;
        let actor = format!("{actor_type}/{actor_id}");
        let mut text = match activity.as_str() {
            "call" => {
                let name = if actor_type.is_empty() {
                    "a method".to_owned()
                } else {
                    format!("{actor_type}/{method}")
                };
                format!(
                    "{name} fails in {:.0} % of its last {} requests",
                    100.0 * share(&self.failing),
                    failed + others
                )
            }
            "loop" => format!("{actor} blocks the event loop in its method {method}"),
            "start" => format!("{actor} cannot start"),
            _ if !step.is_empty() => {
                format!("the step \"{step}\" of the job {job} has failed {failed} times in a row")
            }
            _ if !job.is_empty() => {
                format!("the method {method} of the job {job} has failed {failed} times in a row")
            }
            _ => format!("the {activity} {method} of {actor} has failed {failed} times in a row"),
        };
        let more = [(actors.saturating_sub(1) > 0).then(|| format!("{actors} actors")), self.places()];
        let more: Vec<_> = more.into_iter().flatten().collect();
        if !more.is_empty() {
            text = format!("{text} ({})", more.join(" "));
        }
        ClusterProblem {
            silo: (self.silos.len() == 1).then(|| self.silos[0].to_owned()),
            actor: (*actors > 0).then_some(actor),
            error: Some(error.clone()),
            ..ClusterProblem::new(if activity == "loop" { "blocked" } else { "failing" }, text)
        }
    }

    fn places(&self) -> Option<String> {
        (self.silos.len() > 1).then(|| format!("on {} silos", self.silos.len()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn failing(
        silo: &str,
        activity: &str,
        method: &str,
        (failed, others): (u64, u64),
        error: &str,
    ) -> (String, Failing) {
        let failing = Failing {
            activity: activity.to_owned(),
            actor_type: "Cart".to_owned(),
            method: method.to_owned(),
            actor_id: "ann".to_owned(),
            actors: usize::from(activity != "call"),
            failed,
            others,
            error: error.to_owned(),
            ..Failing::default()
        };
        (silo.to_owned(), failing)
    }

    #[test]
    fn a_cause_is_named_once_and_its_effects_not_at_all() {
        let problems = find(&[
            failing("a", "call", "add", (25, 100), "KeyError"),
            failing("a", "call", "look", (9, 0), "ACTIVATION_FAILED: Cart/ann could not start"),
            failing("a", "call", "pay", (4, 0), "OSError"),
            failing("a", "call", "rare", (2, 0), "OSError"),
            failing("a", "call", "seldom", (4, 100), "OSError"),
            failing("a", "message", "pay", (4, 0), "OSError"),
            failing("a", "start", "", (1, 0), "ValueError"),
            failing("b", "start", "", (1, 0), "ValueError"),
        ]);
        let named: Vec<_> = problems.iter().map(|it| (it.silo.as_deref(), it.text.as_str())).collect();
        let expected = [
            (None, "Cart/ann cannot start (2 actors on 2 silos)"),
            (Some("a"), "the message pay of Cart/ann has failed 4 times in a row"),
            (Some("a"), "Cart/add fails in 20 % of its last 125 requests"),
        ];
        assert_eq!(named, expected);
    }
}
