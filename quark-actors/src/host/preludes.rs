//! What Quark finds out from the store before a host gets an assignment: whether a key has its answer, and whether a reminder is still due.

use std::sync::Arc;

use bytes::Bytes;
use quark_core::{Delivered, Error, ErrorKind, Result, host};
use tokio::sync::oneshot;

use super::assignment::{Host, HostAssignment};
use super::keyed_turn;
use super::runner::{AssignmentOf, HostSlot};
use crate::engine::actors::directory::Begun;
use crate::engine::reminders::declared_crons;
use crate::engine::reminders::run::{DueWork, ReminderRun};
use crate::persist::StoreLink;
use crate::persist::turn_changes::TurnChanges;
use crate::rules::actors::{Duty, Entry, Failure, Success};
use crate::rules::runs::Purpose;
use crate::rules::runs::keys::KeyedAttempt;
use crate::values::refusal::respond;

/// Checks that the actor has not given up an assignment while it waited for the store. Its object would be outdated.
fn check_in_time<H: Host>(slot: &HostSlot<H>, number: u64) -> Result<()> {
    if slot.read(|actor| actor.is_with_host(number)) {
        return Ok(());
    }
    let message = "the store has answered too late for the turn to begin";
    Err(Error::new(ErrorKind::StorageUnavailable, message).with_delivered(Delivered::No))
}

/// Returns the turn of a call with a key if that is known to be free. Otherwise it asks the store.
pub(super) fn keyed_call<H: Host>(
    slot: &HostSlot<H>,
    assignment: AssignmentOf<H>,
) -> Begun<HostAssignment<H>> {
    let Duty::Turn(request, Purpose::Keyed(keyed)) = &assignment.duty else { return Begun::Skipped };
    let now = slot.context().link().ok().and_then(StoreLink::known_time);
    match now.map(|now| KeyedAttempt::of(request, keyed.0.clone(), slot.context(), now)) {
        Some(attempt) if slot.runner().key_reader().is_free(slot.id(), &attempt) => {
            Begun::Assignment(HostAssignment::of_keyed_call(slot.clone(), assignment, attempt))
        }
        _ => {
            slot.context().spawn(look_up_key(slot.clone(), assignment));
            Begun::Elsewhere
        }
    }
}

/// Gives the turn of a call with a key its remembered answer, or else runs it.
async fn look_up_key<H: Host>(slot: HostSlot<H>, mut assignment: AssignmentOf<H>) {
    let (Duty::Turn(request, Purpose::Keyed(keyed)), number) = (&mut assignment.duty, assignment.number)
    else {
        return;
    };
    let looked_up = async {
        let link = slot.context().link()?;
        let attempt = KeyedAttempt::of(request, keyed.0.clone(), slot.context(), link.now().await?);
        let stored = slot.runner().key_reader().load(&slot, link, number, &attempt).await?;
        check_in_time(&slot, number)?;
        Result::<_>::Ok((attempt.recall(stored)?, attempt))
    };
    match (looked_up.await, assignment) {
        (Ok((None, attempt)), assignment) => HostAssignment::of_keyed_call(slot, assignment, attempt).run(),
        (Ok((Some((answer, rows)), attempt)), AssignmentOf::<H> { duty: Duty::Turn(request, _), .. }) => {
            let answer = keyed_turn::answer(attempt, slot.context(), request, answer);
            slot.tell(|actor, cx| actor.done_without_state(cx, number, false, rows, answer));
        }
        (Err(error), AssignmentOf::<H> { duty: Duty::Turn(request, _), .. }) => {
            request.refuse(error);
            slot.tell(|actor, cx| actor.skip(cx, number));
        }
        _ => {}
    }
}

/// Turns the notice of a reminder into the call of its method, and runs that, if the reminder is still due.
pub(super) async fn reminder<H: Host>(slot: HostSlot<H>, mut assignment: AssignmentOf<H>) {
    let (Duty::Turn(request, _), number) = (&mut assignment.duty, assignment.number) else { return };
    let amend = |reminder| {
        let (sender, receiver) = oneshot::channel();
        slot.tell(|actor, cx| {
            actor.amend(cx, number, reminder, Box::new(|amended| drop(sender.send(amended))));
        });
        async { receiver.await.unwrap_or(Ok(false)) }
    };
    let (notice, key_watch) = (request.payload().clone(), host::key_watch(request));
    let begun = ReminderRun::begin(slot.context(), slot.key(), notice, key_watch, amend).await;
    match begun.and_then(|begun| check_in_time(&slot, number).map(|()| begun)) {
        Ok(Some((running, DueWork::Call(run)))) => {
            slot.runner().reports().metrics().reminded(run.late());
            let (method, arguments, encoding) = running.call();
            host::redirect(request, method, arguments, encoding);
            slot.tell(|actor, _| actor.call_reminder(number, running));
            HostAssignment::of_reminder(slot, assignment, *run).run();
        }
        Ok(Some((running, DueWork::Store(changes)))) => {
            slot.tell(|actor, _| actor.call_reminder(number, running));
            store_without_host(&slot, assignment, changes);
        }
        ended => {
            match ended {
                Err(error) => host::refuse_in_place(request, error),
                Ok(_) => drop(request.reply(Bytes::new())),
            }
            slot.tell(|actor, cx| actor.skip(cx, number));
        }
    }
}

