//! The carrier over HTTP/2 through the database.

use std::sync::{Arc, Mutex};
use std::task::Poll;
use std::time::Duration;

use futures_util::future::BoxFuture;
use futures_util::{FutureExt as _, StreamExt as _};

use super::client::{open, start_http2};
use super::server::GrpcServerHandle;
use super::settings::GrpcSettings;
use super::tcp_socket::GrpcSocket;
use crate::relay::Relay;
use crate::silo_info::SiloInfo;
use crate::silo_info::probe_result::{Probe, Prober};
use crate::transport::carrier::{Accept, Address, Carrier, Hello, Incoming};
use crate::transport::link::Outgoing;
use crate::types::endpoint::Endpoint;
use crate::types::error::Result;
use crate::types::names::SiloId;

/// Gives each stream a window of 1 MiB, which bounds what one link keeps in the table.
const CONNECTION_WINDOW: u32 = 16 << 20;

/// How a process uses the relay of its membership.
pub(crate) struct RelayUse {
    pub(crate) relay: Relay,
    /// False if it only opens links.
    pub(crate) accepts: bool,
}

pub(super) struct RelayCarrier {
    relay: Relay,
    accepts: bool,
    settings: GrpcSettings,
    server: Mutex<Option<GrpcServerHandle>>,
}

impl RelayCarrier {
    pub(super) fn new(RelayUse { relay, accepts }: RelayUse, mut settings: GrpcSettings) -> Self {
        settings.connection_window = settings.connection_window.min(CONNECTION_WINDOW);
        Self { relay, accepts, settings, server: Mutex::default() }
    }

    fn take_server(&self) -> Option<GrpcServerHandle> {
        self.server.lock().expect("no panic while locked").take()
    }
}

impl Carrier for RelayCarrier {
    fn dial(
        &self,
        to: Address,
        hello: Hello,
        mut outgoing: Outgoing,
    ) -> BoxFuture<'static, Result<Incoming>> {
        let (relay, settings) = (self.relay.clone(), self.settings.clone());
        async move {
            let socket = relay.connect(to.relay.as_deref().expect("only chosen for such an address"));
            let (watch, before_sending) = (socket.watch(), socket.watch());
            // Requests that a broken link has not taken stay in the outbox, for the next one.
            let outgoing = futures_util::stream::poll_fn(move |cx| match before_sending.failure() {
                Some(_) => Poll::Pending,
                None => outgoing.poll_next_unpin(cx),
            });
            let grpc = start_http2(&settings, &to.endpoint, GrpcSocket::relayed(socket)).await?;
            let explain = move |error| watch.failure().cloned().unwrap_or(error);
            open(grpc, &settings, to.endpoint, &hello, outgoing, explain).await
        }
        .boxed()
    }

    fn listen(&self, at: Endpoint, accept: Arc<dyn Accept>) -> BoxFuture<'_, Result<Endpoint>> {
        async move {
            if self.accepts {
                let sockets = self.relay.listen().map(GrpcSocket::relayed);
                let server = GrpcServerHandle::spawn_for_sockets(self.settings.clone(), sockets, accept);
                *self.server.lock().expect("no panic while locked") = Some(server);
            }
            Ok(at)
        }
        .boxed()
    }

    fn close(&self) -> BoxFuture<'_, ()> {
        async move {
            if let Some(server) = self.take_server() {
                server.close().await;
            }
            self.relay.close().await;
        }
        .boxed()
    }

    fn abort(&self) {
        if let Some(server) = self.take_server() {
            server.abort();
        }
        self.relay.abort();
    }
}

impl Prober for RelayCarrier {
    /// No other process ever has the silo's address, so any answer is its own.
    fn probe(&self, _from: &SiloId, silo: &SiloInfo, limit: Duration) -> BoxFuture<'static, Probe> {
        let (relay, address) = (self.relay.clone(), silo.relay.clone().unwrap_or_default());
        async move {
            let echo = tokio::time::timeout(limit, relay.probe(&address)).await;
            echo.map_or(Probe::NoEcho, |()| Probe::Answered)
        }
        .boxed()
    }
}

impl Drop for RelayCarrier {
    fn drop(&mut self) {
        self.abort();
    }
}
