//! A message as its sender writes it, and the form in which it is stored.

use std::collections::BTreeMap;
use std::time::{Duration, SystemTime};

use bytes::Bytes;
use prost::Message;
use quark_core::host::{self, Asked, CallKey, Reason, RequestScope};
use quark_core::{Actor, Call, Caller, Delivered, Error, ErrorKind, Result, Text, View};
use serde::Serialize;

use crate::storage::jobs::JobId;
use crate::storage::queues::{MessageId, StoredKey};
use crate::storage::{ActorKey, NEVER, from_millis, to_millis};
use crate::values::reminder::DueCall;
use crate::values::start_options::{
    AFTER_FAILURE, IfExists, StartOptions, TASK_METHOD, Terms, id_made_of, made_id, may_be_made,
};
use crate::values::typed_calls::{JSON, encode_stored_arguments};

/// The most bytes in the id of a task, as in that of an actor.
const MAX_ID: usize = 1_024;

/// A message that is yet to be enqueued: the receiver, a method and its arguments.
#[derive(Clone)]
#[must_use = "a letter is sent when it is enqueued"]
pub struct Letter {
    to: ActorKey,
    method: Text,
    arguments: Result<Bytes>,
    encoding: Text,
    on_error: Option<Box<Self>>,
    scope: Option<RequestScope>,
    terms: Option<Box<Terms>>,
    /// It is for a task, which gets an id when it is sealed.
    lacks_id: bool,
    /// Takes the place of the limit of whatever sends it.
    max_payload: Option<usize>,
}

impl Letter {
    /// Writes a letter with positional arguments, a tuple.
    pub fn new(to: impl Into<Actor>, method: impl Into<Text>, arguments: impl Serialize) -> Self {
        Self::__with_names(to, method, &[], arguments)
    }

    /// The same with the names of the method's parameters.
    #[doc(hidden)]
    pub fn __with_names(
        to: impl Into<Actor>,
        method: impl Into<Text>,
        names: &[&str],
        arguments: impl Serialize,
    ) -> Self {
        Self {
            arguments: encode_stored_arguments(names, &arguments),
            ..Self::encoded(to, method, Bytes::new(), JSON)
        }
    }

    /// Writes a letter with arguments in the encoding of the receiver's type.
    pub fn encoded(
        to: impl Into<Actor>,
        method: impl Into<Text>,
        arguments: impl Into<Bytes>,
        encoding: impl Into<Text>,
    ) -> Self {
        let Actor { actor_type, actor_id } = to.into();
        Self {
            to: ActorKey { actor_type, actor_id },
            method: method.into(),
            arguments: Ok(arguments.into()),
            encoding: encoding.into(),
            on_error: None,
            scope: RequestScope::current(),
            terms: None,
            lacks_id: false,
            max_payload: None,
        }
    }

    /// Writes a letter that starts a task by its name, with positional arguments, a tuple.
    pub fn task(name: impl Into<Text>, arguments: impl Serialize) -> Self {
        Self { arguments: encode_stored_arguments(&[], &arguments), ..Self::encoded_task(name, Bytes::new()) }
    }

    /// The same with arguments in JSON: an array, or an object with names.
    pub fn encoded_task(name: impl Into<Text>, arguments: impl Into<Bytes>) -> Self {
        let letter = Self::encoded((name.into(), Text::default()), TASK_METHOD, arguments, JSON);
        Self { lacks_id: true, ..letter }.with_terms(|terms| terms.is_task = true)
    }

    /// Returns its actor, its method, and the encoding of its arguments.
    pub(crate) fn receiver(&self) -> (&ActorKey, &str, &str) {
        (&self.to, &self.method, &self.encoding)
    }

    /// Gives a task an id. The jobs of one task and id run one at a time, in order.
    pub fn id(mut self, id: impl Into<Text>) -> Self {
        (self.to.actor_id, self.lacks_id) = (id.into(), false);
        self
    }

    /// Lets a job or a task join the order of its id only after this time.
    pub fn delay(self, delay: Duration) -> Self {
        self.with_terms(|terms| terms.set_delay(delay))
    }

    /// The same until a time on the store's clock.
    pub fn delay_until(self, time: SystemTime) -> Self {
        self.with_terms(|terms| terms.set_delay_until(time))
    }

