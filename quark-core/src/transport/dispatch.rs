//! [`Dispatch`], a request on its way into an outbox.

use tokio::time::Instant;

use super::call_result::Completion;
use super::one_way_handoff::OneWayHandoff;
use crate::requests::credit::Credit;
use crate::types::envelope::Envelope;
use crate::types::error::Error;

/// A request to send. One-way requests have no completion.
pub(crate) struct Dispatch {
    pub(crate) envelope: Box<Envelope>,
    pub(crate) deadline: Instant,
    pub(crate) completion: Option<Completion>,
    /// Set for a one-way request whose sender waits until a link takes it.
    pub(crate) handoff: Option<OneWayHandoff>,
    pub(crate) credit: Option<Credit>,
}

impl Dispatch {
    /// Creates a call, or a one-way request whose sender does not wait.
    pub(crate) fn new(envelope: Box<Envelope>, deadline: Instant, completion: Option<Completion>) -> Self {
        Self { envelope, deadline, completion, handoff: None, credit: None }
    }

    /// Creates a one-way request whose sender does not wait.
    pub(crate) fn one_way(envelope: Box<Envelope>, deadline: Instant, credit: Option<Credit>) -> Self {
        Self { credit, ..Self::new(envelope, deadline, None) }
    }

    /// Records a failed send in the call's span and metrics, and returns the error for the waiting caller.
    pub(crate) fn refuse((dispatch, error): (Self, Error)) -> Error {
        if let Some(completion) = dispatch.completion {
            completion.refuse(&error);
        }
        error
    }

    /// Ends the call with an error; it was never sent.
    pub(crate) fn fail(self, error: Error) {
        if let Some(completion) = self.completion {
            completion.complete(Err(error));
        }
    }
}
