//! The items of one generation in memory.

use std::collections::BTreeMap;
use std::convert::Infallible;

use bytes::Bytes;

use crate::storage::items::{Generation, ItemPage, ItemWrite, Span};

pub(super) struct Items {
    generation: Generation,
    values: BTreeMap<Bytes, Bytes>,
}

impl Items {
    /// Returns the items after a write.
    pub(super) fn written(old: Option<Self>, write: ItemWrite) -> Self {
        let mut values =
            old.filter(|old| old.generation.id == write.generation.id).map_or_default(|old| old.values);
        for (key, value) in write.items {
            match value {
                Some(value) => values.insert(key, value),
                None => values.remove(&key),
            };
        }
        for keys in write.discards {
            values.extract_if(keys, |_, _| true).for_each(drop);
        }
        Self { generation: write.generation, values }
    }

    pub(super) fn generation(&self) -> Generation {
        self.generation.clone()
    }

    pub(super) fn read(&self, span: &Span) -> ItemPage {
        let keys = span.keys.start.clone()..span.keys.end.clone().max(span.keys.start.clone());
        let mut found =
            self.values.range(keys).map(|(key, value)| Ok::<_, Infallible>((key.clone(), value.clone())));
        let next = || if span.is_reversed { found.next_back() } else { found.next() };
        let Ok(page) = ItemPage::fill(self.generation(), span.most, std::iter::from_fn(next));
        page
    }
}