    /// Lets a job or a task get a slot before those with a lower priority. From -100 to 100; default 0, and for a child that of its parent.
    pub fn priority(self, priority: i32) -> Self {
        self.with_terms(|terms| terms.priority = Some(priority))
    }

    /// Says what the start of a job or a task does if there is one like it. A task needs an [id](Self::id) for that.
    pub fn if_exists(self, way: IfExists) -> Self {
        self.with_terms(|terms| terms.set_if_exists(way))
    }

    /// Leaves a task to the workers of this queue, in place of the task's own.
    pub fn queue(self, queue: impl Into<String>) -> Self {
        self.with_terms(|terms| terms.queue = Some(queue.into()))
    }

    /// Has a task end as cancelled if its code has not begun within this time after it is due, which is at the end of its delay.
    pub fn expires(self, after: Duration) -> Self {
        self.with_terms(|terms| terms.set_expires_after(after))
    }

    /// The same by a time on the store's clock.
    pub fn expires_at(self, time: SystemTime) -> Self {
        self.with_terms(|terms| terms.set_expires_at(time))
    }

    /// Names the tenant of a task. Within a task and a priority, workers go round the keys that have ready jobs.
    pub fn fairness_key(self, key: impl Into<String>) -> Self {
        self.with_terms(|terms| terms.fairness_key = Some(key.into()))
    }

    /// Limits each run of a task, in place of the task's own `attempt_timeout`.
    pub fn attempt_timeout(self, timeout: Duration) -> Self {
        self.with_terms(|terms| terms.set_attempt_timeout(timeout))
    }

    /// Adds an entry to the [context](crate::messages::Operation::context) of a job or a task, which has at most 4 KiB.
    pub fn context(self, name: impl Into<String>, value: impl Into<String>) -> Self {
        self.with_terms(|terms| _ = terms.context.insert(name.into(), value.into()))
    }

    /// Adds the options that a host has been given. Not a stable interface.
    #[doc(hidden)]
    pub fn options(self, options: &StartOptions) -> Self {
        self.with_terms(|terms| options.apply(terms))
    }

    /// Sets the most bytes of its arguments, for a host whose starts need no silo or client. Not a stable interface.
    #[doc(hidden)]
    pub fn max_payload(self, bytes: Option<usize>) -> Self {
        Self { max_payload: bytes, ..self }
    }

    /// Replaces its encoded arguments. Not a stable interface.
    #[doc(hidden)]
    pub fn arguments(self, arguments: Bytes) -> Self {
        Self { arguments: Ok(arguments), ..self }
    }

    /// Says that this job starts its own task and id with the letter. Not a stable interface.
    #[doc(hidden)]
    pub fn successor_of(self, job: &JobId) -> Self {
        self.with_terms(|terms| terms.predecessor = job.message().to_string())
    }

    /// Gives the letter of a child or a compensation the context of its job.
    pub(crate) fn inheriting(self, job: &Body) -> Self {
        if job.context().is_empty() {
            self
        } else {
            self.with_terms(|terms| terms.inherit_context(job.context()))
        }
    }

    /// Returns the name of the task that it starts.
    pub(crate) fn task_name(&self) -> Option<Text> {
        self.terms.as_ref().is_some_and(|terms| terms.is_task).then(|| self.to.actor_type.clone())
    }

    /// Returns true if it starts the task with this name and id.
    pub(crate) fn starts_task_of(&self, actor: &ActorKey) -> bool {
        self.terms.as_ref().is_some_and(|terms| terms.is_task)
            && (&self.to.actor_type, &self.to.actor_id) == (&actor.actor_type, &actor.actor_id)
    }

    pub(crate) fn with_terms(mut self, change: impl FnOnce(&mut Terms)) -> Self {
        change(self.terms.get_or_insert_default());
        self
    }

    /// Checks the options, and that `if_exists` has its id. Whatever sends the letter does so too.
    ///
    /// # Errors
    /// `INVALID_ARGUMENT`.
    pub fn check_terms(&self) -> Result<()> {
        let checked = self.terms.as_ref().map_or(Ok(()), |terms| terms.check(!self.lacks_id));
        checked.map_err(|error| in_start_of(self.task_name().as_deref(), error))
    }

