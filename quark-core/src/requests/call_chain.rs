//! The chain of turns: the actors that wait for a reply while a request is handled, used to detect deadlocks. An
//! envelope carries it as text, a line for each turn.

use std::fmt::{self, Write as _};
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::sync::{Arc, OnceLock};

use crate::requests::recorder::Recorder;
use crate::types::envelope::Text;
use crate::types::error::Error;

/// Maximum number of turns in a chain. Longer cycles are not detected.
const MAX_TURNS: usize = 32;
/// The line of a chain which says that a task waits for the reply, and keeps its slot meanwhile.
pub(crate) const TASK: &str = "task";
/// The line of a chain which says that the request descends from a failure handler. Unlike the others, one-way requests have it too.
pub(crate) const AFTER_FAILURE: &str = "after failure";

/// A turn of an actor: one request that it handles while others wait.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Turn {
    /// The actor's type.
    pub actor_type: Text,
    /// The actor's id.
    pub actor_id: Text,
    /// Distinguishes the turns of one actor, even after it has moved.
    pub number: u64,
}

/// Writes the turn as one line of a chain. Tabs are safe separators, because names have no control characters.
impl fmt::Display for Turn {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "{}\t{}\t{:x}", self.actor_type, self.actor_id, self.number)
    }
}

impl Turn {
    /// Parses a chain, outermost turn first. Skips invalid lines.
    pub fn parse_chain(chain: &str) -> impl DoubleEndedIterator<Item = Self> {
        chain.lines().filter_map(|line| {
            let mut parts = line.split('\t');
            let (actor_type, actor_id, number) = (parts.next()?, parts.next()?, parts.next()?);
            let number = u64::from_str_radix(number, 16).ok()?;
            Some(Self { actor_type: actor_type.into(), actor_id: actor_id.into(), number })
        })
    }

    /// Appends the turn to a chain, which loses its outermost turn if it is full.
    pub(crate) fn append_to(&self, chain: &mut Text) {
        if chain.lines().count() >= MAX_TURNS {
            let rest = chain.split_once('\n').map_or("", |(_, rest)| rest);
            *chain = rest.into();
        }
        let _ = write!(chain, "{self}");
    }
}

/// One run of an actor's method. Shared with the contexts captured from its request, which may outlive it.
#[derive(Debug)]
pub(crate) struct MethodRun {
    /// The number of its turn; 0 for an interleaved method.
    turn: u64,
    has_ended: AtomicBool,
    /// Its calls with a key that the program has given.
    keyed_calls: AtomicU32,
    /// It has given such a key to the store itself, which is no call.
    has_stored_key: AtomicBool,
    /// It is a task, and occupies a slot of its worker.
    is_task: AtomicBool,
    cancellation: OnceLock<Error>,
    /// Only a job has one.
    recorder: OnceLock<Box<dyn Recorder>>,
    gate: OnceLock<CallGate>,
}

/// Returns the error with which a single call is to fail.
struct CallGate(Box<dyn Fn() -> Option<Error> + Send + Sync>);

impl fmt::Debug for CallGate {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("CallGate")
    }
}

impl MethodRun {
    pub(crate) fn new(turn: u64) -> Arc<Self> {
        let (has_ended, keyed_calls, has_stored_key, is_task, cancellation, recorder, gate) =
            Default::default();
        Arc::new(Self { turn, has_ended, keyed_calls, has_stored_key, is_task, cancellation, recorder, gate })
    }

    pub(crate) fn mark_as_task(&self) {
        self.is_task.store(true, Ordering::Relaxed);
    }

    pub(crate) fn is_running_task(&self) -> bool {
        self.is_task.load(Ordering::Relaxed) && !self.has_ended()
    }

    pub(crate) fn set_recorder(&self, recorder: Box<dyn Recorder>) {
        let _ = self.recorder.set(recorder);
    }

    pub(crate) fn recorder(&self) -> Option<&dyn Recorder> {
        self.recorder.get().filter(|_| !self.has_ended()).map(Box::as_ref)
    }

    pub(crate) fn count_keyed_call(&self) {
        self.keyed_calls.fetch_add(1, Ordering::Relaxed);
    }

    pub(crate) fn note_stored_key(&self) {
        self.has_stored_key.store(true, Ordering::Relaxed);
    }

    pub(crate) fn has_used_key(&self) -> bool {
        self.keyed_calls() > 0 || self.has_stored_key.load(Ordering::Relaxed)
    }

    pub(crate) fn keyed_calls(&self) -> u32 {
        self.keyed_calls.load(Ordering::Relaxed)
    }

    pub(crate) fn turn(&self) -> u64 {
        self.turn
    }

    pub(crate) fn end(&self) {
        self.has_ended.store(true, Ordering::Release);
    }

    pub(crate) fn cancel(&self, error: Error) {
        let _ = self.cancellation.set(error);
    }

    pub(crate) fn set_gate(&self, gate: impl Fn() -> Option<Error> + Send + Sync + 'static) {
        let _ = self.gate.set(CallGate(Box::new(gate)));
    }

    /// Returns the error for a call of a run that was cancelled and goes on.
    pub(crate) fn cancellation(&self) -> Option<Error> {
        self.cancellation.get().cloned().or_else(|| (self.gate.get()?.0)()).filter(|_| !self.has_ended())
    }

    pub(crate) fn has_ended(&self) -> bool {
        self.has_ended.load(Ordering::Acquire)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_chain_keeps_its_newest_turns() {
        let turn = |number| Turn { actor_type: "Cart".into(), actor_id: "ann lee".into(), number };
        let mut chain = Text::default();
        (1..=40).for_each(|number| turn(number).append_to(&mut chain));
        let read: Vec<_> = Turn::parse_chain(&chain).collect();
        assert_eq!(read, (9..=40).map(turn).collect::<Vec<_>>());
        assert_eq!(Turn::parse_chain("nothing\n").count(), 0);
    }
}
