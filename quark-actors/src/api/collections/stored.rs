//! Reads the collections in a store, and imports actors with theirs, for tools. Not a stable interface.

mod draft;
mod import;
mod line;

use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use futures_util::future::try_join_all;
use quark_core::Result;

pub use self::import::{Import, Imported};
pub use self::line::{Content, ImportLine, ImportOutcome};
use crate::storage::commit::Found;
use crate::storage::items::PAGE_BYTES;
use crate::storage::{ActorKey, Committer, Store};
use crate::values::collection_rows::{Collection, Index, Item, Kind, MapKey, MapRange, Query, Wanted};

const PAGE: usize = 1_000;

/// The collections of all actors in a store.
#[derive(Clone)]
pub struct StoredCollections(Committer);

/// A log or a map.
#[derive(Clone, Debug)]
pub struct Listed {
    /// Its stored name.
    pub name: String,
    /// The positions of a log; `None` for a map.
    pub positions: Option<Range<u64>>,
    actor: ActorKey,
    /// Saves the first read a round trip.
    index: Arc<Index>,
}

/// Items with their positions or keys.
#[derive(Debug)]
pub struct Page<Place> {
    /// The items, in order.
    pub items: Vec<(Place, Item)>,
    /// The page has ended at a limit, so more may follow.
    pub has_more: bool,
}

impl<Place> Page<Place> {
    fn new(found: Vec<(Bytes, Bytes)>, mut place: impl FnMut(Bytes) -> Result<Place>) -> Result<Self> {
        let bytes: usize = found.iter().map(|(_, stored)| stored.len()).sum();
        let has_more = found.len() >= PAGE || bytes >= PAGE_BYTES;
        let items = found.into_iter().map(|(key, stored)| Ok((place(key)?, Item::from_stored(stored)?.0)));
        Ok(Self { items: items.collect::<Result<_>>()?, has_more })
    }
}

/// The beginning of a collection.
#[derive(Debug)]
pub enum FirstPage {
    /// That of a log.
    Entries(Page<u64>),
    /// That of a map.
    Pairs(Page<MapKey>),
}

impl StoredCollections {
    /// Uses a store.
    #[must_use]
    pub fn of(store: &Arc<dyn Store>) -> Self {
        Self(Committer::new(store, Arc::default(), Arc::default()))
    }

    /// Lists the collections of an actor that were written to.
    pub async fn list(&self, actor: ActorKey) -> Result<Vec<Listed>> {
        let Found::Record(_, life) = self.0.read(actor.clone()).await? else { return Ok(Vec::new()) };
        let index = Arc::new(Index::of(life)?);
        let listed = |collection: &Collection| Listed {
            name: collection.name().to_owned(),
            positions: (collection.kind() == Kind::Log).then(|| collection.positions()),
            actor: actor.clone(),
            index: index.clone(),
        };
        Ok(index.collections().iter().map(listed).collect())
    }

    /// Lists those of several actors.
    pub async fn list_all(&self, actors: Vec<ActorKey>) -> Result<Vec<Vec<Listed>>> {
        try_join_all(actors.into_iter().map(|actor| self.list(actor))).await
    }

    /// Reads the beginnings of several collections at once.
    pub async fn first_pages(&self, collections: Vec<Listed>) -> Result<Vec<FirstPage>> {
        try_join_all(collections.into_iter().map(|listed| self.first_page(listed))).await
    }

    async fn first_page(&self, Listed { name, positions, actor, index }: Listed) -> Result<FirstPage> {
        let guess = Arc::unwrap_or_clone(index);
        Ok(match positions {
            Some(all) if all.is_empty() => FirstPage::Entries(Page { items: Vec::new(), has_more: false }),
            Some(all) => FirstPage::Entries(self.entries_from(&actor, &name, all.start, guess).await?),
            None => FirstPage::Pairs(self.pairs_from(&actor, &name, None, guess).await?),
        })
    }

    /// Reads entries from a position on, or from the beginning if that is later. An empty page marks the end.
    pub async fn entries(&self, actor: &ActorKey, log: &str, start: u64) -> Result<Vec<(u64, Item)>> {
        Ok(self.entries_from(actor, log, start, Index::default()).await?.items)
    }

    /// Reads the pairs after a key. An empty page marks the end.
    pub async fn pairs(
        &self,
        actor: &ActorKey,
        map: &str,
        after: Option<MapKey>,
    ) -> Result<Vec<(MapKey, Item)>> {
        let mut pairs = self.pairs_from(actor, map, after.clone(), Index::default()).await?.items;
        pairs.retain(|(key, _)| Some(key) != after.as_ref());
        Ok(pairs)
    }

    async fn entries_from(&self, actor: &ActorKey, log: &str, start: u64, guess: Index) -> Result<Page<u64>> {
        let query = Query::page(log, Wanted::Entries { start: Some(start), limit: PAGE }, PAGE_BYTES);
        let (index, found) = query.stored(&self.0, actor, guess).await?;
        let mut next =
            index.find(log, Kind::Log)?.map_or(start, |collection| start.max(collection.positions().start));
        Page::new(found, |_| {
            next += 1;
            Ok(next - 1)
        })
    }

    async fn pairs_from(
        &self,
        actor: &ActorKey,
        map: &str,
        start: Option<MapKey>,
        guess: Index,
    ) -> Result<Page<MapKey>> {
        let range = MapRange { start, limit: Some(PAGE), ..MapRange::default() };
        let (_, found) =
            Query::page(map, Wanted::Pairs(range), PAGE_BYTES).stored(&self.0, actor, guess).await?;
        Page::new(found, MapKey::from_stored)
    }
}
