//! Implements `min_silos`: a silo has the status `Joining`, which keeps it out of all rings, until its view has
//! contained that many silos for the first time.

use std::sync::Weak;

use super::weight_and_drain::SiloUpdate;
use super::{MembershipUrl, Provider, View, ViewPublisher};
use crate::silo_info::SiloStatus;
use crate::telemetry::MEMBERSHIP;
use crate::types::backoff::Backoff;
use crate::types::error::{Error, Result};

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

/// The number of silos in a view, without those that are leaving.
pub(super) fn available_silos(view: &View) -> usize {
    view.silos().filter(|silo| matches!(silo.status, SiloStatus::Joining | SiloStatus::Active)).count()
}

/// Reports in the health that the local silo is waiting for more silos. Returns false, and reports nothing, if there
/// are enough.
pub(super) fn report_waiting(min_silos: usize, available: usize, views: &ViewPublisher) -> bool {
    let waits = available < min_silos;
    if waits {
        let reason = format!("this silo waits for {min_silos} silos before it serves, and sees {available}");
        views.set_waiting(Some(reason));
    }
    waits
}

/// Waits for the other silos, then makes the local silo active.
pub(super) async fn activate_with_min_silos(
    min_silos: usize,
    views: ViewPublisher,
    provider: Weak<dyn Provider>,
) {
    let mut receiver = views.views.subscribe();
    loop {
        let available = available_silos(&receiver.borrow_and_update());
        if !report_waiting(min_silos, available, &views) {
            break;
        }
        if receiver.changed().await.is_err() {
            return;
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
