//! [`Silo`] and [`Client`]. This module assembles all other parts of the crate.

mod builder;
mod client;
mod graceful_stop;
mod lookout;
mod readiness;
mod same_storage;
mod startup;
mod storage_setting;

use std::ops::Deref;
use std::time::Duration;

pub use self::builder::SiloBuilder;
pub use self::client::{Client, ClientBuilder};
use self::graceful_stop::stop;
pub use self::lookout::Lookout;
use crate::caller::Caller;
use crate::membership::Membership;
use crate::silo_config::SiloConfig;
use crate::types::endpoint::Endpoint;
use crate::types::error::Result;
use crate::types::names::SiloId;

/// A member of the cluster: runs handlers, owns part of the ring, and calls other silos.
///
/// Runs on the tokio runtime on which it was started. Dropping it without [`stop`](Self::stop) ends it without
/// notifying other silos, like a crash.
pub struct Silo {
    caller: Caller,
    endpoint: Endpoint,
    http: Option<Endpoint>,
}

impl Silo {
    /// Creates a builder. [`SiloId::generate`] makes an id, if the program has none.
    pub fn builder(silo_id: impl AsRef<str>) -> SiloBuilder {
        SiloBuilder::new(SiloId::new(silo_id))
    }

    /// Creates a builder from environment variables; see [`SiloConfig::from_env`]. Settings made on the builder
    /// override the variables.
    pub fn from_env() -> SiloBuilder {
        SiloBuilder::with_defaults(SiloConfig::from_env())
    }

    /// Creates a builder from a complete configuration.
    pub fn from_config(config: SiloConfig) -> SiloBuilder {
        SiloBuilder::with_config(Ok(config))
    }

    /// Returns the address at which other silos reach this silo, with the actual port.
    #[must_use]
    pub fn endpoint(&self) -> &Endpoint {
        &self.endpoint
    }

    /// Returns the address of the [HTTP server](SiloConfig::http) with its actual port; `None` without one.
    #[must_use]
    pub fn http_endpoint(&self) -> Option<&Endpoint> {
        self.http.as_ref()
    }

    /// Waits until the silo serves, which it does not before it has seen [`min_silos`](SiloBuilder::min_silos), or while it
    /// is isolated. If that takes more than two seconds, a warning in the log says what it waits for. The future does not keep
    /// the silo alive.
    ///
    /// # Errors
    /// `NOT_RUNNING` if the silo stops first.
    pub fn ready(&self) -> impl Future<Output = Result<()>> + Send + use<> {
        readiness::wait(self.caller.0.clone())
    }

    /// Returns the reason for which `/readyz` fails, if it does. Not a stable interface.
    #[doc(hidden)]
    #[must_use]
    pub fn not_ready_reason(&self) -> Option<String> {
        crate::inspection::not_ready_reason(&self.caller.0)
    }

    /// Returns a function that opens the inbox after [`SiloBuilder::start_closed`].
    pub fn opener(&self) -> impl FnOnce() + Send + use<> {
        let router = self.caller.0.clone();
        move || router.inbox().open()
    }

    /// Returns the handle for calls. Handlers and tasks should use it: it does not keep the silo alive.
    #[must_use]
    pub fn caller(&self) -> &Caller {
        &self.caller
    }

    /// Changes the silo's number of virtual nodes, and thus its share of actors, while it runs; see
    /// [`Membership::set_virtual_nodes`].
    ///
    /// # Errors
    /// `INVALID_ARGUMENT`, `INCOMPATIBLE`, `NOT_RUNNING` or `MEMBERSHIP_UNAVAILABLE`, as documented there.
    pub async fn set_virtual_nodes(&self, virtual_nodes: u32) -> Result<()> {
        self.caller.0.change(|membership| membership.set_virtual_nodes(virtual_nodes)).await
    }

    /// Drains the silo: it keeps the actors it owns and gets no new ones, until [`resume`](Self::resume) is called or
    /// it stops; see [`Membership::drain`].
    ///
    /// # Errors
    /// `NOT_RUNNING`, `INVALID_ARGUMENT` or `MEMBERSHIP_UNAVAILABLE`, as documented there.
    pub async fn drain(&self) -> Result<()> {
        self.caller.0.change(Membership::drain).await
    }

    /// Ends a [`drain`](Self::drain). Has no effect if the silo does not drain.
    ///
    /// # Errors
    /// `NOT_RUNNING` or `MEMBERSHIP_UNAVAILABLE`.
    pub async fn resume(&self) -> Result<()> {
        self.caller.0.change(Membership::resume).await
    }

    /// Leaves the cluster and stops. Announces the leave, then waits, for `drain` at most, until received requests are
    /// answered, the silo's own calls have ended, its one-way requests have arrived, and all ownership watches have
    /// handled the loss of everything. Calls that are still pending then end with `CONNECTION_LOST` if their request was
    /// sent, otherwise with `NOT_RUNNING`. Stopping twice has no effect.
    ///
    /// Running tasks finish before that, within the same time. With [`Duration::MAX`], tasks and steps have no limit, and the rest
    /// has 10 s.
    ///
    /// Called from inside an async handler, it returns immediately, and the stop happens after the handler has
    /// returned.
    ///
    /// # Errors
    /// `TIMEOUT` with the number of one-way requests that may not have been delivered. The silo has stopped nevertheless.
    pub async fn stop(&self, drain: Duration) -> Result<()> {
        stop(self.caller.0.clone(), drain).await
    }
}

impl Deref for Silo {
    type Target = Caller;
    fn deref(&self) -> &Caller {
        &self.caller
    }
}

impl Drop for Silo {
    fn drop(&mut self) {
        self.caller.0.abort();
    }
}