    /// Checks that a job which is started now could run. Whatever sends the letter does so too. Not a stable interface.
    ///
    /// # Errors
    /// `INVALID_ARGUMENT`.
    #[doc(hidden)]
    pub fn check_moment(&self) -> Result<()> {
        let expiring = self.terms.as_ref().filter(|terms| terms.has_expiry());
        let checked = expiring.map_or(Ok(()), |terms| terms.check_start_at(SystemTime::now()));
        checked.map_err(|error| in_start_of(self.task_name().as_deref(), error))
    }

    /// Gives a task without an id one that follows from that of its job or, so that all starts with a key meet, from the key.
    pub(crate) fn for_job(mut self, job: MessageId, key: Option<&CallKey>) -> Self {
        if self.lacks_id {
            self.to.actor_id = key.map_or_else(|| id_made_of(job), |key| made_id(Some(key.text())));
        }
        self
    }

    /// Has `instead` sent if this message is refused or given up, in place of setting it aside. Its method finds the error in
    /// [`Operation::cause`](crate::messages::Operation::cause).
    pub fn on_error(mut self, instead: Self) -> Self {
        self.on_error = Some(Box::new(instead));
        self
    }

    /// Continues the trace of this context, instead of that in which the letter was written. For hosts.
    pub fn in_scope(mut self, scope: RequestScope) -> Self {
        self.scope = Some(scope);
        self
    }

    /// Returns the call of the letter's method.
    pub(crate) fn call(&self, caller: &Caller) -> Result<Call> {
        let to = (self.to.actor_type.clone(), self.to.actor_id.clone());
        Ok(caller.call(to, self.method.clone(), self.arguments.clone()?).encoding(self.encoding.clone()))
    }

    /// Returns it as a request of a job. With `has_handle`, its answer is the id of a job. Not a stable interface.
    #[doc(hidden)]
    #[must_use]
    pub fn asked(&self, has_handle: bool) -> Asked<'_> {
        Asked {
            kind: if has_handle { "start" } else { "message" },
            actor_type: &self.to.actor_type,
            id: &self.to.actor_id,
            name: if self.task_name().is_some() { "" } else { &self.method },
            encoding: &self.encoding,
            arguments: self.arguments.as_deref().unwrap_or_default(),
        }
    }

    /// Returns the receiver, the method and the arguments, to compare them.
    pub(crate) fn content(&self) -> Bytes {
        format!("{:?}", (&self.to, &self.method, self.arguments.clone().map(quark_core::shaped::into_data)))
            .into()
    }

    /// Checks the letter of an actor or, with `None`, from outside.
    ///
    /// # Errors
    /// `INVALID_ARGUMENT` or `PAYLOAD_TOO_LARGE` if it could never be handled.
    pub(crate) fn seal(self, author: Option<&ActorKey>, caller: &Caller) -> Result<OutgoingMessage> {
        self.seal_within(author, &caller.view(), caller.max_payload())
    }

    /// The same in a cluster with this view, for arguments of up to `limit` bytes.
    pub(crate) fn seal_within(
        self,
        author: Option<&ActorKey>,
        view: &View,
        limit: usize,
    ) -> Result<OutgoingMessage> {
        self.check_moment()?;
        self.seal_for_any_moment(author, view, limit)
    }

    /// The same for a child, whose letter is written again in each replay.
    pub(crate) fn seal_for_any_moment(
        mut self,
        author: Option<&ActorKey>,
        view: &View,
        limit: usize,
    ) -> Result<OutgoingMessage> {
        if self.scope.as_ref().is_some_and(RequestScope::is_after_failure) {
            self = self.with_terms(Terms::set_after_failure);
        }
        self.check_terms()?;
        let task = self.task_name();
        let named = |error| in_start_of(task.as_deref(), error);
        let Self { mut to, method, arguments, encoding, on_error, scope, mut terms, lacks_id, max_payload } =
            self;
        let limit = max_payload.unwrap_or(limit);
        if lacks_id && to.actor_id.is_empty() {
            to.actor_id = made_id(None);
        }
        if let Some(terms) = terms.as_mut().filter(|terms| terms.is_task && !lacks_id) {
            host::check_name("id", &to.actor_id, MAX_ID).map_err(named)?;
            terms.has_chosen_id = true;
        }
        host::check_call(&to.actor_type, &to.actor_id, &method)?;
        let (arguments, is_own) = (arguments.map_err(named)?, author == Some(&to));
        if method.starts_with('_') && !is_own {
            return Err(Error::invalid(
                "method",
                &*method,
                "begins with _, so only its own actor can enqueue it",
            ));
        }
        if method.starts_with("quark.") || to.actor_type.starts_with("quark.") {
            return Err(Error::invalid(
                "method",
                format!("{}.{method}", to.actor_type),
                "is reserved for Quark",
            ));
        }

        let declares = |types: &Vec<String>| types.iter().any(|name| *name == *to.actor_type);
        let is_handler = |silo: &quark_core::SiloInfo| {
            silo.actor_types.as_ref().is_some_and(declares) && !declares(&silo.actors)
        };
        if !view.has_actors(&to.actor_type) && view.silos().any(|silo| is_handler(silo)) {
            return Err(Error::invalid(
                "actor_type",
                &*to.actor_type,
                "has a handler, and only actors take messages",
            ));
        }
        if arguments.len() > limit {
            let (name, size) = (task.as_ref().unwrap_or(&method), arguments.len());
            let message = format!(
                "the arguments of {name} have {size} bytes, the limit is {limit}; pass less, or raise max_payload"
            );
            return Err(Error::new(ErrorKind::PayloadTooLarge, message));
        }
        let [correlation_id, traceparent, tracestate] =
            scope.as_ref().map(RequestScope::trace).unwrap_or_default().map(String::from);
        let on_error =
            on_error.map(|instead| instead.seal_within(author, view, limit).map(Box::new)).transpose()?;
        let (method, encoding) = (method.into(), encoding.into());
        let body = Body {
            method,
            arguments,
            encoding,
            is_own,
            correlation_id,
            traceparent,
            tracestate,
            on_error,
            // The start of another job may lead to it.
            is_tracked: terms
                .as_ref()
                .is_some_and(|terms| terms.is_task || terms.if_exists() != IfExists::Queue),
            terms,
            ..Body::default()
        };
        Ok(OutgoingMessage::new(to, body))
    }
}

