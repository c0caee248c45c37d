//! Rules about messages, jobs and keys.

use std::time::Duration;

use quark_actors::ErrorKind;
use quark_actors::jobs::JobStatus;
use quark_actors::storage::queues::Queue;

use crate::event::{Cause, Effect, Event, OfferKind, TurnId, Write};
use crate::flows::Kind;
use crate::ledger::{Author, LetterId, Queued, is_certain};
use crate::model::{Model, Verdict};
use crate::runs::{Ending, Work};

/// docs/tasks/retries.md: a message is given up if it "was running in five crashes of its silo in a row".
pub(super) const CRASHES: usize = 5;

/// Returns the effects of the entries that a write adds to the state.
pub(super) fn new_effects<'a>(model: &'a Model, write: &'a Write) -> impl Iterator<Item = &'a Effect> {
    let new =
        write.after.entries().iter().filter(|change| !model.actor(write.actor).ever_stored.contains(change));
    new.map(|change| &model.change(*change).effect)
}

fn has(mail: &[Queued], letter: LetterId) -> bool {
    mail.iter().any(|queued| queued.letter == letter)
}

fn waits(mail: &[Queued], letter: LetterId) -> bool {
    mail.iter().any(|queued| queued.letter == letter && queued.queue != Queue::ASIDE)
}

/// Returns the status in the record that a job has after the write.
fn status(model: &Model, write: &Write, letter: LetterId) -> Option<JobStatus> {
    Some(write.records.get(&model.ledger().letters[&letter].id?)?.status())
}

/// Returns true if the job is still there after the write, and is not cancelled.
fn escapes_cancellation(write: &Write, letter: LetterId) -> bool {
    write.mail.iter().any(|it| it.letter == letter && it.queue != Queue::ASIDE && !it.is_cancelled)
}

/// Returns true if the write sets a letter aside, sends its `on_error`, or records that it has refused or failed.
fn gives_up(model: &Model, write: &Write, id: LetterId) -> bool {
    if let Some(status) = status(model, write, id) {
        return matches!(status, JobStatus::Refused | JobStatus::Failed);
    }
    let mut later = model.ledger().letters.range(id..);
    let mut instead = || later.find(|(_, other)| other.author == Author::InsteadOf(id)).map(|(id, _)| *id);
    !waits(&write.mail, id) && has(&write.mail, instead().unwrap_or(id))
}

pub(super) fn is_own(model: &Model, queued: &Queued) -> bool {
    let author = model.ledger().letters[&queued.letter].author;
    matches!(author, Author::Turn(turn) if model.turn(turn).actor == queued.actor)
}

fn has_offered(model: &Model, turn: TurnId, kind: OfferKind) -> bool {
    model.offers_of_turn(turn).any(|offer| offer.kind == kind && offer.verdict != Verdict::Denied)
}

/// Returns true if the write may be a deletion, whose turn leaves no entries.
pub(super) fn may_delete(model: &Model, write: &Write) -> bool {
    write.after.state.is_none() && model.deletions(write.actor).next().is_some()
}

/// Returns true if the turn deletes its actor, or is the last hook of an object whose deletion was in doubt.
fn deletes_or_follows_deletion(model: &Model, id: TurnId) -> bool {
    let turn = model.turn(id);
    let is_last_hook = matches!(turn.cause, Cause::Deactivation(_));
    model
        .deletions(turn.actor)
        .any(|offer| offer.turn == id || is_last_hook && model.turn(offer.turn).object == turn.object)
}

pub(super) fn cancels_jobs(model: &Model, write: &Write) -> bool {
    let cancels = |effect: &Effect| *effect == Effect::CancelsJobs;
    let is_in = |turn| model.turn(turn).changes.iter().any(|change| cancels(&model.change(*change).effect));
    new_effects(model, write).any(cancels)
        || write.after.state.is_none() && model.deletions(write.actor).any(|offer| is_in(offer.turn))
}

