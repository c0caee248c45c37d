//! Rules about the way that the runs of a job take: cancelled branches, errors beside other steps, and what is left out.

use super::runs::ROUND_TRIP;
use super::steps::attempt;
use crate::event::{Event, StepEvent};
use crate::flows::Kind;
use crate::journals::Step;
use crate::ledger::LetterId;
use crate::model::Model;
use crate::runs::{Ending, MethodRun, Work};

/// Returns true if another attempt follows.
fn has_failed(run: &MethodRun) -> bool {
    matches!(run.ending, Some(Ending::Failed | Ending::Interrupted | Ending::RetryLater(_)))
}

fn has_failed_outer_step(model: &Model, job: LetterId, path: &str) -> bool {
    let mut steps = model.journals().steps(job);
    steps.any(|outer| {
        path.starts_with(&format!("{}/", outer.plan.path)) && outer.attempts.iter().any(has_failed)
    })
}

pub(super) fn cancelled_steps_stay_cancelled(model: &Model, event: &Event) -> Option<String> {
    let Event::Step(at, StepEvent::Began(_) | StepEvent::Passed(_)) = event else { return None };
    // dev/ENGINE.md: "If a later run does not cancel it again, it resumes after 2 s", and so does a step after a failure or a `RetryLater` around it.
    let may_take_other_way = model.has_deploys()
        || has_failed_outer_step(model, at.letter, &at.path)
        || model.runs().of(Work::Job(at.letter)).any(has_failed);
    let is_holder = !model.silo(at.silo).is_gone && !model.is_split();
    (model.journals().step(at).stays_cancelled && is_holder && !may_take_other_way)
        .then(|| "it goes on".into())
}

/// The jobs are strict unless a deploy adds steps to them, and no deploy changes a type or an error.
pub(super) fn no_job_is_held(_: &Model, event: &Event) -> Option<String> {
    let Event::Written(write) = event else { return None };
    write.journals.iter().find_map(|journal| journal.hold.clone())
}

pub(super) fn only_a_deploy_skips_steps(model: &Model, event: &Event) -> Option<String> {
    let Event::Written(write) = event else { return None };
    let (_, entry) = model.journals().added(write).find(|(_, entry)| entry.is_skip())?;
    (!model.has_deploys()).then(|| format!("{entry:?} is added"))
}

pub(super) fn only_timeouts_are_renewed(model: &Model, event: &Event) -> Option<String> {
    let Event::Written(write) = event else { return None };
    model.journals().added(write).filter(|(_, entry)| entry.renews_wait()).find_map(|(job, entry)| {
        let job = model.ledger().find(job)?.letter;
        let step = model.journals().step_of(job, &entry.path);
        let has_timed_out = matches!(step.plan.kind, Kind::Until { .. })
            && step.outcome.as_ref().is_some_and(|(outcome, _)| outcome.moment().is_none());
        (!has_timed_out || !has_failed_outer_step(model, job, &entry.path))
            .then(|| format!("{step:?} begins again"))
    })
}

pub(super) fn nothing_begins_behind_an_error(model: &Model, event: &Event) -> Option<String> {
    let (Event::Step(at, _), Some((start, step))) = (event, attempt(model, event)) else { return None };
    if !matches!(step.plan.kind, Kind::Function { .. })
        || !step.attempts.is_empty()
        || model.has_verdict(at.letter)
    {
        return None;
    }
    let of_run = |step: &'_ Step| {
        step.attempts.last().filter(|it| it.id > at.run).map(|it| (it.began, it.ended, it.ending))
    };
    let open = || model.journals().open_in(at.run);
    // The error is stored, and so is the beginning of this step.
    let long_ago = model.time().checked_sub(6 * ROUND_TRIP)?;
    let (refused, ended) = open().find_map(|other| match of_run(other)? {
        (_, ended, Some(Ending::Refused)) if ended < long_ago && other.outcome.is_some() => {
            Some((other, ended))
        }
        _ => None,
    })?;
    let works =
        |other: &Step| of_run(other).is_some_and(|(began, _, ending)| began < ended && ending.is_none());
    let is_held = open().any(|other| other.is_unsettled() && works(other));
    (is_held && !start.follows_trouble(at.silo, ended))
        .then(|| format!("the error of {} waits", refused.plan.path))
}
