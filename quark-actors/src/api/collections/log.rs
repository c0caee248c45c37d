//! The typed log of a Rust actor, and its followers.

use std::ops::Range;

use quark_core::Result;
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::Reader;
use super::values::{Upgrade, Values};
use crate::api::rust_actors::turn::Turn;
use crate::engine::actors::following::{Follower, Start};
use crate::host::Command;
use crate::storage::ActorKey;
use crate::values::collection_rows::Item;
use crate::values::typed_calls::ActorRef;

/// Names a log that each actor of a type has: entries with positions from 0. The [module](super) lists the errors.
pub struct Log<T>(Values<T>);

impl<T> Log<T> {
    /// Declares the log with this stored name. Others can follow it unless the name begins with `_`.
    #[must_use]
    pub const fn new(name: &'static str) -> Self {
        Self(Values::new(name))
    }

    /// Sets the version of the entries' structure, 1 by default, and the function that converts those of other versions.
    #[must_use]
    pub const fn schema(self, schema: u32, upgrade: Upgrade<T>) -> Self {
        Self(self.0.with_schema(schema, upgrade))
    }

    /// Adds an entry with the turn, and returns its position.
    pub fn append<S>(&self, turn: &mut Turn<S>, entry: &T) -> Result<u64>
    where
        T: Serialize,
    {
        turn.door.ask(Command::Append(self.0.name(), self.0.encode(entry)?)).now().map(u64::from)
    }

    /// Drops the entries before a position, with the turn. The others keep their positions.
    pub fn trim<S>(&self, turn: &mut Turn<S>, before: u64) -> Result<()> {
        turn.door.ask(Command::Trim(self.0.name(), before)).now().map(drop)
    }

    /// Returns the position of the first entry, and that of the next one.
    pub fn positions(&self, actor: &impl Reader) -> Result<Range<u64>> {
        actor.__door().ask(Command::Positions(self.0.name())).now().map(Range::from)
    }
}

impl<T: DeserializeOwned> Log<T> {
    /// Reads up to `limit` entries, at most 10,000. A `start` that is trimmed or beyond the end is an error.
    pub fn read<R: Reader>(
        &self,
        actor: &R,
        start: u64,
        limit: usize,
    ) -> impl Future<Output = Result<Vec<T>>> + Send + use<T, R> {
        self.0.decode_all(actor.__door().ask(Command::Read(self.0.name(), Some(start), limit)))
    }

    /// Reads the last entries, at most 10,000, the oldest first.
    pub fn last<R: Reader>(
        &self,
        actor: &R,
        count: usize,
    ) -> impl Future<Output = Result<Vec<T>>> + Send + use<T, R> {
        self.0.decode_all(actor.__door().ask(Command::Last(self.0.name(), count)))
    }

    /// Follows the log of an actor, from any silo or client. The timeout of `actor` limits only the beginning.
    #[must_use]
    pub fn follow(&self, actor: &impl AsRef<ActorRef>, start: Start) -> Entries<T> {
        let (caller, (actor_type, id), timeout) = actor.as_ref().address();
        let follower = Follower::new(caller, ActorKey::new(actor_type, id), self.0.name(), start, timeout);
        Entries { follower, values: self.0, ready: Vec::new().into_iter() }
    }
}

/// The entries of a log as they are stored, each once and in order, through moves, restarts and crashes.
pub struct Entries<T> {
    follower: Follower,
    values: Values<T>,
    ready: std::vec::IntoIter<(u64, Item)>,
}

impl<T: DeserializeOwned> Entries<T> {
    /// Finds the place in the log now, which otherwise the first [`next`](Self::next) does. Returns the next position.
    ///
    /// # Errors
    /// Those of `next`.
    pub async fn begin(&mut self) -> Result<u64> {
        match self.ready.as_slice().first() {
            Some((position, _)) => Ok(*position),
            None => self.follower.begin().await,
        }
    }

    /// Waits for the next entry, and returns it with its position; `None` when the actor is deleted. Dropping the future loses nothing.
    ///
    /// # Errors
    /// `INVALID_ARGUMENT` with [`log_begins`](super::log_begins) if the log does not go on at this position; those of a call, if the
    /// beginning reaches no owner; `NOT_RUNNING` when the own silo or client has stopped.
    pub async fn next(&mut self) -> Result<Option<(u64, T)>> {
        if self.ready.len() == 0 {
            self.ready = self.follower.next().await?.into_iter();
        }
        let Some((position, item)) = self.ready.next() else { return Ok(None) };
        self.values.check_encoding(self.follower.encoding())?;
        Ok(Some((position, self.values.decode(&item)?)))
    }
}
