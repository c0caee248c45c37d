//! gRPC over HTTP/3: one QUIC connection for each pair of silos. Types of quinn and h3 are used only in this
//! module. Framing, statuses and messages are the same as over HTTP/2, and handled by tonic.

mod body;
mod client;
mod closed_port_detection;
mod connection_close;
mod quic_parameters;
mod server;
mod udp_socket;

use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures_util::FutureExt as _;
use futures_util::future::BoxFuture;

use self::client::Http3Client;
use self::server::Http3ServerHandle;
use super::GrpcSettings;
use crate::silo_info::SiloInfo;
use crate::silo_info::probe_result::{Probe, Prober};
use crate::tls::Credentials;
use crate::transport::TransportConfig;
use crate::transport::carrier::{Accept, Address, Carrier, Hello, Incoming};
use crate::transport::link::Outgoing;
use crate::types::endpoint::Endpoint;
use crate::types::error::{Error, Result};
use crate::types::names::SiloId;

/// The carrier over HTTP/3.
pub(crate) struct Http3Carrier {
    quic: QuicSettings,
    client: Arc<Http3Client>,
    server: Mutex<Option<Http3ServerHandle>>,
}

/// Settings for both dialled and accepted connections.
#[derive(Clone)]
struct QuicSettings {
    settings: GrpcSettings,
    cluster: String,
    credentials: Arc<Credentials>,
    transport: Arc<quinn::TransportConfig>,
}

impl Http3Carrier {
    /// # Errors
    /// `INVALID_ARGUMENT` without certificates.
    pub(super) fn new(settings: GrpcSettings, config: &TransportConfig) -> Result<Self> {
        let credentials = settings.tls.clone().ok_or_else(|| {
            Error::invalid(
                "transport",
                config.transport.to_string(),
                "needs tls: HTTP/3 is never spoken without",
            )
        })?;
        let transport = Arc::new(quic_parameters::transport(&settings));
        let quic = QuicSettings { settings, cluster: config.cluster.clone(), credentials, transport };
        Ok(Self { client: Arc::new(Http3Client::new(quic.clone())), quic, server: Mutex::default() })
    }
}

impl Carrier for Http3Carrier {
    fn dial(&self, to: Address, hello: Hello, outgoing: Outgoing) -> BoxFuture<'static, Result<Incoming>> {
        self.client.clone().dial(to.endpoint, hello, outgoing).boxed()
    }

    fn listen(&self, at: Endpoint, accept: Arc<dyn Accept>) -> BoxFuture<'_, Result<Endpoint>> {
        async move {
            let (bound, socket) = server::bind(&self.quic, &at).await?;
            let server = Http3ServerHandle::spawn(self.quic.clone(), socket, accept);
            *self.server.lock().expect("no panic while locked") = Some(server);
            Ok(bound)
        }
        .boxed()
    }

    fn close(&self) -> BoxFuture<'_, ()> {
        async move {
            let server = self.server.lock().expect("no panic while locked").take();
            if let Some(server) = server {
                server.close().await;
            }
            self.client.close().await;
        }
        .boxed()
    }

    fn abort(&self) {
        if let Some(server) = self.server.lock().expect("no panic while locked").take() {
            server.abort();
        }
    }
}

impl Prober for Http3Carrier {
    fn probe(&self, _from: &SiloId, silo: &SiloInfo, limit: Duration) -> BoxFuture<'static, Probe> {
        let (client, silo) = (self.client.clone(), silo.clone());
        async move {
            let probe = client.probe(&silo);
            tokio::time::timeout(limit, probe).await.unwrap_or(Probe::Silent)
        }
        .boxed()
    }
}

impl Drop for Http3Carrier {
    fn drop(&mut self) {
        self.abort();
    }
}
