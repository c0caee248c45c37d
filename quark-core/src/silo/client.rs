//! [`Client`] and its builder.

use std::ops::Deref;
use std::sync::Arc;
use std::time::Duration;

use super::Silo;
use super::builder::SiloBuilder;
use super::graceful_stop::stop;
use super::startup::{assemble, join, serve_http};
use crate::caller::Caller;
use crate::membership::{MembershipUrl, Role};
use crate::requests::handler::BoxFuture;
use crate::requests::handler_table::Handlers;
use crate::routing::placement::Placement;
use crate::silo_config::SiloConfig;
use crate::silo_info::common_transport::Transports;
use crate::telemetry::spans::Tracer;
use crate::tls::Tls;
use crate::transport::{LoopbackNetwork, RequestReceiver};
use crate::types::endpoint::Endpoint;
use crate::types::error::Result;
use crate::types::names::SiloId;

/// Calls actors without being a member of the cluster. A client is on no ring and does not listen, but sees the cluster
/// view.
pub struct Client {
    caller: Caller,
    http: Option<Endpoint>,
}

impl Client {
    /// Creates a builder.
    pub fn builder() -> ClientBuilder {
        ClientBuilder(SiloBuilder::new(Ok(SiloId::new_client())))
    }

    /// Creates a builder from a complete configuration. Replaces the id unless it is that of a client.
    pub fn from_config(mut config: SiloConfig) -> ClientBuilder {
        if !config.silo_id.is_client() {
            config.silo_id = SiloId::new_client();
        }
        ClientBuilder(Silo::from_config(config))
    }

    /// Returns the address of the [HTTP server](SiloConfig::http) with its actual port; `None` without one.
    #[must_use]
    pub fn http_endpoint(&self) -> Option<&Endpoint> {
        self.http.as_ref()
    }

    /// Returns the handle for calls.
    #[must_use]
    pub fn caller(&self) -> &Caller {
        &self.caller
    }

    /// Waits for pending calls and until its one-way requests have arrived, `drain` at most, and stops. Calls that are still pending then end as with
    /// [`Silo::stop`].
    ///
    /// # Errors
    /// `TIMEOUT` with the number of one-way requests that may not have been delivered. The client has stopped nevertheless.
    pub async fn stop(&self, drain: Duration) -> Result<()> {
        stop(self.caller.0.clone(), drain).await
    }
}

impl Deref for Client {
    type Target = Caller;
    fn deref(&self) -> &Caller {
        &self.caller
    }
}

impl Drop for Client {
    fn drop(&mut self) {
        self.caller.0.abort();
    }
}

/// Configures a client.
#[must_use = "a builder does nothing before start"]
pub struct ClientBuilder(pub(super) SiloBuilder);

impl ClientBuilder {
    /// Sets the membership provider. Default `QUARK_MEMBERSHIP`, or the store.
    pub fn membership(self, url: MembershipUrl) -> Self {
        Self(self.0.membership(url))
    }

    /// Sets the cluster's name. Default `QUARK_CLUSTER`, or `quark`.
    pub fn cluster(self, name: impl Into<String>) -> Self {
        Self(self.0.cluster(name))
    }

    /// Sets the transports for connecting. HTTP/3 requires [`tls`](Self::tls). Default HTTP/2.
    pub fn transport(self, transports: Transports) -> Self {
        Self(self.0.transport(transports))
    }

    /// Requires TLS for all connections and uses these certificates. Default none.
    pub fn tls(self, tls: Tls) -> Self {
        Self(self.0.tls(tls))
    }

    /// Allows communication without TLS beyond this machine. Default false.
    pub fn allow_plaintext(self, allow: bool) -> Self {
        Self(self.0.allow_plaintext(allow))
    }

    /// Sets the placement policy of an actor type. Default consistent hash.
    pub fn placement(self, actor_type: impl Into<String>, placement: Placement) -> Self {
        Self(self.0.placement(actor_type, placement))
    }

    /// Sets the zone, whose silos `stateless-worker` prefers. Default none.
    pub fn zone(self, zone: impl Into<String>) -> Self {
        Self(self.0.zone(zone))
    }

    /// Sets the address of the [HTTP server](SiloConfig::http) for metrics and the status page. Default none.
    pub fn http(self, endpoint: Endpoint) -> Self {
        Self(self.0.http(endpoint))
    }

    /// Records spans of calls. Default none.
    pub fn tracer(self, tracer: impl Tracer) -> Self {
        Self(self.0.tracer(tracer))
    }

    /// Uses an in-process network instead of a real one, for tests and simulations.
    pub fn network(self, network: &LoopbackNetwork) -> Self {
        Self(self.0.network(network))
    }

    /// Changes any other setting.
    pub fn configure(self, change: impl FnOnce(&mut SiloConfig)) -> Self {
        Self(self.0.configure(change))
    }

    /// Starts the client on the current tokio runtime.
    ///
    /// # Errors
    /// `INVALID_ARGUMENT` or `MEMBERSHIP_UNAVAILABLE`.
    pub async fn start(self) -> Result<Client> {
        self.starting().await
    }

    /// Boxed, so that it is compiled only in this crate.
    #[inline(never)]
    fn starting(self) -> BoxFuture<'static, Result<Client>> {
        Box::pin(self.run_start())
    }

    async fn run_start(mut self) -> Result<Client> {
        self.0.take_defaults();
        let config = self.0.config?;
        config.validate()?;
        let (router, guard) = assemble(&config, Handlers::default(), self.0.network)?;
        router.engine().metrics().set_tracer(self.0.tracer);
        let receiver: Arc<dyn RequestReceiver> = router.clone();
        router.engine().start(Arc::downgrade(&receiver), None).await?;
        let http = serve_http(&router, config.http.as_ref()).await?;
        join(&router, Role::Observer(config.silo_id)).await?;
        guard.disarm();
        Ok(Client { caller: Caller(router), http })
    }
}
