//! Rules about the steps and waits of jobs: how often and when they run, what they get, and who stores them.

use std::time::Duration;

use quark_actors::OnFailure;
use quark_actors::storage::queues::Queue;

use super::runs::{ROUND_TRIP, SHORTEST_SHARE, Start};
use crate::event::{Effect, Event, StepAt, StepEvent, Write};
use crate::flows::Kind;
use crate::journals::{Entry, Step, StepOutcome};
use crate::ledger::Queued;
use crate::model::Model;
use crate::runs::{Ending, MethodRun, Upset, Work};

/// More than a job needs to begin, and less than the time after which a waiting one is suspended.
const PROMPTLY: Duration = Duration::from_secs(4);

/// Returns an event of a step on a silo that lives.
fn of_step<'a>(model: &'a Model, event: &'a Event) -> Option<(&'a StepAt, &'a Step, &'a StepEvent)> {
    let Event::Step(at, what) = event else { return None };
    (!model.silo(at.silo).is_gone).then(|| (at, model.journals().step(at), what))
}

/// Returns the beginning of an attempt.
pub(super) fn attempt<'a>(model: &'a Model, event: &'a Event) -> Option<(Start<'a>, &'a Step)> {
    let (at, step, StepEvent::Began(_)) = of_step(model, event)? else { return None };
    Some((Start { model, work: Work::Job(at.letter), actor: at.actor, silo: at.silo }, step))
}

/// Returns the outcomes that a write adds, each with its job and its step.
pub(super) fn new_outcomes<'a>(
    model: &'a Model,
    write: &'a Write,
) -> impl Iterator<Item = (&'a Queued, &'a Step, &'a Entry)> {
    model.journals().added(write).filter(|(_, entry)| entry.is_outcome()).filter_map(|(job, entry)| {
        let job = model.ledger().find(job)?;
        Some((job, model.journals().step_of(job.letter, &entry.path), entry))
    })
}

fn attempts_of(model: &Model, step: &Step) -> Option<usize> {
    step.plan.policy.map(|policy| policy.attempts as usize).or(model.attempts())
}

/// Returns true if the end of an attempt may be in no journal. Trouble of the store is no reason: an entry is sent again.
fn may_be_unrecorded(start: Start<'_>, earlier: &MethodRun) -> bool {
    start.follows_crash_or_split(earlier)
}

/// Returns true if a turn may have been taken and not stored. docs/actors/state.md: "If a save fails, so do all turns that have built on it".
fn may_have_lost_turn(start: Start<'_>, step: &Step, earlier: &MethodRun) -> bool {
    matches!(step.plan.kind, Kind::Turn { .. }) && start.follows_trouble(earlier.silo, earlier.began)
}

// ---- What runs -------------------------------------------------------------------------------------------------------

pub(super) fn once_without_an_excuse(model: &Model, event: &Event) -> Option<String> {
    let (start, step) = attempt(model, event)?;
    let previous = step.attempts.last()?;
    let is_excused = match previous.ending? {
        Ending::Failed | Ending::Interrupted | Ending::RetryLater(_) => true,
        // Only the innermost steps are waited for. Another rule asks why the run of the job was cancelled.
        Ending::Cancelled if matches!(step.plan.kind, Kind::Outer(_)) => true,
        // dev/ENGINE.md: "An `async` step that your code cancels has no outcome". Another rule asks whether it stays cancelled.
        Ending::Dropped if step.plan.undo.is_none() => true,
        // The module `steps`, of a step with an undo: "Such a step that your code drops runs again before the job ends". Quark holds errors back
        // for it, but cannot help if the code keeps one for later, as a `join` within a race does.
        Ending::Dropped if step.was_dropped_later => true,
        _ => may_be_unrecorded(start, previous) || may_have_lost_turn(start, step, previous),
    };
    (!is_excused).then(|| format!("it follows {previous:?}"))
}

pub(super) fn not_beside_itself(model: &Model, event: &Event) -> Option<String> {
    let (start, step) = attempt(model, event)?;
    let other = step.attempts.iter().find(|it| it.ending.is_none() && !start.follows_crash_or_split(it))?;
    Some(format!("it runs beside {other:?}"))
}

