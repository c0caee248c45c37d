//! Remembers removed silos for a while, and readmits a silo whose row is back if it answers a probe.

use std::sync::Arc;
use std::time::Duration;

use super::member::Member;
use super::{Action, FailureDetector};
use crate::silo_info::SiloInfo;
use crate::types::names::SiloId;

/// Time for which a removed silo is remembered, so that its row alone does not bring it back.
const DEPARTED_RETENTION: Duration = Duration::from_secs(600);

/// A former member.
pub(super) struct Departed {
    pub(super) incarnation: u64,
    pub(super) at: Duration,
    /// Set if the silo's row exists again. The silo is readmitted if it answers a probe.
    pub(super) returning: Option<Arc<SiloInfo>>,
}

impl FailureDetector {
    pub(super) fn remove(&mut self, now: Duration, id: &SiloId) {
        if let Some(member) = self.members.remove(id) {
            let incarnation = member.info.incarnation;
            self.departed.insert(id.clone(), Departed { incarnation, at: now, returning: None });
            self.changed = true;
        }
    }

    pub(super) fn is_returning(&self, silo: &SiloInfo) -> bool {
        let returning = self.departed.get(&silo.silo_id).and_then(|departed| departed.returning.as_ref());
        returning.is_some_and(|info| info.incarnation == silo.incarnation && info.endpoint == silo.endpoint)
    }

    pub(super) fn readmit(&mut self, id: &SiloId) {
        if let Some(info) = self.departed.remove(id).and_then(|departed| departed.returning) {
            self.members.insert(id.clone(), Member::new(info));
            self.changed = true;
        }
    }

    /// Forgets silos that were removed long ago, and probes removed silos whose row is back.
    pub(super) fn recheck_departed(&mut self, now: Duration) {
        self.departed.retain(|_, departed| now < departed.at + DEPARTED_RETENTION);
        let returning = self.departed.values().filter_map(|departed| departed.returning.clone());
        self.actions.extend(returning.map(Action::Probe));
    }
}
