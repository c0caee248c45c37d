//! Storage of reminders, the calls that actors have scheduled.

use std::time::{Duration, SystemTime};

use bytes::Bytes;
use quark_core::{BoxFuture, Result, Text};

use super::{ActorKey, Record, Tag};

/// A call that an actor has scheduled.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Reminder {
    /// The name, unique per actor.
    pub name: Text,
    /// The due time, according to the store's clock. Stores keep whole milliseconds.
    pub due: SystemTime,
    /// The interval of a reminder that repeats, in whole milliseconds.
    pub every: Option<Duration>,
    /// The method to call. That of a reminder with a cron text begins with that text and its zone.
    pub method: Text,
    /// The encoding of the arguments, `json` for example.
    pub encoding: Text,
    /// The arguments of the call.
    pub arguments: Bytes,
    /// The number of consecutive calls during which the actor's silo died.
    pub crashes: u32,
    /// The reason why the reminder was set aside (kept, but no longer called); otherwise empty.
    pub problem: Text,
}

impl Reminder {
    /// The `problem` of one that an operator has paused. It is stored, so it is frozen.
    pub(crate) const PAUSED: &str = "paused by an operator";

    /// Returns true if it is set aside until an operator resumes it. Not a stable interface.
    #[doc(hidden)]
    #[must_use]
    pub fn is_paused(&self) -> bool {
        self.problem == Self::PAUSED
    }

    /// Returns true if it is set aside for another reason.
    pub(crate) fn has_failed(&self) -> bool {
        !self.problem.is_empty() && !self.is_paused()
    }
}

/// A change of an actor's reminders.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ReminderChange {
    /// Sets a reminder, and replaces the one with the same name.
    Set(Reminder),
    /// Removes the reminder with this name, if there is one.
    Cancel(Text),
}

/// Identifies one occurrence of a reminder.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct DueReminder {
    /// The actor to call.
    pub actor: ActorKey,
    /// The reminder's name.
    pub name: Text,
    /// The time of the call.
    pub due: SystemTime,
}

/// The part of a [`Store`](super::Store) that keeps reminders.
///
/// Reminders are deleted together with their actor's record by [`Store::delete`](super::Store::delete). Errors are those of
/// the store.
pub trait ReminderStore: Send + Sync {
    /// Returns the current time on the store's clock, which is the same for all silos.
    fn now(&self) -> BoxFuture<'static, Result<SystemTime>>;

    /// Same as [`Store::save`](super::Store::save), but also changes the actor's reminders in the same atomic write.
    fn save_with_reminders(
        &self,
        actor: ActorKey,
        over: Option<Tag>,
        record: Record,
        changes: Vec<ReminderChange>,
    ) -> BoxFuture<'static, Result<bool>>;

    /// Returns a reminder.
    fn load_reminder(&self, actor: ActorKey, name: Text) -> BoxFuture<'static, Result<Option<Reminder>>>;

    /// Replaces the reminder with the same name and due time. Returns false if there is none.
    fn update_reminder(&self, actor: ActorKey, reminder: Reminder) -> BoxFuture<'static, Result<bool>>;

    /// Returns the next `most` reminders of each of these [partitions](ActorKey::partition), sorted by due time within each
    /// partition. Omits reminders that were set aside.
    fn next_reminders(
        &self,
        partitions: Vec<u16>,
        most: usize,
    ) -> BoxFuture<'static, Result<Vec<DueReminder>>>;

    /// Returns up to `most` reminders that follow `after`, under the rules of [`Store::list`](super::Store::list).
    fn list_reminders(
        &self,
        actor_type: Option<Text>,
        after: Option<(ActorKey, Text)>,
        most: usize,
    ) -> BoxFuture<'static, Result<Vec<(ActorKey, Reminder)>>>;
}
