//! The record of one start from outside of turns, checked. Hosts fill it in, and the writers store it. No I/O or clocks.
//!
//! 1. **A record that exists is valid.** So bad input fails in the same way, whichever writer would have stored it.
//! 2. **It has the id of its job in advance**, so the repetition of a commit adds nothing. With a key, the [key](super::KeyedStart)
//!    decides instead.
//! 3. **A message from outside is such a record too.** It only gets no row of its own.

use std::time::{Duration, SystemTime};

use prost::Message as _;
use quark_core::host::{Asked, CallKey};
use quark_core::{Caller, Result, TransportConfig, View};

use super::migration::derived_id;
use crate::storage::ActorKey;
use crate::storage::jobs::JobId;
use crate::storage::new_starts::NewStart;
use crate::storage::queues::MessageId;
use crate::values::letter::{Body, Letter, OutgoingMessage, in_start_of};
use crate::values::start_options::{IfExists, Terms};

#[derive(Clone)]
pub(crate) struct Start {
    /// With a key, only its actor counts.
    id: JobId,
    body: Body,
    key: Option<CallKey>,
    /// `None` if that is left to a silo of the receiver's type.
    is_job: Option<bool>,
    /// A transaction on another database has committed it, and may have given out its id.
    is_committed: bool,
}

impl Start {
    /// Checks a letter, within the limits of a silo or client if there is one. `number` ends the id of its job.
    ///
    /// # Errors
    /// `INVALID_ARGUMENT` or `PAYLOAD_TOO_LARGE` if it could never be handled.
    pub(crate) fn new(
        letter: Letter,
        key: Option<CallKey>,
        number: MessageId,
        caller: Option<&Caller>,
    ) -> Result<Self> {
        key.iter()
            .try_for_each(CallKey::check)
            .map_err(|error| in_start_of(letter.task_name().as_deref(), error))?;
        let letter = if key.is_some() { letter.for_key(key.as_ref()) } else { letter.for_job(number) };
        let letter = match caller {
            Some(caller) => letter.seal(None, caller)?,
            None => letter.seal_within(None, &View::default(), TransportConfig::default().max_payload)?,
        };
        Ok(Self::of_sealed(letter, key, number))
    }

    /// Takes a letter and a key that are checked already.
    pub(crate) fn of_sealed(letter: OutgoingMessage, key: Option<CallKey>, number: MessageId) -> Self {
        let (id, body) = (JobId::new(letter.to(), number), *letter.body);
        let is_job = body.is_start().then_some(true);
        Self { id, body, key, is_job, is_committed: false }
    }

    /// Returns it as the start of a job that is remembered, so that a handle can ask for it.
    pub(crate) fn with_handle(mut self) -> Self {
        (self.body.is_tracked, self.is_job) = (true, Some(true));
        self
    }

    /// Adds what a silo of the receiver's type knows of its method.
    pub(crate) fn with_kind(self, is_job: Option<bool>) -> Self {
        Self { is_job: is_job.or(self.is_job), ..self }
    }

    /// A start that may lead to another job needs a key to be repeated. Any other is known by its id.
    pub(crate) fn repeatable(self) -> Self {
        let may_meet = self.body.if_exists() != IfExists::Queue;
        Self { key: self.key.or_else(|| may_meet.then(CallKey::made)), ..self }
    }

    /// Returns it with a key in any case, as a request to a silo needs one, and that key.
    pub(crate) fn with_key(self) -> (Self, CallKey) {
        let key = self.key.clone().unwrap_or_else(CallKey::made);
        (Self { key: Some(key.clone()), ..self }, key)
    }

    pub(crate) fn after_commit(self) -> Self {
        Self { is_committed: true, ..self }
    }

    pub(crate) fn take_trace_of(&mut self, other: &Self) {
        self.body.correlation_id.clone_from(&other.body.correlation_id);
        self.body.traceparent.clone_from(&other.body.traceparent);
        self.body.tracestate.clone_from(&other.body.tracestate);
    }

    /// Same as [`Letter::asked`] for the start of a task.
    pub(crate) fn asked(&self) -> Asked<'_> {
        let (actor, body) = (self.actor(), &self.body);
        let id = if self.has_chosen_id() { &actor.actor_id } else { "" };
        let (encoding, arguments) = (&*body.encoding, &*body.arguments);
        Asked { kind: "start", actor_type: &actor.actor_type, id, name: "", encoding, arguments }
    }

    pub(crate) fn id(&self) -> &JobId {
        &self.id
    }

    pub(crate) fn actor(&self) -> &ActorKey {
        self.id.actor()
    }

    pub(crate) fn body(&self) -> &Body {
        &self.body
    }

    /// Returns it for a request to a silo.
    pub(crate) fn letter(&self) -> OutgoingMessage {
        OutgoingMessage::new(self.actor().clone(), self.body.clone())
    }

    pub(crate) fn key(&self) -> Option<&CallKey> {
        self.key.as_ref()
    }

    pub(crate) fn is_job(&self) -> Option<bool> {
        self.is_job
    }

    pub(crate) fn is_committed(&self) -> bool {
        self.is_committed
    }

    /// Returns false only for a task whose id Quark has made.
    pub(crate) fn has_chosen_id(&self) -> bool {
        !self.body.is_task() || self.body.has_chosen_id(self.actor())
    }

    /// Returns the correlation id, `traceparent` and `tracestate`.
    pub(crate) fn trace(&self) -> [&str; 3] {
        [&self.body.correlation_id, &self.body.traceparent, &self.body.tracestate]
    }

    /// Returns it for the function of PostgreSQL. Among other starts, each with a chosen id is an arrival, which keeps their order.
    pub(crate) fn for_function(&self, among: Among) -> NewStart {
        let (body, terms) = (&self.body, self.body.terms.as_deref());
        let has_chosen_id = self.has_chosen_id();
        let concerns_others = body.if_exists() != IfExists::Queue
            || terms.is_some_and(|terms| terms.has_expiry() || !terms.predecessor.is_empty());
        NewStart {
            id: self.id.clone(),
            has_chosen_id,
            method: (!body.is_task()).then(|| (body.method.clone(), body.encoding.clone())),
            is_tracked: body.is_start(),
            key: self.key.as_ref().map(|key| key.text().into()),
            job_of_key: derived_id(self.actor(), body, self.key()).map(|id| id.message()),
            priority: body.priority(),
            delay: if body.has_delay() { body.delay_from(SystemTime::now()) } else { Duration::ZERO },
            delay_until: terms.and_then(Terms::end_of_delay),
            expiry: terms.and_then(Terms::expiry),
            needs_admission: has_chosen_id && (concerns_others || among == Among::Others),
            queue: body.queue().into(),
            fairness_key: body.fairness_key().into(),
            arguments: body.arguments.clone(),
            terms: terms.map(Terms::encode_to_vec),
        }
    }
}

/// Whether a start is stored by itself.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Among {
    Nothing,
    Others,
}
