//! Names the jobs that need an operator. They make no silo unhealthy. No I/O or clocks.

use std::collections::BTreeMap;

use super::cluster_report::ClusterProblem;
use crate::metrics::{JobCause, JobTrouble};

/// Returns a problem for each cause and actor type among the troubles that silos report.
pub(super) fn find(reported: Vec<JobTrouble>) -> Vec<ClusterProblem> {
    let mut merged = BTreeMap::<_, JobTrouble>::new();
    for trouble in reported {
        let subject = match &trouble.cause {
            JobCause::Limit { name } | JobCause::Queue { name } | JobCause::Skipped { method: name, .. } => {
                name.clone()
            }
            _ => String::new(),
        };
        merged
            .entry((trouble.cause.reason(), trouble.actor_type.clone(), subject))
            .and_modify(|first| match trouble.cause {
                JobCause::Places { is_task: true, .. } => first.count = first.count.max(trouble.count),
                _ => first.count += trouble.count,
            })
            .or_insert(trouble);
    }
    merged.into_values().filter_map(problem).collect()
}

fn problem(trouble: JobTrouble) -> Option<ClusterProblem> {
    let JobTrouble { actor_type, count, job, actor_id, cause } = trouble;
    let kind = cause.reason();
    let others =
        if count > 1 { format!(" (one of {count} such jobs of {actor_type})") } else { String::new() };
    let (text, error) = match cause {
        JobCause::Doubt { steps } => {
            let steps = steps.iter().map(|step| format!("\"{step}\"")).collect::<Vec<_>>().join(", ");
            let doubt = format!("nobody knows whether {steps} has taken effect");
            (format!("the job {job} has a step with an unknown outcome{others}: {doubt}"), None)
        }
        JobCause::Failed { error, causes: ..2 } => (format!("the job {job} has failed{others}"), Some(error)),
        JobCause::Failed { error, .. } => {
            let all = format!("`quark jobs causes {actor_type}` has all");
            (
                format!("the job {job} has failed{others}, with the commonest of several causes ({all})"),
                Some(error),
            )
        }
        JobCause::Held { error } => {
            (format!("the job {job} is held until a rollback or a fix{others}"), Some(error))
        }
        JobCause::Paused => (format!("the job {job} is paused{others}; see `quark jobs paused`"), None),
        JobCause::PausedType => {
            let jobs = if count == 1 { "job waits" } else { "jobs wait" };
            (format!("{actor_type} is paused, and {count} {jobs}; see `quark jobs paused`"), None)
        }
        JobCause::Skipped { method, times } => {
            let times = if times == 1 { "1 time".to_owned() } else { format!("{times} times") };
            (
                format!(
                    "the cron of {actor_type}.{method} is {times} behind, because the job {job} has not ended"
                ),
                None,
            )
        }
        JobCause::Places { max_jobs, is_task: true, .. } => {
            let reason =
                format!("all {max_jobs} slots of a worker are taken, and none has become free for a while");
            (format!("{count} or more jobs of {actor_type} wait, because {reason}"), None)
        }
        JobCause::Queue { name } => {
            let (jobs, wait) = if count == 1 { ("job", "waits") } else { ("jobs", "wait") };
            (
                format!("{count} {jobs} of {actor_type} {wait} in the queue {name:?}, which no worker takes"),
                None,
            )
        }
        JobCause::Suspects => {
            let reason = "they were running when workers crashed; `--pool process` contains a crash";
            (format!("jobs of {actor_type} run one at a time, because {reason}"), None)
        }
        JobCause::Places { max_jobs, is_stuck, .. } => {
            let (jobs, wait) = if count == 1 { ("job", "waits") } else { ("jobs", "wait") };
            let course = if is_stuck { "none has become free for a while" } else { "the queue grows" };
            let reason = format!("all max_jobs={max_jobs} slots of a silo are taken");
            (format!("{count} {jobs} of {actor_type} {wait}, because {reason}, and {course}"), None)
        }
        JobCause::Limit { name } => {
            (format!("{count} or more steps wait for the limit {name}, and the queue grows"), None)
        }
        JobCause::Slow { step, seconds, usual } => {
            let step = if step.is_empty() { step } else { format!("the step \"{step}\" of ") };
            let usual = usual.map(|usual| format!(", and usually takes up to {}", time(usual)));
            let usual = usual.unwrap_or_default();
            (format!("{step}the job {job} has run for {}{usual}{others}", time(seconds)), None)
        }
        // The backlog of their type names them.
        JobCause::Schedules => {
            let (schedules, are) = if count == 1 { ("schedule", "is") } else { ("schedules", "are") };
            let text = format!("{count} {schedules} of {actor_type} {are} due, but no worker has this task");
            return Some(ClusterProblem::new(kind, text));
        }
        JobCause::NoWorker | JobCause::Unknown => return None,
    };
    let actor = (!job.is_empty()).then(|| format!("{actor_type}/{actor_id}"));
    Some(ClusterProblem { actor, error, jobs: Some((actor_type, count)), ..ClusterProblem::new(kind, text) })
}

fn time(seconds: f64) -> String {
    match seconds {
        ..1.0 => format!("{:.0} ms", (1000.0 * seconds).ceil()),
        ..120.0 => format!("{seconds:.0} s"),
        _ => format!("{:.0} min", seconds / 60.0),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_troubles_of_all_silos_share_a_line_and_those_of_a_later_version_are_left_out() {
        let reported = r#"[
            {"actor_type": "Order", "count": 2, "job": "Order:7:ff", "cause": {"reason": "failed", "error": "OSError"}},
            {"actor_type": "Order", "count": 1, "job": "Order:8:ee", "cause": {"reason": "failed", "error": "KeyError"}},
            {"actor_type": "Order", "count": 1, "cause": {"reason": "later", "more": 1}}
        ]"#;
        let problems = find(serde_json::from_str(reported).unwrap());
        let named: Vec<_> = problems.iter().map(|it| (it.text.as_str(), it.error.as_deref())).collect();
        assert_eq!(named, [("the job Order:7:ff has failed (one of 3 such jobs of Order)", Some("OSError"))]);
    }
}
