//! The record of one start, whoever makes it, and the only way from there to the row of a job. No I/O.
//!
//! 1. **A record that exists is valid.** So bad input fails in the same way, whichever writer would have stored it.
//! 2. **It has the id of its job in advance**, so the repetition of a commit adds nothing. With a key, the key decides instead.
//! 3. **A message from outside is such a record too.** It only gets no row of its own.
//! 4. **The [`Way`] of a start decides whether its job is an *arrival***: a delayed row that is due at once, and to which the next reader of
//!    its line applies its options. Any other job is queued, or delayed.
//! 5. **The options that a store uses are columns.** All others stay in the body, which is opaque to the store.
//! 6. **No other module above the stores names [`NewJob`] or [`NewStart`]**, so none can add a job. `module_boundaries.rs` checks that.

use std::sync::LazyLock;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use prost::Message as _;
use quark_core::host::{Asked, CallKey};
use quark_core::{Caller, Result, TransportConfig, View};

use crate::storage::commit::RowChange;
use crate::storage::jobs::{JobChange, JobId, JobRow, JobStart, JobState, NewJob};
use crate::storage::new_starts::NewStart;
use crate::storage::queues::{MessageId, Queue, StoredMessage};
use crate::storage::{ActorKey, NEVER};
use crate::values::letter::{Body, Letter, OutgoingMessage, in_start_of};
use crate::values::start_options::{IfExists, Terms};

/// How a start is stored.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Way {
    /// Its sender has read its line, or knows that it meets no other job.
    InLine,
    /// Its sender has chosen not to read its line.
    Arrival,
    /// In the commit of a turn or of a job, which reads no line.
    FromRun,
    /// With other starts. Those of one line keep their order.
    Together,
    /// By itself, in a transaction of the application.
    Alone,
    /// As the first commit of an import. The job stays outside of its line until the last.
    Incomplete,
}

