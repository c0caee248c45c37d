//! Finds out whether others reach a silo at the endpoint that it advertises.
//!
//! Nobody can ask a silo with a wrong endpoint what is wrong, but it can still call. So it asks another silo to dial it, and that
//! silo reports a failure. Its own attempt proves less: behind a NAT, a silo may be the only one that cannot reach its endpoint.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use super::request_handler::{DIAL_METHOD, TYPE};
use crate::caller::Caller;
use crate::routing::router::Router;
use crate::silo_info::{SiloInfo, SiloStatus};
use crate::telemetry::SILO;
use crate::types::endpoint::Endpoint;
use crate::types::names::SiloId;

/// The time limit of an attempt to reach the silo.
const DIAL_TIMEOUT: Duration = Duration::from_millis(1_500);
/// The pause between two checks, until one succeeds.
const INTERVAL: Duration = Duration::from_secs(2);
const REACHED: &str = "reached";

/// The check of one silo.
#[derive(Default)]
pub(crate) struct AddressCheck {
    /// The first check is running, or another silo has failed to reach this one.
    is_in_doubt: AtomicBool,
}

impl AddressCheck {
    /// Keeps the silo from being ready until its check has run.
    pub(crate) fn begin(router: &Router) -> Arc<Self> {
        let this = router.host_data::<Self>();
        this.is_in_doubt.store(true, Ordering::Relaxed);
        this
    }

    pub(super) fn is_in_doubt(router: &Router) -> bool {
        router.host_data::<Self>().is_in_doubt.load(Ordering::Relaxed)
    }

    /// Checks the endpoint until another silo has reached it.
    pub(crate) async fn run(self: Arc<Self>, caller: Caller, endpoint: Endpoint) {
        let (membership, mut has_failed) = (caller.0.membership(), false);
        for round in 0.. {
            match ask_other(&caller, &endpoint, round).await {
                Some((_, true)) => break,
                Some((other, false)) if !has_failed => {
                    has_failed = true;
                    let reason = format!("silo {other} cannot reach this silo at {endpoint}");
                    tracing::error!(target: SILO, advertise = %endpoint, %other,
                        "other silos cannot reach this one: its advertise is wrong, or the port is blocked");
                    membership.set_unreachable(Some(reason));
                }
                _ => {}
            }
            self.is_in_doubt.store(has_failed, Ordering::Relaxed);
            if round == 0 && !has_failed && !dial(&caller.0, caller.id().clone(), endpoint.clone()).await {
                tracing::warn!(target: SILO, advertise = %endpoint,
                    "this silo cannot reach itself; if others cannot either, correct its advertise");
            }
            tokio::time::sleep(INTERVAL).await;
            let _ = caller.watch().wait_for(|view| view.silos().any(|silo| can_dial(&caller, silo))).await;
        }
        self.is_in_doubt.store(false, Ordering::Relaxed);
        membership.set_unreachable(None);
    }
}

/// Asks another silo, a different one in each round, to dial the endpoint. Returns its id and whether it has succeeded; `None`
/// without an answer.
async fn ask_other(caller: &Caller, endpoint: &Endpoint, round: usize) -> Option<(SiloId, bool)> {
    let mut others = caller.silos();
    others.retain(|silo| can_dial(caller, silo));
    let other = others.get(round.checked_rem(others.len())?)?.silo_id.clone();
    let call = caller.call((TYPE, other.as_str()), DIAL_METHOD, endpoint.to_string());
    match call.to_silo(other.clone()).timeout(2 * DIAL_TIMEOUT).await {
        Ok(answer) => Some((other, answer == REACHED)),
        Err(_) => None,
    }
}

/// Returns true for another silo that can be asked to dial this one.
fn can_dial(caller: &Caller, silo: &SiloInfo) -> bool {
    silo.silo_id != *caller.id() && silo.version.is_some() && silo.status != SiloStatus::ShuttingDown
}

/// Answers the request of another silo to dial it.
pub(super) async fn answer(router: Arc<Router>, silo: SiloId, endpoint: Endpoint) -> String {
    if dial(&router, silo.clone(), endpoint.clone()).await {
        return REACHED.to_owned();
    }
    router.engine().metrics().events.unreachable(silo.as_str(), &endpoint);
    String::new()
}

async fn dial(router: &Router, id: SiloId, endpoint: Endpoint) -> bool {
    // An evicted silo is not in the view, and a rejoined one may have a later incarnation.
    let known = router.view().silo(id.as_str()).map(|known| known.transports);
    let mut silo = SiloInfo::new(id, endpoint);
    (silo.incarnation, silo.transports) = (u64::MAX, known.unwrap_or(router.engine().config().transport));
    router.membership().reaches(router.engine().local(), &silo, DIAL_TIMEOUT).await
}
