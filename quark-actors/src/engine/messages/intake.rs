//! Stores messages from outside of actors, whose senders may have no store.
//!
//! The request goes to the receiver's silo, which knows its methods, or else to the scanner of its partition. Each message has a
//! key, so that the request can be repeated.

use std::time::{Duration, SystemTime};

use bytes::Bytes;
use prost::Message;
use quark_core::host::{self, CallKey, Reason};
use quark_core::{Actor, Caller, Delivered, Error, ErrorKind, Request, Result};
use tokio::time::Instant;

use crate::engine::jobs::lines;
use crate::engine::jobs::new_job::NewJob;
use crate::engine::wakeup::{Wake, Wakeup};
use crate::persist::rows::Rows;
use crate::persist::settings::OperationOptions;
use crate::persist::{Decision, StoreLink};
use crate::rules::jobs::{JobId, StoredJob};
use crate::rules::runs::keys::{KeyUse, KeyedAttempt};
use crate::storage::ActorKey;
use crate::storage::commit::{Outcome, RowChange};
use crate::storage::queues::{MessageId, Queue, StoredMessage};
use crate::values::letter::{Body, OutgoingMessage, StartKey};
use crate::values::start_options::IfExists;

pub(crate) const ENQUEUE: &str = "quark.enqueue";
/// The same for a job that gets a handle. The reply is the id of its message.
pub(crate) const START: &str = "quark.start";
/// Either of them for a job with terms, which Quark 0.2.0 would ignore.
pub(crate) const SCHEDULE: &str = "quark.schedule";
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
    let method = if letter.body.terms.is_some() { SCHEDULE } else { ENQUEUE };
    hand(caller, method, &letter, key, timeout).await.map(drop)
}

/// Has a silo store a job that is remembered.
pub(crate) async fn start(
    caller: &Caller,
    mut letter: OutgoingMessage,
    key: CallKey,
    timeout: Option<Duration>,
) -> Result<JobId> {
    letter.body.is_tracked = true;
    let method = if letter.body.terms.is_some() { SCHEDULE } else { START };
    let reply = hand(caller, method, &letter, key.clone(), timeout).await?;
    job_in(&reply, &letter, &key)
}

/// Reads the reply to a start.
pub(crate) fn job_in(reply: &[u8], letter: &OutgoingMessage, key: &CallKey) -> Result<JobId> {
    let problem = format!("was used for {} with enqueue, which gives no handle", letter.body.method);
    let id = String::from_utf8_lossy(reply)
        .parse()
        .map_err(|_| Error::invalid("idempotency_key", key.text(), &problem))?;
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
                        Err(error) if Reason::of_earlier_release(&error) == Some(Reason::UnknownMethod) => {}
                        result => return result,
                    }
                }
            }
            let message = "no silo can store the message: none runs that has actors or tasks, a store that keeps messages, and a version that knows them";
            Err(Error::new(ErrorKind::NoSilo, message))
        }
    };
    caller.repeat(key, timeout, attempt).await
}

/// Returns who takes the requests for an actor whose type no silo runs.
pub(crate) fn stand_in(actor: &ActorKey) -> Actor {
    (MESSAGES, partition_id(actor.partition())).into()
}

/// Handles [`ENQUEUE`], [`START`] and [`SCHEDULE`], and returns the reply. `is_job` checks the message, and returns `None` without its type. `offer`
/// may begin to store a job. `uses_key` gets the name of its key once that may be stored.
pub(crate) async fn take_in(
    request: &Request,
    link: &StoreLink,
    options: &OperationOptions,
    is_job: impl FnOnce(&Body) -> Result<Option<bool>>,
    offer: impl Fn(&ActorKey, &NewJob),
    uses_key: impl Fn(&str),
    wake: Wake<'_>,
) -> Result<Bytes> {
    let unreadable = || {
        Error::new(ErrorKind::Protocol, "the message to enqueue cannot be read").with_delivered(Delivered::No)
    };
    let Handed { letter, key } = Handed::decode(request.payload().clone()).map_err(|_| unreadable())?;
    let ((_, key), to) = (CallKey::split(&key).ok_or_else(unreadable)?, letter.to());
    let is_tracked =
        request.method_name() == START || request.method_name() == SCHEDULE && letter.body.is_tracked;
    let body = Body { is_tracked, ..*letter.body };
    body.terms.iter().try_for_each(|terms| terms.check(true))?;
    host::check_call(&to.actor_type, &to.actor_id, &body.method)?;
    if std::iter::successors(Some(&body), |body| body.on_error.as_ref().map(|next| &*next.body))
        .any(|body| body.is_own || body.parent.is_some() || body.key.is_some())
    {
        return Err(unreadable());
    }
    let is_job = is_job(&body)?.or((body.is_tracked || body.terms.is_some()).then_some(true));
    if body.is_tracked && is_job == Some(false) {
        return Err(Error::invalid(
            "method",
            &body.method,
            &format!("is no job of {}; call it, or enqueue it", to.actor_type),
        ));
    }
    Incoming { to, body, key, is_job, time_left: request.time_left() }
        .store(link, options, offer, uses_key, wake)
        .await
}

