//! Ends calls at their deadlines, and chooses their error: `TIMEOUT` or `UNREACHABLE`.

use std::sync::Arc;

use tokio::time::Instant;

use super::PendingCalls;
use crate::transport::call_table::{CallRecord, Route};
use crate::transport::outbox::CancelOutcome;
use crate::types::error::{Delivered, Error, ErrorKind};

impl PendingCalls {
    /// Ends calls when their deadlines pass. Runs until dropped.
    pub(crate) async fn watch_deadlines(self: Arc<Self>) {
        loop {
            let due = {
                let mut state = self.lock();
                state.next_check = state.table.next_due();
                state.next_check
            };
            let sleep = async {
                match due {
                    Some(due) => tokio::time::sleep_until(due).await,
                    None => std::future::pending().await,
                }
            };
            tokio::select! {
                biased;
                () = sleep => {}
                () = self.wake.notified() => continue,
            }
            let calls = self.lock().table.expire(Instant::now());
            self.end_all(calls, |call| {
                let outcome = self.cancel_request(call);
                timeout_error(call, outcome)
            });
        }
    }
}

/// The error for a call whose deadline has passed.
fn timeout_error(call: &CallRecord, outcome: CancelOutcome) -> Error {
    let Some(Route { outbox, .. }) = &call.route else {
        return Error::new(ErrorKind::Timeout, "no reply from this silo's own handler before the deadline");
    };
    let peer = outbox.peer();
    if outcome == CancelOutcome::Sent {
        return Error::new(ErrorKind::Timeout, format!("no reply from silo {peer} before the deadline"));
    }
    if outbox.has_link() {
        let message = format!("the request to silo {peer} was not sent before the deadline");
        return Error::new(ErrorKind::Timeout, message).with_delivered(Delivered::No).with_retryable(true);
    }
    outbox.no_link_error()
}
