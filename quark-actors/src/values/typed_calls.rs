//! Calls to actors with typed arguments and results, encoded as JSON.

use std::marker::PhantomData;
use std::time::Duration;

use bytes::Bytes;
use futures_util::{Stream, stream};
use quark_core::{Call, Caller, Error, ErrorKind, Message, PartStream, Result, Text};
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::base::codec::arguments::with_names;
use crate::base::codec::{read, to_json};

/// The name of the encoding in the envelope.
pub(crate) const JSON: &str = "json";

/// A reference to an actor, by type and id. The attribute [`actor`](crate::actor) generates a typed wrapper for each type.
#[derive(Clone)]
pub struct ActorRef {
    caller: Caller,
    actor_type: Text,
    id: Text,
    timeout: Option<Duration>,
    key: Option<Text>,
    retries: bool,
}

impl ActorRef {
    /// Refers to an actor, which need not exist yet.
    #[must_use]
    pub fn new(caller: &Caller, actor_type: impl Into<Text>, id: impl Into<Text>) -> Self {
        Self {
            caller: caller.clone(),
            actor_type: actor_type.into(),
            id: id.into(),
            timeout: None,
            key: None,
            retries: false,
        }
    }

    /// Sets the time limit of calls. Default 30 s, configurable.
    #[must_use]
    pub fn timeout(mut self, timeout: Duration) -> Self {
        self.timeout = Some(timeout);
        self
    }

    /// Gives calls a key; see [`Message::idempotency_key`](quark_core::Message::idempotency_key).
    #[must_use]
    pub fn idempotency_key(mut self, key: impl Into<Text>) -> Self {
        self.key = Some(key.into());
        self
    }

    /// Gives each call a new key; see [`Message::retry`](quark_core::Message::retry).
    #[must_use]
    pub fn retry(mut self) -> Self {
        self.retries = true;
        self
    }

    /// Returns the silo or client, the type and id of the actor, and the time limit.
    pub(crate) fn address(&self) -> (&Caller, (Text, Text), Option<Duration>) {
        (&self.caller, (self.actor_type.clone(), self.id.clone()), self.timeout)
    }

    /// Has Quark make keys, unless the calls have one.
    #[doc(hidden)]
    #[must_use]
    pub fn __with_any_key(&self) -> Self {
        Self { retries: self.key.is_none(), ..self.clone() }
    }

    fn prepare(&self, method: &str, names: &[&str], arguments: &impl Serialize) -> Result<Call> {
        let actor = (self.actor_type.clone(), self.id.clone());
        let message = Message::new(actor, method, encode_arguments(names, arguments)?).encoding(JSON);
        let call = self.caller.call_message(message.to_actor());
        let call = self.key.iter().cloned().fold(call, Call::idempotency_key);
        Ok(if self.retries { call.retry() } else { call })
    }

    /// Calls a method with positional arguments, a tuple.
    ///
    /// # Errors
    /// Those of any call, and `HANDLER_FAILED` with the actor's message.
    pub async fn call<R: DeserializeOwned>(&self, method: &str, arguments: impl Serialize) -> Result<R> {
        self.__call_with_names(method, &[], arguments).await
    }

    /// The same with the names of the method's parameters.
    #[doc(hidden)]
    pub async fn __call_with_names<R: DeserializeOwned>(
        &self,
        method: &str,
        names: &[&str],
        arguments: impl Serialize,
    ) -> Result<R> {
        let mut call = self.prepare(method, names, &arguments)?;
        if let Some(timeout) = self.timeout {
            call = call.timeout(timeout);
        }
        read(&call.await?).map_err(|error| {
            let message =
                format!("{}.{method}: the result is not what is expected: {error}", self.actor_type);
            Error::new(ErrorKind::Protocol, message)
        })
    }

    /// Calls a method that answers in parts; see [`Beside::send`](crate::Beside::send).
    ///
    /// # Errors
    /// `INVALID_ARGUMENT` if the arguments cannot be encoded, and immediate errors of the call. Later errors come with
    /// the first part.
    pub fn parts<T: DeserializeOwned>(&self, method: &str, arguments: impl Serialize) -> Result<Parts<T>> {
        let mut call = self.prepare(method, &[], &arguments)?;
        if let Some(timeout) = self.timeout {
            call = call.timeout(timeout);
        }
        let stream = call.parts().with_reply().begin()?;
        Ok(Parts { stream, method: format!("{}.{method}", self.actor_type), of: PhantomData })
    }

    /// Calls a method without waiting for it to finish.
    ///
    /// # Errors
    /// Those of [`Caller::notify`].
    pub async fn notify(&self, method: &str, arguments: impl Serialize) -> Result<()> {
        let call = self.prepare(method, &[], &arguments)?;
        call.one_way().await
    }
}

impl AsRef<Self> for ActorRef {
    fn as_ref(&self) -> &Self {
        self
    }
}

/// The parts of an answer, in order. Dropping this value cancels the method that sends them.
pub struct Parts<T> {
    stream: PartStream,
    method: String,
    of: PhantomData<fn() -> T>,
}

impl<T: DeserializeOwned> Parts<T> {
    /// Returns the next part; `None` after the last one.
    ///
    /// # Errors
    /// Those of any call; `PROTOCOL` if a part cannot be decoded as `T`.
    pub async fn next(&mut self) -> Result<Option<T>> {
        let Some(part) = self.stream.next().await? else { return Ok(None) };
        read(&part).map(Some).map_err(|error| {
            Error::new(
                ErrorKind::Protocol,
                format!("{}: a part is not what is expected: {error}", self.method),
            )
        })
    }
}

impl<T: DeserializeOwned + 'static> Parts<T> {
    /// Converts to a [`Stream`] of the parts, for the combinators of other crates. It ends after an error.
    pub fn into_stream(self) -> impl Stream<Item = Result<T>> + Send {
        stream::try_unfold(self, async |mut parts| Ok(parts.next().await?.map(|part| (part, parts))))
    }
}

/// Encodes the arguments of a message or a reminder, whose sender would never hear that they do not fit.
pub(crate) fn encode_stored_arguments(names: &[&str], arguments: &impl Serialize) -> Result<Bytes> {
    let encoded = encode_arguments(names, arguments)?;
    check_arguments(&encoded).map(|()| encoded)
}

/// Checks that arguments in JSON are given by position or by name.
pub(crate) fn check_arguments(json: &[u8]) -> Result<()> {
    if matches!(quark_core::shaped::data(json).trim_ascii(), [] | [b'[' | b'{', ..] | b"null") {
        return Ok(());
    }
    // The value may be a secret.
    let message = "arguments: are a single value, but must be a list; in Rust a tuple, such as `(5,)`";
    Err(Error::new(ErrorKind::InvalidArgument, message))
}

/// Encodes the arguments of a call. The empty tuple, `null` in JSON, becomes an empty payload.
fn encode_arguments(names: &[&str], arguments: &impl Serialize) -> Result<Bytes> {
    let invalid = |error: Error| Error::new(ErrorKind::InvalidArgument, error.message());
    let encoded = to_json("arguments", arguments).map_err(invalid)?;
    Ok(if encoded == "null" { Bytes::new() } else { with_names(names, encoded.as_bytes()) })
}