pub(super) fn not_after_its_outcome(model: &Model, event: &Event) -> Option<String> {
    let (start, step) = attempt(model, event)?;
    let (entry, writer) = step.outcome.as_ref()?;
    // A run that a rival has overtaken learns of that only from its next entry.
    let job = model.ledger().waiting().find(|queued| Work::Job(queued.letter) == start.work);
    let holder = job.and_then(|job| job.claim.as_ref());
    let is_overtaken = holder.is_none_or(|claim| claim.silo != model.silo(start.silo).name)
        && start.may_be_rival_of(*writer, step.reached?);
    (!is_overtaken).then(|| format!("the store has {entry:?}"))
}

pub(super) fn pauses_are_kept(model: &Model, event: &Event) -> Option<String> {
    let (start, step) = attempt(model, event)?;
    let previous = step.attempts.last()?;
    let pause = match previous.ending? {
        Ending::RetryLater(pause) => pause,
        Ending::Failed => step.plan.policy.map_or(model.first_pause(), |it| it.pause).mul_f64(SHORTEST_SHARE),
        _ => return None,
    };
    let is_excused = may_be_unrecorded(start, previous)
        || start.may_follow_last_stop(previous)
        || model.runs().has_unsure_clocks();
    (model.time() + ROUND_TRIP < previous.ended + pause && !is_excused)
        .then(|| format!("less than {pause:?} after {previous:?}"))
}

pub(super) fn attempts_are_kept(model: &Model, event: &Event) -> Option<String> {
    if let Event::Written(write) = event {
        return new_outcomes(model, write).find_map(|(job, step, entry)| {
            // docs/workflows/compensations.md: its outcome is unknown "if a crash or a stop has cut it off, and its job is cancelled".
            if step.plan.undo.is_some() && model.has_verdict(job.letter) && !model.is_undisturbed() {
                return None;
            }
            let count = |endings: &[Ending]| {
                step.attempts.iter().filter(|it| it.ending.is_some_and(|it| endings.contains(&it))).count()
            };
            let failures = count(&[Ending::Failed, Ending::Interrupted]);
            let is_early = matches!(step.plan.kind, Kind::Function { .. } | Kind::Outer(_))
                && entry.is_error()
                && count(&[Ending::Refused]) == 0
                && attempts_of(model, step).is_none_or(|attempts| failures < attempts);
            is_early.then(|| format!("step {} is given up after {failures} failures", entry.path))
        });
    }
    let (start, step) = attempt(model, event)?;
    let counts = |run: &&MethodRun| {
        run.ending == Some(Ending::Failed)
            && !may_be_unrecorded(start, run)
            && !start.may_follow_last_stop(run)
    };
    let failures = step.attempts.iter().filter(counts).count();
    if let Event::Step(at, StepEvent::Began(Some(current))) = event {
        let is_same =
            current.name == at.path && step.operation_id.as_ref().is_none_or(|id| *id == current.id);
        if !is_same || !(failures..=step.attempts.len()).contains(&(current.attempt as usize - 1)) {
            return Some(format!("it follows {:?}, with the id {:?}", step.attempts, step.operation_id));
        }
    }
    (failures >= attempts_of(model, step)?).then(|| format!("it has failed {failures} times"))
}

pub(super) fn max_jobs_is_kept(model: &Model, event: &Event) -> Option<String> {
    let (silo, own) = match (Start::of(model, event), of_step(model, event)) {
        (Some(Start { work: Work::Job(_), silo, .. }), _) => (silo, None),
        (_, Some((at, _, StepEvent::Began(Some(_))))) => (at.silo, Some(at.run)),
        _ => return None,
    };
    let others: Vec<_> = model.journals().working(silo).filter(|run| Some(*run) != own).collect();
    (others.len() >= model.max_jobs()).then(|| format!("the runs {others:?} work"))
}

