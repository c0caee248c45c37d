//! Stores messages from outside of actors, whose senders may have no store.
//!
//! The request goes to the receiver's silo, which knows its methods, or else to the scanner of its partition. Each message has a
//! key, so that the request can be repeated.

use std::time::Duration;

use bytes::Bytes;
use prost::Message;
use quark_core::host::{self, CallKey};
use quark_core::{Caller, Delivered, Error, ErrorKind, Request, Result};

use super::job_client::too_old;
use super::journals::knows_no_steps;
use super::new_job::NewJob;
use super::wakeup::{Wakeup, is_unknown};
use crate::letter::{Body, OutgoingMessage};
use crate::operation::job::JobId;
use crate::operation::keys::{KeyUse, KeyedAttempt};
use crate::persist::{Decision, StoreLink};
use crate::rows::Rows;
use crate::settings::OperationOptions;
use crate::storage::ActorKey;
use crate::storage::commit::Outcome;
use crate::storage::queues::{Queue, StoredMessage};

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
    let to = &letter.to();
    let attempt = |key: &CallKey, left| {
        let handed =
            Bytes::from(Handed { letter: letter.clone(), key: key.behind("").into() }.encode_to_vec());
        async move {
            let view = caller.view();
            if view.has_actors(&to.actor_type) {
                let receiver = (to.actor_type.clone(), to.actor_id.clone());
                match caller.call(receiver, ENQUEUE, handed.clone()).timeout(left).await {
                    // The silo is of an earlier version. The message waits for its update.
                    Err(error) if is_unknown(ENQUEUE, &error) => {}
                    result => return result,
                }
            }
            if !view.has_actors(MESSAGES) {
                let message = "no silo can store the message: none has actors, a store that keeps messages, and a version that knows them";
                return Err(Error::new(ErrorKind::NoSilo, message));
            }
            caller.call((MESSAGES, partition_id(to.partition())), ENQUEUE, handed).timeout(left).await
        }
    };
    caller.repeat(key, timeout, attempt).await.map(drop)
}

/// Has the receiver's silo store a job that is remembered.
pub(crate) async fn start(
    caller: &Caller,
    letter: OutgoingMessage,
    key: CallKey,
    timeout: Option<Duration>,
) -> Result<JobId> {
    let (to, given) = (letter.to(), key.text().to_owned());
    let attempt = |key: &CallKey, left| {
        let handed = Handed { letter: letter.clone(), key: key.behind("").into() }.encode_to_vec();
        let (call, of) = (
            caller.call((to.actor_type.clone(), to.actor_id.clone()), START, handed).timeout(left),
            &to.actor_type,
        );
        async move {
            check_has_results(caller, of)?;
            call.await.map_err(|error| if is_unknown(START, &error) { too_old(of) } else { error })
        }
    };
    let reply = caller.repeat(key, timeout, attempt).await?;
    let problem = format!("was used for {} with enqueue, which gives no handle", letter.body.method);
    let id = String::from_utf8_lossy(&reply)
        .parse()
        .map_err(|_| Error::invalid("idempotency_key", given, &problem))?;
    Ok(JobId::new(to, id))
}

/// # Errors
/// `INCOMPATIBLE` if a silo of the type would drop the result of a job.
pub(crate) fn check_has_results(caller: &Caller, actor_type: &str) -> Result<()> {
    let view = caller.view();
    let is_old = view
        .ring(actor_type)
        .silos()
        .any(|id| view.silo(id.as_str()).is_some_and(|silo| knows_no_steps(silo)));
    if is_old { Err(too_old(actor_type)) } else { Ok(()) }
}

/// Handles [`ENQUEUE`] and [`START`], and returns the reply. `queue_for` checks the message, and chooses its queue. `offer` may begin
/// to store a job. `uses_key` gets the name of its key once that may be stored.
pub(crate) async fn take_in(
    request: &Request,
    link: &StoreLink,
    options: &OperationOptions,
    queue_for: impl FnOnce(&Body) -> Result<Queue>,
    offer: impl FnOnce(&ActorKey, &NewJob),
    uses_key: impl FnOnce(&str),
    wake: impl FnOnce(ActorKey, Wakeup),
) -> Result<Bytes> {
    let unreadable = || {
        Error::new(ErrorKind::Protocol, "the message to enqueue cannot be read").with_delivered(Delivered::No)
    };
    let Handed { mut letter, key } = Handed::decode(request.payload().clone()).map_err(|_| unreadable())?;
    letter.body.is_tracked = request.method_name() == START;
    let ((_, key), to, body) = (CallKey::split(&key).ok_or_else(unreadable)?, letter.to(), &letter.body);
    host::check_call(&to.actor_type, &to.actor_id, &body.method)?;
    if std::iter::successors(Some(body), |body| body.on_error.as_ref().map(|next| &next.body))
        .any(|body| body.is_own || body.parent.is_some())
    {
        return Err(unreadable());
    }
    let queue = queue_for(body)?;
    if body.is_tracked && queue != Queue::JOBS {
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
    let now = link.now().await?;
    let (attempt, mut rows) = (KeyedAttempt::new(key, &usage, now), Rows::default());
    let id = rows.enqueue(&letter, Queue::OUTSIDE, queue.clone())?;
    let mut reply = Ok(if body.is_tracked { id.to_string().into() } else { Bytes::new() });
    let (job, key) = (rows.appended(|queue| *queue == Queue::JOBS), attempt.remember(&reply));
    let job = job.map(|job| StoredMessage { sent: now.shown, ..job });
    let by_round = match job.clone().filter(|_| !options.job_timeouts.contains_key(body.method.as_str())) {
        Some(job) => NewJob::through(|job| offer(&to, job), job, key.clone()).await,
        None => None,
    };
    let has_round = by_round.is_some();
    let decision = match by_round {
        Some(decision) => decision,
        None => {
            rows.append(key);
            link.decide_rows(to.clone(), rows).await
        }
    };
    if !attempt.key().is_made() {
        uses_key(attempt.name());
    }
    let Decision { outcome, sent, .. } = decision?;
    if !outcome.is_stored() {
        let stored = link.load_key(to.clone(), attempt.name().clone()).await?;
        let late =
            || Error::new(ErrorKind::Conflict, "the message reached the store too late, and is not stored");
        let again;
        (reply, again) = attempt.recall(stored)?.ok_or_else(late)?;
        link.commit_rows(to.clone(), again).await?;
    }
    match job.filter(|_| outcome == Outcome::StoredAtFront) {
        Some(_) if has_round => {}
        Some(job) => wake(to, Wakeup::OnlyJob(StoredMessage { sent, ..job })),
        None => wake(to, Wakeup::of(&queue)),
    }
    reply
}
