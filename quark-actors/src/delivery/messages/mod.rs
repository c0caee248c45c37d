//! Delivers messages and jobs.
//!
//! The sender's commit puts a message into a queue of its *receiver*, and the receiver's commit removes it. So it takes effect
//! once, without acknowledgements. The sender's silo then sends a [`Wakeup`] to the receiver, whose silo reads the queues in
//! [rounds](Rounds) and makes an [attempt](Attempt) at each first message. The silo that owns `quark.messages/<partition>` finds
//! what a crash has left ([`reader`]). Messages from outside of actors come in through [`intake`].

mod attempt;
pub(crate) mod intake;
pub(crate) mod reader;
mod rounds;
mod wakeup;

use quark_core::{Error, ErrorKind};

pub(crate) use self::attempt::{Attempt, Runner};
pub(crate) use self::rounds::{Next, Rounds, Source};
pub(crate) use self::wakeup::{NewestRead, Receivers, WAKE, Wakeup};

/// Returns true for the answer of a silo of an earlier version to one of the methods for messages.
fn is_unknown(method: &str, error: &Error) -> bool {
    error.kind() == ErrorKind::InvalidArgument && error.message().contains(method)
}
