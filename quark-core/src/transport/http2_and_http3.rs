//! The carrier of a silo or client: listens on all configured networks (HTTP/2 over TCP, HTTP/3 over UDP) and dials
//! each peer over one that both sides support, or through the database.

mod probe_without_common_transport;

use std::sync::Arc;

use futures_util::future::{BoxFuture, join_all};
use futures_util::{FutureExt as _, TryFutureExt as _};

use super::carrier::{Accept, Address, Carrier, Hello, Incoming};
use super::grpc::{self, Carriers, RelayUse};
use super::link::Outgoing;
use crate::silo_info::common_transport::{CommonTransport, Transports};
use crate::silo_info::machine::ADVICE;
use crate::transport::TransportConfig;
use crate::types::endpoint::Endpoint;
use crate::types::error::{Error, ErrorKind, Result};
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
    pub(crate) fn new(local: &SiloId, config: &TransportConfig, relay: Option<RelayUse>) -> Result<Self> {
        Ok(Self { transports: config.transport, carriers: grpc::carriers(local, config, relay)? })
    }

    fn all(&self) -> impl Iterator<Item = &dyn Carrier> {
        let Carriers { http2, http3, relayed } = &self.carriers;
        [http2, http3, relayed].into_iter().filter_map(Option::as_deref)
    }

    /// The carrier through the database, if there is one and the silo needs it.
    fn relayed(&self, needed_relay: Option<&str>) -> Option<&dyn Carrier> {
        needed_relay.and(self.carriers.relayed.as_deref())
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
        if let Some(carrier) = self.relayed(to.relay.as_deref()) {
            return carrier.dial(to, hello, outgoing);
        }
        match self.carrier_for(outgoing.peer(), to.transports) {
            Ok(carrier) if to.is_on_other_loopback => {
                let explain = |error: Error| {
                    Error::new(
                        error.kind(),
                        format!(
                            "{}; that is the loopback address of another machine; {ADVICE}",
                            error.message()
                        ),
                    )
                };
                carrier.dial(to, hello, outgoing).map_err(explain).boxed()
            }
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
            join_all(self.all().map(Carrier::close).collect::<Vec<_>>()).await;
        }
        .boxed()
    }

    fn abort(&self) {
        self.all().for_each(Carrier::abort);
    }
}
