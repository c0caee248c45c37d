//! Stores messages from outside of actors, whose senders may have no store.
//!
//! The request goes to the receiver's silo, which knows its methods, or else to the scanner of its partition. Each message has a
//! key, so that the request can be repeated.

use std::time::Duration;

use bytes::Bytes;
use prost::Message;
use quark_core::host::{self, CallKey};
use quark_core::{Actor, Caller, Delivered, Error, ErrorKind, Request, Result};

use crate::engine::jobs::start_writer::{KeyWas, StartWriter};
use crate::rules::jobs::{JobId, Start};
use crate::storage::ActorKey;
use crate::storage::queues::MessageId;
use crate::values::letter::{Body, OutgoingMessage};

/// The method that stores a message. For a job that gets a handle, the reply is its id.
pub(crate) const ENQUEUE: &str = "quark.enqueue";
/// The actor type whose ring shares out the partitions for queues.
pub(crate) const MESSAGES: &str = "quark.messages";

/// Returns the actor id under which a partition is on a ring.
pub(crate) fn partition_id(partition: u16) -> String {
    format!("{partition:03x}")
}

#[derive(Clone, PartialEq, Message)]
struct Handed {
    #[prost(message, required, tag = "1")]
    letter: OutgoingMessage,
    /// As in the encoding of a call.
    #[prost(string, tag = "2")]
    key: String,
}

/// Has a silo store a message. Returns when it is stored.
pub(crate) async fn hand_in(
    caller: &Caller,
    letter: OutgoingMessage,
    key: CallKey,
    timeout: Option<Duration>,
) -> Result<()> {
    hand(caller, &letter, key, timeout).await.map(drop)
}

/// Has a silo store a job that is remembered.
pub(crate) async fn start(
    caller: &Caller,
    mut letter: OutgoingMessage,
    key: CallKey,
    timeout: Option<Duration>,
) -> Result<JobId> {
    letter.body.is_tracked = true;
    let reply = hand(caller, &letter, key.clone(), timeout).await?;
    String::from_utf8_lossy(&reply).parse().map_err(|_| without_handle(&letter.body, &key))
}

/// Returns the error of a start whose key has had a message.
pub(crate) fn without_handle(start: &Body, key: &CallKey) -> Error {
    let problem = format!("was used for {} with enqueue, which gives no handle", start.method);
    Error::invalid("idempotency_key", key.text(), &problem)
}

async fn hand(
    caller: &Caller,
    letter: &OutgoingMessage,
    key: CallKey,
    timeout: Option<Duration>,
) -> Result<Bytes> {
    let to = &letter.to();
    let attempt = |key: &CallKey, left| {
        let handed =
            Bytes::from(Handed { letter: letter.clone(), key: key.behind("").into() }.encode_to_vec());
        async move {
            let (receiver, stand_in) =
                (Actor::from((to.actor_type.clone(), to.actor_id.clone())), stand_in(to));
            for receiver in [receiver, stand_in] {
                if caller.view().has_actors(&receiver.actor_type) {
                    return caller.call(receiver, ENQUEUE, handed).timeout(left).await;
                }
            }
            let message = "no silo can store the message: none runs that has actors or tasks, and a store that keeps messages";
            Err(Error::new(ErrorKind::NoSilo, message))
        }
    };
    caller.repeat(key, timeout, attempt).await
}

/// Returns who takes the requests for an actor whose type no silo runs.
pub(crate) fn stand_in(actor: &ActorKey) -> Actor {
    (MESSAGES, partition_id(actor.partition())).into()
}

/// Handles [`ENQUEUE`], and returns the reply. `is_job` checks the message, and returns `None` without its type.
pub(crate) async fn take_in(
    request: &Request,
    writer: StartWriter<'_>,
    is_job: impl FnOnce(&Body) -> Result<Option<bool>>,
) -> Result<Bytes> {
    let unreadable = || {
        Error::new(ErrorKind::Protocol, "the message to enqueue cannot be read").with_delivered(Delivered::No)
    };
    let Handed { letter, key } = Handed::decode(request.payload().clone()).map_err(|_| unreadable())?;
    let ((_, key), to) = (CallKey::split(&key).ok_or_else(unreadable)?, letter.to());
    let (body, is_tracked) = (&*letter.body, letter.body.is_tracked);
    body.terms.iter().try_for_each(|terms| terms.check(true))?;
    host::check_call(&to.actor_type, &to.actor_id, &body.method)?;
    if std::iter::successors(Some(body), |body| body.on_error.as_ref().map(|next| &*next.body))
        .any(|body| body.is_own || body.parent.is_some() || body.key.is_some())
    {
        return Err(unreadable());
    }
    let is_job = is_job(body)?;
    if is_tracked && is_job == Some(false) {
        return Err(Error::invalid(
            "method",
            &body.method,
            &format!("is no job of {}; call it, or enqueue it", to.actor_type),
        ));
    }
    let start = Start::of_sealed(letter, Some(key), MessageId::random(), is_job);
    let job = writer.store(&start, request.time_left(), KeyWas::Unknown).await?;
    Ok(job.filter(|_| is_tracked).map(|job| job.to_string().into()).unwrap_or_default())
}
