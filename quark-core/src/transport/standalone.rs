//! [`Transport`], the public API for programs that need neither membership nor routing.

use std::sync::{Arc, Weak};
use std::time::Duration;

use tokio::sync::oneshot;
use tokio::time::Instant;

use super::{
    Carrier, Dispatch, Engine, LoopbackNetwork, Networks, PendingCall, QueuedRequest, Recipient,
    RequestReceiver, Ticket, TransportConfig, prepare_request,
};
use crate::requests::handler::Handler;
use crate::requests::request::Request;
use crate::silo_info::SiloInfo;
use crate::silo_info::common_transport::Transports;
use crate::telemetry::CounterValues;
use crate::types::argument_checks::MAX_TIMEOUT;
use crate::types::endpoint::Endpoint;
use crate::types::envelope::Envelope;
use crate::types::error::{Error, ErrorKind, Result};
use crate::types::names::{MAX_SILO_ID_BYTES, SiloId, check_name};

/// Sends envelopes to silos with known endpoints and passes received requests to a handler.
///
/// Works on its own, without membership: call [`connect`](Self::connect) for each silo before sending to it.
pub struct Transport {
    engine: Arc<Engine>,
    receiver: Arc<HandlerReceiver>,
    listen: Option<Endpoint>,
}

/// Passes every request to the one handler.
struct HandlerReceiver {
    handler: Arc<dyn Handler>,
    engine: Weak<Engine>,
}

impl RequestReceiver for HandlerReceiver {
    fn receive(&self, requests: &mut Vec<Request>) {
        requests.drain(..).for_each(|request| self.handler.handle(request));
    }

    fn link_lost(&self, _peer: &SiloId) {}

    /// Fails the requests: their silo was disconnected, and a standalone transport cannot choose another.
    fn resend(&self, requests: Vec<QueuedRequest>) {
        let Some(engine) = self.engine.upgrade() else { return };
        for request in requests {
            let message = "the silo was disconnected before the request was sent";
            engine.refuse_queued(request, Error::new(ErrorKind::Unreachable, message));
        }
    }
}

impl Transport {
    /// Creates a transport named `local` over gRPC, on the configured networks. With `listen` it accepts
    /// connections once started; without, it only dials.
    ///
    /// # Errors
    /// `INVALID_ARGUMENT` naming the setting that cannot be used.
    pub fn new(
        local: SiloId,
        listen: Option<Endpoint>,
        config: TransportConfig,
        handler: Arc<dyn Handler>,
    ) -> Result<Self> {
        config.validate()?;
        let carrier = Arc::new(Networks::new(&local, &config, None)?);
        Ok(Self::with_carrier(local, listen, config, handler, carrier))
    }

    /// Creates an in-process transport. Transports of one [`LoopbackNetwork`] reach each other.
    ///
    /// # Errors
    /// `INVALID_ARGUMENT` naming the setting that cannot be used.
    pub fn new_loopback(
        local: SiloId,
        listen: Option<Endpoint>,
        config: TransportConfig,
        handler: Arc<dyn Handler>,
        network: &LoopbackNetwork,
    ) -> Result<Self> {
        config.validate()?;
        let carrier = Arc::new(network.carrier(&config));
        Ok(Self::with_carrier(local, listen, config, handler, carrier))
    }

    fn with_carrier(
        local: SiloId,
        listen: Option<Endpoint>,
        config: TransportConfig,
        handler: Arc<dyn Handler>,
        carrier: Arc<dyn Carrier>,
    ) -> Self {
        let engine = Engine::new(local, config, carrier);
        let receiver = Arc::new(HandlerReceiver { handler, engine: Arc::downgrade(&engine) });
        Self { engine, receiver, listen }
    }

    /// Starts listening and dialling. Must be called within a tokio runtime; all tasks run on it.
    ///
    /// # Errors
    /// `ADDRESS_IN_USE`; `NOT_RUNNING` on a second start.
    pub async fn start(&self) -> Result<()> {
        let receiver: Arc<dyn RequestReceiver> = self.receiver.clone();
        let result = self.engine.start(Arc::downgrade(&receiver), self.listen.clone()).await;
        if matches!(&result, Err(error) if error.kind() != ErrorKind::NotRunning) {
            self.engine.abort();
        }
        result
    }

    /// Answers received requests and waits for outstanding calls, for at most `drain`, then closes every
    /// link.
    ///
    /// Calls that are still pending end with `CONNECTION_LOST` if their request was sent, else with
    /// `NOT_RUNNING`. Has no effect before the start or on a second call.
    ///
    /// # Errors
    /// `TIMEOUT` with the number of one-way requests that may not have arrived. The transport has stopped nevertheless.
    pub async fn stop(&self, drain: Duration) -> Result<()> {
        if !self.engine.is_running() {
            return Ok(());
        }
        let (deadline, check_losses) = (Instant::now() + drain.min(MAX_TIMEOUT), self.engine.watch_losses());
        self.engine.drain(deadline).await;
        self.engine.deliver_one_way(deadline, || true).await;
        self.engine.stop().await;
        check_losses(0)
    }

