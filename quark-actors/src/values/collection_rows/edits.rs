//! The changes that one turn makes to collections, from its first write until a commit takes them.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use prost::Message;
use quark_core::{Error, ErrorKind, Result};

use super::index::{Collection, Index, Kind};
use super::item::Item;
use super::map_key::MapKey;
use super::query::{Query, TurnSight, beyond_end};
use crate::storage::items::ItemWrite;

/// The most items that a commit may change, and the size beyond which it takes no more.
const MAX_ITEMS: usize = 10_000;
const MAX_BYTES: usize = 8 << 20;
/// Up to this many trimmed entries are removed at once. More are left to the store's sweep.
const REMOVED_AT_ONCE: u64 = 16;
/// No index has this version.
const NO_VERSION: u64 = u64::MAX;

pub(crate) struct Edits {
    /// With all changes.
    index: Index,
    /// The version that the turn began with, and the first collection that it has added. `None` once a save is confirmed.
    base: Option<(u64, u64)>,
    /// The versions that the turn has written. The first is random.
    versions: Range<u64>,
    /// The changes that the store is not known to have, each with the version that writes it.
    unconfirmed: BTreeMap<Bytes, (u64, Option<Bytes>)>,
    next: NextWrite,
    /// The error of the last read that the store has failed.
    read_error: Option<Error>,
}

#[derive(Default)]
struct NextWrite {
    items: usize,
    bytes: usize,
    discards: Vec<Range<Bytes>>,
    is_needed: bool,
}

impl Edits {
    pub(crate) fn new(index: Index) -> Self {
        let first = fastrand::u64(1..1 << 62);
        Self {
            base: Some((index.version(), index.next_number())),
            index,
            versions: first..first,
            unconfirmed: BTreeMap::new(),
            next: NextWrite::default(),
            read_error: None,
        }
    }

    pub(crate) fn index(&self) -> &Index {
        &self.index
    }

    /// Returns true if there is something to [`take`](Self::take).
    pub(crate) fn has_changes(&self) -> bool {
        self.next.is_needed
    }

    // ---- Writes. One that fails changes nothing. --------------------------------------------------------------------

    pub(crate) fn append(&mut self, log: &str, entry: &Item) -> Result<u64> {
        self.check_room()?;
        let stamp = self.versions.start as u32;
        let collection = self.index.open(log, Kind::Log)?;
        let position = collection.advance(stamp);
        let key = collection.key_at(position);
        self.put(key, Some(entry.to_stored(stamp)));
        Ok(position)
    }

    pub(crate) fn trim(&mut self, log: &str, before: u64) -> Result<()> {
        let positions = self.index.find(log, Kind::Log)?.map(Collection::positions).unwrap_or_default();
        if before > positions.end {
            return Err(beyond_end("before", before, log, &positions));
        }
        if before > positions.start {
            self.begin_at(log, before)?;
        }
        Ok(())
    }

    /// Lets a log begin at a position, which may be beyond its end.
    pub(crate) fn begin_at(&mut self, log: &str, start: u64) -> Result<()> {
        let collection = self.index.open(log, Kind::Log)?;
        let gone = collection.positions().start..start.min(collection.positions().end);
        collection.begin_at(start);
        let collection = collection.clone();
        self.next.is_needed = true;
        if gone.end - gone.start <= REMOVED_AT_ONCE && self.next.items < MAX_ITEMS {
            gone.for_each(|position| self.put(collection.key_at(position), None));
        } else {
            self.discard(collection.key_at(gone.start)..collection.key_at(gone.end));
        }
        Ok(())
    }

    /// Sets a value, or removes it.
    pub(crate) fn set(&mut self, map: &str, key: &MapKey, value: Option<&Item>) -> Result<()> {
        let known = self.index.find(map, Kind::Map)?.map(|collection| collection.key(key.as_bytes()));
        if known.is_none() && value.is_none() {
            return Ok(());
        }
        if !known.is_some_and(|key| self.is_in_next_write(&key)) {
            self.check_room()?;
        }
        let key = self.index.open(map, Kind::Map)?.key(key.as_bytes());
        self.put(key, value.map(|value| value.to_stored(0)));
        Ok(())
    }

