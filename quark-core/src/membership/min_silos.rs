//! Implements `min_silos`: a silo has the status `Joining`, which keeps it out of all rings, until its view has
//! contained that many silos for the first time.

use std::sync::{Arc, Weak};
use std::time::Duration;

use tokio::task::JoinSet;
use tokio::time::Instant;

use super::weight_and_drain::SiloUpdate;
use super::{Membership, MembershipUrl, Provider, View, ViewPublisher};
use crate::silo_info::{SiloInfo, SiloStatus};
use crate::telemetry::MEMBERSHIP;
use crate::types::backoff::Backoff;
use crate::types::error::{Error, Result};

/// The wait after which a silo warns of it, and the time between two warnings. A short wait is normal when silos start together.
const WARN_AFTER: Duration = Duration::from_secs(10);
const WARN_EVERY: Duration = Duration::from_secs(60);

/// Rejects a `min_silos` that a `static://` list is too short to reach.
pub(super) fn check_attainable(min_silos: usize, url: &MembershipUrl) -> Result<()> {
    if let MembershipUrl::Static(others) = url
        && min_silos > others.len() + 1
    {
        let problem = format!("the static:// list has only {} other silos", others.len());
        return Err(Error::invalid("min_silos", min_silos, &problem));
    }
    Ok(())
}

/// Makes a starting silo `Joining` if it needs other silos.
pub(super) fn set_initial_status(min_silos: usize, info: &mut SiloInfo) {
    if min_silos > 1 {
        info.status = SiloStatus::Joining;
    }
}

impl Membership {
    /// Spawns the task that activates the local silo. If there are enough silos already, waits for the activation, for
    /// `start_timeout` at most.
    pub(super) async fn begin_waiting_for_min_silos(&self, provider: &Arc<dyn Provider>) -> JoinSet<()> {
        let mut waiting = JoinSet::new();
        if self.min_silos > 1 {
            // Reported before the task is spawned, because the caller may read the health as soon as this returns.
            let waits = report_waiting(self.min_silos, available_silos(&self.view()), &self.views);
            let work = activate_with_min_silos(self.min_silos, self.views.clone(), Arc::downgrade(provider));
            waiting.spawn(work);
            if !waits {
                let _ = tokio::time::timeout(self.start_timeout, waiting.join_next()).await;
            }
        }
        waiting
    }
}

/// The number of silos in a view, without those that are leaving.
fn available_silos(view: &View) -> usize {
    view.silos().filter(|silo| matches!(silo.status, SiloStatus::Joining | SiloStatus::Active)).count()
}

/// Reports in the health that the local silo is waiting for more silos. Returns false, and reports nothing, if there
/// are enough.
fn report_waiting(min_silos: usize, available: usize, views: &ViewPublisher) -> bool {
    let waits = available < min_silos;
    if waits {
        let reason = format!("this silo waits for {min_silos} silos before it serves, and sees {available}");
        views.set_waiting(Some(reason));
    }
    waits
}

/// Waits for the other silos, then makes the local silo active.
async fn activate_with_min_silos(min_silos: usize, views: ViewPublisher, provider: Weak<dyn Provider>) {
    let mut receiver = views.views.subscribe();
    let mut warn_at = Instant::now() + WARN_AFTER;
    loop {
        let available = available_silos(&receiver.borrow_and_update());
        if !report_waiting(min_silos, available, &views) {
            break;
        }
        match tokio::time::timeout_at(warn_at, receiver.changed()).await {
            Ok(Ok(())) => {}
            Ok(Err(_)) => return,
            Err(_) => {
                tracing::warn!(target: MEMBERSHIP, min_silos, sees = available,
                    "this silo serves nothing until it sees min_silos silos; start the others, or lower min_silos");
                warn_at = Instant::now() + WARN_EVERY;
            }
        }
    }
    let mut backoff = Backoff::for_stores();
    while let Some(provider) = provider.upgrade() {
        match provider.announce(SiloUpdate::Activate).await {
            Ok(()) => break,
            Err(error) => {
                tracing::warn!(target: MEMBERSHIP, %error, "could not announce that this silo is active");
            }
        }
        drop(provider);
        tokio::time::sleep(backoff.next_wait()).await;
    }
    views.set_waiting(None);
}
