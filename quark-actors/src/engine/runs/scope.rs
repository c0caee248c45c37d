//! The ways from the stored work of one actor to its store, its host and its silo.

use std::sync::Arc;
use std::time::Duration;

use quark_core::{Caller, Envelope, Error, Request, Result, host};

use super::holders::{self, Fate};
use super::rounds::Next;
use crate::base::clock::Alarm;
use crate::base::haste;
use crate::engine::actors::directory::Mailboxes;
use crate::engine::controls::KnownOrders;
use crate::engine::jobs::lines;
use crate::engine::wakeup::Wakeup;
use crate::persist::StoreLink;
use crate::persist::rows::Rows;
use crate::persist::type_context::{TypeContext, silo_ended};
use crate::rules::runs::History;
use crate::storage::ActorKey;
use crate::values::letter::Body;

/// The first pause before the store is asked again, and the longest.
pub(crate) const STORE_PAUSES: (Duration, Duration) = (Duration::from_millis(100), Duration::from_secs(2));
/// The pause after a move, a conflict or an outage.
pub(crate) const RETRY_DELAY: Duration = Duration::from_millis(250);

pub(crate) struct RunScope<'a> {
    pub(crate) context: &'a Arc<TypeContext>,
    pub(crate) caller: &'a Caller,
    pub(crate) link: &'a StoreLink,
    pub(crate) mailboxes: &'a dyn Mailboxes,
    pub(crate) alarm: &'a Arc<Alarm>,
    pub(crate) actor: ActorKey,
}

impl<'a> RunScope<'a> {
    /// Returns `None` if the silo is gone.
    pub(crate) fn new(
        context: &'a Arc<TypeContext>,
        mailboxes: Option<&'a dyn Mailboxes>,
        alarm: &'a Arc<Alarm>,
        actor: ActorKey,
    ) -> Option<Self> {
        let (caller, link) = context.caller().zip(context.link().ok())?;
        Some(Self { context, caller, link, mailboxes: mailboxes?, alarm, actor })
    }

    /// Returns true while this silo serves the actor.
    pub(crate) fn is_here(&self) -> bool {
        self.context.is_serving()
            && self.caller.owns(&self.actor.actor_type, &self.actor.actor_id) == Ok(true)
    }

    pub(crate) fn is_type_paused(&self) -> bool {
        KnownOrders::of(self.caller).is_paused(self.context.name()) == Some(true)
    }

    /// Returns what follows a move, a conflict or an outage.
    pub(crate) fn retry(&self) -> Next {
        Next::At(self.alarm.now() + haste::pause(RETRY_DELAY))
    }

    pub(crate) fn wake(&self, to: ActorKey, wakeup: Wakeup) {
        wakeup.send(self.caller, to, self.alarm.work());
    }

    /// Commits rows by themselves, and wakes those whom they concern. Returns false if their message or job has changed meanwhile.
    pub(crate) async fn commit(&self, rows: Rows) -> Result<bool> {
        if !self.caller.is_running() {
            return Err(silo_ended());
        }
        lines::commit(self.context.link()?, &self.actor, rows, None, &|to, wakeup| self.wake(to, wakeup))
            .await
    }

    pub(crate) async fn fate_of_holder(&self, history: &History, is_job: bool) -> Fate {
        let Some(holder) = &history.claim else { return Fate::HasLetGo };
        Box::pin(holders::fate(self.caller, holder, &self.actor, is_job, self.link.has_strangers())).await
    }

    /// Returns the request that the host gets; `None` if the silo takes none now. `reject` gets an error with which the silo answers in
    /// the host's place.
    ///
    /// # Errors
    /// The reason why the type cannot take the work.
    pub(crate) fn request_for(
        &self,
        body: &Body,
        reject: impl Fn(Error) + Send + Sync + 'static,
    ) -> Result<Option<Request>> {
        if body.method.is_empty() {
            let error = Error::from("the stored message cannot be read");
            return Err(error.with_retry_advice(host::RetryAdvice::Never));
        }
        self.context.check_message(body)?;
        let mut envelope = Envelope::default();
        (envelope.actor_type, envelope.actor_id) =
            (self.actor.actor_type.clone(), self.actor.actor_id.clone());
        (envelope.method_name, envelope.payload) = (body.method.as_str().into(), body.arguments.clone());
        (envelope.encoding, envelope.correlation_id) =
            (body.encoding.as_str().into(), body.correlation_id.as_str().into());
        (envelope.traceparent, envelope.tracestate) =
            (body.traceparent.as_str().into(), body.tracestate.as_str().into());
        if body.is_after_failure() {
            host::mark_after_failure(&mut envelope);
        }
        match host::local_request(self.caller, envelope, reject) {
            Ok(request) => Ok(Some(request)),
            Err(error) if error.is_retryable() || !self.caller.is_running() => Ok(None),
            Err(error) => Err(error),
        }
    }
}