/// Adds the name of a task, if there is one, to the error about an argument of its start. Not a stable interface.
#[must_use]
pub fn in_start_of(task: Option<&str>, error: Error) -> Error {
    match task.filter(|name| !name.is_empty()) {
        Some(name) => {
            let message = format!("{} (in a start of {})", error.message(), name.escape_debug());
            error.retry_advice().into_iter().fold(Error::new(error.kind(), message), Error::with_retry_advice)
        }
        None => error,
    }
}

/// A body with its receiver.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct OutgoingMessage {
    #[prost(string, tag = "1")]
    actor_type: String,
    #[prost(string, tag = "2")]
    actor_id: String,
    #[prost(message, required, boxed, tag = "3")]
    pub(crate) body: Box<Body>,
}

impl OutgoingMessage {
    pub(crate) fn new(to: ActorKey, body: Body) -> Self {
        Self { actor_type: to.actor_type.into(), actor_id: to.actor_id.into(), body: Box::new(body) }
    }

    pub(crate) fn to(&self) -> ActorKey {
        ActorKey::new(&*self.actor_type, &*self.actor_id)
    }
}

/// The [body](crate::storage::queues::StoredMessage::body) of a stored message.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct Body {
    #[prost(string, tag = "1")]
    pub(crate) method: String,
    #[prost(bytes = "bytes", tag = "2")]
    pub(crate) arguments: Bytes,
    #[prost(string, tag = "3")]
    pub(crate) encoding: String,
    /// Its receiver has written it.
    #[prost(bool, tag = "4")]
    pub(crate) is_own: bool,
    #[prost(string, tag = "5")]
    pub(crate) correlation_id: String,
    #[prost(string, tag = "6")]
    pub(crate) traceparent: String,
    #[prost(string, tag = "7")]
    pub(crate) tracestate: String,
    #[prost(message, optional, boxed, tag = "8")]
    pub(crate) on_error: Option<Box<OutgoingMessage>>,
    /// The error of the message whose `on_error` this was.
    #[prost(message, optional, tag = "9")]
    pub(crate) cause: Option<StoredError>,
    /// Somebody has got a handle of this job.
    #[prost(bool, tag = "10")]
    pub(crate) is_tracked: bool,
    #[prost(message, optional, boxed, tag = "11")]
    pub(crate) parent: Option<Box<Parent>>,
    /// The reminder that has started this job.
    #[prost(message, optional, boxed, tag = "12")]
    pub(crate) due_call: Option<Box<StoredDueCall>>,
    /// The key with which it was sent from outside, if it may be a job.
    #[prost(message, optional, boxed, tag = "13")]
    pub(crate) key: Option<Box<StartKey>>,
    /// Only a job has them.
    #[prost(message, optional, boxed, tag = "14")]
    pub(crate) terms: Option<Box<Terms>>,
    /// The id of the job whose arguments an operator has started again.
    #[prost(string, tag = "15")]
    pub(crate) run_again_of: String,
    /// A plain call has started this job, and waits to hear if its arguments do not fit.
    #[prost(bool, tag = "80")]
    pub(crate) is_called: bool,
}