    /// The id of this transport.
    #[must_use]
    pub fn local_silo_id(&self) -> &SiloId {
        self.engine.local()
    }

    /// The listening endpoint with its actual port; `None` before the start and for a transport that only
    /// dials.
    #[must_use]
    pub fn local_endpoint(&self) -> Option<Endpoint> {
        self.engine.endpoint().cloned()
    }

    /// The protocols that this transport supports.
    #[must_use]
    pub fn transports(&self) -> Transports {
        self.engine.config().transport
    }

    /// Registers a silo's endpoint and waits for a link to it. If that fails the silo stays registered, and
    /// later sends retry.
    ///
    /// # Errors
    /// `UNREACHABLE` with the reason if there is no link within the configured connect timeout;
    /// `INCOMPATIBLE`; `NOT_RUNNING`.
    pub async fn connect(&self, info: &SiloInfo) -> Result<()> {
        self.engine.check_running()?;
        let peer = self.engine.peer_of(info);
        peer.update(info);
        peer.outbox.set_link_error(None);
        peer.want_link();
        let deadline = Instant::now() + self.engine.config().connect_timeout;
        self.engine.until_linked(&peer, deadline).await
    }

    /// Removes a silo; no more links to it are made. Unsent requests end with `UNREACHABLE`.
    pub fn disconnect(&self, silo_id: &str) {
        if let Some(peer) = self.engine.peer(silo_id) {
            // A separate statement, because an `if let` would hold the outbox's lock while `finish` detaches
            // the link.
            let link = peer.outbox.lock().link().cloned();
            if let Some(link) = link {
                link.finish();
            }
        }
        self.engine.remove_peer(silo_id);
    }

    /// Sends a request and waits for the response envelope. A request to this transport's id goes directly to its
    /// handler.
    ///
    /// A one-way request waits for room at its target, and returns an empty response as soon as it is queued.
    ///
    /// # Errors
    /// Transport errors only. An error returned by the handler is an `Ok` with an error response; see
    /// [`Envelope::into_result`].
    pub async fn send(&self, target: &str, envelope: Envelope, timeout: Duration) -> Result<Envelope> {
        self.engine.check_running()?;
        check_name("target", target, MAX_SILO_ID_BYTES)?;
        let (envelope, deadline) =
            prepare_request(Box::new(envelope), timeout, Instant::now(), self.engine.config().max_payload)?;
        let unknown = || {
            Error::new(ErrorKind::Unreachable, format!("silo {target:?} is not known; connect to it first"))
        };
        let local = self.engine.local();
        let peer =
            (target != local.as_str()).then(|| self.engine.peer(target).ok_or_else(unknown)).transpose()?;
        let silo = peer.as_ref().map_or(local, |peer| &peer.id);
        let (credit, _front) = self.engine.take_credit(silo, &envelope, deadline).await?;
        let (sender, receiver) = oneshot::channel();
        let completion = (!envelope.one_way).then(|| Recipient::Future(sender).into());
        let dispatch = Dispatch { credit, ..Dispatch::new(envelope, deadline, completion) };
        let Some(peer) = peer else {
            let (ticket, request) = self.engine.local_request(dispatch)?;
            self.receiver.handler.handle(request);
            return self.wait_for_end(ticket, receiver).await.map(|envelope| *envelope);
        };
        let ticket = self.engine.send(&peer, dispatch).await.map_err(|(_, error)| error)?;
        self.wait_for_end(ticket, receiver).await.map(|envelope| *envelope)
    }

    /// Waits for the end of a call. Without a ticket, the request is one-way, or its call was refused at once.
    async fn wait_for_end(
        &self,
        ticket: Option<Ticket>,
        receiver: oneshot::Receiver<Result<Box<Envelope>>>,
    ) -> Result<Box<Envelope>> {
        match ticket {
            None => match receiver.await {
                Ok(refused) => refused,
                Err(_) => Ok(Box::default()),
            },
            Some(ticket) => PendingCall::new(self.engine.calls(), ticket, receiver).await,
        }
    }

    /// The counter values accumulated since the transport started.
    #[must_use]
    pub fn counters(&self) -> CounterValues {
        self.engine.counters().values()
    }
}

impl Drop for Transport {
    fn drop(&mut self) {
        self.engine.abort();
    }
}