    pub(crate) fn clear(&mut self, map: &str) -> Result<()> {
        self.index.find(map, Kind::Map)?;
        self.remove(map);
        Ok(())
    }

    /// Removes a collection of any kind.
    pub(crate) fn remove(&mut self, name: &str) {
        self.index.remove(name).into_iter().for_each(|collection| self.discard(collection.keys()));
    }

    fn check_room(&self) -> Result<()> {
        if self.next.items < MAX_ITEMS && self.next.bytes < MAX_BYTES {
            return Ok(());
        }
        let message = format!(
            "the turn has changed {} items of collections with {} bytes, the limits are {MAX_ITEMS} and {MAX_BYTES}; leave the rest \
             to a message to the actor itself",
            self.next.items, self.next.bytes
        );
        Err(Error::new(ErrorKind::PayloadTooLarge, message))
    }

    fn is_in_next_write(&self, key: &Bytes) -> bool {
        self.unconfirmed.get(key).is_some_and(|(version, _)| *version == self.versions.end)
    }

    fn put(&mut self, key: Bytes, value: Option<Bytes>) {
        (self.next.items, self.next.is_needed) = (self.next.items + 1, true);
        self.next.bytes += value.as_ref().map_or(0, Bytes::len);
        if let Some(old) = self.unconfirmed.insert(key, (self.versions.end, value)) {
            self.uncount(&old);
        }
    }

    fn discard(&mut self, keys: Range<Bytes>) {
        for (_, old) in self.unconfirmed.extract_if(keys.clone(), |_, _| true).collect::<Vec<_>>() {
            self.uncount(&old);
        }
        self.next.discards.push(keys);
        self.next.is_needed = true;
    }

    fn uncount(&mut self, (version, value): &(u64, Option<Bytes>)) {
        if *version == self.versions.end {
            self.next.items -= 1;
            self.next.bytes -= value.as_ref().map_or(0, Bytes::len);
        }
    }

    // ---- Commits -------------------------------------------------------------------------------------------------

    /// Returns the changes since the last call. The turn goes on reading them from here, until they are confirmed.
    pub(crate) fn take(&mut self) -> Option<ItemChanges> {
        let NextWrite { discards, is_needed: true, .. } = std::mem::take(&mut self.next) else { return None };
        let (base, version) = (self.index.version(), self.versions.end);
        self.index.set_version(version);
        self.versions.end += 1;
        let new = self.unconfirmed.iter().filter(|(_, (written, _))| *written == version);
        let items = new.map(|(key, (_, value))| (key.clone(), value.clone())).collect();
        Some(ItemChanges { base, index: Arc::new(self.index.clone()), items, discards })
    }

    /// Records that the store has a version that was taken, and so all before it.
    pub(crate) fn confirm(&mut self, version: u64) {
        if self.versions.contains(&version) {
            self.base = None;
            self.unconfirmed.retain(|_, (written, _)| *written > version);
        }
    }

    // ---- Reads ---------------------------------------------------------------------------------------------------

    /// Returns what a read must know of the turn, and of the `earlier` ones that the store may lack.
    pub(crate) fn sight(&self, query: &Query, earlier: &[Arc<ItemChanges>]) -> Result<TurnSight> {
        let collection = query.collection(&self.index)?;
        let mut own = BTreeMap::new();
        if let Some(keys) =
            collection.map(|collection| query.keys(collection)).filter(|keys| keys.start < keys.end)
        {
            let newest = self.unconfirmed.range(keys.clone()).map(|(key, (_, value))| (key, value));
            own = if earlier.is_empty() {
                within_reach(query, newest)
            } else {
                let mut all = BTreeMap::new();
                all.extend(
                    earlier.iter().flat_map(|changes| changes.items.range(keys.clone())).chain(newest),
                );
                within_reach(query, all.into_iter())
            };
        }
        let is_new =
            collection.zip(self.base).is_some_and(|(collection, (_, first))| collection.number() >= first);
        let before = earlier.iter().map(|changes| changes.base).chain(self.base.map(|(version, _)| version));
        let versions = (before.collect(), self.versions.start);
        Ok(TurnSight::new(self.index.clone(), own, is_new, versions))
    }

