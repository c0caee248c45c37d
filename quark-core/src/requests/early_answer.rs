//! A second way to answer a request, for a handler that may never return it.

use std::sync::{Arc, Mutex, MutexGuard};

use crate::requests::answers_in_parts::AnswerInParts;
use crate::requests::request::Request;
use crate::requests::responder::{ReplyRoute, ReplySink};
use crate::telemetry::SiloMetrics;
use crate::types::envelope::Envelope;
use crate::types::error::Error;
use crate::types::names::SiloId;

/// Fails a request that somebody else holds. Only the first answer, this one or the holder's, reaches the caller.
pub struct EarlyAnswer(Arc<FirstAnswer>);

/// Stands between a request and its reply route.
struct FirstAnswer {
    route: ReplyRoute,
    /// The response without its payload; `None` once an answer has left.
    head: Mutex<Option<Box<Envelope>>>,
}

impl EarlyAnswer {
    /// Returns the answer, and the route that the request must use from now on.
    pub(super) fn new(route: ReplyRoute, head: Box<Envelope>) -> (Self, ReplyRoute) {
        let token = route.token;
        let first = Arc::new(FirstAnswer { route, head: Mutex::new(Some(head)) });
        (Self(first.clone()), ReplyRoute::with_token(first, token))
    }

    /// Answers with an error, unless the request was answered before.
    pub fn fail(self, error: Error) {
        let head = self.0.head().take();
        if let Some(head) = head {
            self.0.route.sink.clone().fail_early(self.0.route.token, head, error);
        }
    }
}

impl FirstAnswer {
    fn head(&self) -> MutexGuard<'_, Option<Box<Envelope>>> {
        self.head.lock().expect("no panic while locked")
    }
}

impl ReplySink for FirstAnswer {
    fn silo(&self) -> &SiloId {
        self.route.sink.silo()
    }

    fn answer(self: Arc<Self>, _token: u64, response: Box<Envelope>) {
        let is_first = self.head().take().is_some();
        if is_first {
            self.route.answer(response);
        }
    }

    fn metrics(&self) -> &Arc<SiloMetrics> {
        self.route.sink.metrics()
    }

    fn takes_returns(&self) -> bool {
        self.route.sink.takes_returns()
    }

    fn is_anonymous(&self) -> bool {
        self.route.sink.is_anonymous()
    }

    fn give_back(self: Arc<Self>, request: Request, error: Error) {
        // Its handler has had it.
        request.refuse(error);
    }

    fn max_payload(&self) -> usize {
        self.route.sink.max_payload()
    }

    fn repeats_names(&self) -> bool {
        self.route.sink.repeats_names()
    }

    fn is_abandoned(&self, token: u64, message_id: &str) -> bool {
        self.head().is_none() || self.route.sink.is_abandoned(token, message_id)
    }

    fn on_abandoned(&self, token: u64, message_id: &str, then: Box<dyn FnOnce() + Send>) {
        self.route.sink.on_abandoned(token, message_id, then);
    }

    fn unwatch(&self, message_id: &str) {
        self.route.sink.unwatch(message_id);
    }

    fn in_parts(self: Arc<Self>) -> Option<Arc<AnswerInParts>> {
        self.route.sink.clone().in_parts()
    }
}
