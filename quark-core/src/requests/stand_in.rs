//! A copy of a request, whose answer goes to a function instead of the caller.

use std::sync::{Arc, Mutex};

use bytes::Bytes;

use crate::requests::request::Request;
use crate::requests::responder::{ReplyRoute, ReplySink};
use crate::telemetry::SiloMetrics;
use crate::types::envelope::Envelope;
use crate::types::error::{Error, Result};
use crate::types::names::SiloId;

type Receive = Box<dyn FnOnce(Result<Bytes>) + Send>;

/// Takes the answer, and passes all questions about the caller on.
pub(super) struct StandIn {
    route: ReplyRoute,
    receive: Mutex<Option<Receive>>,
}

impl StandIn {
    /// Returns the route for the copy of a request that has this one.
    pub(super) fn before(route: ReplyRoute, receive: Receive) -> ReplyRoute {
        let token = route.token;
        ReplyRoute::with_token(Arc::new(Self { route, receive: Mutex::new(Some(receive)) }), token)
    }
}

impl ReplySink for StandIn {
    fn silo(&self) -> &SiloId {
        self.route.sink.silo()
    }

    fn answer(self: Arc<Self>, _token: u64, response: Box<Envelope>) {
        let receive = self.receive.lock().expect("no panic while locked").take();
        if let Some(receive) = receive {
            receive(response.into_result());
        }
    }

    fn metrics(&self) -> &Arc<SiloMetrics> {
        self.route.sink.metrics()
    }

    fn takes_returns(&self) -> bool {
        false
    }

    fn is_anonymous(&self) -> bool {
        self.route.sink.is_anonymous()
    }

    fn give_back(self: Arc<Self>, request: Request, error: Error) {
        request.refuse(error);
    }

    fn max_payload(&self) -> usize {
        self.route.sink.max_payload()
    }

    fn repeats_names(&self) -> bool {
        false
    }

    fn is_abandoned(&self, token: u64, message_id: &str) -> bool {
        self.route.sink.is_abandoned(token, message_id)
    }

    fn on_abandoned(&self, token: u64, message_id: &str, then: Box<dyn FnOnce() + Send>) {
        self.route.sink.on_abandoned(token, message_id, then);
    }

    fn unwatch(&self, message_id: &str) {
        self.route.sink.unwatch(message_id);
    }
}
