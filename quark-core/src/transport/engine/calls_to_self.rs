//! Calls from this silo to itself. They use neither the network nor protobuf.

use super::{Dispatch, Engine};
use crate::requests::request::Request;
use crate::transport::call_table::Ticket;
use crate::transport::one_way_handoff::OneWayHandoff;
use crate::transport::outbox::QueuedRequest;
use crate::types::error::{Error, ErrorKind, Result};

impl Engine {
    /// Creates a request from this silo to itself. Its call is in the pending table like any other, so
    /// deadlines and limits apply.
    ///
    /// # Errors
    /// `OVERLOADED` if the pending table is full; `INVALID_ARGUMENT` if the message id is in use by another
    /// pending call.
    pub(crate) fn local_request(&self, dispatch: Dispatch) -> Result<(Option<Ticket>, Request)> {
        let Dispatch { mut envelope, deadline, completion, .. } = dispatch;
        let Some(completion) = completion else {
            return Ok((None, self.calls.request_to_self(envelope, deadline, None)));
        };
        let Ok(permit) = self.calls.permits().try_acquire() else {
            let error = Error::new(ErrorKind::Overloaded, "too many calls wait for their ending");
            completion.complete(Err(error.clone()));
            return Err(error);
        };
        permit.forget();
        match self.calls.with_table(|table| table.add(&mut envelope, deadline, None, completion)) {
            Ok(ticket) => Ok((Some(ticket), self.calls.request_to_self(envelope, deadline, Some(ticket)))),
            Err((error, completion)) => {
                self.calls.permits().add_permits(1);
                completion.complete(Err(error.clone()));
                Err(error)
            }
        }
    }

    /// Turns a queued request for another silo into a request to this silo. Returns `None` if its sender has
    /// given up.
    pub(crate) fn local_request_from(&self, request: QueuedRequest) -> Option<Request> {
        if !request.handoff.is_none_or(OneWayHandoff::take) {
            return None;
        }
        if request.ticket.is_some_and(|ticket| !self.calls.reroute(ticket, None)) {
            return None;
        }
        Some(self.calls.request_to_self(request.envelope, request.deadline, request.ticket))
    }
}
