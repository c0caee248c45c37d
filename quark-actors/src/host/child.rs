//! The start of a job by a step of another.

use quark_core::{Error, ErrorKind, Result};

use super::step_plan::StepPlan;
use crate::persist::type_context::silo_ended;
use crate::rules::jobs::{JobId, Start, Way};
use crate::rules::runs::JobRun;
use crate::rules::workflows::{Entry, StepPath};
use crate::storage::commit::RowChange;
use crate::storage::queues::Queue;
use crate::storage::{ActorKey, whole_millis};
use crate::values::letter::{Letter, OutgoingMessage, Parent};
use crate::values::limit::Limit;
use crate::values::retry::Retry;
use crate::values::start_options::IfExists;

/// The most jobs that may wait for each other in a row.
const MAX_DEPTH: usize = 100;

/// Checks the letter that starts a child of this job.
///
/// # Errors
/// `REENTRANT` if it would wait behind the job or one of its ancestors; those of [`Letter::seal`].
pub(super) fn child_of(job: &JobRun, mut letter: Letter, plan: &StepPlan) -> Result<OutgoingMessage> {
    if plan.retry.as_ref().is_some_and(|retry| retry.stored().is_none()) {
        let problem =
            "is a child, which cannot be given a function as `never`; give that policy to the job itself";
        return Err(Error::invalid("step", &plan.name, problem));
    }
    let priority = job.stored_job().body().priority();
    letter = letter.inheriting(job.stored_job().body());
    if priority != 0 || plan.retry.is_some() || plan.timeout.is_some() {
        letter = letter.with_terms(|terms| {
            terms.priority.get_or_insert(priority.into());
            terms.retry = plan.retry.as_ref().and_then(Retry::stored);
            terms.set_timeout(plan.timeout);
        });
    }
    let caller = job.context().caller().ok_or_else(silo_ended)?;
    let mut child = letter.seal_for_any_moment(None, &caller.view(), caller.max_payload())?;
    if let Some(terms) = child.body.terms.as_ref().filter(|terms| terms.if_exists() != IfExists::Queue) {
        return Err(terms.refusal_of_if_exists(
            "a child is always a job of its own; start it within the function of a step",
        ));
    }
    // The job of an actor only keeps the key for its own children.
    if let Some(key) = job.stored_job().body().terms.as_ref().and_then(|terms| terms.fairness_key.as_ref()) {
        child.body.terms.get_or_insert_default().fairness_key.get_or_insert_with(|| key.clone());
    }
    let own = job.stored_job().body().parent.as_ref();
    let ancestors: Vec<_> =
        own.into_iter().flat_map(|own| own.ancestors.iter().chain([&own.job])).cloned().collect();
    let demands = plan.limit.iter().flat_map(Limit::demands);
    let slots = demands.filter(|demand| demand.numbers.is_some_and(|numbers| numbers.at_once.is_some()));
    let held = own.into_iter().flat_map(|own| own.limits.iter().cloned());
    let limits = held.chain(slots.map(|demand| demand.limit)).collect();
    let parent = Parent { job: job.stored_job().id().to_string(), path: String::new(), ancestors, limits };
    let (to, method) = (child.to(), &child.body.method);
    let ActorKey { actor_type, actor_id } = &to;
    let is_there = |id: &&String| id.parse::<JobId>().is_ok_and(|id| *id.actor() == to);
    if let Some(waiting) = parent.ancestors.iter().chain([&parent.job]).find(is_there) {
        let message = format!(
            "the child {method} of {actor_type}/{actor_id} would wait behind the job {waiting}, which waits for it; give it another actor"
        );
        return Err(Error::new(ErrorKind::Reentrant, message));
    }
    if parent.ancestors.len() + 1 >= MAX_DEPTH {
        let message = format!(
            "the child {method} of {actor_type}/{actor_id} would have {MAX_DEPTH} ancestors, which is the limit"
        );
        return Err(Error::new(ErrorKind::Reentrant, message));
    }
    (child.body.is_tracked, child.body.parent) = (true, Some(Box::new(parent)));
    Ok(child)
}

/// Returns the entry of the step that starts a child, and the changes that do.
pub(super) fn started(
    job: &JobRun,
    path: &StepPath,
    mut child: OutgoingMessage,
    has_undo: bool,
) -> (Entry, Vec<RowChange>) {
    child.body.parent.iter_mut().for_each(|parent| path.as_str().clone_into(&mut parent.path));
    let id = JobId::new(child.to(), job.stored_job().journal().child_id(path));
    let entry = Entry::of_beginning(path, has_undo, id.to_string());
    let start = Start::of_job(id, Queue::of(job.stored_job().actor()), *child.body);
    (entry, vec![start.added(Way::FromRun, whole_millis(job.context().now()))])
}
