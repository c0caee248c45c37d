//! Reads from outside of actors: following a log, and listing the states of a type.
//!
//! A [`Follower`] polls the actor's owner, which answers as soon as it has entries. Only the follower knows its position, so a poll
//! may be repeated anywhere. The owner's [`Feeds`] keep the newest entries of the logs that are followed.

mod feeds;
mod follower;
mod states;
mod window;

use std::time::Duration;

use bytes::Bytes;
use quark_core::host::CallKey;
use quark_core::{Caller, Error, ErrorKind, Request, Result};

pub(crate) use self::feeds::Feeds;
pub use self::follower::{Follower, Start};
pub use self::states::StateListing;
pub(crate) use self::states::list_states;
use crate::storage::ActorKey;

pub(crate) const FOLLOW: &str = "quark.follow";
pub(crate) const STATES: &str = "quark.states";

/// Makes a request that changes nothing, and repeats it through crashes, moves and updates until the timeout. It `waits` if its answer
/// is held back until there is news.
async fn ask(
    caller: &Caller,
    actor: &ActorKey,
    method: &'static str,
    request: Bytes,
    waits: bool,
    timeout: Option<Duration>,
) -> Result<Bytes> {
    let attempt = |_: &CallKey, left| {
        let (view, of) = (caller.view(), &actor.actor_type);
        let refusal = view.has_handler(of).then(|| view.no_actors(of, "have logs and states"));
        let call = caller.call((of.clone(), actor.actor_id.clone()), method, request.clone()).timeout(left);
        async move {
            if let Some(refusal) = refusal {
                return Err(refusal);
            }
            if waits { call.long_poll().await } else { call.await }
        }
    };
    caller.repeat(CallKey::made(), timeout, attempt).await
}

/// Waits until a request must be answered, and returns the error for a store that has not let that happen.
async fn store_is_late(request: &Request) -> Error {
    tokio::time::sleep(request.time_left().mul_f32(0.8)).await;
    Error::new(ErrorKind::StorageUnavailable, "storage: no answer within the timeout of the read")
}

/// Reads a message of this module.
fn decode<M: prost::Message + Default>(message: Bytes) -> Result<M> {
    M::decode(message)
        .map_err(|_| Error::new(ErrorKind::Protocol, "a message about a log or about states cannot be read"))
}
