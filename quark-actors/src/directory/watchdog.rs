//! Watches the running steps of a type: lets their actors enforce timeouts, and breaks deadlocks.
//!
//! A request that comes back to its own actor is detected by its call chain. Two turns that call each other's actors share no
//! chain, so each actor asks the other whether its call is queued there.

use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use bytes::Bytes;
use quark_core::Text;
use quark_core::host::Turn;

use super::job::Host;
use super::slot::{ActorOf, Slot};
use crate::actor::{Entry, cycle};

/// The deadlock probe: asks an actor whether a request from a given turn is in its mailbox.
pub(super) const WAITS: &str = "quark.waits";
/// The interval between checks.
pub(super) const CHECK_INTERVAL: Duration = Duration::from_millis(50);
/// Long steps for which nobody waits are looked at in one of this many checks.
const SELDOM: u32 = 20;
/// The turn duration after which deadlock detection starts.
const DEADLOCK_CHECK_AFTER: Duration = Duration::from_millis(100);
/// Turns longer than this are reported in the silo's health, if a request or a handover waits for them.
const SLOW_TURN: Duration = Duration::from_secs(30);

/// The list that an actor is on. It stays there until the next check, so a busy actor is listed once for many turns.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Watch {
    Off,
    Often,
    Seldom,
}

pub(super) struct Watchdog<H: Host>(Mutex<Lists<H>>);

struct Lists<H: Host> {
    often: Vec<Arc<Slot<H>>>,
    seldom: Vec<Arc<Slot<H>>>,
    checks: u32,
}

impl<H: Host> Watchdog<H> {
    pub(super) fn new() -> Self {
        Self(Mutex::new(Lists { often: Vec::new(), seldom: Vec::new(), checks: 0 }))
    }

    fn lock(&self) -> MutexGuard<'_, Lists<H>> {
        self.0.lock().expect("no panic while locked")
    }

    pub(super) fn add(&self, list: Watch, slot: &Arc<Slot<H>>) {
        match list {
            Watch::Off => {}
            Watch::Often => self.lock().often.push(slot.clone()),
            Watch::Seldom => self.lock().seldom.push(slot.clone()),
        }
    }

    /// Returns true if no step has run since the last check.
    pub(super) fn is_empty(&self) -> bool {
        let lists = self.lock();
        lists.often.is_empty() && lists.seldom.is_empty()
    }

    pub(super) fn clear(&self) {
        let mut lists = self.lock();
        let taken = (std::mem::take(&mut lists.often), std::mem::take(&mut lists.seldom));
        drop(lists);
        drop(taken);
    }

    /// Returns the actor with the longest queue, and that queue's length.
    pub(super) fn longest_queue(&self) -> Option<(Text, usize)> {
        let all = self.lock().often.clone();
        let waiting = all.into_iter().map(|slot| (slot.id().clone(), slot.read(ActorOf::<H>::waiting)));
        waiting.filter(|(_, waiting)| *waiting > 0).max_by_key(|(_, waiting)| *waiting)
    }

    /// Inspects the listed actors. Returns a problem for the silo's health, if there is one.
    pub(super) fn check(&self) -> Option<String> {
        let mut lists = self.lock();
        lists.checks += 1;
        let often = std::mem::take(&mut lists.often);
        let mut seldom =
            if lists.checks.is_multiple_of(SELDOM) { std::mem::take(&mut lists.seldom) } else { Vec::new() };
        drop(lists);
        // An actor that has left this list and come back is on it twice.
        let mut seen = std::collections::HashSet::new();
        seldom.retain(|slot| seen.insert(Arc::as_ptr(slot)));
        let listed = seldom.into_iter().map(|slot| (Watch::Seldom, slot));
        let listed = listed.chain(often.into_iter().map(|slot| (Watch::Often, slot)));
        // A step that its host has not begun is a victim, not a cause.
        let slow = listed.filter_map(|(list, slot)| Some((inspect(&slot, list)?, slot)));
        let (has_begun, slot) = slow.max_by_key(|(has_begun, _)| *has_begun)?;
        let (name, id) = (slot.directory().name(), slot.id());
        Some(match has_begun {
            true => format!("{name}/{id} keeps others waiting with a turn of over 30 s"),
            false => format!(
                "actors of {name} have waited for over 30 s for a thread, their event loop or the store"
            ),
        })
    }
}

/// Checks a step for timeout and deadlock. For a slow one that a request or handover waits for, returns whether its host has
/// begun it.
fn inspect<H: Host>(slot: &Arc<Slot<H>>, list: Watch) -> Option<bool> {
    let (mut slow, mut suspects) = (None, Vec::new());
    slot.watch(list, |actor, cx| {
        let Some(step) = actor.inspect(cx, slot.begun()) else { return Watch::Off };
        if !step.is_awaited {
            return if step.slack > 2 * SELDOM * CHECK_INTERVAL { Watch::Seldom } else { Watch::Often };
        }
        slow = (step.took >= SLOW_TURN).then(|| slot.begun() == step.number);
        if step.took >= DEADLOCK_CHECK_AFTER
            && (step.took.as_millis() / CHECK_INTERVAL.as_millis()).is_power_of_two()
        {
            let chains = actor.queue().map(Entry::chain).filter(|chain| !chain.is_empty());
            suspects = chains.map(|chain| (slot.turn(step.number), Text::from(chain))).collect();
        }
        Watch::Often
    });
    for (running, chain) in suspects {
        tokio::spawn(break_deadlock(slot.clone(), running, chain));
    }
    slow
}

/// Refuses the entries with this chain that wait behind `running`, if that turn itself waits for one of the chain's actors.
async fn break_deadlock<H: Host>(slot: Arc<Slot<H>>, running: Turn, chain: Text) {
    let Some(caller) = slot.directory().caller() else { return };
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
pub(super) fn answer<H: Host>(slot: Option<&Slot<H>>, payload: &Bytes) -> &'static str {
    let line = String::from_utf8_lossy(payload);
    let waits = |entry: &Entry<_>| {
        // A request stays queued after its caller has given up, but no longer counts.
        let is_abandoned = matches!(entry, Entry::Request(request) if request.is_abandoned());
        !entry.chain().is_empty() && entry.chain().contains(&*line) && !is_abandoned
    };
    if slot.is_some_and(|slot| slot.read(|actor| actor.queue().any(waits))) { "yes" } else { "" }
}
