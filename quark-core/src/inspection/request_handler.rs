//! Handles read-only inspection requests to a silo.

use std::sync::{Arc, OnceLock, Weak};
use std::time::SystemTime;

use super::silo_report::SiloReport;
use crate::caller::Caller;
use crate::requests::handler::Handler;
use crate::requests::request::Request;
use crate::routing::router::Router;
use crate::types::error::{Error, ErrorKind, Result, not_running};

/// The actor type of inspection requests. Their actor id is the silo id.
pub(crate) const TYPE: &str = "quark.silo";
/// Requests a [`SiloReport`].
pub(super) const STATUS_METHOD: &str = "quark.status";
/// Requests the description of an actor. The payload is its type and id as a JSON list.
pub(super) const ACTOR_METHOD: &str = "quark.actor";

/// The handler of [`TYPE`].
pub(crate) struct Inspector {
    router: OnceLock<Weak<Router>>,
    started: SystemTime,
}

impl Inspector {
    pub(crate) fn new() -> Arc<Self> {
        Arc::new(Self { router: OnceLock::new(), started: SystemTime::now() })
    }

    /// Sets the router. It cannot be passed to `new`, because handlers are created before the router.
    pub(crate) fn set_router(&self, router: &Arc<Router>) {
        let _ = self.router.set(Arc::downgrade(router));
    }

    fn answer(&self, request: &Request) -> Result<String> {
        // The original caller of a forwarded request cannot be verified.
        if request.is_anonymous() || request.forwarder().is_some() {
            let message = "only callers with a certificate may look into a silo, and ask it directly";
            return Err(Error::new(ErrorKind::Unauthenticated, message));
        }
        let router = self.router.get().and_then(Weak::upgrade).ok_or_else(not_running)?;
        match request.method_name() {
            STATUS_METHOD => Ok(to_json(&SiloReport::of(&Caller(router), self.started))),
            ACTOR_METHOD => {
                let (actor_type, actor_id) = serde_json::from_slice::<(String, String)>(request.payload())
                    .map_err(|_| Error::invalid("payload", "", "must be a type and an id"))?;
                Ok(router.inbox().describe_actor(&actor_type, &actor_id).unwrap_or_else(|| "null".to_owned()))
            }
            other => Err(Error::invalid("method", other, "is unknown to this version")),
        }
    }
}

pub(super) fn to_json(report: &impl serde::Serialize) -> String {
    serde_json::to_string(report).expect("a struct of texts and numbers always becomes JSON")
}

impl Handler for Inspector {
    fn handle(&self, mut request: Request) {
        match self.answer(&request) {
            Ok(reply) => drop(request.reply(reply)),
            Err(error) => request.refuse(error),
        }
    }
}
