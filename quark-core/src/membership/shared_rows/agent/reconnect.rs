//! Decides when to connect to the store again after a lost connection or an error.

use std::time::SystemTime;

use tokio::time::Instant;

use super::Agent;
use crate::membership::shared_rows::store::StoreBackend;
use crate::membership::shared_rows::store_error::StoreError;
use crate::telemetry::MEMBERSHIP;
use crate::types::backoff::Backoff;

/// Maximum number of immediate reconnects after the server closes a connection. If all fail, an outage begins.
const RECONNECTS: u32 = 3;

/// The connection to the store, or the state of the reconnect.
pub(super) struct StoreConnection<S> {
    pub(super) store: Option<S>,
    /// When the last connection was established.
    pub(super) since: Instant,
    /// Start and reason of the current outage.
    pub(super) outage: Option<(SystemTime, String)>,
    pub(super) retry_at: Instant,
    pub(super) backoff: Backoff,
}

impl<S> Default for StoreConnection<S> {
    fn default() -> Self {
        Self {
            store: None,
            since: Instant::now(),
            outage: None,
            retry_at: Instant::now(),
            backoff: Backoff::for_stores(),
        }
    }
}

impl<V: StoreBackend> Agent<V> {
    pub(super) async fn connect(&mut self) -> Result<(), StoreError> {
        let backend = self.backend.clone();
        let store = self.await_store(backend.connect()).await?;
        self.connection.store = Some(store.clone());
        self.connection.since = Instant::now();
        self.send_heartbeat().await?;
        self.read_all_rows(&store).await?;
        self.connection.backoff.reset();
        if self.connection.outage.take().is_some() {
            tracing::info!(target: MEMBERSHIP, "{} is back", V::NAME);
        }
        Ok(())
    }

    /// Drops the connection after an error. If the server closed it, connects again at once: servers and proxies close
    /// idle connections, which is not an outage. Tries several times, because the new connection may be closed too.
    /// Returns the latest error if there is no new connection.
    pub(super) async fn drop_connection(&mut self, mut error: StoreError) -> Result<(), StoreError> {
        let mut attempts = if self.connection.store.is_some() { RECONNECTS } else { 0 };
        while error.is_disconnect() && attempts > 0 {
            attempts -= 1;
            match self.connect().await {
                Ok(()) => return Ok(()),
                Err(latest) => error = latest,
            }
        }
        if self.connection.backoff.attempts() == 0 {
            tracing::warn!(target: MEMBERSHIP, %error, "{} is unavailable; the last view remains valid", V::NAME);
        }
        if self.connection.store.take().is_some() {
            // Only probes of the peers can now show whether the local silo is isolated.
            self.monitor.start_probe_round(false);
        }
        // The latest error is the relevant one: after a dropped connection it may be a wrong password.
        let since = self.connection.outage.take().map_or_else(SystemTime::now, |(since, _)| since);
        self.connection.outage = Some((since, error.to_string()));
        self.connection.retry_at = Instant::now() + self.connection.backoff.next_wait();
        Err(error)
    }
}