pub(super) fn waiting_jobs_hold_no_place(model: &Model, event: &Event) -> Option<String> {
    let (Event::Step(..) | Event::RunEnded { .. }) = event else { return None };
    let idle_since =
        model.time().checked_sub(PROMPTLY).filter(|since| *since > model.journals().last_work)?;
    let could_run = model.is_undisturbed()
        && model.on_failure() == OnFailure::Resume
        && model.runs().upsets_since(idle_since).all(|upset| upset != Upset::NewView)
        && !model.journals().may_work();
    let next = model.ledger().waiting().filter(|_| could_run).find(|job| {
        model.ledger().letters[&job.letter].first_job_since.is_some_and(|since| since < idle_since)
            && model.runs().of(Work::Job(job.letter)).next().is_none()
            && !model.has_failed_to_start(job.actor)
    })?;
    Some(format!("{next:?} has not begun, although no job has worked for {PROMPTLY:?}"))
}

// ---- What runs get ---------------------------------------------------------------------------------------------------

pub(super) fn one_stored_outcome(model: &Model, event: &Event) -> Option<String> {
    let (at, step, StepEvent::Passed(outcome)) = of_step(model, event)? else { return None };
    // The store's answer to a run may come after the next run has taken the job, and has let the wait begin again.
    let is_outdated = step.renewed_from.is_some_and(|(silo, renewal)| silo == at.silo && at.run < renewal);
    if is_outdated && *outcome == StepOutcome::Value(None) {
        return None;
    }
    if let Some(seen) = step.seen.as_ref().filter(|seen| *seen != outcome) {
        return Some(format!("another run has got {seen:?}"));
    }
    let is_stored = match (&step.outcome, outcome) {
        (Some((entry, _)), StepOutcome::Value(value)) => !entry.is_error() && entry.moment() == *value,
        (Some((entry, _)), _) => entry.is_error(),
        // A sleep stores only its end. The last turn of a job removes the journal.
        (None, _) => {
            matches!(step.plan.kind, Kind::Sleep(_)) || model.ledger().letters[&at.letter].departure.is_some()
        }
    };
    (!is_stored).then(|| format!("the store has {:?}", step.outcome))
}

pub(super) fn no_wait_ends_early(model: &Model, event: &Event) -> Option<String> {
    let (_, step, StepEvent::Passed(StepOutcome::Value(None))) = of_step(model, event)? else { return None };
    // A child that ends with a last turn has no result.
    if matches!(step.plan.kind, Kind::Child(_)) {
        return None;
    }
    let (Kind::Sleep(time) | Kind::Until { timeout: Some(time), .. }) = step.plan.kind else {
        return Some("it has no timeout".into());
    };
    let waited = model.time() - step.reached?;
    (waited + ROUND_TRIP < time && !model.runs().has_unsure_clocks())
        .then(|| format!("{waited:?} of {time:?}"))
}

pub(super) fn conditions_follow_the_store(model: &Model, event: &Event) -> Option<String> {
    let Event::Written(write) = event else { return None };
    new_outcomes(model, write).find_map(|(job, step, entry)| {
        let Kind::Until { timeout, .. } = step.plan.kind else { return None };
        if let Some(change) = entry.moment() {
            let is_stored = model.actor(job.actor).ever_stored.contains(&change);
            return (!is_stored)
                .then(|| format!("wait {} has ended for the unstored change {change}", entry.path));
        }
        let (since, end) = (step.met_since?, step.reached? + timeout?);
        (since + ROUND_TRIP < end && !model.is_split() && !model.runs().has_unsure_clocks())
            .then(|| format!("wait {} has timed out, but its condition is true since {since:?}", entry.path))
    })
}

/// A later change would wake a job that has missed one, so this looks at the store and does not wait for the job to hang.
pub(super) fn a_change_wakes_the_watcher(model: &Model, event: &Event) -> Option<String> {
    let Event::Written(write) = event else { return None };
    let job = write.mail.iter().find(|job| job.actor == write.actor && job.is_watching)?;
    if write.journals.iter().any(|journal| journal.job == job.id && journal.is_due_at_once) {
        return None;
    }
    let seen = match model.ledger().find(job.id).is_some_and(|before| before.is_watching) {
        true => Some(model.actor(write.actor).stored.entries()),
        false => model.journals().tested(job.letter, write.silo),
    };
    (seen != Some(write.after.entries()))
        .then(|| format!("job {} has seen {seen:?}, and sleeps on", job.letter))
}

// ---- What is stored --------------------------------------------------------------------------------------------------

