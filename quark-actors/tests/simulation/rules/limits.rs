//! Rules about the limit that steps share. Only functions are counted, since they tell when they begin and end.

use std::time::Duration;

use super::runs::ROUND_TRIP;
use super::steps::attempt;
use crate::event::Event;
use crate::flows::Kind;
use crate::model::Model;
use crate::runs::Work;

/// How long a place waits for its job.
const OFFER: Duration = Duration::from_secs(5);

fn begins_with_place(model: &Model, event: &Event) -> bool {
    attempt(model, event).is_some_and(|(start, step)| {
        step.plan.has_limit
            && matches!(step.plan.kind, Kind::Function { .. })
            && matches!(start.work, Work::Job(job) if model.holds(job, start.silo))
    })
}

pub(super) fn each_attempt_has_its_own_place(model: &Model, event: &Event) -> Option<String> {
    let (_, step) = attempt(model, event).filter(|_| begins_with_place(model, event))?;
    (!step.has_new_place).then(|| format!("it follows {:?}", step.attempts.last()))
}

pub(super) fn offers_last(model: &Model, event: &Event) -> Option<String> {
    let Event::Written(write) = event else { return None };
    let (job, entry) = model.journals().added(write).find(|(_, entry)| entry.returns_place())?;
    let reached = model.journals().step_of(model.ledger().find(job)?.letter, &entry.path).reached?;
    (model.time() + ROUND_TRIP < reached + OFFER && !model.runs().has_unsure_clocks())
        .then(|| format!("{entry:?} is added to a step that was reached at {reached:?}"))
}

pub(super) fn at_once_is_kept(model: &Model, event: &Event) -> Option<String> {
    let most = model.limit().at_once.filter(|_| begins_with_place(model, event))?;
    let others =
        model.journals().limited().filter(|(job, it)| it.ending.is_none() && model.holds(*job, it.silo));
    let others: Vec<_> = others.collect();
    (others.len() >= most as usize).then(|| format!("it runs beside {others:?}"))
}

pub(super) fn the_rate_is_kept(model: &Model, event: &Event) -> Option<String> {
    let (most, per) = model.limit().rate.filter(|_| begins_with_place(model, event))?;
    let others = model.journals().limited().filter(|(_, it)| it.began + per > model.time() + ROUND_TRIP);
    // docs/tasks/tenants.md: "A silo that is cut off may begin an attempt after another has taken over its job, and returned its place."
    let others: Vec<_> = others.filter(|(_, it)| !model.journals().began_without_claim(it.id)).collect();
    (others.len() >= most as usize && !model.runs().has_unsure_clocks())
        .then(|| format!("it follows {others:?}"))
}
