//! The rows of logs and maps, and the reads of them. They are written by [commits](super::commit).
//!
//! 1. A record may have a *generation*, which is read with it. Writes of the state keep it. It ends when the record is deleted, also by
//!    a silo that knows no generations, and when a commit brings a generation with another id.
//! 2. A generation has one table of *items*, in the order of the bytes of their keys.
//! 3. The end of a generation, and *discarding* a range of keys, take the same time for any number of items. These are never written
//!    again, and are removed some time later. Until then, reads may still return discarded ones.
//! 4. A read returns items and their generation as of one moment.

use std::collections::BTreeMap;
use std::ops::Range;

use bytes::Bytes;
use quark_core::{BoxFuture, Result};

use super::ActorKey;

/// The size limit of an item's key.
pub const MAX_ITEM_KEY: usize = 1_032;
/// No further item is added to a page once its values have this size.
pub const PAGE_BYTES: usize = 1 << 20;

/// What a record knows of its items.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Generation {
    /// Random, and at most 63 bits.
    pub id: u64,
    /// The list of the actor's collections. Opaque to the store.
    pub index: Bytes,
}

/// The changes of items in a commit. The commit must leave a record.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ItemWrite {
    /// The generation that the record has afterwards.
    pub generation: Generation,
    /// The new values by their keys; `None` removes an item.
    pub items: BTreeMap<Bytes, Option<Bytes>>,
    /// The keys to discard, which may be among `items`.
    pub discards: Vec<Range<Bytes>>,
}

impl ItemWrite {
    pub(super) fn bytes(&self) -> usize {
        self.items.iter().map(|(key, value)| key.len() + value.as_ref().map_or(0, Bytes::len)).sum()
    }
}

/// The items to read.
#[derive(Clone, Debug)]
pub struct Span {
    /// Their keys.
    pub keys: Range<Bytes>,
    /// Their maximum number.
    pub most: usize,
    /// The page begins with the highest key.
    pub is_reversed: bool,
}

/// The first items of a [`Span`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ItemPage {
    /// `None` if the actor has no record, or its record no generation.
    pub generation: Option<Generation>,
    /// Keys and values.
    pub items: Vec<(Bytes, Bytes)>,
    /// The page has ended at a limit, so the span may have further items. Then it is not empty, unless `most` is 0.
    pub has_more: bool,
}

impl ItemPage {
    /// Fills a page from the items of its span.
    pub(super) fn fill<E>(
        generation: Generation,
        most: usize,
        mut found: impl Iterator<Item = Result<(Bytes, Bytes), E>>,
    ) -> Result<Self, E> {
        let (mut items, mut bytes) = (Vec::new(), 0);
        while items.len() < most && bytes < PAGE_BYTES {
            let Some(item) = found.next().transpose()? else {
                return Ok(Self { generation: Some(generation), items, has_more: false });
            };
            bytes += item.1.len();
            items.push(item);
        }
        Ok(Self { generation: Some(generation), items, has_more: true })
    }
}

/// The part of a store that keeps logs and maps.
pub trait ItemStore: Send + Sync {
    /// Reads items of the actor's present generation.
    fn read_items(&self, actor: ActorKey, span: Span) -> BoxFuture<'static, Result<ItemPage>>;
}