pub(super) fn turns_take_effect_once(model: &Model, event: &Event) -> Option<String> {
    let Event::Written(write) = event else { return None };
    let actor = model.actor(write.actor);
    let is_new = |change: &&usize| !actor.ever_stored.contains(change);
    let new = || write.after.entries().iter().filter(is_new).map(|change| model.change(*change));
    for change in new() {
        let Effect::StepTurn { letter, path } = &change.effect else { continue };
        let has_entry = new_outcomes(model, write).any(|(job, _, entry)| {
            job.letter == *letter && entry.path == *path && entry.moment() == Some(change.turn)
        });
        let ends_job = write.mail.iter().all(|queued| queued.letter != *letter);
        let is_again = actor.ever_stored.iter().any(|old| model.change(*old).effect == change.effect);
        if is_again || !(has_entry || ends_job) {
            return Some(format!("turn {} takes effect again, or without its entry", change.turn));
        }
    }
    new_outcomes(model, write).find_map(|(_, step, entry)| {
        let turn = entry.moment().filter(|_| matches!(step.plan.kind, Kind::Turn { .. }))?;
        let deletes = write.after.state.is_none() && model.deletions(write.actor).any(|it| it.turn == turn);
        (!deletes && new().all(|change| change.turn != turn))
            .then(|| format!("turn {turn} has its entry, but no effect"))
    })
}

pub(super) fn only_the_holder_stores_entries(model: &Model, event: &Event) -> Option<String> {
    if let Event::Told { actor, journals } = event {
        let (_, stray) = model.journals().new_in(*actor, journals).find(|(_, entry)| !entry.is_event())?;
        return Some(format!("{stray:?} is added by another actor"));
    }
    let Event::Written(write) = event else { return None };
    let ledger = model.ledger();
    let first = ledger.mail.iter().find(|it| it.actor == write.actor && it.queue == Queue::JOBS);
    let (_, stray) = model.journals().added(write).find(|(job, entry)| {
        // A job that pauses frees no places itself.
        if entry.frees_place() && first.is_some_and(|first| first.id == *job && first.is_pausing) {
            return false;
        }
        // A limit takes back a place that no run has come to use.
        if entry.returns_place() && first.is_some_and(|first| first.id == *job && first.claim.is_none()) {
            return false;
        }
        let Some(Queued { letter, claim: Some(claim), .. }) = first.filter(|first| first.id == *job) else {
            return true;
        };
        // After a move, the new owner stores the turn of a step.
        let is_turn = matches!(model.journals().step_of(*letter, &entry.path).plan.kind, Kind::Turn { .. });
        // And a last turn, whose commit frees the places of its job.
        let is_of_job = |change: &_| matches!(model.change(*change).effect, Effect::JobTurn { letter: of, .. } if of == *letter);
        let mut turns = model.offers_of_actor(write.actor).map(|offer| offer.turn);
        let is_moved_end = entry.frees_place() && write.records.contains_key(job) && claim.silo != model.silo(write.silo).name;
        let last_turn = turns.rfind(|turn| is_moved_end && model.turn(*turn).changes.iter().any(is_of_job));
        let (silo, sent) = match entry.moment().filter(|_| is_turn).or(last_turn) {
            Some(turn) => (model.turn(turn).silo, turn),
            None => (write.silo, write.sent),
        };
        claim.silo != model.silo(silo).name || sent < ledger.letters[letter].claimed
    })?;
    Some(format!("{stray:?} is added while the first job is {first:?}"))
}

pub(super) fn entries_stay(model: &Model, event: &Event) -> Option<String> {
    let Event::Written(write) = event else { return None };
    let goes_on = |job| write.mail.iter().any(|queued| queued.id == job && queued.queue != Queue::ASIDE);
    model.journals().stored(write.actor).iter().filter(|before| goes_on(before.job)).find_map(|before| {
        let Some(after) = write.journals.iter().find(|after| after.job == before.job) else {
            return Some(format!("{before:?} is gone"));
        };
        let is_replaced = |old: &Entry| after.entries.iter().any(|new| new.replaces(old));
        let mut old = before.entries.iter();
        let lost = old.find(|old| !(after.entries.contains(old) || is_replaced(old)))?;
        Some(format!("{lost:?} is gone"))
    })
}
