//! After a silo changes its weight, drains or resumes, waits until its own routing reflects the change.

use std::time::Duration;

use super::router::Router;
use crate::membership::Membership;
use crate::types::error::Result;

/// Maximum time that [`Router::change`] waits until routing reflects the change.
const VIEW_UPDATE_LIMIT: Duration = Duration::from_secs(1);

impl Router {
    /// Changes the description that this silo publishes, then waits, for [`VIEW_UPDATE_LIMIT`] at most, until routing
    /// reflects the change.
    pub(crate) async fn change<'a, F: Future<Output = Result<()>>>(
        &'a self,
        change: impl FnOnce(&'a Membership) -> F,
    ) -> Result<()> {
        self.engine.check_running()?;
        let changed = change(&self.membership).await;
        // The router applies the new view promptly, unless the silo stops in the meantime.
        let version = self.membership.view().version();
        let mut followed = self.followed.subscribe();
        let caught_up = followed.wait_for(|followed| *followed >= version);
        let _ = tokio::time::timeout(VIEW_UPDATE_LIMIT, caught_up).await;
        changed
    }
}