pub(super) fn sent_with_their_turn(model: &Model, event: &Event) -> Option<String> {
    let ledger = model.ledger();
    if let Event::Enqueued { letter, result } = event {
        let is_queued = ledger.letters[letter].was_queued();
        return result
            .as_ref()
            .map_or_else(|error| is_queued && is_certain(error), |()| !is_queued)
            .then(|| format!("stored: {is_queued}"));
    }
    if let Some((offer, Verdict::Confirmed)) = model.verdict(event) {
        let turn = model.turn(offer.turn);
        let mut own = ledger
            .letters
            .range(offer.turn..offer.id)
            .filter(|(_, it)| it.author == Author::Turn(offer.turn));
        return own
            .find(|(_, it)| it.to != turn.actor && !it.was_queued())
            .map(|(id, _)| format!("letter {id} is missing"));
    }
    let Event::Written(write) = event else { return None };
    let sends = |letter| new_effects(model, write).any(|effect| *effect == Effect::Sends { letter });
    for (index, Queued { letter: id, actor, .. }) in write.mail.iter().enumerate() {
        let letter = &ledger.letters[id];
        let is_wanted = || {
            match letter.author {
            Author::Outside => !letter.is_denied,
            Author::Turn(turn) => {
                sends(*id) || write.after.state.is_none() && deletes_or_follows_deletion(model, turn)
            }
            Author::InsteadOf(first) => has(&ledger.mail, first) && !has(&write.mail, first),
            // Other rules ask whether it is the right one.
            Author::Ending(job) => model.journals().new_records(write).any(|it| Some(it.job()) == ledger.letters[&job].id),
            Author::Parent(job) => model.journals().added(write).any(|(of, entry)| {
                let is_child = || matches!(model.journals().step_of(job, &entry.path).plan.kind, Kind::Child(child) if child.letter == *id);
                Some(of) == ledger.letters[&job].id && entry.is_beginning() && is_child()
            }),
        }
        };
        let is_right = has(&ledger.mail, *id) || !letter.was_queued() && is_wanted();
        if !is_right || has(&write.mail[..index], *id) || *actor != letter.to {
            return Some(format!("letter {id} is there twice, again, or without its cause"));
        }
    }
    new_effects(model, write).find_map(|effect| {
        let Effect::Sends { letter } = effect else { return None };
        let may_be_cancelled = ledger.letters[letter].to == write.actor && cancels_jobs(model, write);
        (!has(&write.mail, *letter) && !may_be_cancelled).then(|| format!("letter {letter} is missing"))
    })
}

pub(super) fn take_effect_once(model: &Model, event: &Event) -> Option<String> {
    let Event::Written(write) = event else { return None };
    let ledger = model.ledger();
    let ended_by = |effect: &Effect| match *effect {
        Effect::Handles { letter } | Effect::JobTurn { letter, is_last: true, .. } => Some(letter),
        _ => None,
    };
    let ended: Vec<_> = new_effects(model, write).filter_map(ended_by).collect();
    if let Some(letter) =
        ended.iter().find(|letter| !waits(&ledger.mail, **letter) || has(&write.mail, **letter))
    {
        return Some(format!("letter {letter} takes effect without leaving its queue"));
    }
    let lost = ledger.waiting().filter(|queued| !waits(&write.mail, queued.letter)).find(|queued| {
        let (id, letter) = (queued.letter, &ledger.letters[&queued.letter]);
        // Another rule asks for the reason of a cancellation.
        if gives_up(model, write, id) || status(model, write, id) == Some(JobStatus::Cancelled) {
            return false;
        }
        let leaves_no_entry = |turn: &TurnId| {
            let is_quiet =
                model.turn(*turn).changes.is_empty() && has_offered(model, *turn, OfferKind::Success);
            is_quiet || write.after.state.is_none() && has_offered(model, *turn, OfferKind::Deletion)
        };
        let mut runs = model.runs().of(Work::Job(id));
        let has_returned = runs.clone().any(|run| run.ending == Some(Ending::Returned));
        let is_done = ended.contains(&id) || letter.turns.iter().any(leaves_no_entry) || has_returned;
        // dev/ENGINE.md: "A turn that deletes the actor is the last one, too."
        let is_dropped = may_delete(model, write) && (is_own(model, queued) || runs.next().is_some())
            || letter.is_job && cancels_jobs(model, write)
            || queued.is_dismissed;
        queued.actor != write.actor || !(is_done || is_dropped) || has(&write.mail, id)
    })?;
    Some(format!("{lost:?} is gone"))
}

