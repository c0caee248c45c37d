//! Handles read-only inspection requests to a silo.

use std::sync::{Arc, Mutex, MutexGuard, OnceLock, Weak};
use std::time::SystemTime;

use super::address_check;
use super::history::{self, History};
use super::silo_report::{Counts, SiloReport};
use crate::caller::Caller;
use crate::requests::handler::{BoxFuture, Handler};
use crate::requests::request::Request;
use crate::routing::router::Router;
use crate::types::endpoint::Endpoint;
use crate::types::error::{Error, ErrorKind, Result, not_running};

/// The actor type of inspection requests. Their actor id is the silo id.
pub(crate) const TYPE: &str = crate::types::names::INSPECTION_TYPE;
/// Requests a [`SiloReport`].
pub(super) const STATUS_METHOD: &str = "quark.status";
/// Requests the description of an actor. The payload is its type and id as a JSON list.
pub(super) const ACTOR_METHOD: &str = "quark.actor";
/// Requests the details of an actor, with the same payload.
pub(super) const DETAILS_METHOD: &str = "quark.details";
/// Asks the silo to dial the calling one, at the endpoint in the payload.
pub(super) const DIAL_METHOD: &str = "quark.dial";

enum Answer {
    Now(String),
    Later(BoxFuture<'static, String>),
}

/// The handler of [`TYPE`].
pub(crate) struct Inspector {
    router: OnceLock<Weak<Router>>,
    started: SystemTime,
    history: Mutex<History>,
}

impl Inspector {
    pub(crate) fn new() -> Arc<Self> {
        Arc::new(Self { router: OnceLock::new(), started: SystemTime::now(), history: Mutex::default() })
    }

    /// Sets the router. It cannot be passed to `new`, because handlers are created before the router.
    pub(crate) fn set_router(&self, router: &Arc<Router>) {
        let _ = self.router.set(Arc::downgrade(router));
    }

    fn router(&self) -> Result<Arc<Router>> {
        self.router.get().and_then(Weak::upgrade).ok_or_else(not_running)
    }

    fn history(&self) -> MutexGuard<'_, History> {
        self.history.lock().expect("no panic while locked")
    }

    /// Takes the samples of the silo's history, until the silo is gone.
    pub(crate) async fn keep_history(self: Arc<Self>) {
        loop {
            tokio::time::sleep(history::INTERVAL).await;
            let Ok(router) = self.router() else { return };
            let counts = Counts::of(&router);
            self.history().add(counts);
        }
    }

    fn answer(&self, router: &Arc<Router>, request: &Request) -> Result<Answer> {
        // The original caller of a forwarded request cannot be verified.
        if request.is_anonymous() || request.forwarder().is_some() {
            let message = "only callers with a certificate may look into a silo, and ask it directly";
            return Err(Error::new(ErrorKind::Unauthenticated, message));
        }
        let actor = || {
            serde_json::from_slice::<(String, String)>(request.payload())
                .map_err(|_| Error::invalid("payload", "", "must be a type and an id"))
        };
        match request.method_name() {
            STATUS_METHOD => {
                let report = SiloReport::of(&Caller(router.clone()), self.started, &self.history());
                Ok(Answer::Now(to_json(&report)))
            }
            ACTOR_METHOD => {
                let (actor_type, actor_id) = actor()?;
                let description = router.inbox().describe_actor(&actor_type, &actor_id);
                Ok(Answer::Now(description.unwrap_or_else(|| "null".to_owned())))
            }
            DETAILS_METHOD => {
                let (actor_type, actor_id) = actor()?;
                let details = router.inbox().actor_details(&actor_type, &actor_id);
                Ok(details.map_or_else(|| Answer::Now("null".to_owned()), Answer::Later))
            }
            // A silo can have any endpoint dialled anyway, by advertising it.
            DIAL_METHOD if !request.caller().is_client() => {
                let endpoint = Endpoint::parse("payload", &String::from_utf8_lossy(request.payload()))?;
                let answer = address_check::answer(router.clone(), request.caller().clone(), endpoint);
                Ok(Answer::Later(Box::pin(answer)))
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
        let answer = self.router().and_then(|router| Ok((self.answer(&router, &request)?, router)));
        match answer {
            Ok((Answer::Now(reply), _)) => drop(request.reply(reply)),
            Ok((Answer::Later(reply), router)) => {
                router.engine().spawn(async move { drop(request.reply(reply.await)) });
            }
            Err(error) => request.refuse(error),
        }
    }
}
