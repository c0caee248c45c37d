//! The lines of an import, and what becomes of them.

use bytes::Bytes;

use crate::storage::{ActorKey, Reminder};
use crate::values::collection_rows::{Item, MapKey};

/// A part of what is stored with an actor's record.
#[derive(Clone, Debug)]
pub struct ImportLine {
    /// The actor.
    pub actor: ActorKey,
    /// The part.
    pub content: Content,
}

/// What a line holds. All but a state need the actor to have one, and an item must have its `encoding`.
#[derive(Clone, Debug)]
#[allow(missing_docs, reason = "the fields are those of `quark state export`")]
pub enum Content {
    State {
        encoding: String,
        schema: u32,
        data: Bytes,
    },
    Reminder(Reminder),
    /// Creates a log. An import that replaces also empties it.
    Log {
        log: String,
        start: u64,
    },
    /// The same for a map.
    Map {
        map: String,
    },
    /// Must leave no gap in its log, and replaces nothing.
    Entry {
        log: String,
        position: u64,
        encoding: String,
        item: Item,
    },
    Pair {
        map: String,
        key: MapKey,
        encoding: String,
        item: Item,
    },
}

/// What became of a line.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ImportOutcome {
    /// It is stored.
    Written,
    /// It has replaced a state. The actor keeps the collections with these names.
    Replaced(Vec<String>),
    /// What exists has stayed.
    Kept,
    /// A state from a silo has stayed. Its collections have a history of their own, so their lines after this one are left out.
    Foreign,
}
