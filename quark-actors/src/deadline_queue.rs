//! A priority queue of actors, with the earliest deadline first.

use std::cmp::Ordering;
use std::collections::BinaryHeap;
use std::collections::binary_heap::PeekMut;
use std::sync::{Arc, Mutex, MutexGuard, Weak};
use std::time::Duration;

use crate::activation::Activation;
use crate::host::Host;

/// Actors with the times at which they are due.
pub(crate) struct DeadlineQueue<H: Host>(Mutex<BinaryHeap<Deadline<H>>>);

/// An entry. Earlier deadlines compare as greater, because the heap returns its maximum.
struct Deadline<H: Host> {
    due: Duration,
    activation: Weak<Activation<H>>,
}

impl<H: Host> Default for DeadlineQueue<H> {
    fn default() -> Self {
        Self(Mutex::default())
    }
}

impl<H: Host> DeadlineQueue<H> {
    fn lock(&self) -> MutexGuard<'_, BinaryHeap<Deadline<H>>> {
        self.0.lock().expect("no panic while locked")
    }

    /// Adds an actor. Returns true if it is due first, in which case the caller must set the alarm.
    pub(crate) fn push(&self, activation: &Arc<Activation<H>>, due: Duration) -> bool {
        let mut entries = self.lock();
        let is_first = entries.peek().is_none_or(|first| due < first.due);
        entries.push(Deadline { due, activation: Arc::downgrade(activation) });
        is_first
    }

    /// Removes the next actor that is due.
    pub(crate) fn take_due(&self, now: Duration) -> Option<Weak<Activation<H>>> {
        self.lock().peek_mut().filter(|first| first.due <= now).map(|first| PeekMut::pop(first).activation)
    }

    /// Returns the time at which the next actor is due.
    pub(crate) fn next(&self) -> Option<Duration> {
        self.lock().peek().map(|first| first.due)
    }
}

impl<H: Host> Ord for Deadline<H> {
    fn cmp(&self, other: &Self) -> Ordering {
        other.due.cmp(&self.due)
    }
}

impl<H: Host> PartialOrd for Deadline<H> {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl<H: Host> PartialEq for Deadline<H> {
    fn eq(&self, other: &Self) -> bool {
        self.due == other.due
    }
}

impl<H: Host> Eq for Deadline<H> {}
