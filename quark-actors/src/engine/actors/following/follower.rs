//! The follower's side: remembers its place in a log, and polls whoever owns the actor.

use std::time::Duration;

use prost::Message as _;
use quark_core::{Caller, Error, ErrorKind, Result, Text};

use super::window::{Batch, Poll};
use super::{FOLLOW, ask, decode};
use crate::storage::ActorKey;
use crate::values::collection_rows::Item;

/// The time after which a follower that reaches no owner says so in the log, and tries on.
const PATIENCE: Duration = Duration::from_secs(60);
/// The pause after that.
const PAUSE: Duration = Duration::from_millis(200);

/// Where a follower begins.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Start {
    /// At this position.
    At(u64),
    /// With up to this many of the entries that exist; with 0, at the first new one.
    Last(u64),
}

/// Reads the entries of a log as they are stored, each once and in order, through moves, restarts and crashes.
///
/// It asks for entries only while it is awaited. Dropping such a future loses nothing.
pub struct Follower {
    caller: Caller,
    actor: ActorKey,
    timeout: Option<Duration>,
    poll: Poll,
    encoding: Text,
    /// The entries that came with the first answer.
    early: Vec<(u64, Item)>,
    is_over: bool,
}

impl Follower {
    /// Creates a follower. `timeout` limits the wait for the first answer; default 30 s, configurable.
    #[must_use]
    pub fn new(caller: &Caller, actor: ActorKey, log: &str, start: Start, timeout: Option<Duration>) -> Self {
        let (position, last) = match start {
            Start::At(position) => (Some(position), 0),
            Start::Last(count) => (None, count),
        };
        let poll = Poll { log: log.to_owned(), position, last, ..Poll::default() };
        Self {
            caller: caller.clone(),
            actor,
            timeout,
            poll,
            encoding: Text::default(),
            early: Vec::new(),
            is_over: false,
        }
    }

    /// Finds the follower's place, unless it has one, and returns the position of its next entry.
    ///
    /// # Errors
    /// Those of [`next`](Self::next), and of a call that reaches no owner in time.
    pub async fn begin(&mut self) -> Result<u64> {
        if !self.poll.waits {
            self.early = self.poll(self.timeout).await?;
        }
        Ok(self.early.first().map_or(self.poll.position.unwrap_or_default(), |(position, _)| *position))
    }

    /// Waits for entries, and returns them with their positions. An empty list means that the actor was deleted.
    ///
    /// # Errors
    /// `INVALID_ARGUMENT` for a log that cannot be followed, and with [`log_begins`](crate::collections::log_begins) if it
    /// does not go on at this position; `NOT_RUNNING` when the own silo or client has stopped.
    pub async fn next(&mut self) -> Result<Vec<(u64, Item)>> {
        use ErrorKind::{InvalidArgument, PayloadTooLarge, Protocol, Unauthenticated};
        self.begin().await?;
        let mut entries = std::mem::take(&mut self.early);
        while entries.is_empty() && !self.is_over {
            match self.poll(Some(PATIENCE)).await {
                Ok(new) => entries = new,
                Err(_) if !self.caller.is_running() => {
                    return Err(Error::new(ErrorKind::NotRunning, "the silo or client was stopped"));
                }
                Err(error)
                    if matches!(
                        error.kind(),
                        InvalidArgument | PayloadTooLarge | Protocol | Unauthenticated
                    ) =>
                {
                    return Err(error);
                }
                Err(error) => {
                    let (ActorKey { actor_type, actor_id }, log) = (&self.actor, &self.poll.log);
                    tracing::warn!(target: quark_core::HANDLER, %actor_type, %actor_id, %log, %error, "a follower gets no answer, and tries on");
                    tokio::time::sleep(PAUSE).await;
                }
            }
        }
        Ok(entries)
    }

    /// Returns the encoding of the entries, once the follower has begun.
    #[must_use]
    pub fn encoding(&self) -> &str {
        &self.encoding
    }

    async fn poll(&mut self, timeout: Option<Duration>) -> Result<Vec<(u64, Item)>> {
        let request = self.poll.encode_to_vec().into();
        let batch: Batch =
            decode(ask(&self.caller, &self.actor, FOLLOW, request, self.poll.waits, timeout).await?)?;
        let entries = batch.entries.into_iter().map(Item::from_stored).collect::<Result<Vec<_>>>()?;
        let Poll { generation, position, last, stamp, waits, began_at, has_seen_actor, .. } = &mut self.poll;
        *has_seen_actor |= batch.has_actor;
        *began_at = began_at.or(batch.end);
        (*generation, *position, *waits) = (batch.generation, Some(batch.first + entries.len() as u64), true);
        *stamp = entries.last().map(|(_, stamp)| *stamp).or(batch.stamp);
        if !entries.is_empty() {
            *last = 0;
        }
        (self.encoding, self.is_over) = (batch.encoding.into(), batch.is_over);
        Ok((batch.first..).zip(entries.into_iter().map(|(entry, _)| entry)).collect())
    }
}
