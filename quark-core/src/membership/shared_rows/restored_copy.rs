//! Keeps a start on a restored snapshot away from the cluster that the snapshot was taken of.
//!
//! Its rows name the silos of that cluster until they expire. These silos answer, but write to another server. After an ordinary
//! restart of the server, the silos that answer write again within seconds.

use futures_util::future::join_all;
use tokio::time::Instant;

use super::store::MembershipStore;
use super::store_error::{StoreError, StoreResult};
use crate::membership::failure_detector::SiloRow;
use crate::membership::{MembershipConfig, Role};
use crate::silo_info::probe_result::{Probe, Prober};

const MAX_PROBES: usize = 16;

/// Fails while no silo has written since the server's start, although one of its rows belongs to a living silo.
pub(super) async fn check(
    store: &impl MembershipStore,
    role: &Role,
    config: &MembershipConfig,
    prober: &dyn Prober,
) -> StoreResult<()> {
    let asked = Instant::now();
    let Some(uptime) = store.uptime().await.filter(|uptime| *uptime < config.ttl) else { return Ok(()) };
    let index = store.index().await?;
    if index.last().is_none_or(|(_, age)| *age <= uptime + asked.elapsed()) {
        return Ok(());
    }
    let mut silos = Vec::new();
    for row in store.rows(index.into_iter().map(|(id, _)| id).collect()).await?.into_values() {
        let SiloRow::Readable(silo) = row else { continue };
        // Silos that restart with their server, at their old addresses, would otherwise wait for each other.
        if matches!(role, Role::Member(own) if own.has_address_of(&silo)) {
            return Ok(());
        }
        // The index does not tell when an original silo has written.
        if !silo.is_original() && silos.len() < MAX_PROBES {
            silos.push(silo);
        }
    }
    let probes: Vec<_> =
        silos.iter().map(|silo| prober.probe(role.id(), silo, config.probe_timeout)).collect();
    let Some(living) = join_all(probes).await.iter().position(|probe| *probe == Probe::Answered) else {
        return Ok(());
    };
    let message = format!(
        "the silo {} runs at {}, but has not written to this server since its start; \
         if that is a restored copy, try again in {} s, when the rows of the original have expired",
        silos[living].silo_id,
        silos[living].endpoint,
        config.ttl.saturating_sub(uptime).as_secs() + 1,
    );
    Err(StoreError::new(message, false))
}
