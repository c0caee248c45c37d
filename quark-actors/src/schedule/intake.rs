//! Stores messages from outside of actors, whose senders may have no store.
//!
//! The request goes to the receiver's silo, which knows its methods, or else to the scanner of its partition. Each message has a
//! key, so that the request can be repeated.

use std::time::Duration;

use bytes::Bytes;
use prost::Message;
use quark_core::host::{self, CallKey};
use quark_core::{Actor, Caller, Delivered, Error, ErrorKind, Request, Result};

use super::new_job::NewJob;
use super::wakeup::{Wakeup, is_unknown};
use crate::letter::{Body, OutgoingMessage, StartKey};
use crate::operation::job::{JobId, StoredJob};
use crate::operation::keys::{KeyUse, KeyedAttempt};
use crate::persist::{Decision, StoreLink};
use crate::settings::OperationOptions;
use crate::storage::ActorKey;
use crate::storage::commit::{Outcome, RowChange};
use crate::storage::queues::{MessageId, Queue, StoredMessage};

pub(crate) const ENQUEUE: &str = "quark.enqueue";
/// The same for a job that gets a handle. The reply is the id of its message.
pub(crate) const START: &str = "quark.start";
/// The actor type whose ring shares out the partitions for queues.
pub(super) const MESSAGES: &str = "quark.messages";

/// Returns the actor id under which a partition is on a ring.
pub(super) fn partition_id(partition: u16) -> String {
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
    hand(caller, ENQUEUE, &letter, key, timeout).await.map(drop)
}

/// Has a silo store a job that is remembered.
pub(crate) async fn start(
    caller: &Caller,
    letter: OutgoingMessage,
    key: CallKey,
    timeout: Option<Duration>,
) -> Result<JobId> {
    let given = key.text().to_owned();
    let reply = hand(caller, START, &letter, key, timeout).await?;
    let problem = format!("was used for {} with enqueue, which gives no handle", letter.body.method);
    let id = String::from_utf8_lossy(&reply)
        .parse()
        .map_err(|_| Error::invalid("idempotency_key", given, &problem))?;
    Ok(JobId::new(letter.to(), id))
}

async fn hand(
    caller: &Caller,
    method: &'static str,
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
                    match caller.call(receiver, method, handed.clone()).timeout(left).await {
                        // The silo is of an earlier version.
                        Err(error) if is_unknown(method, &error) => {}
                        result => return result,
                    }
                }
            }
            let message = "no silo can store the message: none has actors, a store that keeps messages, and a version that knows them";
            Err(Error::new(ErrorKind::NoSilo, message))
        }
    };
    caller.repeat(key, timeout, attempt).await
}

/// Returns who takes the requests for an actor whose type no silo runs.
pub(super) fn stand_in(actor: &ActorKey) -> Actor {
    (MESSAGES, partition_id(actor.partition())).into()
}

/// Handles [`ENQUEUE`] and [`START`], and returns the reply. `is_job` checks the message, and returns `None` without its type. `offer`
/// may begin to store a job. `uses_key` gets the name of its key once that may be stored.
pub(crate) async fn take_in(
    request: &Request,
    link: &StoreLink,
    options: &OperationOptions,
    is_job: impl FnOnce(&Body) -> Result<Option<bool>>,
    offer: impl FnOnce(&ActorKey, &NewJob),
    uses_key: impl FnOnce(&str),
    wake: impl FnOnce(ActorKey, Wakeup),
) -> Result<Bytes> {
    let unreadable = || {
        Error::new(ErrorKind::Protocol, "the message to enqueue cannot be read").with_delivered(Delivered::No)
    };
    let Handed { letter, key } = Handed::decode(request.payload().clone()).map_err(|_| unreadable())?;
    let ((_, key), to) = (CallKey::split(&key).ok_or_else(unreadable)?, letter.to());
    let mut body = Body { is_tracked: request.method_name() == START, ..*letter.body };
    host::check_call(&to.actor_type, &to.actor_id, &body.method)?;
    if std::iter::successors(Some(&body), |body| body.on_error.as_ref().map(|next| &*next.body))
        .any(|body| body.is_own || body.parent.is_some() || body.key.is_some())
    {
        return Err(unreadable());
    }
    let is_job = is_job(&body)?.or(body.is_tracked.then_some(true));
    if body.is_tracked && is_job == Some(false) {
        return Err(Error::invalid(
            "method",
            &body.method,
            &format!("is no job of {}; call it, or enqueue it", to.actor_type),
        ));
    }
    let usage = KeyUse {
        method: &body.method,
        arguments: &body.arguments,
        encoding: &body.encoding,
        options,
        is_message: true,
        time_left: request.time_left(),
        may_take: Duration::ZERO,
    };
    let (now, id) = (link.now().await?, MessageId::random());
    let attempt = KeyedAttempt::new(key, &usage, now);
    let mut reply = Ok(if body.is_tracked { id.to_string().into() } else { Bytes::new() });
    if is_job != Some(false) && !attempt.key().is_made() {
        body.key = Some(Box::new(StartKey::new(&attempt.row(&reply), now.shown)));
    }
    let (mut rows, mut by_round) = (attempt.remember(&reply), None);
    if is_job == Some(true) {
        let job = StoredJob::new(JobId::new(to.clone(), id), Queue::OUTSIDE, now.shown, body);
        let start = job.started();
        if !options.job_timeouts.contains_key(job.method()) {
            by_round = NewJob::through(|job| offer(&to, job), job, rows.clone()).await;
        }
        rows.extend(start);
    } else {
        let message = StoredMessage { id, ..StoredMessage::new(Queue::OUTSIDE, body.encode_to_vec().into()) };
        rows.push(RowChange::Append { to: to.clone(), queue: Queue::OUTSIDE, message });
    }
    let has_round = by_round.is_some();
    let decision = match by_round {
        Some(decision) => decision,
        None => link.decide_rows(to.clone(), rows).await,
    };
    if !attempt.key().is_made() {
        uses_key(attempt.name());
    }
    let Decision { outcome, .. } = decision?;
    if !outcome.is_stored() {
        let stored = link.load_key(to.clone(), attempt.name().clone()).await?;
        let late =
            || Error::new(ErrorKind::Conflict, "the message reached the store too late, and is not stored");
        let again;
        (reply, again) = attempt.recall(stored)?.ok_or_else(late)?;
        link.commit_rows(to.clone(), again).await?;
    }
    if !has_round || outcome != Outcome::StoredAtFront {
        wake(to, if is_job == Some(true) { Wakeup::Jobs } else { Wakeup::Messages });
    }
    reply
}
