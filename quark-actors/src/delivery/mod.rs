//! Delivers stored calls, which outlive the object of their actor: reminders and [`messages`]. Remembers answers under [`keys`].
//!
//! A reminder is stored atomically with the turn that sets it. The silo that owns `quark.reminders/<partition>` polls that
//! partition and notifies the actors of due reminders ([`reader`]). The actor's silo then loads the reminder ([`due`]), runs its
//! method as a turn, and reschedules or deletes it in the same commit as the state.

mod due;
pub(crate) mod keys;
pub(crate) mod messages;
mod msgpack;
mod notice;
mod reader;
mod retries;
mod spelling;
mod suspects;

pub use self::due::DueCall;
pub(crate) use self::due::look_up;
pub(crate) use self::notice::REMIND;
pub(crate) use self::reader::{add_to, notify};
pub(crate) use self::suspects::Suspects;