/// Stores the cron reminders that the type declares.
pub(super) async fn declaration<H: Host>(slot: HostSlot<H>, mut assignment: AssignmentOf<H>) {
    let (Duty::Turn(request, _), number) = (&mut assignment.duty, assignment.number) else { return };
    match declared_crons::changes(slot.context(), request.payload()) {
        Ok(changes) => store_without_host(&slot, assignment, changes),
        Err(error) => {
            host::refuse_in_place(request, error);
            slot.tell(|actor, cx| actor.skip(cx, number));
        }
    }
}

/// Ends a turn that runs no method.
fn store_without_host<H: Host>(slot: &HostSlot<H>, assignment: AssignmentOf<H>, changes: TurnChanges) {
    let Duty::Turn(request, _) = assignment.duty else { return };
    let answer = Box::new(move |stored: Result<bool>| respond(request, stored.map(|_| Bytes::new())));
    slot.tell(|actor, cx| {
        actor.done(cx, assignment.number, Success { state: None, changes }, answer);
        if slot.context().is_task() {
            actor.retire();
        }
    });
}

/// Returns true if an actor without a state would start for a request that may have nothing to run. Its start could undo a deletion.
pub(super) fn may_be_needless<H: Host>(slot: &HostSlot<H>, start: &AssignmentOf<H>) -> bool {
    let may_be_void = |purpose: &Purpose| match purpose {
        Purpose::Keyed(keyed) => !keyed.0.is_made() || keyed.0.is_in_doubt(),
        other => matches!(other, Purpose::Reminder),
    };
    start.state.is_none()
        && slot.read(|actor| actor.first_waiting().and_then(Entry::purpose).is_some_and(may_be_void))
}

/// Answers such requests, and starts the actor if any other is left.
pub(super) async fn start<H: Host>(slot: HostSlot<H>, assignment: AssignmentOf<H>) {
    let number = assignment.number;
    while check_in_time(&slot, number).is_ok() && may_be_needless(&slot, &assignment) {
        match answer_first(&slot, number).await {
            Ok(true) => {}
            Ok(false) => break,
            Err(error) => {
                return drop(slot.tell(|actor, cx| actor.failed(cx, number, Failure::new(error, false))));
            }
        }
    }
    if slot.read(|actor| actor.waiting() > 0 && actor.is_with_host(number)) {
        return HostAssignment::new(slot, assignment).run();
    }
    slot.runner().key_reader().forget(slot.id());
    slot.tell(|actor, cx| actor.skip_start(cx, number));
}

/// Returns false if the first request has to run.
async fn answer_first<H: Host>(slot: &HostSlot<H>, number: u64) -> Result<bool> {
    let link = slot.context().link()?;
    let now = link.now().await?;
    let first = slot.read(|actor| match actor.first_waiting()? {
        Entry::Request(request, Purpose::Keyed(keyed)) => {
            Some((keyed.clone(), KeyedAttempt::of(request, keyed.0.clone(), slot.context(), now)))
        }
        _ => None,
    });
    let take = |is_it: &dyn Fn(&Purpose) -> bool| {
        let taken = slot.tell(|actor, _| actor.withdraw(|entry| entry.purpose().is_some_and(is_it)));
        taken
            .into_iter()
            .filter_map(|entry| if let Entry::Request(request, _) = entry { Some(request) } else { None })
    };
    let Some((keyed, attempt)) = first else {
        // Only an actor with a state has reminders.
        take(&|purpose| matches!(purpose, Purpose::Reminder))
            .for_each(|mut notice| drop(notice.reply(Bytes::new())));
        return Ok(true);
    };
    let stored = slot.runner().key_reader().peek(slot, link, number, &attempt).await?;
    let Some(recalled) = attempt.recall(stored).transpose() else { return Ok(false) };
    let Some(request) =
        take(&|purpose| matches!(purpose, Purpose::Keyed(other) if Arc::ptr_eq(other, &keyed))).next()
    else {
        return Ok(true);
    };
    match recalled {
        Ok((answer, rows)) => keyed_turn::answer(attempt, slot.context(), request, answer)(
            link.commit_rows(slot.key(), rows).await,
        ),
        Err(error) => request.refuse(error),
    }
    Ok(true)
}
