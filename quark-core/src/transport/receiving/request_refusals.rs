//! Decides which received requests are refused before they reach a handler, and counts them: a false origin, too large
//! a payload, a replaced link, or a caller that reads its answers too slowly.

use std::sync::atomic::Ordering;

use super::{LinkReader, take_payload};
use crate::requests::request::Request;
use crate::requests::responder::payload_too_large;
use crate::transport::engine::Engine;
use crate::types::envelope::EnvelopeKind;
use crate::types::envelope_pool::PooledEnvelope;
use crate::types::error::{Error, ErrorKind, Result};

impl LinkReader<'_> {
    /// Adds a request to the current batch, or refuses it.
    pub(super) fn receive_request(&mut self, mut envelope: PooledEnvelope) -> Result<()> {
        // A plain peer does not set `kind`, but another silo needs it if the request is forwarded.
        envelope.kind = EnvelopeKind::Request;
        let limit = self.engine.config().max_payload;
        let mut refusal = self.link.origins().check(&envelope).err();
        if envelope.parts_bytes > 0 || envelope.payload.len() > limit {
            match take_payload(self.link, &mut self.request_parts, &envelope, &envelope.payload, limit)? {
                Ok(payload) => envelope.payload = payload,
                Err(length) => refusal = Some(payload_too_large("payload", length as usize, limit)),
            }
        }
        if self.is_outdated {
            self.link.check_unread_limit()?;
            refusal =
                Some(Error::new(ErrorKind::Unreachable, "came on a link that a later one has replaced"));
        } else if self.link.is_overloaded() {
            self.link.check_unread_limit()?;
            refusal = Some(Error::new(ErrorKind::Overloaded, "the caller reads its answers too slowly"));
        }
        let request = self.engine.request_from(self.link, envelope, self.now);
        match refusal {
            Some(error) => self.engine.refuse(request, error),
            None => self.arrived.push(request),
        }
        Ok(())
    }
}

impl Engine {
    /// Counts a request that reaches no handler.
    pub(crate) fn count_refused(&self, request: &Request, error: &Error) {
        let (envelope, metrics) = (request.envelope(), self.metrics());
        metrics.served.refused(&envelope.actor_type, &envelope.method_name, error.kind());
        metrics.events.failed(&envelope.actor_type, "", error);
    }

    /// Refuses a request before it reaches a handler. A one-way request is only counted.
    pub(crate) fn refuse(&self, request: Request, error: Error) {
        self.count_refused(&request, &error);
        if request.is_one_way() {
            self.counters().one_way_refused.fetch_add(1, Ordering::Relaxed);
            let actor_type = request.actor_type();
            tracing::debug!(target: crate::telemetry::HANDLER, actor_type, %error, "refused a one-way request");
        }
        request.refuse(error);
    }
}