    pub(crate) fn set_read_error(&mut self, error: Error) {
        self.read_error = Some(error);
    }

    pub(crate) fn read_error(&self) -> Option<&Error> {
        self.read_error.as_ref()
    }
}

/// Returns the changes that a query meets until it has found enough values.
fn within_reach<'a>(
    query: &Query,
    mut changes: impl DoubleEndedIterator<Item = (&'a Bytes, &'a Option<Bytes>)>,
) -> BTreeMap<Bytes, Option<Bytes>> {
    let (mut met, mut values) = (BTreeMap::new(), 0);
    while values < query.most()
        && let Some((key, value)) = if query.is_reversed() { changes.next_back() } else { changes.next() }
    {
        values += usize::from(value.is_some());
        met.insert(key.clone(), value.clone());
    }
    met
}

/// What one commit changes.
#[derive(Clone)]
pub(crate) struct ItemChanges {
    /// The version on which they build.
    base: u64,
    index: Arc<Index>,
    items: BTreeMap<Bytes, Option<Bytes>>,
    discards: Vec<Range<Bytes>>,
}

impl ItemChanges {
    pub(crate) fn index(&self) -> &Arc<Index> {
        &self.index
    }

    pub(crate) fn builds_on(&self, index: Option<&Index>) -> bool {
        self.base == index.map_or(0, Index::version)
    }

    /// Adds changes that apply after these.
    pub(crate) fn append(&mut self, mut later: Self) {
        if !later.builds_on(Some(&self.index)) {
            self.base = NO_VERSION;
        }
        self.index = later.index;
        self.items.extend(later.items);
        self.discards.append(&mut later.discards);
    }

    /// Returns the number of changes, and the size of their values in bytes.
    pub(crate) fn size(&self) -> (usize, usize) {
        (self.items.len() + self.discards.len(), self.items.values().flatten().map(Bytes::len).sum())
    }

    /// Returns the stored forms of the entries that a log gets and keeps.
    pub(crate) fn appended(&self, log: &Collection) -> impl Iterator<Item = Bytes> {
        let kept = log.key_at(log.positions().start)..log.keys().end;
        self.items.range(kept).filter_map(|(_, value)| value.clone())
    }

    pub(crate) fn into_write(self) -> ItemWrite {
        ItemWrite { generation: self.index.to_generation(), items: self.items, discards: self.discards }
    }

    /// Returns them as a message to another silo.
    pub(crate) fn to_wire(&self) -> Bytes {
        let pair = |first: &Bytes, second| WirePair { first: first.clone(), second };
        let items = self.items.iter().map(|(key, value)| pair(key, value.clone())).collect();
        let discards = self.discards.iter().map(|keys| pair(&keys.start, Some(keys.end.clone()))).collect();
        WireChanges { base: self.base, index: Some((*self.index).clone()), items, discards }
            .encode_to_vec()
            .into()
    }

    pub(crate) fn from_wire(message: Bytes) -> Option<Self> {
        let WireChanges { base, index, items, discards } = WireChanges::decode(message).ok()?;
        let items = items.into_iter().map(|item| (item.first, item.second)).collect();
        let discards =
            discards.into_iter().map(|keys| Some(keys.first..keys.second?)).collect::<Option<_>>()?;
        Some(Self { base, index: Arc::new(index?), items, discards })
    }
}

#[derive(Message)]
struct WireChanges {
    #[prost(fixed64, tag = "1")]
    base: u64,
    #[prost(message, optional, tag = "2")]
    index: Option<Index>,
    #[prost(message, repeated, tag = "3")]
    items: Vec<WirePair>,
    #[prost(message, repeated, tag = "4")]
    discards: Vec<WirePair>,
}

#[derive(Message)]
struct WirePair {
    #[prost(bytes = "bytes", tag = "1")]
    first: Bytes,
    #[prost(bytes = "bytes", optional, tag = "2")]
    second: Option<Bytes>,
}