/// A message or a job from outside that has been checked.
pub(crate) struct Incoming {
    pub(crate) to: ActorKey,
    pub(crate) body: Body,
    pub(crate) key: CallKey,
    /// `None` without its type.
    pub(crate) is_job: Option<bool>,
    pub(crate) time_left: Duration,
}

impl Incoming {
    /// Stores it once for its key, and returns the reply. The functions are those of [`take_in`].
    pub(crate) async fn store(
        &self,
        link: &StoreLink,
        options: &OperationOptions,
        offer: impl Fn(&ActorKey, &NewJob),
        uses_key: impl Fn(&str),
        wake: Wake<'_>,
    ) -> Result<Bytes> {
        let (Self { to, body, .. }, began) = (self, Instant::now());
        let may_meet = body.if_exists() != IfExists::Queue;
        let _turn = if may_meet { Some(link.take_turn(to).await) } else { None };
        loop {
            let usage = KeyUse {
                method: &body.method,
                arguments: &body.arguments,
                encoding: &body.encoding,
                options,
                is_message: true,
                time_left: self.time_left.saturating_sub(began.elapsed()),
                may_take: Duration::ZERO,
            };
            let now = link.now().await?;
            let attempt = KeyedAttempt::new(self.key.clone(), &usage, now);
            let stored = self.attempt(link, options, (&attempt, now.shown), &offer, wake).await;
            if !attempt.key().is_made() {
                uses_key(attempt.name());
            }
            if let Some(reply) = stored? {
                return Ok(reply);
            }
            if let Some((reply, again)) =
                attempt.recall(link.load_key(to.clone(), attempt.name().clone()).await?)?
            {
                link.commit_rows(to.clone(), again).await?;
                wake(to.clone(), if self.is_job == Some(true) { Wakeup::Jobs } else { Wakeup::Messages });
                return reply;
            }
            // Otherwise the jobs that it has met have changed, or the store's clock is further than it seemed.
            if !(may_meet || attempt.needs_renewal(link.now().await?)) || began.elapsed() >= self.time_left {
                return Err(Error::new(
                    ErrorKind::Conflict,
                    "the message reached the store too late, and is not stored",
                ));
            }
        }
    }

    /// Returns `None` if the commit is refused.
    async fn attempt(
        &self,
        link: &StoreLink,
        options: &OperationOptions,
        (attempt, now): (&KeyedAttempt, SystemTime),
        offer: impl Fn(&ActorKey, &NewJob),
        wake: Wake<'_>,
    ) -> Result<Option<Bytes>> {
        let (to, mut body, id) = (&self.to, self.body.clone(), MessageId::random());
        let reply_for =
            |id: MessageId| if self.body.is_tracked { id.to_string().into() } else { Bytes::new() };
        if self.is_job != Some(false) && !attempt.key().is_made() {
            body.key = Some(Box::new(StartKey::new(&attempt.row(&Ok(reply_for(id))), now)));
        }
        let (mut work, mut reply) = (Rows::default(), reply_for(id));
        if self.is_job == Some(true) {
            let job = StoredJob::new(JobId::new(to.clone(), id), Queue::OUTSIDE, now, body);
            if job.body().terms.is_none()
                && !options.job_timeouts.contains_key(job.method())
                && let Some(decision) =
                    NewJob::through(|job| offer(to, job), job.clone(), attempt.remember(&Ok(reply.clone())))
                        .await
            {
                let Decision { outcome, .. } = decision?;
                if outcome.is_stored() && outcome != Outcome::StoredAtFront {
                    wake(to.clone(), Wakeup::Jobs);
                }
                return Ok(outcome.is_stored().then_some(reply));
            }
            let (rows, runs) = lines::plan_start(link, &job, false, wake).await?;
            (work, reply) = (rows, reply_for(runs.message()));
        } else {
            let message =
                StoredMessage { id, ..StoredMessage::new(Queue::OUTSIDE, body.encode_to_vec().into()) };
            work.push(RowChange::Append { to: to.clone(), queue: Queue::OUTSIDE, message });
        }
        let mut rows = attempt.remember(&Ok(reply.clone()));
        rows.append(work);
        Ok(lines::commit(link, to, rows, None, wake).await?.then_some(reply))
    }
}
