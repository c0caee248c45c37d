//! Waits until a silo serves.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::Instant;

use crate::routing::router::Router;
use crate::telemetry::SILO;
use crate::types::error::{Result, not_running};

/// The view, the lease and the stop all decide, and the wait is rare, so they are polled.
const POLL_INTERVAL: Duration = Duration::from_millis(20);
/// Workers that start together usually find each other within this time.
const WARN_AFTER: Duration = Duration::from_secs(2);

pub(super) async fn wait(router: Arc<Router>) -> Result<()> {
    let mut warn_at = Some(Instant::now() + WARN_AFTER);
    while !router.is_ready() {
        if !router.engine().is_running() || router.is_leaving() {
            return Err(not_running());
        }
        if warn_at.take_if(|at| Instant::now() >= *at).is_some() {
            let (silo, health) = (router.engine().local(), router.membership().health());
            tracing::warn!(target: SILO, %silo, %health, "the program waits until its silo serves");
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    Ok(())
}
