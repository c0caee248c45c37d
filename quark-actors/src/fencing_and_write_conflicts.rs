//! Fencing: blocks the writes of an actor's previous owner after a crash or network failure, and handles write conflicts.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use quark_core::{Error, ErrorKind, Result, SiloStatus, Text};

use crate::activation::Activation;
use crate::host::{Host, StoredState};
use crate::storage::{Record, Store, Tag};

/// The maximum duration for which an actor is conceded to the silo that won a conflict. If the actor restarted here at once,
/// the two silos would keep failing each other's turns.
const CONCEDED_FOR: Duration = Duration::from_secs(5);

/// The actors that lost a conflict, by id, each with the silo that won.
#[derive(Default)]
pub(crate) struct Conceded(Mutex<HashMap<Text, Text>>);

impl Conceded {
    fn lock(&self) -> MutexGuard<'_, HashMap<Text, Text>> {
        self.0.lock().expect("no panic while locked")
    }

    pub(crate) fn winner(&self, actor_id: &str) -> Option<Text> {
        self.lock().get(actor_id).cloned()
    }
}

/// The tags of one activation. Its writes use consecutive tags from a random start, so that it can recognize them all.
pub(crate) struct OwnTags {
    loaded: Option<Tag>,
    written: std::ops::Range<u64>,
}

impl OwnTags {
    fn new(loaded: Option<Tag>) -> Self {
        // Halved, so that counting stays within 63 bits.
        let first = Tag::random().0.div_ceil(2);
        Self { loaded, written: first..first }
    }

    fn next(&mut self) -> Tag {
        self.written.end += 1;
        Tag(self.written.end - 1)
    }

    /// Returns true if both are tags of this activation, and `tag` came before `other`. A `tag` after `other` shows no
    /// rollback: it belongs to a write whose outcome was unknown.
    fn precedes(&self, tag: Tag, other: Tag) -> bool {
        self.written.contains(&other.0)
            && (self.loaded == Some(tag) || (self.written.start..other.0).contains(&tag.0))
    }
}

impl<H: Host> Activation<H> {
    /// Reads the record. If the actor's position was claimed after a crash or a network failure, the earlier owner may
    /// still run the actor. The record then gets a new tag, so that the store refuses the earlier owner's writes.
    pub(crate) async fn read(&self, store: &dyn Store) -> Result<Option<Record>> {
        loop {
            let Some(record) = store.load(self.key()).await? else { return Ok(None) };
            self.check_encoding(&record)?;
            let is_own =
                self.actor_type().caller.get().is_some_and(|caller| record.silo == caller.id().as_str());
            if is_own || !self.actor_type().handover.was_claimed(self.ring_key()) {
                return Ok(Some(record));
            }
            let again = self.record(StoredState { data: record.data.clone(), schema: record.schema });
            if store.save(self.key(), Some(record.tag), again.clone()).await? {
                return Ok(Some(again));
            }
        }
    }

    /// Returns the record for the next write of an activation.
    pub(crate) fn next_record(&self, generation: u32, state: StoredState) -> Record {
        let mut record = self.record(state);
        if let Some(mut state) = self.current(generation) {
            let loaded = state.stored.tag;
            record.tag = state.stored.own_tags.get_or_insert_with(|| Box::new(OwnTags::new(loaded))).next();
        }
        record
    }

    /// Diagnoses a refused write that expected the tag `over`. If the store was rolled back to an earlier record of this
    /// activation, returns that record's tag for a retry.
    ///
    /// # Errors
    /// `CONFLICT` if another activation has written or deleted the record.
    pub(crate) async fn explain_refusal(
        &self,
        store: &dyn Store,
        generation: u32,
        over: Option<Tag>,
    ) -> Result<Tag> {
        let name = format!("{}/{}", self.actor_type().name, self.id());
        let is_earlier = |tag| Some(self.current(generation)?.stored.own_tags.as_ref()?.precedes(tag, over?));
        let reason = match store.load(self.key()).await {
            Ok(Some(found)) if is_earlier(found.tag) == Some(true) => {
                self.actor_type().store_health.report_rollback();
                return Ok(found.tag);
            }
            Ok(Some(found)) => {
                self.concede(&found.silo);
                format!("silo {} stored first", found.silo)
            }
            Ok(None) => "it was deleted".to_owned(),
            Err(_) => "its record has changed".to_owned(),
        };
        Err(Error::new(ErrorKind::Conflict, format!("the new state of {name} is not stored: {reason}")))
    }

    /// Concedes the actor to `winner`, if that is an active peer, until the view changes or [`CONCEDED_FOR`] has passed.
    fn concede(&self, winner: &Text) {
        let actor_type = self.actor_type();
        let Some(caller) = actor_type.caller.get().filter(|caller| caller.id().as_str() != *winner) else {
            return;
        };
        let mut views = caller.watch();
        if views.borrow_and_update().silo(winner).is_none_or(|silo| silo.status != SiloStatus::Active) {
            return;
        }
        actor_type.conceded.lock().insert(self.id().clone(), winner.clone());
        let (weak, id) = (Arc::downgrade(actor_type), self.id().clone());
        actor_type.spawn(async move {
            let _ = tokio::time::timeout(CONCEDED_FOR, views.changed()).await;
            if let Some(actor_type) = weak.upgrade() {
                actor_type.conceded.lock().remove(&id);
            }
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_earlier_own_tag_shows_a_rollback() {
        let loaded = Tag(u64::MAX);
        let mut tags = OwnTags::new(Some(loaded));
        let [first, second, in_doubt] = [(); 3].map(|()| tags.next());
        assert!(tags.precedes(loaded, second) && tags.precedes(first, second));
        assert!(
            !tags.precedes(second, second)
                && !tags.precedes(in_doubt, second)
                && !tags.precedes(first, loaded)
        );
    }
}
