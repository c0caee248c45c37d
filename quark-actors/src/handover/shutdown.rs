//! Hands over all actors of a stopping silo, and cancels the turns that outlast the stop deadline.

use std::sync::Arc;
use std::time::Duration;

use quark_core::{HashRanges, host};
use tokio::time::Instant;

use super::locked;
use crate::activation::Activation;
use crate::actor_type::Type;
use crate::handover_rules::Rights;
use crate::host::Host;
use crate::lifecycle::EndReason;

/// Grace period after the stop deadline, for cancelled turns to end and their actors to be handed over.
const SHUTDOWN_GRACE: Duration = Duration::from_secs(1);

impl<H: Host> Type<H> {
    /// Deactivates all actors and hands them over. Turns still running at the deadline are cancelled.
    pub(crate) async fn leave(self: Arc<Self>, deadline: Instant) {
        self.handover.with(Rights::leave);
        if let Some(caller) = self.caller.get() {
            // A silo that joined a moment ago may be missing from the view, and may be the only peer.
            let _ = tokio::time::timeout_at(deadline, host::refresh_view(caller)).await;
            self.reconcile(&caller.watch().borrow().clone());
        }
        self.end_all_within(&HashRanges::all(), EndReason::Stopped);
        if !self.has_left(deadline).await {
            // Cancels the running turns. Those that cannot be cancelled keep running, but their changes are not stored.
            self.all(|_| true).iter().for_each(Activation::abort_current_step);
            self.has_left(Instant::now() + SHUTDOWN_GRACE).await;
        }
    }

    /// Waits until all actors are deactivated and handed over. Returns false at the deadline.
    async fn has_left(&self, deadline: Instant) -> bool {
        while !(self.has_ended() && self.has_handed_over()) {
            if Instant::now() >= deadline {
                return false;
            }
            tokio::time::sleep(Duration::from_millis(2)).await;
        }
        true
    }

    /// Returns true if no handover is outstanding.
    fn has_handed_over(&self) -> bool {
        self.handover.with(|rights| rights.is_free()) || locked(&self.handover.seen).ring.is_empty()
    }
}
