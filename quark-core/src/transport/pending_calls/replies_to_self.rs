//! The way back for calls from this silo to itself: the reply ends the call, and a returned request is resent.

use std::sync::Arc;

use tokio::time::Instant;

use super::PendingCalls;
use crate::requests::request::Request;
use crate::requests::responder::{ReplyRoute, ReplySink};
use crate::telemetry::SiloMetrics;
use crate::transport::abandoned_requests::OnAbandoned;
use crate::transport::call_table::Ticket;
use crate::types::envelope::Envelope;
use crate::types::error::{Error, ErrorKind};
use crate::types::names::SiloId;

impl PendingCalls {
    /// Creates a request from this silo to itself. Without a ticket, it is one-way.
    pub(crate) fn request_to_self(
        self: &Arc<Self>,
        envelope: Box<Envelope>,
        deadline: Instant,
        ticket: Option<Ticket>,
    ) -> Request {
        let reply_route = ReplyRoute::with_token(self.clone(), ticket.map_or(0, Ticket::to_bits));
        // A request that this silo was about to forward keeps its caller.
        let origin = (envelope.hop_count > 0).then(|| SiloId::new(&envelope.origin).ok()).flatten();
        let request = Request::new(envelope, deadline, reply_route, ticket.is_some());
        match origin {
            Some(origin) => request.with_origin(origin),
            None => request,
        }
    }
}

/// Receives the response to a call from this silo to itself.
impl ReplySink for PendingCalls {
    fn silo(&self) -> &SiloId {
        &self.local
    }

    fn metrics(&self) -> &Arc<SiloMetrics> {
        &self.metrics
    }

    fn answer(self: Arc<Self>, token: u64, mut response: Box<Envelope>) {
        if response.returned
            && let Some(engine) = self.engine.upgrade()
        {
            let refusal = Error::new(ErrorKind::NotOwner, response.error_message.as_str());
            response.take_back();
            return engine.resend_returned(Ticket::from_bits(token), response, refusal);
        }
        let call = self.lock().table.remove(Ticket::from_bits(token));
        self.end(call, Ok(response));
    }

    fn takes_returns(&self) -> bool {
        true
    }

    fn is_anonymous(&self) -> bool {
        false
    }

    fn give_back(self: Arc<Self>, request: Request, error: Error) {
        match self.engine.upgrade() {
            Some(engine) if request.is_one_way() => engine.forward_returned(request),
            Some(engine) => {
                let (token, mut envelope) = request.into_returned(&error);
                envelope.take_back();
                engine.resend_returned(Ticket::from_bits(token), envelope, error);
            }
            None => request.refuse(error),
        }
    }

    fn max_payload(&self) -> usize {
        self.max_payload
    }

    fn repeats_names(&self) -> bool {
        false
    }

    fn is_abandoned(&self, token: u64, _message_id: &str) -> bool {
        self.lock().table.call_mut(Ticket::from_bits(token)).is_none()
    }

    fn on_abandoned(&self, token: u64, _message_id: &str, then: OnAbandoned) {
        let mut state = self.lock();
        if let Some(call) = state.table.call_mut(Ticket::from_bits(token)) {
            call.watch(then);
        } else {
            drop(state);
            then();
        }
    }

    // The callbacks are dropped with the call.
    fn unwatch(&self, _message_id: &str) {}
}
