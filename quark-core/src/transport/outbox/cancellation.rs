//! Cancels the request of a caller that gave up: withdraws it if it is unsent, and notifies the peer.

use std::sync::Arc;

use super::{CancelOutcome, Outbox, OutboxPosition, OutboxState, QueuedRequest, SizeClass};
use crate::transport::call_table::{Route, Ticket};
use crate::transport::control_messages;
use crate::transport::outbox_capacity::actor_hash;
use crate::transport::pending_calls::PendingCalls;
use crate::types::error::{Delivered, Error, ErrorKind};

impl Outbox {
    /// Handles a caller that gave up: removes its request if no link has taken it, and tells an announced peer to
    /// cancel it.
    pub(crate) fn cancel(
        self: &Arc<Self>,
        position: OutboxPosition,
        message_id: &str,
        calls: &PendingCalls,
    ) -> CancelOutcome {
        if position == OutboxPosition::RETURNED {
            return CancelOutcome::Unsent;
        }
        let mut state = self.lock();
        let withdrawn = state.withdraw(position);
        if withdrawn.is_some() {
            // Another thread may have removed a call from the table and be waiting for this lock to cancel its request.
            // That thread does not learn the request's new position and finds nothing at the old one. So the request
            // is still sent, and its caller gets `Delivered::Unknown`.
            state.close_gaps(|ticket, position| {
                calls.reroute(ticket, Some(Route { outbox: self.clone(), position }));
            });
        }
        let link = state.link.clone();
        drop(state);
        if let Some(link) = link.filter(|link| link.is_announced()) {
            // Also sent for a withdrawn request, because the peer may hold parts of it.
            link.send_control(control_messages::message(control_messages::CANCEL, message_id));
        }
        match withdrawn {
            Some(request) => {
                self.release(request.cost);
                CancelOutcome::Unsent
            }
            None => CancelOutcome::Sent,
        }
    }
}

impl OutboxState {
    fn withdraw(&mut self, position: OutboxPosition) -> Option<QueuedRequest> {
        match position.size {
            SizeClass::Small => self.small.withdraw(position.number),
            SizeClass::Large => {
                let request = self.large.withdraw(position.number)?;
                self.remove_large(actor_hash(&request.envelope));
                Some(request)
            }
        }
    }

    fn close_gaps(&mut self, mut moved: impl FnMut(Ticket, OutboxPosition)) {
        let mut moved_to = |size, request: &QueuedRequest, number| {
            if let Some(ticket) = request.ticket {
                moved(ticket, OutboxPosition { size, number });
            }
        };
        if let Some(old) =
            self.small.close_gaps(|request, number| moved_to(SizeClass::Small, request, number))
        {
            // Large requests refer to small ones by number. After renumbering they wait for all small
            // requests, which is at least as strict.
            let next = self.small.next_number();
            self.large
                .iter_mut()
                .filter(|request| request.after_small > old.start)
                .for_each(|request| request.after_small = next);
        }
        self.large.close_gaps(|request, number| moved_to(SizeClass::Large, request, number));
    }
}

/// The error for a call whose caller gave up.
pub(crate) fn cancelled_error(outcome: CancelOutcome) -> Error {
    let delivered = match outcome {
        CancelOutcome::Unsent => Delivered::No,
        CancelOutcome::Sent => Delivered::Unknown,
    };
    Error::new(ErrorKind::Cancelled, "the caller gave up").with_delivered(delivered)
}
