//! The table of a type's actors, by id: its shards, and when actors are added and removed.

use std::borrow::Borrow;
use std::collections::HashSet;
use std::hash::{BuildHasher as _, Hash, Hasher};
use std::sync::{Arc, MutexGuard};

use quark_core::Text;

use super::Type;
use crate::activation::Activation;
use crate::handover_rules::RingKey;
use crate::host::{Host, StoredState};

/// The number of separately locked shards in the actor table. High, because calls block while a shard is resized.
pub(super) const SHARDS: usize = 64;

pub(super) type Table<H> = HashSet<ById<H>>;

/// An actor that is looked up by its id. A map would keep a copy of the id, and be four times as large.
pub(super) struct ById<H: Host>(Arc<Activation<H>>);

impl<H: Host> Borrow<str> for ById<H> {
    fn borrow(&self) -> &str {
        self.0.id()
    }
}

impl<H: Host> Hash for ById<H> {
    fn hash<S: Hasher>(&self, state: &mut S) {
        str::hash(self.0.id(), state);
    }
}

impl<H: Host> PartialEq for ById<H> {
    fn eq(&self, other: &Self) -> bool {
        self.0.id() == other.0.id()
    }
}

impl<H: Host> Eq for ById<H> {}

impl<H: Host> Type<H> {
    fn table(&self, id: &str) -> MutexGuard<'_, Table<H>> {
        let shard = self.hasher.hash_one(id) as usize % SHARDS;
        self.tables[shard].lock().expect("no panic while locked")
    }

    /// Returns the actors that match.
    pub(crate) fn all(&self, is_wanted: impl Fn(&Activation<H>) -> bool) -> Vec<Arc<Activation<H>>> {
        let tables = self.tables.iter().map(|table| table.lock().expect("no panic while locked"));
        let wanted = |table: MutexGuard<'_, Table<H>>| {
            table.iter().map(|one| &one.0).filter(|one| is_wanted(one)).cloned().collect::<Vec<_>>()
        };
        tables.flat_map(wanted).collect()
    }

    pub(crate) fn find(&self, id: &str) -> Option<Arc<Activation<H>>> {
        self.table(id).get(id).map(|known| known.0.clone())
    }

    /// Returns the actor, created if necessary, with its table locked, so that it cannot be removed meanwhile.
    pub(super) fn find_or_add(self: &Arc<Self>, id: &Text) -> (MutexGuard<'_, Table<H>>, Arc<Activation<H>>) {
        let mut table = self.table(id);
        let known = table.get(&**id).map(|known| known.0.clone());
        let activation = known.unwrap_or_else(|| {
            let new = Activation::new(self.clone(), id.clone());
            table.insert(ById(new.clone()));
            new
        });
        (table, activation)
    }

    /// Adopts the state of an actor handed over by another silo.
    pub(crate) fn adopt(self: &Arc<Self>, ring_key: &RingKey, state: Option<StoredState>, replaces: bool) {
        if state.is_some() {
            let (_table, activation) = self.find_or_add(&ring_key.1);
            activation.adopt(state, replaces);
        } else if let Some(activation) = self.find(&ring_key.1).filter(|_| replaces) {
            activation.adopt(None, true);
        }
    }

    /// Forgets an actor that was handed over.
    pub(crate) fn forget(&self, ring_key: &RingKey) {
        if let Some(activation) = self.find(&ring_key.1) {
            activation.adopt(None, true);
            self.remove_if_unused(&activation);
        }
    }

    /// Forgets an actor that has neither an object nor a stored state.
    pub(crate) fn remove_if_unused(&self, activation: &Arc<Activation<H>>) {
        let mut table = self.table(activation.id());
        let is_it = table.get(&**activation.id()).is_some_and(|known| Arc::ptr_eq(&known.0, activation));
        if is_it && activation.lock().is_removable(self.now()) {
            table.remove(&**activation.id());
        }
    }
}
