//! Reminders: persistent scheduled calls, which survive the deactivation of their actor.
//!
//! A reminder is stored atomically with the turn that sets it. The silo that owns `quark.reminders/<partition>` polls that
//! partition and notifies the actors of due reminders ([`reader`]). The actor's silo then loads the reminder, runs its
//! method as a turn, and reschedules or deletes it in the same write as the state ([`turns`]).

mod notice;
pub(crate) mod reader;
mod retries;
mod schedule;
mod turns;

pub(crate) use self::notice::REMIND;
pub(crate) use self::schedule::ReminderOp;
pub use self::schedule::Schedule;
pub(crate) use self::turns::RunningReminder;
