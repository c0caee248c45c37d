//! Decides when the local silo considers itself evicted: another process has taken over its id, or the incarnation
//! counter has passed its own incarnation.

use std::sync::Arc;

use super::{Action, FailureDetector};
use crate::silo_info::SiloInfo;

impl FailureDetector {
    /// Handles the row of the local silo's id. The local silo is evicted if the row shows that another process runs a
    /// later incarnation, or the same one at another endpoint.
    pub(super) fn observe_own_row(&mut self, info: Arc<SiloInfo>) {
        let Some(local) = &self.local else { return };
        let same_process = info.incarnation == local.incarnation && local.has_address_of(&info);
        if info.incarnation < local.incarnation || same_process {
            return;
        }
        self.changed |= !self.is_evicted
            || self.replacement.as_ref().is_none_or(|known| !known.same_but_heartbeat(&info));
        self.replacement = Some(info);
        self.mark_evicted();
    }

    pub(super) fn observe_own_row_missing(&mut self, counter: u64) {
        if self.local.as_ref().is_some_and(|local| counter > local.incarnation) {
            self.changed |= self.replacement.take().is_some();
            self.mark_evicted();
        }
    }

    fn mark_evicted(&mut self) {
        if !std::mem::replace(&mut self.is_evicted, true) {
            self.changed = true;
            self.actions.push(Action::Rejoin);
        }
    }

    /// Returns true if the local silo's current incarnation has ended.
    pub(in crate::membership) fn is_evicted(&self) -> bool {
        self.is_evicted
    }

    /// Continues as a new incarnation of the local silo.
    pub(in crate::membership) fn rejoined(&mut self, info: SiloInfo) {
        self.is_evicted = false;
        self.replacement = None;
        self.set_local(info);
    }
}
