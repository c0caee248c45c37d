//! Names the stored messages that need an operator. They belong to no silo, and make none unhealthy. No I/O or clocks.

use super::cluster_report::ClusterProblem;
use crate::metrics::Backlog;

/// The age from which waiting messages are a problem, in seconds. `deploy/alerts.yaml` has the same.
const OLD: f64 = 300.0;

/// Returns the problems of an actor type. `is_run` is true if a silo runs it.
pub(super) fn find(
    actor_type: &str,
    backlog: &Backlog,
    is_run: bool,
) -> impl Iterator<Item = ClusterProblem> {
    let Backlog { waiting, waiting_jobs, set_aside, age, .. } = *backlog;
    let some = |count: u64, one: &str, many: &str| match count {
        1 => format!("1 message for {actor_type} {one}"),
        _ => format!("{count} messages for {actor_type} {many}"),
    };
    let list = format!("quark messages list {actor_type}");
    let aside =
        (set_aside > 0).then(|| format!("{} set aside; see `{list} --aside`", some(set_aside, "is", "are")));
    let unrun = (waiting > 0 && !is_run).then(|| match waiting_jobs {
        _ if waiting_jobs < waiting => {
            format!("{}, because no silo runs this type", some(waiting, "waits", "wait"))
        }
        1 => format!("1 job of {actor_type} waits, because no silo runs this type or task"),
        _ => format!("{waiting} jobs of {actor_type} wait, because no silo runs this type or task"),
    });
    // Old messages are named only if their reason is not.
    let old = (age >= OLD && is_run && waiting > 0).then(|| {
        format!("{}, the oldest for {:.0} min; see `{list}`", some(waiting, "waits", "wait"), age / 60.0)
    });
    let texts = [("deadletters", aside), ("noworker", unrun), ("oldmessages", old)];
    texts.into_iter().filter_map(|(kind, text)| Some(ClusterProblem::new(kind, text?)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn waiting_messages_are_named_with_their_reason_or_else_when_they_are_old() {
        let named = |age, is_run| {
            let backlog = Backlog { waiting: 3, age, ..Backlog::default() };
            find("Cart", &backlog, is_run).map(|problem| problem.text).collect::<Vec<_>>()
        };
        assert_eq!(named(299.0, true), [""; 0]);
        assert_eq!(
            named(600.0, true),
            ["3 messages for Cart wait, the oldest for 10 min; see `quark messages list Cart`"]
        );
        assert_eq!(named(600.0, false), ["3 messages for Cart wait, because no silo runs this type"]);
    }
}
