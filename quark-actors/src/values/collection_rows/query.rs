//! Reads of a collection: as it is stored, or as a turn sees it.

use std::collections::BTreeMap;
use std::ops::Range;

use bytes::Bytes;
use quark_core::{Delivered, Error, ErrorKind, Result, Text};

use super::index::{Collection, Index, Kind};
use super::map_key::MapKey;
use crate::storage::items::Span;
use crate::storage::{ActorKey, Committer};

/// The most that a program can read at once.
const MAX_ITEMS: usize = 10_000;
const MAX_BYTES: usize = 64 << 20;
/// Begins the data of an error about a position.
const BEGINS: &str = "quark.log-begins=";

/// The pairs of a map to read.
#[derive(Clone, Debug, Default)]
pub struct MapRange {
    /// The lowest key. A shorter tuple comes before all that begin with it.
    pub start: Option<MapKey>,
    /// The first key that is left out.
    pub stop: Option<MapKey>,
    /// The maximum number of pairs, up to 10,000. Without it, a range that has more is an error.
    pub limit: Option<usize>,
    /// The highest key comes first.
    pub is_reversed: bool,
}

#[derive(Clone)]
pub(crate) enum Wanted {
    /// Entries of a log, by default from its beginning.
    Entries {
        start: Option<u64>,
        limit: usize,
    },
    Last(usize),
    Value(MapKey),
    Pairs(MapRange),
}

/// Keys within the collection, and stored forms of items.
pub(crate) type Rows = Vec<(Bytes, Bytes)>;

pub(crate) struct Query {
    name: Text,
    wanted: Wanted,
    /// For readers that go on by themselves: the size at which to stop early. Positions are not checked for them.
    enough: Option<usize>,
}

/// What a read knows of its turn.
pub(crate) struct TurnSight {
    index: Index,
    /// The changes that the store may lack, as far as the read can reach them.
    own: BTreeMap<Bytes, Option<Bytes>>,
    /// The turn has added the collection, and has all its items.
    is_new: bool,
    /// The versions before the turn that the store may still have, and the first that the turn writes.
    versions: (Vec<u64>, u64),
}

impl TurnSight {
    pub(super) fn new(
        index: Index,
        own: BTreeMap<Bytes, Option<Bytes>>,
        is_new: bool,
        versions: (Vec<u64>, u64),
    ) -> Self {
        Self { index, own, is_new, versions }
    }

    fn knows(&self, stored: &Index) -> bool {
        let (before, first) = &self.versions;
        before.contains(&stored.version())
            || (*first..first + u64::from(u32::MAX)).contains(&stored.version())
    }
}

impl Query {
    /// # Errors
    /// `INVALID_ARGUMENT` if too many items are wanted.
    pub(crate) fn new(name: &str, wanted: Wanted) -> Result<Self> {
        match wanted {
            Wanted::Entries { limit, .. }
            | Wanted::Last(limit)
            | Wanted::Pairs(MapRange { limit: Some(limit), .. })
                if limit > MAX_ITEMS =>
            {
                Err(Error::invalid("limit", limit, &format!("must be at most {MAX_ITEMS}; read in pages")))
            }
            wanted => Ok(Self { name: name.into(), wanted, enough: None }),
        }
    }

    /// Creates a query that ends after `bytes` and two items, and skips trimmed entries.
    pub(crate) fn page(name: &str, wanted: Wanted, bytes: usize) -> Self {
        Self { name: name.into(), wanted, enough: Some(bytes) }
    }

