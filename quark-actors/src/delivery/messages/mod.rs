//! Delivers messages and jobs.
//!
//! The sender's commit puts a message into a queue of its *receiver*, and the receiver's commit removes it. So it takes effect
//! once, without acknowledgements. The sender's silo then [wakes](wake) the receiver, whose silo reads the queues in
//! [rounds](Rounds) and makes an [attempt](Attempt) at each first message. The silo that owns `quark.messages/<partition>` finds
//! what a crash has left ([`reader`]). Messages from outside of actors come in through [`intake`].

mod attempt;
pub(crate) mod intake;
pub(crate) mod reader;
mod rounds;

use std::time::Duration;

use bytes::Bytes;
use quark_core::{Call, Caller, Error, ErrorKind};

pub(crate) use self::attempt::{Attempt, Runner};
pub(crate) use self::rounds::{Next, Rounds};
use crate::clock::WorkGuard;
use crate::rows::Rows;
use crate::storage::ActorKey;
use crate::storage::queues::Queue;

/// Tells an actor's silo to read its queues for turns or, with the payload [`JOBS`], its jobs.
pub(crate) const WAKE: &str = "quark.wake";
pub(crate) const JOBS: &[u8] = b"jobs";
/// A wake-up that is lost is made up for by the reader.
const WAKE_TIMEOUT: Duration = Duration::from_secs(5);

/// Returns the call that wakes an actor for a queue; `None` if no silo runs its type.
pub(crate) fn wake_call(caller: &Caller, actor: ActorKey, queue: &Queue) -> Option<Call> {
    let payload = if *queue == Queue::JOBS { Bytes::from_static(JOBS) } else { Bytes::new() };
    let is_run = caller.view().has_actors(&actor.actor_type);
    is_run.then(|| caller.call((actor.actor_type, actor.actor_id), WAKE, payload).timeout(WAKE_TIMEOUT))
}

/// Returns true for the answer of a silo of an earlier version to one of the methods for messages.
fn is_unknown(method: &str, error: &Error) -> bool {
    error.kind() == ErrorKind::InvalidArgument && error.message().contains(method)
}

/// Wakes an actor for a queue. `work` lasts until its silo has taken over.
pub(crate) fn wake(caller: &Caller, actor: ActorKey, queue: &Queue, work: WorkGuard) {
    if let Some(call) = wake_call(caller, actor, queue) {
        call.with(move |_| drop(work));
    }
}

/// Returns a function that wakes the receivers of these rows, for the time after their commit.
pub(crate) fn waker<W: Fn() -> WorkGuard>(rows: &Rows) -> impl FnOnce(&Caller, W) + use<W> {
    let receivers = rows.receivers();
    move |caller, work| receivers.into_iter().for_each(|(actor, queue)| wake(caller, actor, &queue, work()))
}
