//! Ends the calls of a silo that stops, and chooses their error: `NOT_RUNNING` or `CONNECTION_LOST`.

use super::PendingCalls;
use crate::transport::call_table::Ticket;
use crate::transport::outbox::CancelOutcome;
use crate::types::error::{Error, ErrorKind, not_running};

impl PendingCalls {
    /// Fails every pending call because the silo stops. Links must be closed first, so that calls already sent have
    /// failed with `CONNECTION_LOST`.
    pub(crate) fn fail_all(&self) {
        let calls = self.lock().table.remove_all();
        self.end_all(calls, |call| match &call.route {
            Some(_) => not_running(),
            // The handler may have run.
            None => {
                Error::new(ErrorKind::ConnectionLost, "the silo stopped before its own handler had replied")
            }
        });
    }

    /// Fails a call that was added while the silo was stopping.
    pub(crate) fn fail_after_stop(&self, ticket: Ticket) {
        let Some(mut call) = self.lock().table.remove(ticket) else { return };
        let error = match self.cancel_request(&mut call) {
            CancelOutcome::Unsent => not_running(),
            CancelOutcome::Sent => {
                Error::new(ErrorKind::ConnectionLost, "the silo stopped before the reply came")
            }
        };
        self.end(Some(call), Err(error));
    }
}
