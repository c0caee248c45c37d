//! A request that a handler makes for itself, for work that has no caller. It is admitted and measured like any other.

use std::sync::{Arc, Mutex};

use crate::requests::request::Request;
use crate::requests::responder::{ReplyRoute, ReplySink};
use crate::telemetry::SiloMetrics;
use crate::types::envelope::Envelope;
use crate::types::error::Error;
use crate::types::names::SiloId;

/// Drops the reply to such a request, and passes its error on.
pub(crate) struct NoCaller {
    silo: SiloId,
    metrics: Arc<SiloMetrics>,
    on_error: Box<dyn Fn(Error) + Send + Sync>,
    /// Never called, because nobody gives up. Dropping one would end its wait.
    watchers: Mutex<Vec<Box<dyn FnOnce() + Send>>>,
}

impl NoCaller {
    pub(crate) fn route(
        silo: SiloId,
        metrics: Arc<SiloMetrics>,
        on_error: Box<dyn Fn(Error) + Send + Sync>,
    ) -> ReplyRoute {
        ReplyRoute::new(Arc::new(Self { silo, metrics, on_error, watchers: Mutex::default() }))
    }
}

impl ReplySink for NoCaller {
    fn silo(&self) -> &SiloId {
        &self.silo
    }

    fn answer(self: Arc<Self>, _token: u64, response: Box<Envelope>) {
        if let Err(error) = response.into_result() {
            (self.on_error)(error);
        }
    }

    /// An envelope would drop the error's reason.
    fn fail_early(self: Arc<Self>, _token: u64, _head: Box<Envelope>, error: Error) {
        (self.on_error)(error);
    }

    fn metrics(&self) -> &Arc<SiloMetrics> {
        &self.metrics
    }

    fn takes_returns(&self) -> bool {
        false
    }

    fn is_anonymous(&self) -> bool {
        false
    }

    /// The request ends without a trace in the metrics.
    fn give_back(self: Arc<Self>, mut request: Request, _error: Error) {
        request.withdraw();
    }

    fn max_payload(&self) -> usize {
        usize::MAX
    }

    fn repeats_names(&self) -> bool {
        false
    }

    fn is_abandoned(&self, _token: u64, _message_id: &str) -> bool {
        false
    }

    fn on_abandoned(&self, _token: u64, _message_id: &str, then: Box<dyn FnOnce() + Send>) {
        self.watchers.lock().expect("no panic while locked").push(then);
    }

    fn unwatch(&self, _message_id: &str) {}
}
