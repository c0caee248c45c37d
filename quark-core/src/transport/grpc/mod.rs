//! gRPC over HTTP/2 and, in `http3`, over HTTP/3: one bidirectional stream for each pair of silos. Types of
//! tonic and prost are used only in this module, except for prost in `types::parts_messages`.

mod burst_pacing;
mod client;
mod connection_limits;
mod envelope_codec;
mod flood_detector;
#[cfg(any(test, quark_fuzzing))]
pub(super) mod fuzzing;
#[cfg(test)]
mod generated;
mod headers_and_status;
mod health_check;
#[cfg(feature = "http3")]
mod http3;
mod incoming_size_limit;
mod keep_alive;
mod plaintext_permission;
mod relayed;
mod server;
mod settings;
mod tcp_socket;

use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures_util::FutureExt as _;
use futures_util::future::BoxFuture;

use self::relayed::RelayCarrier;
pub(crate) use self::relayed::RelayUse;
use self::server::GrpcServerHandle;
use self::settings::GrpcSettings;
use super::carrier::{Accept, Address, Carrier, Hello, Incoming};
use super::link::Outgoing;
use crate::silo_info::SiloInfo;
use crate::silo_info::probe_result::{Probe, Prober};
use crate::transport::TransportConfig;
use crate::types::endpoint::Endpoint;
use crate::types::error::Result;
use crate::types::names::SiloId;

/// The only method of the service.
const PATH: &str = "/quark.QuarkTransport/ActorStream";

/// The carrier over gRPC and HTTP/2.
pub(crate) struct GrpcCarrier {
    settings: GrpcSettings,
    cluster: String,
    server: Mutex<Option<GrpcServerHandle>>,
}

impl GrpcCarrier {
    fn new(settings: GrpcSettings, config: &TransportConfig) -> Self {
        Self { settings, cluster: config.cluster.clone(), server: Mutex::default() }
    }
}

/// Creates the configured carriers with shared certificates.
///
/// # Errors
/// `INVALID_ARGUMENT` if the certificates cannot be used.
pub(super) fn carriers(
    local: &SiloId,
    config: &TransportConfig,
    relay: Option<RelayUse>,
) -> Result<Carriers> {
    let settings = GrpcSettings::new(local, config)?;
    let http3: Option<Box<dyn Carrier>> = match config.transport.has_http3() {
        #[cfg(feature = "http3")]
        true => Some(Box::new(http3::Http3Carrier::new(settings.clone(), config)?)),
        // `TransportConfig::validate` refuses HTTP/3 in builds without it.
        _ => None,
    };
    let relayed = relay.map(|relay| Box::new(RelayCarrier::new(relay, settings.clone())) as _);
    let http2 = config.transport.has_http2().then(|| Box::new(GrpcCarrier::new(settings, config)) as _);
    Ok(Carriers { http2, http3, relayed })
}

/// One carrier for each configured protocol.
pub(super) struct Carriers {
    pub(super) http2: Option<Box<dyn Carrier>>,
    pub(super) http3: Option<Box<dyn Carrier>>,
    pub(super) relayed: Option<Box<dyn Carrier>>,
}

impl Carrier for GrpcCarrier {
    fn dial(&self, to: Address, hello: Hello, outgoing: Outgoing) -> BoxFuture<'static, Result<Incoming>> {
        client::dial(self.settings.clone(), to.endpoint, hello, outgoing).boxed()
    }

    fn listen(&self, at: Endpoint, accept: Arc<dyn Accept>) -> BoxFuture<'_, Result<Endpoint>> {
        async move {
            let (bound, listener) = server::bind(&at).await?;
            plaintext_permission::check_listen(&self.settings, &at, listener.local_addr())?;
            let server = GrpcServerHandle::spawn(self.settings.clone(), listener, accept);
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
        }
        .boxed()
    }

    fn abort(&self) {
        if let Some(server) = self.server.lock().expect("no panic while locked").take() {
            server.abort();
        }
    }
}

impl Prober for GrpcCarrier {
    fn probe(&self, _from: &SiloId, silo: &SiloInfo, limit: Duration) -> BoxFuture<'static, Probe> {
        health_check::probe(self.settings.clone(), silo.clone(), self.cluster.clone(), limit).boxed()
    }
}

impl Drop for GrpcCarrier {
    fn drop(&mut self) {
        self.abort();
    }
}
