//! Moves requests that reached no handler to another silo's outbox, or fails them.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use super::Engine;
use crate::telemetry::LINK;
use crate::transport::call_table::Route;
use crate::transport::outbox::QueuedRequest;
use crate::transport::outbox_capacity::Cost;
use crate::transport::peer::Peer;
use crate::types::error::Error;

impl Engine {
    /// Moves an unsent request to another silo's outbox. Its call keeps its ticket, and requests moved one
    /// after another keep their order.
    pub(crate) fn resend(&self, peer: &Arc<Peer>, mut request: QueuedRequest) {
        let Cost { size, units } = peer.outbox.cost_of(&request.envelope);
        // The request was admitted to the old outbox, so the new one accepts it even when full. The request then
        // takes only the units that are free.
        let units = peer.outbox.quota(size).take_available(units);
        request.cost = Cost { size, units };
        let mut outbox = peer.outbox.lock();
        let position = outbox.next_position(size);
        if let Some(ticket) = request.ticket {
            let route = Route { outbox: peer.outbox.clone(), position };
            if !self.calls.reroute(ticket, Some(route)) {
                drop(outbox);
                peer.outbox.release(request.cost);
                return;
            }
        }
        let ticket = request.ticket;
        outbox.push(request);
        self.after_push(peer, outbox, ticket.as_slice());
    }

    /// Fails a request that cannot be sent to its silo.
    pub(crate) fn refuse_queued(&self, request: QueuedRequest, error: Error) {
        match request.ticket {
            Some(ticket) => drop(self.calls.fail(ticket, error)),
            None => {
                self.counters.one_way_refused.fetch_add(1, Ordering::Relaxed);
                // Throttled, because a whole outbox of one-way requests may fail at once.
                if let Some(others) = self.unsent_log.allow() {
                    tracing::warn!(target: LINK, actor_type = %request.envelope.actor_type, %error, others, "did not send a one-way request");
                }
            }
        }
    }
}
