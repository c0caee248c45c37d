//! Fills in the deadline, correlation id and origin of received requests. Applies the default and maximum timeout.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::Instant;

use crate::requests::request::Request;
use crate::requests::responder::ReplyRoute;
use crate::transport::engine::Engine;
use crate::transport::link::Link;
use crate::types::envelope_pool::PooledEnvelope;
use crate::types::names::SiloId;

/// Upper limit of received timeouts, in milliseconds (366 days), so that the current time plus a timeout cannot
/// overflow.
const MAX_TIMEOUT_MS: u64 = 366 * 24 * 3600 * 1000;

impl Engine {
    /// Creates a request received on this link at `now`; its answer goes back on the same link.
    pub(super) fn request_from(
        &self,
        link: &Arc<Link>,
        mut envelope: PooledEnvelope,
        now: Instant,
    ) -> Request {
        let timeout = match envelope.timeout_ms {
            0 => self.config().default_timeout,
            ms => Duration::from_millis(ms.min(MAX_TIMEOUT_MS)),
        };
        if envelope.correlation_id.is_empty() {
            envelope.correlation_id = envelope.message_id.clone();
        }
        let origin = match envelope.origin.as_str() {
            origin if origin.is_empty() || origin == link.peer().as_str() => None,
            origin => SiloId::new(origin).ok(),
        };
        let awaited = !envelope.one_way;
        if awaited {
            link.request_received();
        }
        let request = Request::new(envelope, now + timeout, ReplyRoute::new(link.clone()), awaited);
        match origin {
            Some(origin) => request.with_origin(origin),
            None => request,
        }
    }
}
