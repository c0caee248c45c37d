//! Reads and writes the collections in a store, for tools. Not a stable interface.

use std::ops::Range;
use std::sync::Arc;
use std::time::SystemTime;

use quark_core::{Error, ErrorKind, Result};

use crate::shelves::{Edits, Index, Item, Kind, MapKey, MapRange, Query, Shelf, Wanted};
use crate::storage::commit::{Commit, Found, RecordChange, RowChange, StateChange};
use crate::storage::items::PAGE_BYTES;
use crate::storage::{ActorKey, Committer, Store, Tag, no_items, whole_millis};

const PAGE: usize = 1_000;

/// The collections of all actors in a store.
#[derive(Clone)]
pub struct StoredCollections(Committer);

/// A log or a map.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Listed {
    /// Its stored name.
    pub name: String,
    /// The positions of a log; `None` for a map.
    pub positions: Option<Range<u64>>,
}

/// One step of an import.
#[derive(Clone, Debug)]
pub enum Import {
    /// Creates a log that begins at this position.
    Log(u64),
    /// Creates a map.
    Map,
    /// Adds the entry with this position.
    Entry(u64, Item),
    /// Sets a value.
    Pair(MapKey, Item),
}

impl StoredCollections {
    /// Uses a store.
    #[must_use]
    pub fn of(store: &Arc<dyn Store>) -> Self {
        Self(Committer::new(store, Arc::default(), Arc::default()))
    }

    /// Lists the collections of an actor that were written to.
    pub async fn list(&self, actor: ActorKey) -> Result<Vec<Listed>> {
        let Found::Record(_, life) = self.0.read(actor).await? else { return Ok(Vec::new()) };
        let listed = |shelf: &Shelf| Listed {
            name: shelf.name().to_owned(),
            positions: (shelf.kind() == Kind::Log).then(|| shelf.positions()),
        };
        Ok(Index::of(life)?.shelves().iter().map(listed).collect())
    }

    /// Lists those of several actors.
    pub async fn list_all(&self, actors: Vec<ActorKey>) -> Result<Vec<Vec<Listed>>> {
        futures_util::future::try_join_all(actors.into_iter().map(|actor| self.list(actor))).await
    }

    /// Reads entries from a position on, or from the beginning if that is later. An empty page marks the end.
    pub async fn entries(&self, actor: &ActorKey, log: &str, start: u64) -> Result<Vec<(u64, Item)>> {
        let query = Query::page(log, Wanted::Entries { start: Some(start), limit: PAGE }, PAGE_BYTES);
        let (index, found) = query.stored(&self.0, actor, Index::default()).await?;
        let first = index.find(log, Kind::Log)?.map_or(start, |shelf| start.max(shelf.positions().start));
        (first..)
            .zip(found)
            .map(|(position, (_, stored))| Ok((position, Item::from_stored(stored)?.0)))
            .collect()
    }

    /// Reads the pairs after a key. An empty page marks the end.
    pub async fn pairs(
        &self,
        actor: &ActorKey,
        map: &str,
        after: Option<MapKey>,
    ) -> Result<Vec<(MapKey, Item)>> {
        let range = MapRange { start: after.clone(), limit: Some(PAGE), ..MapRange::default() };
        let (_, found) = Query::page(map, Wanted::Pairs(range), PAGE_BYTES)
            .stored(&self.0, actor, Index::default())
            .await?;
        let pairs = found
            .into_iter()
            .map(|(key, stored)| Ok((MapKey::from_stored(key)?, Item::from_stored(stored)?.0)));
        pairs.filter(|pair| !pair.as_ref().is_ok_and(|(key, _)| Some(key) == after.as_ref())).collect()
    }

    /// Carries out steps for one collection in one commit, and returns how many have changed something. What exists stays, unless
    /// `replace` is set: then creating a collection empties it.
    ///
    /// # Errors
    /// `INVALID_ARGUMENT` if the actor has no state, or an entry would leave a gap.
    pub async fn import(
        &self,
        actor: &ActorKey,
        name: &str,
        steps: &[Import],
        replace: bool,
    ) -> Result<usize> {
        if !self.0.has_items() {
            return Err(no_items());
        }
        loop {
            let Found::Record(record, life) = self.0.read(actor.clone()).await? else {
                let message = format!(
                    "there is no state of {}/{}, to which {name} belongs",
                    actor.actor_type, actor.actor_id
                );
                return Err(Error::new(ErrorKind::InvalidArgument, message));
            };
            let (mut edits, mut written) = (Edits::new(Index::of(life)?), 0);
            for step in steps {
                written += usize::from(self.apply(&mut edits, actor, name, step, replace).await?);
            }
            let Some(changes) = edits.take() else { return Ok(written) };
            let (silo, state) = (record.silo, StateChange::Keep);
            let change = RecordChange {
                expects: Some(record.tag),
                tag: Tag::random(),
                silo,
                written: whole_millis(SystemTime::now()),
                state,
            };
            let rows = vec![RowChange::Items(changes.into_write())];
            let commit = Commit { actor: actor.clone(), record: Some(change), conditions: Vec::new(), rows };
            // Otherwise a silo has just written.
            if self.0.commit(commit).await?.is_stored() {
                return Ok(written);
            }
        }
    }

    async fn apply(
        &self,
        edits: &mut Edits,
        actor: &ActorKey,
        name: &str,
        step: &Import,
        replace: bool,
    ) -> Result<bool> {
        let kind = if matches!(step, Import::Log(_) | Import::Entry(..)) { Kind::Log } else { Kind::Map };
        if replace && matches!(step, Import::Log(_) | Import::Map) {
            edits.remove(name);
        }
        let found = edits.index().find(name, kind)?.map(Shelf::positions);
        match (step, found) {
            (Import::Log(start), None) => edits.begin_at(name, *start)?,
            (Import::Map, None) => {}
            (Import::Log(_) | Import::Map, Some(_)) => return Ok(false),
            (Import::Entry(position, entry), found) => match found.unwrap_or_default().end {
                end if *position < end => return Ok(false),
                end if *position == end => drop(edits.append(name, entry)?),
                end => {
                    return Err(Error::invalid(
                        "position",
                        position,
                        &format!("the log {name} goes on at {end}"),
                    ));
                }
            },
            (Import::Pair(key, value), _) => {
                let query = Query::new(name, Wanted::Value(key.clone()))?;
                if !replace && !query.in_turn(&self.0, actor, edits.sight(&query, &[])?).await?.is_empty() {
                    return Ok(false);
                }
                edits.set(name, key, Some(value))?;
            }
        }
        Ok(true)
    }
}
