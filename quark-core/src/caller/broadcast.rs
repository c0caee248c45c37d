//! Calls each silo that serves a type.

use std::collections::BTreeMap;
use std::future::IntoFuture;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::join_all;
use tokio::time::Instant;

use super::{Call, Caller, Message};
use crate::requests::handler::BoxFuture;
use crate::routing::placement::none_serves;
use crate::types::envelope::{Envelope, Text};
use crate::types::error::{Error, Result};
use crate::types::names::SiloId;

/// The reply or the error of each silo.
pub type Replies = BTreeMap<SiloId, Result<Bytes>>;

/// A call to each silo that serves a type, sent when awaited.
#[must_use = "a broadcast is sent when it is awaited"]
pub struct Broadcast(Call);

impl Caller {
    /// Calls the handler of a type on each active silo that serves it, this one included. The actor id of each request is the id of its
    /// silo. The result comes when all calls have ended.
    ///
    /// The whole broadcast fails with `NO_SILO` if no silo serves the type, and with `INVALID_ARGUMENT` for a type of actors.
    pub fn broadcast(
        &self,
        actor_type: impl Into<Text>,
        method: impl Into<Text>,
        payload: impl Into<Bytes>,
    ) -> Broadcast {
        let envelope = Envelope::request(actor_type, self.id().as_str(), method, payload);
        Broadcast(self.call_message(Message { envelope: Box::new(envelope), timeout: None, key: None }))
    }
}

impl Broadcast {
    /// Sets the time limit for the replies. Default 30 s, configurable.
    pub fn timeout(self, timeout: Duration) -> Self {
        Self(self.0.timeout(timeout))
    }
}

impl IntoFuture for Broadcast {
    type Output = Result<Replies>;
    type IntoFuture = BoxFuture<'static, Result<Replies>>;

    fn into_future(self) -> Self::IntoFuture {
        let (Message { envelope, timeout, .. }, router) = (self.0.message, self.0.caller.0);
        Box::pin(async move {
            // A request that no silo could get is the caller's error.
            router.prepare(envelope.clone(), timeout, Instant::now())?;
            let (view, actor_type) = (router.view(), envelope.actor_type.as_str());
            if view.has_actors(actor_type) {
                let problem = "is a type of actors, and only handlers take a broadcast";
                return Err(Error::invalid("actor_type", actor_type, problem));
            }
            let silos: Vec<SiloId> = view.ring(actor_type).silos().cloned().collect();
            if silos.is_empty() {
                return Err(none_serves(actor_type));
            }
            let calls = silos.iter().map(|silo| {
                let mut request = envelope.clone();
                (request.actor_id, request.target) = (silo.as_str().into(), Some(Box::new(silo.clone())));
                router.call(request, timeout)
            });
            let ended = join_all(calls).await.into_iter().map(|response| response?.into_result());
            Ok(silos.into_iter().zip(ended).collect())
        })
    }
}
