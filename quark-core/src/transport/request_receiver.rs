//! The interface to the user of the transport: the router of a silo, or a standalone transport.

use super::outbox::QueuedRequest;
use crate::requests::request::Request;
use crate::types::error::{Error, ErrorKind};
use crate::types::names::SiloId;

/// Implemented by the user of the transport to receive requests and link events.
pub(crate) trait RequestReceiver: Send + Sync {
    /// Takes all of these requests, which are in order of arrival. Must not block.
    fn receive(&self, requests: &mut Vec<Request>);
    /// Called when a link to `peer` broke or could not be opened.
    fn link_lost(&self, peer: &SiloId);
    /// Called when `peer` leaves and accepts no more requests.
    fn peer_leaves(&self, _peer: &SiloId) {}
    /// Returns true if this receiver can resend a request that another silo gave back unhandled.
    fn can_resend(&self) -> bool {
        false
    }
    /// Resends requests that reached no handler, because their silo is leaving, is gone or has given them
    /// back.
    fn resend(&self, requests: Vec<QueuedRequest>);
    /// Takes a request that this silo's handler gave back and that its sender cannot send again. By default it is
    /// refused.
    fn forward_returned(&self, request: Request) {
        request.refuse(Error::new(ErrorKind::NotOwner, "the actor is elsewhere"));
    }
}