pub(super) fn given_up_for_a_reason(model: &Model, event: &Event) -> Option<String> {
    let Event::Written(write) = event else { return None };
    let (ledger, stored) = (model.ledger(), &model.actor(write.actor).stored);
    let has_seen_all =
        |turn: &TurnId| stored.state.as_ref().is_none_or(|state| model.turn(*turn).began_with.extends(state));
    // docs/actors/messages.md: "Silos that do not see each other take each other's runs for crashed".
    let may_have_crashed = model.has_strangers() || model.crashed_silos() >= CRASHES;
    let wronged = ledger.waiting().filter(|queued| gives_up(model, write, queued.letter)).find(|queued| {
        let (id, letter) = (queued.letter, &ledger.letters[&queued.letter]);
        let is_refused = letter.turns.iter().any(|turn| ledger.refusals.contains(turn) && has_seen_all(turn))
            || model.runs().count(Work::Job(id), &[Ending::Refused]) > 0;
        let work = if letter.is_job { Work::Job(id) } else { Work::Message(id) };
        let failures = model.runs().count(work, &[Ending::Failed, Ending::Interrupted]);
        !is_refused && model.attempts().is_none_or(|attempts| failures < attempts) && !may_have_crashed
    })?;
    Some(format!("{wronged:?} is given up"))
}

pub(super) fn cancelled_jobs_are_gone(model: &Model, event: &Event) -> Option<String> {
    let Event::Written(write) = event else { return None };
    let is_new = |change: &&usize| !model.actor(write.actor).ever_stored.contains(change);
    let changes = write.after.entries().iter().filter(is_new).map(|change| model.change(*change));
    // A job that is stored while the call is under way may count as sent after it.
    let made = changes.filter(|change| change.effect == Effect::CancelsJobs).filter_map(|change| {
        let turn = model.turn(change.turn);
        match turn.cause {
            Cause::Call(call) if !model.call(call).is_for_turn => Some(call),
            Cause::Keyed => turn.changes.iter().find_map(|id| match model.change(*id).effect {
                Effect::Keyed { key } => Some(key),
                _ => None,
            }),
            _ => None,
        }
    });
    let made = made.max()?;
    let kept = model.ledger().waiting().find(|queued| {
        let letter = &model.ledger().letters[&queued.letter];
        queued.actor == write.actor
            && letter.is_job
            && letter.queued < Some(made)
            && escapes_cancellation(write, queued.letter)
    })?;
    Some(format!("{kept:?} is still there"))
}

pub(super) fn own_letters_end_with_the_actor(model: &Model, event: &Event) -> Option<String> {
    let Event::Written(write) = event else { return None };
    if write.after.state.is_some() || model.actor(write.actor).stored.state.is_none() {
        return None;
    }
    let mut own = model.ledger().mail.iter().filter(|it| it.actor == write.actor && is_own(model, it));
    let stays = |letter| write.mail.iter().any(|it| it.letter == letter && !it.is_dismissed);
    own.find(|queued| stays(queued.letter)).map(|kept| format!("{kept:?} is still there"))
}

pub(super) fn keep_their_order(model: &Model, event: &Event) -> Option<String> {
    let Event::Written(write) = event else { return None };
    let is_ordered = |queued: &Queued| queued.queue.sender().is_some();
    if let Some(pair) = write
        .mail
        .windows(2)
        .find(|two| is_ordered(&two[0]) && two[0].shares_queue_with(&two[1]) && two[0].letter > two[1].letter)
    {
        return Some(format!("{pair:?}"));
    }
    // `cancel_jobs()` takes jobs from any place.
    let is_cancelled = |queued: &Queued| {
        model.ledger().letters[&queued.letter].is_job
            && !escapes_cancellation(write, queued.letter)
            && cancels_jobs(model, write)
    };
    let is_undo = |queued: &Queued| queued.queue.name().starts_with("undos-");
    let stays =
        |old: &Queued| write.mail.iter().any(|new| new.letter == old.letter && new.queue == old.queue);
    let before: Vec<_> = model
        .ledger()
        .mail
        .iter()
        .filter(|it| (is_ordered(it) || is_undo(it)) && !is_cancelled(it))
        .collect();
    let overtaken =
        before.windows(2).find(|two| two[0].shares_queue_with(two[1]) && stays(two[0]) && !stays(two[1]))?;
    Some(format!("{overtaken:?}"))
}