/// The key of a job's start. It holds while the job has not ended, and for some time after that.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct StartKey {
    #[prost(string, tag = "1")]
    name: String,
    #[prost(bytes = "bytes", tag = "2")]
    body: Bytes,
    #[prost(uint64, tag = "3")]
    kept_ms: u64,
}

impl StartKey {
    /// Takes the row as it is stored at this time.
    pub(crate) fn new(key: &StoredKey, now: SystemTime) -> Self {
        let kept_ms = (to_millis(key.until) - to_millis(now)).unsigned_abs();
        Self { name: key.name.to_string(), body: key.body.clone(), kept_ms }
    }

    /// Returns the row for a job that has not ended.
    pub(crate) fn held(&self) -> StoredKey {
        StoredKey { name: (&self.name).into(), until: *NEVER, body: self.body.clone() }
    }

    /// Returns the row for a job that has ended at this time.
    pub(crate) fn released(&self, now: SystemTime) -> StoredKey {
        StoredKey { until: now + self.kept(), ..self.held() }
    }

    /// Returns how long it holds after the job's end.
    pub(crate) fn kept(&self) -> Duration {
        Duration::from_millis(self.kept_ms)
    }
}

impl Body {
    pub(crate) fn is_task(&self) -> bool {
        self.terms.as_ref().is_some_and(|terms| terms.is_task)
    }

    /// See [`Terms::is_own_key`].
    pub(crate) fn is_own_key(&self) -> bool {
        self.terms.as_ref().is_some_and(|terms| terms.is_own_key)
    }

    /// Returns false for what the function `quark.enqueue` of PostgreSQL can send.
    pub(crate) fn is_start(&self) -> bool {
        self.is_tracked || self.terms.as_ref().is_some_and(|terms| !terms.is_only_after_failure())
    }

    /// Returns true if the caller has chosen the id of its task, so that other jobs may have that too. If its stored terms lack
    /// that mark, only the form of the id can tell.
    pub(crate) fn has_chosen_id(&self, task: &ActorKey) -> bool {
        self.terms.as_ref().is_some_and(|terms| terms.has_chosen_id) || !may_be_made(&task.actor_id)
    }

    pub(crate) fn is_withdrawn(&self) -> bool {
        self.terms.as_ref().is_some_and(|terms| terms.is_withdrawn)
    }

    /// Encodes what the row of its job has in no column.
    pub(crate) fn into_stored(self) -> Bytes {
        Self { method: String::new(), encoding: String::new(), arguments: Bytes::new(), ..self }
            .encode_to_vec()
            .into()
    }

    pub(crate) fn priority(&self) -> i16 {
        self.terms.as_ref().and_then(|terms| terms.priority().try_into().ok()).unwrap_or_default()
    }

    pub(crate) fn has_delay(&self) -> bool {
        self.terms.as_ref().is_some_and(|terms| terms.has_delay())
    }

    /// Returns the delay of a job that is started at this time.
    pub(crate) fn delay_from(&self, sent: SystemTime) -> Duration {
        self.terms.as_ref().map_or(Duration::ZERO, |terms| terms.delay_from(sent))
    }

    pub(crate) fn context(&self) -> &BTreeMap<String, String> {
        static NONE: BTreeMap<String, String> = BTreeMap::new();
        self.terms.as_ref().map_or(&NONE, |terms| &terms.context)
    }