    pub(super) fn collection<'a>(&self, index: &'a Index) -> Result<Option<&'a Collection>> {
        let is_log = matches!(self.wanted, Wanted::Entries { .. } | Wanted::Last(_));
        index.find(&self.name, if is_log { Kind::Log } else { Kind::Map })
    }

    pub(super) fn keys(&self, collection: &Collection) -> Range<Bytes> {
        let (all, first) = (collection.keys(), collection.positions().start);
        let key = |key: &MapKey| collection.key(key.as_bytes());
        match &self.wanted {
            Wanted::Entries { start, .. } => collection.key_at(start.unwrap_or(0).max(first))..all.end,
            Wanted::Last(_) => collection.key_at(first)..all.end,
            Wanted::Value(wanted) => key(wanted)..after(&key(wanted)),
            Wanted::Pairs(range) => {
                range.start.as_ref().map_or(all.start, key)..range.stop.as_ref().map_or(all.end, key)
            }
        }
    }

    pub(super) fn most(&self) -> usize {
        match &self.wanted {
            Wanted::Entries { limit, .. } | Wanted::Last(limit) => *limit,
            Wanted::Value(_) => 1,
            Wanted::Pairs(range) => range.limit.unwrap_or(MAX_ITEMS + 1),
        }
    }

    pub(super) fn is_reversed(&self) -> bool {
        matches!(self.wanted, Wanted::Last(_) | Wanted::Pairs(MapRange { is_reversed: true, .. }))
    }

    /// Reads what is stored. Returns it with the index that the store has; `guess` only saves a round trip.
    pub(crate) async fn stored(
        &self,
        store: &Committer,
        actor: &ActorKey,
        guess: Index,
    ) -> Result<(Index, Rows)> {
        let (mut index, mut found) = (guess, Vec::new());
        loop {
            let collection = self.collection(&index).ok().flatten();
            let keys = collection.map(|collection| self.keys(collection)).unwrap_or_default();
            let page = store.read_items(actor.clone(), self.span(keys, &found, self.most())).await?;
            let used = collection.map(|collection| (index.generation(), collection.number()));
            index = Index::of(page.generation)?;
            let Some(collection) = self.collection(&index)? else {
                return Ok((index, self.finish(None, Vec::new())?));
            };
            if used != Some((index.generation(), collection.number())) {
                found.clear();
                continue;
            }
            // Trimmed entries may still be there.
            let keys = self.keys(collection);
            found.extend(page.items);
            found.retain(|(key, _)| keys.contains(key));
            if !page.has_more || self.is_full(&found, self.most())? {
                let found = self.finish(Some(collection), found)?;
                return Ok((index, found));
            }
        }
    }

    /// Reads what a turn sees.
    ///
    /// # Errors
    /// `CONFLICT` if the store has other collections than the turn began with.
    pub(crate) async fn in_turn(
        &self,
        store: &Committer,
        actor: &ActorKey,
        sight: TurnSight,
    ) -> Result<Rows> {
        let Some(collection) = self.collection(&sight.index)? else { return self.finish(None, Vec::new()) };
        self.check_start(Some(collection))?;
        // The turn may have removed as many as it has changed.
        let most = self.most() + sight.own.values().filter(|value| value.is_none()).count();
        let (mut found, mut has_more) =
            (Vec::new(), !sight.is_new && self.needs_store(collection, &sight.own));
        while has_more && !self.is_full(&found, most)? {
            let page =
                store.read_items(actor.clone(), self.span(self.keys(collection), &found, most)).await?;
            if !sight.knows(&Index::of(page.generation)?) {
                let ActorKey { actor_type, actor_id } = actor;
                let message = format!(
                    "{actor_type}/{actor_id} cannot read {}: it was changed or deleted by somebody else",
                    self.name
                );
                return Err(Error::new(ErrorKind::Conflict, message).with_delivered(Delivered::Yes));
            }
            found.extend(page.items);
            has_more = page.has_more;
        }
        let mut all: BTreeMap<_, _> = found.into_iter().map(|(key, value)| (key, Some(value))).collect();
        all.extend(sight.own);
        let mut found: Vec<_> = all.into_iter().filter_map(|(key, value)| Some((key, value?))).collect();
        if self.is_reversed() {
            found.reverse();
        }
        found.truncate(self.most());
        self.finish(Some(collection), found)
    }

    /// Returns false if the turn's own changes have all that is wanted.
    fn needs_store(&self, collection: &Collection, own: &BTreeMap<Bytes, Option<Bytes>>) -> bool {
        let positions = collection.positions();
        let first = match self.wanted {
            Wanted::Entries { start, .. } => start.unwrap_or(positions.start),
            Wanted::Last(count) => positions.end.saturating_sub(count as u64).max(positions.start),
            Wanted::Value(_) => return own.is_empty(),
            Wanted::Pairs(_) => return true,
        };
        first < positions.end && !own.contains_key(&collection.key_at(first))
    }

    /// Returns the items that follow those that were found.
    fn span(&self, mut keys: Range<Bytes>, found: &Rows, most: usize) -> Span {
        match found.last() {
            Some((last, _)) if self.is_reversed() => keys.end = last.clone(),
            Some((last, _)) => keys.start = after(last),
            None => {}
        }
        Span { keys, most: most - found.len(), is_reversed: self.is_reversed() }
    }

    fn is_full(&self, found: &Rows, most: usize) -> Result<bool> {
        let bytes: usize = found.iter().map(|(_, value)| value.len()).sum();
        match self.enough {
            _ if found.len() >= most => Ok(true),
            Some(enough) => Ok(bytes >= enough && found.len() >= 2),
            None if bytes < MAX_BYTES => Ok(false),
            None => {
                let message =
                    format!("a read of {} has more than {MAX_BYTES} bytes; give it a lower limit", self.name);
                Err(Error::new(ErrorKind::PayloadTooLarge, message))
            }
        }
    }

    fn check_start(&self, collection: Option<&Collection>) -> Result<()> {
        let positions = collection.map(Collection::positions).unwrap_or_default();
        match (&self.wanted, self.enough) {
            (&Wanted::Entries { start: Some(start), .. }, None) if start < positions.start => {
                Err(gap(&format!("start={start}: the entry was trimmed"), &self.name, &positions))
            }
            (&Wanted::Entries { start: Some(start), .. }, None) if start > positions.end => {
                Err(beyond_end("start", start, &self.name, &positions))
            }
            _ => Ok(()),
        }
    }

    fn finish(&self, collection: Option<&Collection>, mut found: Rows) -> Result<Rows> {
        self.check_start(collection)?;
        if found.len() > MAX_ITEMS {
            let message = format!(
                "{} has more than {MAX_ITEMS} pairs in this range; read it in pages, with a limit",
                self.name
            );
            return Err(Error::new(ErrorKind::PayloadTooLarge, message));
        }
        if matches!(self.wanted, Wanted::Last(_)) {
            found.reverse();
        }
        found.iter_mut().for_each(|(key, _)| *key = Collection::own_part(key));
        Ok(found)
    }
}

/// Returns the next possible key.
fn after(key: &[u8]) -> Bytes {
    [key, &[0]].concat().into()
}

pub(super) fn beyond_end(argument: &str, position: u64, log: &str, positions: &Range<u64>) -> Error {
    gap(&format!("{argument}={position}: is beyond the end"), log, positions)
}

/// Returns the error for a position that a log does not have.
pub(crate) fn gap(problem: &str, log: &str, positions: &Range<u64>) -> Error {
    let Range { start, end } = positions;
    let message = format!("{problem}; the log {log} now begins at {start}, and its next position is {end}");
    Error::new(ErrorKind::InvalidArgument, message).with_data(format!("{BEGINS}{start}"))
}

/// Returns the position at which a log now begins, if the error is about entries that it does not have: they were trimmed, belong
/// to an earlier generation of the actor, were lost by the store, or lie beyond the end.
#[must_use]
pub fn log_begins(error: &Error) -> Option<u64> {
    std::str::from_utf8(error.data()).ok()?.strip_prefix(BEGINS)?.parse().ok()
}
