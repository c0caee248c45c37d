//! Actors that lost a write conflict, and are left to the silo that won it.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use quark_core::{Caller, SiloStatus, Text};

/// The maximum duration of a concession. If the actor restarted here at once, the two silos would keep failing each other's
/// turns.
const CONCEDED_FOR: Duration = Duration::from_secs(5);

/// The silo that won, by actor id.
#[derive(Clone, Default)]
pub(crate) struct Concessions(Arc<Mutex<HashMap<Text, Text>>>);

impl Concessions {
    fn lock(&self) -> MutexGuard<'_, HashMap<Text, Text>> {
        self.0.lock().expect("no panic while locked")
    }

    pub(crate) fn winner(&self, actor_id: &str) -> Option<Text> {
        self.lock().get(actor_id).cloned()
    }

    /// Concedes an actor to `winner`, if that is an active peer. Returns the future that ends the concession when the view changes or
    /// [`CONCEDED_FOR`] has passed.
    pub(super) fn concede(
        &self,
        caller: &Caller,
        actor_id: Text,
        winner: Text,
    ) -> Option<impl Future<Output = ()> + use<>> {
        let mut views = caller.watch();
        let is_active =
            views.borrow_and_update().silo(&winner).is_some_and(|silo| silo.status == SiloStatus::Active);
        if !is_active || caller.id().as_str() == winner {
            return None;
        }
        self.lock().insert(actor_id.clone(), winner);
        let this = self.clone();
        Some(async move {
            let _ = tokio::time::timeout(CONCEDED_FOR, views.changed()).await;
            this.lock().remove(&actor_id);
        })
    }
}
