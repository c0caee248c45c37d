//! The times at which the actors of a type must be woken, on the type's clock.

use std::collections::BTreeMap;
use std::collections::btree_map::OccupiedEntry;
use std::sync::{Arc, Mutex, MutexGuard, Weak};
use std::time::Duration;

use tokio::time::Instant;

use crate::base::clock::{Alarm, Clock, WorkGuard};

/// Has at most one entry for each actor. Not a heap, because an actor that ends must leave nothing behind.
pub(super) struct Deadlines<A> {
    /// The time from which deadlines count.
    epoch: Instant,
    alarm: Arc<Alarm>,
    entries: Mutex<Entries<A>>,
}

struct Entries<A> {
    by_time: BTreeMap<Deadline, Weak<A>>,
    count: u64,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Deadline {
    due: Duration,
    /// Orders the entries that are due at the same time.
    number: u64,
}

impl Deadline {
    pub(super) fn due(self) -> Duration {
        self.due
    }
}

impl<A> Deadlines<A> {
    pub(super) fn new(clock: &Clock, epoch: Instant) -> Self {
        let entries = Mutex::new(Entries { by_time: BTreeMap::new(), count: 0 });
        Self { epoch, alarm: Alarm::new(clock.clone()), entries }
    }

    fn lock(&self) -> MutexGuard<'_, Entries<A>> {
        self.entries.lock().expect("no panic while locked")
    }

    /// Replaces an actor's entry with one for `due`, or with none.
    pub(super) fn replace(&self, entry: &mut Option<Deadline>, due: Option<Duration>, actor: &Arc<A>) {
        if entry.is_none() && due.is_none() {
            return;
        }
        let mut entries = self.lock();
        if let Some(old) = entry.take() {
            entries.by_time.remove(&old);
        }
        let Some(due) = due else { return };
        entries.count += 1;
        let new = *entry.insert(Deadline { due, number: entries.count });
        entries.by_time.insert(new, Arc::downgrade(actor));
        drop(entries);
        self.alarm.set(self.epoch + due);
    }

    /// Removes the next entry that is due. If there is none, sets the alarm for the first.
    pub(super) fn take_due(&self, now: Duration) -> Option<(Deadline, Weak<A>)> {
        let mut entries = self.lock();
        let first = entries.by_time.first_entry()?;
        if first.key().due > now {
            self.alarm.set(self.epoch + first.key().due);
            return None;
        }
        Some(OccupiedEntry::remove_entry(first))
    }

    pub(super) fn alarm(&self) -> &Arc<Alarm> {
        &self.alarm
    }

    /// Makes a test clock wait until the guard is dropped.
    pub(super) fn work(&self) -> WorkGuard {
        self.alarm.work()
    }
}
