//! Keeps a silo from starting beside living silos of other machines that it cannot reach. They would evict each other for ever.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::Instant;

use super::agent::max_write_interval;
use super::store::MembershipStore;
use super::store_error::StoreResult;
use crate::membership::MembershipConfig;
use crate::membership::failure_detector::SiloRow;
use crate::silo_info::probe_result::{Probe, Prober};
use crate::silo_info::{SiloInfo, SiloStatus, machine};
use crate::telemetry::MEMBERSHIP;
use crate::types::error::{Error, ErrorKind};

/// The number of rows that are read: those that were written last.
const MAX_ROWS: usize = 16;
const LOOK_INTERVAL: Duration = Duration::from_millis(50);

/// The check of one start.
pub(super) struct OtherMachines<'a, S> {
    store: &'a S,
    config: &'a MembershipConfig,
    prober: &'a dyn Prober,
    /// The silos of the first look.
    known: Vec<Arc<SiloInfo>>,
}

impl<'a, S: MembershipStore> OtherMachines<'a, S> {
    pub(super) fn new(store: &'a S, config: &'a MembershipConfig, prober: &'a dyn Prober) -> Self {
        Self { store, config, prober, known: Vec::new() }
    }

    /// Returns the error that ends the start, if there is one.
    pub(super) async fn before_joining(&mut self, own: &SiloInfo) -> StoreResult<Option<Error>> {
        self.known = self.on_other_loopbacks(own).await?;
        let needs_relay = self.known.iter().any(|silo| self.is_relayed(silo));
        if (needs_relay || own.relay.is_some())
            && let Some(problem) = self.store.relay_problem().await
        {
            if needs_relay {
                return Ok(Some(Error::new(ErrorKind::MembershipUnavailable, problem)));
            }
            tracing::warn!(target: MEMBERSHIP, "{problem}");
        }
        let unreachable = self.unreachable(own, self.known.clone()).await;
        Ok(self.first_living(&unreachable).await?.map(|silo| machine::out_of_reach(own, silo)))
    }

    /// Finds the silos that have started at the same time. They live, but would not yet answer a suspicion.
    pub(super) async fn after_joining(&self, own: &SiloInfo) -> StoreResult<Option<Error>> {
        let mut silos = self.on_other_loopbacks(own).await?;
        silos.retain(|silo| {
            !self.known.iter().any(|known| known.silo_id == silo.silo_id && known.machine == silo.machine)
        });
        Ok(self.unreachable(own, silos).await.first().map(|silo| machine::out_of_reach(own, silo)))
    }

    async fn on_other_loopbacks(&self, own: &SiloInfo) -> StoreResult<Vec<Arc<SiloInfo>>> {
        if own.machine.is_none() {
            return Ok(Vec::new());
        }
        let index = self.store.index().await?.into_iter().rev().take(MAX_ROWS);
        let recent = index.filter(|(_, age)| *age < max_write_interval(self.config)).map(|(id, _)| id);
        let rows = self.store.rows(recent.collect()).await?.into_values();
        let silos = rows.filter_map(|row| match row {
            SiloRow::Readable(silo) => Some(silo),
            _ => None,
        });
        let stays = |silo: &SiloInfo| matches!(silo.status, SiloStatus::Joining | SiloStatus::Active);
        Ok(silos.filter(|silo| silo.is_on_other_loopback() && stays(silo)).collect())
    }

    fn is_relayed(&self, silo: &SiloInfo) -> bool {
        silo.relay.is_some() && self.prober.uses_relay()
    }

    /// A tunnel may lead to the loopback address of another machine, so each is probed.
    async fn unreachable(&self, own: &SiloInfo, silos: Vec<Arc<SiloInfo>>) -> Vec<Arc<SiloInfo>> {
        let probes = silos.into_iter().filter(|silo| !self.is_relayed(silo)).map(|silo| async move {
            let is_reached = own.endpoint != silo.endpoint
                && self.prober.probe(&own.silo_id, &silo, self.config.probe_timeout).await == Probe::Answered;
            (!is_reached).then_some(silo)
        });
        futures_util::future::join_all(probes).await.into_iter().flatten().collect()
    }

    /// A row may be that of a container that was just killed. A living silo answers a suspicion with a write.
    async fn first_living<'s>(&self, silos: &'s [Arc<SiloInfo>]) -> StoreResult<Option<&'s Arc<SiloInfo>>> {
        let asked = Instant::now();
        for silo in silos {
            self.store.publish_suspicion(&silo.silo_id, silo.incarnation).await?;
        }
        while !silos.is_empty() && asked.elapsed() < self.config.probe_timeout {
            tokio::time::sleep(LOOK_INTERVAL).await;
            let waited = asked.elapsed();
            let index = self.store.index().await?;
            let has_written =
                |silo: &&Arc<SiloInfo>| index.iter().any(|(id, age)| *id == silo.silo_id && *age < waited);
            if let Some(living) = silos.iter().find(has_written) {
                return Ok(Some(living));
            }
        }
        Ok(None)
    }
}