    /// Returns true if it is a failure handler, or descends from one.
    pub(crate) fn is_after_failure(&self) -> bool {
        self.context().contains_key(AFTER_FAILURE)
    }

    pub(crate) fn if_exists(&self) -> IfExists {
        self.terms.as_ref().map_or(IfExists::Queue, |terms| terms.if_exists())
    }

    /// Returns one that has nothing but the trace of this.
    pub(crate) fn in_same_trace(&self) -> Self {
        let [correlation_id, traceparent, tracestate] =
            [&self.correlation_id, &self.traceparent, &self.tracestate].map(Clone::clone);
        Self { correlation_id, traceparent, tracestate, ..Self::default() }
    }
}

/// The step that waits for a job.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct Parent {
    #[prost(string, tag = "1")]
    pub(crate) job: String,
    #[prost(string, tag = "2")]
    pub(crate) path: String,
    /// The ids of the jobs that wait for that one.
    #[prost(string, repeated, tag = "3")]
    pub(crate) ancestors: Vec<String>,
    /// The limits of which all these hold a slot until their children end.
    #[prost(string, repeated, tag = "4")]
    pub(crate) limits: Vec<String>,
}

/// A [`DueCall`] within a stored message.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct StoredDueCall {
    #[prost(string, tag = "1")]
    reminder: String,
    #[prost(int64, tag = "2")]
    due_ms: i64,
    #[prost(uint64, tag = "3")]
    missed: u64,
    /// The last job of its reminder had not ended, and could not take its times.
    #[prost(bool, tag = "4")]
    pub(crate) is_follower: bool,
}

impl From<&DueCall> for StoredDueCall {
    fn from(call: &DueCall) -> Self {
        Self {
            reminder: call.reminder.to_string(),
            due_ms: to_millis(call.due),
            missed: call.missed,
            is_follower: false,
        }
    }
}

impl From<&StoredDueCall> for DueCall {
    fn from(stored: &StoredDueCall) -> Self {
        Self { reminder: (&stored.reminder).into(), due: from_millis(stored.due_ms), missed: stored.missed }
    }
}

/// An error within a stored message or key.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct StoredError {
    #[prost(int32, tag = "1")]
    code: i32,
    #[prost(string, tag = "2")]
    message: String,
    #[prost(bytes = "bytes", tag = "3")]
    data: Bytes,
    #[prost(int32, tag = "4")]
    delivered: i32,
    /// A [`Reason`], or zero.
    #[prost(int32, tag = "5")]
    reason: i32,
}

impl StoredError {
    /// Leaves out the middle of a message that is longer than `most` bytes, and says so.
    pub(crate) fn within(mut self, most: usize) -> Self {
        self.message = without_middle(self.message, most);
        self
    }
}

/// The most bytes that a failed job keeps of its error's message, and of its traceback. Every list of jobs reads them.
pub(crate) const MAX_FAILURE: usize = 16 << 10;

/// Leaves out the middle of a string that is longer than `most` bytes, and says so.
pub(crate) fn without_middle(mut text: String, most: usize) -> String {
    if text.len() > most {
        let middle = text.floor_char_boundary(most / 2)..text.ceil_char_boundary(text.len() - most / 2);
        text.replace_range(middle.clone(), &format!(" … ({} bytes left out) … ", middle.len()));
    }
    text
}

impl From<&Error> for StoredError {
    fn from(error: &Error) -> Self {
        let (code, delivered) = (error.kind().number(), error.delivered() as i32);
        let reason = error.reason().map_or(0, |reason| reason as i32);
        Self { code, message: error.message().to_owned(), data: error.data().clone(), delivered, reason }
    }
}

impl From<StoredError> for Error {
    fn from(stored: StoredError) -> Self {
        let error =
            Self::new(ErrorKind::from_number(stored.code).unwrap_or(ErrorKind::Protocol), stored.message);
        // A stored verdict of a job's timeout may have no reason, and is then known only by its message.
        let is_timeout = error.kind() == ErrorKind::Cancelled
            && error.message().starts_with("was cancelled, because it has not ended within timeout=");
        let reason = Reason::from_number(stored.reason).or(is_timeout.then_some(Reason::JobTimeout));
        error
            .with_reason(reason)
            .with_data(stored.data)
            .with_delivered(Delivered::from_number(stored.delivered).unwrap_or(Delivered::Unknown))
    }
}
