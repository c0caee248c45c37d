//! The logs and maps of one actor, as its host uses them: by name, with encoded values.

use std::ops::Range;
use std::sync::{Arc, Mutex, MutexGuard};

use bytes::Bytes;
use quark_core::{BoxFuture, Delivered, Error, ErrorKind, Result};

use super::save_target::SaveTarget;
use crate::values::collection_rows::{Collection, Edits, Index, Item, Kind, MapKey, MapRange, Query, Wanted};

/// The collections of an actor, for one turn or one interleaved method. A turn reads its own writes, which are stored with it.
/// An interleaved method reads what is stored.
///
/// All methods fail with `INVALID_ARGUMENT` without a store that keeps collections, and for a name that cannot be used. Writes
/// fail likewise outside of a turn, and with `PAYLOAD_TOO_LARGE` beyond the limits of a value or a commit; then they change
/// nothing. Reads fail with `STORAGE_UNAVAILABLE`, and in a turn with `CONFLICT` if another activation has written.
#[derive(Clone)]
pub struct Collections {
    target: Arc<dyn SaveTarget>,
    sight: Sight,
}

#[derive(Clone)]
enum Sight {
    Turn(Arc<Mutex<Edits>>),
    /// Returns the newest index that the method can know without a read.
    Stored(Arc<dyn Fn() -> Index + Send + Sync>),
}

fn lock(edits: &Mutex<Edits>) -> MutexGuard<'_, Edits> {
    edits.lock().expect("no panic while locked")
}

fn items(found: Vec<(Bytes, Bytes)>) -> Result<Vec<Item>> {
    found.into_iter().map(|(_, stored)| Ok(Item::from_stored(stored)?.0)).collect()
}

impl Collections {
    pub(super) fn of_turn(target: Arc<dyn SaveTarget>, edits: Arc<Mutex<Edits>>) -> Self {
        Self { target, sight: Sight::Turn(edits) }
    }

    pub(super) fn stored(
        target: Arc<dyn SaveTarget>,
        index: impl Fn() -> Index + Send + Sync + 'static,
    ) -> Self {
        Self { target, sight: Sight::Stored(Arc::new(index)) }
    }

    /// Adds an entry to a log, and returns its position.
    pub fn append(&self, log: &str, entry: &Item) -> Result<u64> {
        self.edits(log, Some(entry))?.append(log, entry)
    }

    /// Drops the entries of a log before a position, which must not be beyond its end.
    pub fn trim(&self, log: &str, before: u64) -> Result<()> {
        self.edits(log, None)?.trim(log, before)
    }

    /// Returns the position of a log's first entry, and that of the next.
    pub fn positions(&self, log: &str) -> Result<Range<u64>> {
        self.target.context().item_store()?;
        let of = |index: &Index| Ok(index.find(log, Kind::Log)?.map_or_default(Collection::positions));
        match &self.sight {
            Sight::Turn(edits) => of(lock(edits).index()),
            Sight::Stored(index) => of(&index()),
        }
    }

    /// Reads up to `limit` entries of a log, by default from its beginning. A `start` that is trimmed or beyond the end is an error.
    pub fn read(&self, log: &str, start: Option<u64>, limit: usize) -> BoxFuture<'static, Result<Vec<Item>>> {
        self.query(log, Wanted::Entries { start, limit }, items)
    }

    /// Reads the last entries of a log, the oldest first.
    pub fn last(&self, log: &str, count: usize) -> BoxFuture<'static, Result<Vec<Item>>> {
        self.query(log, Wanted::Last(count), items)
    }

    /// Sets a value of a map.
    pub fn set(&self, map: &str, key: &MapKey, value: &Item) -> Result<()> {
        self.edits(map, Some(value))?.set(map, key, Some(value))
    }

    /// Removes a key from a map, if it is there.
    pub fn remove(&self, map: &str, key: &MapKey) -> Result<()> {
        self.edits(map, None)?.set(map, key, None)
    }

    /// Removes all keys from a map.
    pub fn clear(&self, map: &str) -> Result<()> {
        self.edits(map, None)?.clear(map)
    }

    /// Reads a value of a map.
    pub fn get(&self, map: &str, key: MapKey) -> BoxFuture<'static, Result<Option<Item>>> {
        self.query(map, Wanted::Value(key), |found| Ok(items(found)?.pop()))
    }

    /// Reads pairs of a map, in the order of their keys.
    pub fn pairs(&self, map: &str, range: MapRange) -> BoxFuture<'static, Result<Vec<(MapKey, Item)>>> {
        let pair = |(key, stored)| Ok((MapKey::from_stored(key)?, Item::from_stored(stored)?.0));
        self.query(map, Wanted::Pairs(range), move |found| found.into_iter().map(pair).collect())
    }

    fn edits(&self, name: &str, value: Option<&Item>) -> Result<MutexGuard<'_, Edits>> {
        let context = self.target.context();
        context.item_store()?;
        let Sight::Turn(edits) = &self.sight else {
            return Err(Error::invalid("name", name, "can be changed only in a turn"));
        };
        match value.map(|value| value.data.len()) {
            Some(size) if size > context.policy().max_state => {
                let message = format!(
                    "a value for {name} has {size} bytes, and max_state allows {}",
                    context.policy().max_state
                );
                Err(Error::new(ErrorKind::PayloadTooLarge, message))
            }
            _ => Ok(lock(edits)),
        }
    }

    /// The result has the turn's writes up to this call, whenever it is awaited.
    fn query<T: 'static>(
        &self,
        name: &str,
        wanted: Wanted,
        convert: impl FnOnce(Vec<(Bytes, Bytes)>) -> Result<T> + Send + 'static,
    ) -> BoxFuture<'static, Result<T>> {
        let (target, sight) = (self.target.clone(), self.sight.clone());
        let prepared = Query::new(name, wanted).and_then(|query| {
            let turn = match &sight {
                Sight::Turn(edits) => {
                    // First, because the actor's lock is taken before that of its edits.
                    let earlier = target.unstored_items();
                    Some(lock(edits).sight(&query, &earlier)?)
                }
                Sight::Stored(_) => None,
            };
            Ok((target.context().item_store()?, query, turn))
        });
        Box::pin(async move {
            let ((store, query, turn), actor) = (prepared?, target.key());
            let found = match (&sight, turn) {
                (_, Some(turn)) => query.in_turn(&store, &actor, turn).await,
                (Sight::Stored(index), _) => {
                    query.stored(&store, &actor, index()).await.map(|(_, found)| found)
                }
                (Sight::Turn(_), None) => Ok(Vec::new()),
            };
            let error = match found {
                Ok(found) => return convert(found),
                Err(error) if matches!(error.kind(), ErrorKind::Conflict | ErrorKind::StorageUnavailable) => {
                    error
                }
                Err(error) => return Err(error),
            };
            if error.kind() == ErrorKind::Conflict {
                target.distrust();
            }
            // The method has run, so nobody may send its request again unless that has a key.
            let delivered =
                if error.kind() == ErrorKind::Conflict { Delivered::Yes } else { Delivered::Unknown };
            let error = error.with_delivered(delivered).with_retryable(false);
            if let Sight::Turn(edits) = &sight {
                lock(edits).set_read_error(error.clone());
            }
            Err(error)
        })
    }
}