#[derive(Clone)]
pub(crate) struct Start {
    /// With a key, only its actor counts.
    id: JobId,
    sender: Queue,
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
        static DEFAULTS: LazyLock<(View, TransportConfig)> = LazyLock::new(Default::default);
        key.iter()
            .try_for_each(CallKey::check)
            .map_err(|error| in_start_of(letter.task_name().as_deref(), error))?;
        let letter = letter.for_job(number, key.as_ref());
        let letter = match caller {
            Some(caller) => letter.seal(None, caller)?,
            None => letter.seal_within(None, &DEFAULTS.0, DEFAULTS.1.max_payload)?,
        };
        Ok(Self::of_sealed(letter, key, number, None))
    }

    /// Takes a letter and a key that are checked already. `is_job` is what a silo of the receiver's type knows of its method.
    pub(crate) fn of_sealed(
        letter: OutgoingMessage,
        key: Option<CallKey>,
        id: MessageId,
        is_job: Option<bool>,
    ) -> Self {
        let is_job = is_job.or(letter.body.is_start().then_some(true));
        Self { key, is_job, ..Self::of_job(JobId::new(letter.to(), id), Queue::OUTSIDE, *letter.body) }
    }

    /// Takes the body of a job that is checked already.
    pub(crate) fn of_job(id: JobId, sender: Queue, body: Body) -> Self {
        Self { id, sender, body, key: None, is_job: Some(true), is_committed: false }
    }

    /// Returns the change by which a commit sends a body to any actor. A task is a row at once, and all else waits in a queue.
    pub(crate) fn posted(body: &Body, to: ActorKey, id: MessageId, sender: Queue) -> RowChange {
        if body.is_task() {
            return Self::of_job(JobId::new(to, id), sender, body.clone()).added(Way::FromRun, UNIX_EPOCH);
        }
        let message = StoredMessage::with_id(id, sender.clone(), body.encode_to_vec().into());
        RowChange::Append { to, queue: sender, message }
    }

    /// Returns it as the start of a job that is remembered, so that a handle can ask for it.
    pub(crate) fn with_handle(mut self) -> Self {
        (self.body.is_tracked, self.is_job) = (true, Some(true));
        self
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

    /// Has the admission of a task cancel the job that it comes to.
    pub(crate) fn withdraw(&mut self) {
        self.body.terms.iter_mut().for_each(|terms| terms.is_withdrawn = terms.is_task);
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

    fn is_arrival(&self, way: Way) -> bool {
        let (body, terms) = (&self.body, self.body.terms.as_deref());
        let concerns_others = |terms: &Terms| {
            terms.if_exists() != IfExists::Queue || terms.has_expiry() || !terms.predecessor.is_empty()
        };
        match way {
            Way::InLine | Way::Incomplete => false,
            Way::Arrival => true,
            Way::FromRun => body.is_task() && (self.has_chosen_id() || body.has_delay()),
            Way::Together => self.has_chosen_id() || body.is_withdrawn(),
            Way::Alone => self.has_chosen_id() && terms.is_some_and(concerns_others),
        }
    }

    fn columns(&self, sent: SystemTime) -> JobStart {
        let (body, of_task) = (&self.body, self.body.terms.as_deref().filter(|terms| terms.is_task));
        JobStart {
            sender: self.sender.clone(),
            sent,
            method: (&body.method).into(),
            encoding: (&body.encoding).into(),
            parent: body.parent.as_ref().map(|parent| (&parent.job).into()).unwrap_or_default(),
            priority: body.priority(),
            is_task: of_task.is_some(),
            queue: body.terms.as_deref().map_or("", Terms::queue).into(),
            fairness_key: of_task.map_or("", Terms::fairness_key).into(),
        }
    }

    /// Returns the first row of its job, and its body. The epoch as a time of sending stands for the time of the commit.
    pub(crate) fn into_row(self, way: Way, now: SystemTime) -> (JobRow, Body) {
        let (is_arrival, delay) = (self.is_arrival(way), self.body.delay_from(now));
        let may_omit_time = matches!(way, Way::FromRun | Way::Together);
        let needs_time = !may_omit_time || !is_arrival && self.body.has_delay();
        let start = self.columns(if needs_time { now } else { UNIX_EPOCH });
        let delayed_until = match way {
            Way::Incomplete => Some(*NEVER),
            _ if is_arrival => Some(UNIX_EPOCH),
            _ => (!delay.is_zero()).then(|| (now + delay).min(*NEVER)),
        };
        let (is_delayed, wakes) = (delayed_until.is_some(), delayed_until.or(Some(UNIX_EPOCH)));
        let state = JobState { is_delayed, wakes, ..JobState::default() };
        (JobRow { id: self.id, start, state, number: 0, is_first: true, news: 0, verdict: None }, self.body)
    }

    /// Returns the change that adds that row, unless it is there. A message is added to its queue instead.
    pub(crate) fn added(self, way: Way, now: SystemTime) -> RowChange {
        if self.is_job != Some(true) {
            return Self::posted(&self.body, self.actor().clone(), self.id.message(), self.sender);
        }
        let (JobRow { id, start, state, .. }, body) = self.into_row(way, now);
        let (arguments, expiry) = (body.arguments.clone(), body.terms.as_deref().and_then(Terms::expiry));
        let delayed_until = state.wakes.filter(|_| state.is_delayed);
        let job = NewJob { start, arguments, body: body.into_stored(), delayed_until, expiry };
        RowChange::job(&id, JobChange::Start(job))
    }

    /// Returns it for the function of PostgreSQL, which adds the same row. `job_of_key` may stand for its key after a migration.
    pub(crate) fn for_function(&self, way: Way, job_of_key: Option<JobId>) -> NewStart {
        let (body, terms) = (&self.body, self.body.terms.as_deref());
        NewStart {
            id: self.id.clone(),
            has_chosen_id: self.has_chosen_id(),
            start: self.columns(UNIX_EPOCH),
            is_tracked: body.is_start(),
            key: self.key.as_ref().map(|key| key.text().into()),
            job_of_key: job_of_key.map(|id| id.message()),
            delay: if body.has_delay() { body.delay_from(SystemTime::now()) } else { Duration::ZERO },
            delay_until: terms.and_then(Terms::end_of_delay),
            expiry: terms.and_then(Terms::expiry),
            needs_admission: self.is_arrival(way),
            arguments: body.arguments.clone(),
            terms: terms.map(Terms::encode_to_vec),
        }
    }
}