pub(super) fn run_in_their_order(model: &Model, event: &Event) -> Option<String> {
    let Event::Began { cause: Cause::Message(letter), .. } = event else { return None };
    let ledger = model.ledger();
    let own = ledger.waiting().find(|queued| queued.letter == *letter)?;
    let mut ahead = ledger.waiting().take_while(|queued| queued.letter != *letter);
    let untried =
        ahead.find(|other| other.shares_queue_with(own) && ledger.letters[&other.letter].turns.is_empty())?;
    Some(format!("{untried:?} is ahead of it"))
}

pub(super) fn only_the_holder_of_a_job_stores(model: &Model, event: &Event) -> Option<String> {
    let Event::Written(write) = event else { return None };
    let mut jobs = model.ledger().mail.iter().filter(|it| it.actor == write.actor && it.queue == Queue::JOBS);
    let first = jobs.clone().next().map(|first| first.letter);
    let is_new = |change: &&usize| !model.actor(write.actor).ever_stored.contains(change);
    let mut changes = write.after.entries().iter().filter(is_new);
    // A job that is stored between the turn and its commit counts as sent after it.
    if let Some(change) = changes.rfind(|change| model.change(**change).effect == Effect::CancelsJobs)
        && let Some(kept) = jobs.find(|job| {
            model.ledger().letters[&job.letter].listed < Some(*change)
                && escapes_cancellation(write, job.letter)
        })
    {
        return Some(format!("{kept:?} is not cancelled"));
    }
    new_effects(model, write).find_map(|effect| {
        let &Effect::JobTurn { letter, run, attempt, .. } = effect else { return None };
        let is_overtaken = model.actor(write.actor).ever_stored.iter().any(|change| {
            matches!(model.change(*change).effect, Effect::JobTurn { letter: of, run: other, attempt: later, .. } if of == letter && other != run && later > attempt)
        });
        let is_dismissed = model.ledger().waiting().any(|it| it.letter == letter && it.is_dismissed && !it.has_undos);
        (first != Some(letter) || is_overtaken || is_dismissed).then(|| format!("run {run} does not hold job {letter}"))
    })
}

pub(super) fn all_are_handled(model: &Model, event: &Event) -> Option<String> {
    let Event::Calm = event else { return None };
    model.ledger().waiting().next().map(|waiting| format!("{waiting:?} still waits"))
}

pub(super) fn keys_take_effect_once(model: &Model, event: &Event) -> Option<String> {
    let stored_turn = |key| {
        let mut stored =
            model.actors().iter().flat_map(|actor| &actor.ever_stored).map(|change| model.change(*change));
        stored.find(|change| change.effect == Effect::Keyed { key }).map(|change| change.turn)
    };
    match event {
        Event::Written(write) => new_effects(model, write).find_map(|effect| {
            let Effect::Keyed { key: id } = *effect else { return None };
            let key = &model.ledger().keys[&id];
            (stored_turn(id).is_some() || key.answer.is_some() || key.is_denied)
                .then(|| format!("key {id} was decided before"))
        }),
        Event::Answered { key, result: Ok(turn), .. } => {
            let other = model.ledger().keys[key]
                .answer
                .into_iter()
                .chain(stored_turn(*key))
                .find(|other| other != turn)?;
            Some(format!("turn {other} has decided this key"))
        }
        Event::Answered { key, result: Err(error), .. }
            if model.ledger().keys[key].is_made && is_certain(error) =>
        {
            stored_turn(*key).map(|turn| format!("turn {turn} is stored"))
        }
        _ => None,
    }
}

pub(super) fn keyed_calls_outlast_faults(model: &Model, event: &Event) -> Option<String> {
    let Event::Answered { result: Err(error), is_patient: true, .. } = event else { return None };
    // docs/actors/messages.md: "Failures are not remembered", and "`save()` is an error in it".
    let is_its_own = error.kind() == ErrorKind::HandlerFailed || error.message().starts_with("save()");
    let has_undos = |actor| model.may_refuse_deletion(actor, Duration::ZERO);
    let is_its_own = is_its_own
        || error.message().starts_with("delete() is refused") && (0..model.actors().len()).any(has_undos);
    // Of silos that do not see each other, "their calls with keys can fail".
    (!is_its_own && !model.has_strangers()).then(|| "it has failed".into())
}
