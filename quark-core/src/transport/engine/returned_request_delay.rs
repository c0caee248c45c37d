//! The delay before resending a returned request. A silo returns requests for actors that it does not own.

use std::time::Duration;

use tokio::time::Instant;

use super::Engine;
use crate::transport::call_table::Ticket;
use crate::transport::outbox::{QueuedRequest, SizeClass};
use crate::transport::outbox_capacity::Cost;
use crate::types::envelope_pool::PooledEnvelope;
use crate::types::error::Error;

/// How long returned requests are collected before they are resent together.
const RESEND_PAUSE: Duration = Duration::from_millis(50);

impl Engine {
    /// Resends a returned request after a pause that lets the view update. Such requests keep their order. If the
    /// deadline is near, the caller gets `refusal`.
    pub(crate) fn resend_returned(&self, ticket: Ticket, envelope: PooledEnvelope, refusal: Error) {
        let Some(deadline) = self.calls.take_back(ticket) else { return };
        if deadline < Instant::now() + 2 * RESEND_PAUSE {
            self.calls.fail(ticket, refusal);
            return;
        }
        let cost = Cost { size: SizeClass::Small, units: 0 };
        let request =
            QueuedRequest { envelope, deadline, ticket: Some(ticket), handoff: None, cost, after_small: 0 };
        let mut returned = self.returned.lock().expect("no panic while locked");
        returned.push(request);
        if returned.len() == 1
            && let Some(engine) = self.this()
        {
            drop(returned);
            self.spawn(async move {
                tokio::time::sleep(RESEND_PAUSE).await;
                let returned = std::mem::take(&mut *engine.returned.lock().expect("no panic while locked"));
                engine.with_receiver(|receiver| receiver.resend(returned));
            });
        }
    }
}
