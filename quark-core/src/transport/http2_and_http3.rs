//! The carrier of a silo or client: listens on all configured networks (HTTP/2 over TCP, HTTP/3 over UDP) and dials
//! each peer over one that both sides support.

mod probe_without_common_transport;

use std::sync::Arc;

use futures_util::FutureExt as _;
use futures_util::future::BoxFuture;

use super::carrier::{Accept, Address, Carrier, Hello, Incoming};
use super::grpc::{self, Carriers};
use super::link::Outgoing;
use crate::silo_info::common_transport::{CommonTransport, Transports};
use crate::transport::TransportConfig;
use crate::types::endpoint::Endpoint;
use crate::types::error::{ErrorKind, Result};
use crate::types::names::SiloId;

/// The number of attempts to find a port that is free for both TCP and UDP.
const PORT_ATTEMPTS: u32 = 64;

/// The configured networks of one silo or client.
pub(crate) struct Networks {
    transports: Transports,
    carriers: Carriers,
}

impl Networks {
    /// # Errors
    /// `INVALID_ARGUMENT` if the certificates cannot be used.
    pub(crate) fn new(local: &SiloId, config: &TransportConfig) -> Result<Self> {
        Ok(Self { transports: config.transport, carriers: grpc::carriers(local, config)? })
    }

    fn all(&self) -> impl Iterator<Item = &dyn Carrier> {
        self.carriers.http2.iter().chain(&self.carriers.http3).map(|carrier| &**carrier)
    }

    /// The carrier for a silo that speaks `theirs`.
    fn carrier_for(&self, silo: &SiloId, theirs: Transports) -> Result<&dyn Carrier> {
        let carrier = match self.transports.common_with(silo, theirs)? {
            CommonTransport::Http2 => &self.carriers.http2,
            CommonTransport::Http3 => &self.carriers.http3,
        };
        Ok(carrier.as_deref().expect("each network of this silo has a carrier"))
    }

    /// Listens on all networks at the same port number.
    async fn listen_on_all(&self, at: &Endpoint, accept: &Arc<dyn Accept>) -> Result<Endpoint> {
        let mut at = at.clone();
        for carrier in self.all() {
            match carrier.listen(at, accept.clone()).await {
                Ok(bound) => at = bound,
                Err(error) => {
                    self.close().await;
                    return Err(error);
                }
            }
        }
        Ok(at)
    }
}

impl Carrier for Networks {
    fn dial(&self, to: Address, hello: Hello, outgoing: Outgoing) -> BoxFuture<'static, Result<Incoming>> {
        match self.carrier_for(outgoing.peer(), to.transports) {
            Ok(carrier) => carrier.dial(to, hello, outgoing),
            Err(error) => std::future::ready(Err(error)).boxed(),
        }
    }

    fn listen(&self, at: Endpoint, accept: Arc<dyn Accept>) -> BoxFuture<'_, Result<Endpoint>> {
        async move {
            for _ in 1..PORT_ATTEMPTS {
                match self.listen_on_all(&at, &accept).await {
                    // The system chose a port that is taken on the other network; try another one.
                    Err(error) if error.kind() == ErrorKind::AddressInUse && at.port() == 0 => {}
                    listening => return listening,
                }
            }
            self.listen_on_all(&at, &accept).await
        }
        .boxed()
    }

    fn close(&self) -> BoxFuture<'_, ()> {
        async move {
            for carrier in self.all() {
                carrier.close().await;
            }
        }
        .boxed()
    }

    fn abort(&self) {
        self.all().for_each(Carrier::abort);
    }
}
