//! Where the changes of a running assignment go: to its actor on this silo, or to the silo that has given a remote turn.

use std::sync::Arc;

use quark_core::{Error, ErrorKind, Result};

use crate::engine::actors::directory::{ActorOf, Runner, Slot};
use crate::engine::actors::interleave::{Interleaves, RemoteTurn};
use crate::persist::type_context::TypeContext;
use crate::rules::actors::{Answer, Success};
use crate::storage::ActorKey;
use crate::values::collection_rows::{Index, ItemChanges};

pub(super) trait SaveTarget: Send + Sync {
    fn context(&self) -> &TypeContext;
    fn key(&self) -> ActorKey;
    fn save(self: Arc<Self>, number: u64, success: Success, answer: Answer);
    fn check_may_save(&self) -> Result<()>;
    /// Checks that the commit of the turn is made in this process.
    fn check_may_join(&self) -> Result<()>;
    fn is_with_host(&self, number: u64) -> bool;
    /// Returns the index of the collections as the turn finds it.
    fn index(&self) -> Index;
    /// Returns what earlier turns have changed in collections, as far as the store may lack it.
    fn unstored_items(&self) -> Vec<Arc<ItemChanges>>;
    /// Has the actor read its record again after this turn.
    fn distrust(self: Arc<Self>);
}

impl<R: Runner> SaveTarget for Slot<R> {
    fn context(&self) -> &TypeContext {
        Self::context(self)
    }

    fn key(&self) -> ActorKey {
        Self::key(self)
    }

    fn save(self: Arc<Self>, number: u64, success: Success, answer: Answer) {
        self.tell(|actor, cx| actor.save(cx, number, success, answer));
    }

    fn check_may_save(&self) -> Result<()> {
        self.read(ActorOf::<R>::check_may_save)
    }

    fn check_may_join(&self) -> Result<()> {
        Ok(())
    }

    fn is_with_host(&self, number: u64) -> bool {
        self.read(|actor| actor.is_with_host(number))
    }

    fn index(&self) -> Index {
        self.read(ActorOf::<R>::newest_index).map(Arc::unwrap_or_clone).unwrap_or_default()
    }

    fn unstored_items(&self) -> Vec<Arc<ItemChanges>> {
        self.read(ActorOf::<R>::unstored_items)
    }

    fn distrust(self: Arc<Self>) {
        self.tell(|actor, _| actor.distrust_object());
    }
}

impl<R: Interleaves> SaveTarget for RemoteTurn<R> {
    fn context(&self) -> &TypeContext {
        self.slot().context()
    }

    fn key(&self) -> ActorKey {
        self.slot().key()
    }

    fn save(self: Arc<Self>, _number: u64, success: Success, answer: Answer) {
        Self::save(&self, success, answer);
    }

    fn check_may_save(&self) -> Result<()> {
        Ok(())
    }

    fn check_may_join(&self) -> Result<()> {
        Err(Error::new(
            ErrorKind::Conflict,
            "the actor has moved, and an atomic method runs only on its silo",
        ))
    }

    /// Only the owner knows. The turn has its own index, so its reads stay right.
    fn is_with_host(&self, _number: u64) -> bool {
        true
    }

    fn index(&self) -> Index {
        self.lent_index().clone()
    }

    /// It begins when all earlier turns are stored.
    fn unstored_items(&self) -> Vec<Arc<ItemChanges>> {
        Vec::new()
    }

    /// The owner finds out by its own next read or write.
    fn distrust(self: Arc<Self>) {}
}
