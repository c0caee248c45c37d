//! Watches the running assignments of a type: lets their actors enforce timeouts, and breaks deadlocks.
//!
//! A request that comes back to its own actor is detected by its call chain. Two turns that call each other's actors share no
//! chain, so each actor asks the other whether its call is queued there.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use quark_core::Text;
use quark_core::host::Turn;

use crate::engine::actors::directory::{ActorOf, Directory, Runner, Slot, Watch};
use crate::rules::actors::{Entry, cycle};

/// The deadlock probe: asks an actor whether a request from a given turn is in its mailbox.
pub(crate) const WAITS: &str = "quark.waits";
/// The interval between checks.
pub(crate) const CHECK_INTERVAL: Duration = Duration::from_millis(50);
/// Long assignments for which nobody waits are looked at in one of this many checks.
const SELDOM: u32 = 20;
/// The turn duration after which deadlock detection starts.
const DEADLOCK_CHECK_AFTER: Duration = Duration::from_millis(100);
/// Turns longer than this are reported in the silo's health, if a request or a handover waits for them.
const SLOW_TURN: Duration = Duration::from_secs(30);

/// Returns the actor with the longest queue, and that queue's length.
pub(crate) fn longest_queue<R: Runner>(directory: &Directory<R>) -> Option<(Text, usize)> {
    let waiting = directory
        .watched()
        .often()
        .into_iter()
        .map(|slot| (slot.id().clone(), slot.read(ActorOf::<R>::waiting)));
    waiting.filter(|(_, waiting)| *waiting > 0).max_by_key(|(_, waiting)| *waiting)
}

/// Inspects the actors that are in an assignment, for the `round`th time. Returns a problem for the silo's health, if there is one.
pub(crate) fn check<R: Runner>(directory: &Directory<R>, round: u64) -> Option<String> {
    let listed = directory.watched().take(round.is_multiple_of(SELDOM.into()));
    // An assignment that its host has not begun is a victim, not a cause.
    let slow = listed.filter_map(|(list, slot)| Some((inspect(&slot, list)?, slot)));
    let (has_begun, slot) = slow.max_by_key(|(has_begun, _)| *has_begun)?;
    let (name, id) = (slot.context().name(), slot.id());
    Some(match has_begun {
        true => format!("{name}/{id} keeps others waiting with a turn of over 30 s"),
        false => {
            format!("actors of {name} have waited for over 30 s for a thread, their event loop or the store")
        }
    })
}

/// Checks an assignment for timeout and deadlock. For a slow one that a request or handover waits for, returns whether its host has
/// begun it.
fn inspect<R: Runner>(slot: &Arc<Slot<R>>, list: Watch) -> Option<bool> {
    let (mut slow, mut suspects) = (None, Vec::new());
    slot.watch(list, |actor, cx| {
        let Some(assignment) = actor.inspect(cx, slot.begun()) else { return Watch::Off };
        if !assignment.is_awaited {
            return if assignment.slack > 2 * SELDOM * CHECK_INTERVAL { Watch::Seldom } else { Watch::Often };
        }
        slow = (assignment.took >= SLOW_TURN).then(|| slot.begun() == assignment.number);
        if assignment.took >= DEADLOCK_CHECK_AFTER
            && (assignment.took.as_millis() / CHECK_INTERVAL.as_millis()).is_power_of_two()
        {
            let chains = actor.queue().map(Entry::chain).filter(|chain| !chain.is_empty());
            suspects = chains.map(|chain| (slot.turn(assignment.number), Text::from(chain))).collect();
        }
        Watch::Often
    });
    for (running, chain) in suspects {
        tokio::spawn(break_deadlock(slot.clone(), running, chain));
    }
    slow
}

/// Refuses the entries with this chain that wait behind `running`, if that turn itself waits for one of the chain's actors.
async fn break_deadlock<R: Runner>(slot: Arc<Slot<R>>, running: Turn, chain: Text) {
    let Some(caller) = slot.context().caller() else { return };
    for turn in Turn::parse_chain(&chain).rev() {
        // Of two turns in a cycle, only the one with the higher number has its call refused.
        if turn.number < running.number {
            continue;
        }
        let actor = (turn.actor_type.clone(), turn.actor_id.clone());
        let probe = caller.call(actor, WAITS, running.to_string()).timeout(Duration::from_secs(1));
        if matches!(probe.await.as_deref(), Ok(b"yes")) {
            let refused = slot.tell(|actor, _| match actor.is_with_host(running.number) {
                true => actor.withdraw(|entry| entry.chain() == &*chain),
                false => Vec::new(),
            });
            return slot.refuse(refused, &cycle([&turn, &running, &turn]));
        }
    }
}

/// Answers [`WAITS`]: `yes` if an entry from the turn in `payload` is in this actor's mailbox.
pub(crate) fn answer<R: Runner>(slot: Option<&Slot<R>>, payload: &Bytes) -> &'static str {
    let line = String::from_utf8_lossy(payload);
    let waits = |entry: &Entry<_>| {
        // A request stays queued after its caller has given up, but no longer counts.
        let is_abandoned = matches!(entry, Entry::Request(request, _) if request.is_abandoned());
        !entry.chain().is_empty() && entry.chain().contains(&*line) && !is_abandoned
    };
    if slot.is_some_and(|slot| slot.read(|actor| actor.queue().any(waits))) { "yes" } else { "" }
}
