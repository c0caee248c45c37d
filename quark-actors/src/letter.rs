//! A message as its sender writes it, and the form in which it is stored.

use std::time::{Duration, SystemTime};

use bytes::Bytes;
use prost::Message;
use quark_core::host::{self, RequestScope};
use quark_core::{Actor, Call, Caller, Delivered, Error, ErrorKind, Result, Text};
use serde::Serialize;

use crate::reminder::DueCall;
use crate::storage::queues::StoredKey;
use crate::storage::{ActorKey, NEVER, from_millis, to_millis};
use crate::typed_calls::{JSON, encode_stored_arguments};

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
}

impl Letter {
    /// Writes a letter with positional arguments, a tuple.
    pub fn new(to: impl Into<Actor>, method: impl Into<Text>, arguments: impl Serialize) -> Self {
        Self {
            arguments: encode_stored_arguments(&arguments),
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
        }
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

    /// Returns the receiver, the method and the arguments, to compare them.
    pub(crate) fn content(&self) -> Bytes {
        format!("{:?}", (&self.to, &self.method, &self.arguments)).into()
    }

    /// Checks the letter of an actor or, with `None`, from outside.
    ///
    /// # Errors
    /// `INVALID_ARGUMENT` or `PAYLOAD_TOO_LARGE` if it could never be handled.
    pub(crate) fn seal(self, author: Option<&ActorKey>, caller: &Caller) -> Result<OutgoingMessage> {
        let Self { to, method, arguments, encoding, on_error, scope } = self;
        host::check_call(&to.actor_type, &to.actor_id, &method)?;
        let (arguments, is_own, limit) = (arguments?, author == Some(&to), caller.max_payload());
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
        let view = caller.view();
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
            let message =
                format!("the arguments of {method} have {} bytes, the limit is {limit}", arguments.len());
            return Err(Error::new(ErrorKind::PayloadTooLarge, message));
        }
        let [correlation_id, traceparent, tracestate] =
            scope.as_ref().map(RequestScope::trace).unwrap_or_default().map(String::from);
        let on_error = on_error.map(|instead| instead.seal(author, caller).map(Box::new)).transpose()?;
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
            ..Body::default()
        };
        Ok(OutgoingMessage {
            actor_type: to.actor_type.into(),
            actor_id: to.actor_id.into(),
            body: Box::new(body),
        })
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
        StoredKey { until: now + Duration::from_millis(self.kept_ms), ..self.held() }
    }
}

impl Body {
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
}

impl From<&DueCall> for StoredDueCall {
    fn from(call: &DueCall) -> Self {
        Self { reminder: call.reminder.to_string(), due_ms: to_millis(call.due), missed: call.missed }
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
}

impl From<&Error> for StoredError {
    fn from(error: &Error) -> Self {
        let (code, delivered) = (error.kind().number(), error.delivered() as i32);
        Self { code, message: error.message().to_owned(), data: error.data().clone(), delivered }
    }
}

impl From<StoredError> for Error {
    fn from(stored: StoredError) -> Self {
        let error =
            Self::new(ErrorKind::from_number(stored.code).unwrap_or(ErrorKind::Protocol), stored.message);
        error
            .with_data(stored.data)
            .with_delivered(Delivered::from_number(stored.delivered).unwrap_or(Delivered::Unknown))
    }
}
