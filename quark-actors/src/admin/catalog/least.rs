//! Picks a page out of many values in no order.

use std::collections::BTreeMap;

/// Keeps the values with the least keys.
pub(super) struct Least<Key, Value> {
    most: usize,
    values: BTreeMap<Key, Value>,
}

impl<Key: Ord, Value> Least<Key, Value> {
    pub(super) fn new(most: usize) -> Self {
        Self { most, values: BTreeMap::new() }
    }

    pub(super) fn offer(&mut self, key: Key, value: Value) {
        if self.limit().is_none_or(|limit| key < *limit) {
            self.values.insert(key, value);
        }
        if self.values.len() > self.most {
            self.values.pop_last();
        }
    }

    /// Returns the key from which it takes no more; `None` while it has room.
    pub(super) fn limit(&self) -> Option<&Key> {
        self.values.keys().next_back().filter(|_| self.values.len() >= self.most)
    }

    pub(super) fn sorted(self) -> Vec<Value> {
        self.values.into_values().collect()
    }
}
