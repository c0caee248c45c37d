//! A FIFO queue of actor deadlines. It is not sorted, so an entry also waits for the entries ahead of it.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex, MutexGuard, Weak};
use std::time::Duration;

use crate::activation::Activation;
use crate::host::Host;

/// Actors with the times at which they are due.
pub(crate) struct DeadlineQueue<H: Host>(Mutex<Entries<H>>);

type Entries<H> = VecDeque<(Weak<Activation<H>>, Duration)>;

impl<H: Host> Default for DeadlineQueue<H> {
    fn default() -> Self {
        Self(Mutex::default())
    }
}

impl<H: Host> DeadlineQueue<H> {
    fn lock(&self) -> MutexGuard<'_, Entries<H>> {
        self.0.lock().expect("no panic while locked")
    }

    /// Adds an actor. Returns true if the queue was empty, in which case the caller must set the alarm.
    pub(crate) fn push(&self, activation: &Arc<Activation<H>>, due: Duration) -> bool {
        let mut entries = self.lock();
        entries.push_back((Arc::downgrade(activation), due));
        entries.len() == 1
    }

    /// Removes the next actor that is due.
    pub(crate) fn take_due(&self, now: Duration) -> Option<Weak<Activation<H>>> {
        let mut entries = self.lock();
        let is_due = entries.front().is_some_and(|(_, due)| *due <= now);
        if is_due { entries.pop_front().map(|(activation, _)| activation) } else { None }
    }

    /// Returns the time at which the next actor is due.
    pub(crate) fn next(&self) -> Option<Duration> {
        self.lock().front().map(|(_, due)| *due)
    }
}
