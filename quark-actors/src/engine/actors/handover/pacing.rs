//! Limits the requests to silos that have not answered their last one, or have had none.
//!
//! Such a request opens a link or meets an overloaded silo. If each silo of a large cluster sent them to all others at once,
//! they would all time out and be repeated, for ever.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex};

use quark_core::SiloId;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use super::locked;

/// The number of such requests that may be open together.
pub(super) const AT_ONCE: usize = 4;

pub(super) struct Pacing {
    responsive: Mutex<BTreeSet<SiloId>>,
    slots: Arc<Semaphore>,
}

impl Default for Pacing {
    fn default() -> Self {
        Self { responsive: Mutex::default(), slots: Arc::new(Semaphore::new(AT_ONCE)) }
    }
}

impl Pacing {
    fn is_responsive(&self, silo: &SiloId) -> bool {
        locked(&self.responsive).contains(silo)
    }

    /// Returns the silos to ask at this pace before all of `silos` are asked at once.
    pub(super) fn to_greet<'a>(
        &self,
        silos: impl Iterator<Item = &'a SiloId>,
        local: &SiloId,
    ) -> Vec<SiloId> {
        let mut silent: Vec<_> = silos.filter(|silo| !self.is_responsive(silo)).cloned().collect();
        if silent.len() <= AT_ONCE {
            return Vec::new();
        }
        // Each silo begins behind itself, so that they neither crowd one peer nor dial each other at once.
        silent.sort_by_key(|silo| (silo < local, silo.clone()));
        silent
    }

    /// Waits until a request to this silo may be sent. The caller keeps the result until that request has ended.
    pub(super) fn slot(&self, silo: &SiloId) -> impl Future<Output = Option<OwnedSemaphorePermit>> + use<> {
        let slots = (!self.is_responsive(silo)).then(|| self.slots.clone());
        async move { slots?.acquire_owned().await.ok() }
    }

    pub(super) fn request_ended(&self, silo: &SiloId, was_answered: bool) {
        let mut responsive = locked(&self.responsive);
        if was_answered {
            responsive.insert(silo.clone());
        } else {
            responsive.remove(silo);
        }
    }

    /// Ends the limit. A silo that stops has no time to let the states for living silos wait behind dead ones.
    pub(super) fn lift(&self) {
        self.slots.close();
    }

    /// Forgets the other silos.
    pub(super) fn retain(&self, is_kept: impl Fn(&SiloId) -> bool) {
        locked(&self.responsive).retain(is_kept);
    }
}
