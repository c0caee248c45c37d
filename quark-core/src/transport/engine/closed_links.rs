//! Closed links: the calls whose requests were sent on them fail, because the requests may have been delivered.

use std::sync::Arc;

use super::Engine;
use crate::telemetry::LINK;
use crate::transport::link::Link;
use crate::transport::outbox::{Outbox, SentRanges};
use crate::transport::permanent_errors::is_permanent;
use crate::types::error::{Error, ErrorKind};
use crate::types::names::SiloId;

impl Engine {
    pub(crate) fn close_link(&self, link: &Arc<Link>, error: Option<Error>) {
        self.links.lock().expect("no panic while locked").retain(|other| !Arc::ptr_eq(other, link));
        if let Some(error) = &error {
            self.metrics.link_broke(error.kind());
            tracing::debug!(target: LINK, silo = %link.peer(), %error, "link broke");
        }
        if let Some((outbox, sent)) = link.close() {
            let error = match error {
                // The peer refused the link before reading any request.
                Some(error) if link.kind().is_none() && is_permanent(&error) => error,
                _ => connection_lost(link.peer()),
            };
            self.fail_sent(&outbox, &sent, &error);
        }
        if let Some(peer) = self.peer(link.peer().as_str()) {
            peer.link_closed(link);
            self.remove_unused_peer(&peer);
        }
    }

    /// Fails calls whose requests were sent on a link that is now closed.
    pub(crate) fn fail_sent(&self, outbox: &Arc<Outbox>, sent: &SentRanges, error: &Error) {
        let lost = self.calls.fail_sent(outbox, sent, error);
        if lost > 0 {
            tracing::info!(target: LINK, silo = %outbox.peer(), calls = lost, %error, "calls lost with their link");
        }
    }
}

pub(crate) fn connection_lost(peer: &SiloId) -> Error {
    Error::new(ErrorKind::ConnectionLost, format!("the link to silo {peer} broke after the request was sent"))
}
