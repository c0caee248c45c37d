//! Looks for living silos that a starting one could not work with, by the rules of `other_machines`.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::Instant;

use super::agent::max_write_interval;
use super::store::MembershipStore;
use super::store_error::StoreResult;
use crate::membership::MembershipConfig;
use crate::membership::failure_detector::SiloRow;
use crate::membership::other_machines::{needs_check, obstacle};
use crate::silo_info::probe_result::Prober;
use crate::silo_info::{SiloInfo, SiloStatus};
use crate::telemetry::MEMBERSHIP;
use crate::types::error::{Error, ErrorKind};

/// The number of rows that are read: those that were written last.
const MAX_ROWS: usize = 16;
const LOOK_INTERVAL: Duration = Duration::from_millis(200);

/// The check of one start.
pub(super) struct MachineCheck<'a, S> {
    store: &'a S,
    config: &'a MembershipConfig,
    prober: &'a dyn Prober,
    /// The silos of the first look.
    known: Vec<Arc<SiloInfo>>,
}

impl<'a, S: MembershipStore> MachineCheck<'a, S> {
    pub(super) fn new(store: &'a S, config: &'a MembershipConfig, prober: &'a dyn Prober) -> Self {
        Self { store, config, prober, known: Vec::new() }
    }

    /// Returns the error that ends the start, if there is one.
    pub(super) async fn before_joining(&mut self, own: &SiloInfo) -> StoreResult<Option<Error>> {
        self.known = self.silos_to_check(own).await?;
        let needs_relay = self.known.iter().any(|silo| silo.relay.is_some()) && self.prober.uses_relay();
        if (needs_relay || own.relay.is_some())
            && let Some(problem) = self.store.relay_problem().await
        {
            if needs_relay {
                return Ok(Some(Error::new(ErrorKind::MembershipUnavailable, problem)));
            }
            tracing::warn!(target: MEMBERSHIP, "{problem}");
        }
        self.first_of_living(self.obstacles(own, &self.known).await).await
    }

    /// Finds the silos that have started at the same time. They live, but would not yet answer a suspicion.
    pub(super) async fn after_joining(&self, own: &SiloInfo) -> StoreResult<Option<Error>> {
        let mut silos = self.silos_to_check(own).await?;
        silos.retain(|silo| {
            !self.known.iter().any(|known| known.silo_id == silo.silo_id && known.machine == silo.machine)
        });
        Ok(self.obstacles(own, &silos).await.pop().map(|(_, error)| error))
    }

    async fn silos_to_check(&self, own: &SiloInfo) -> StoreResult<Vec<Arc<SiloInfo>>> {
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
        Ok(silos.filter(|silo| needs_check(own, silo) && stays(silo)).collect())
    }

    async fn obstacles<'s>(&self, own: &SiloInfo, silos: &'s [Arc<SiloInfo>]) -> Vec<(&'s SiloInfo, Error)> {
        let checks = silos.iter().map(|silo| obstacle(own, silo, self.prober, self.config.probe_timeout));
        let found = futures_util::future::join_all(checks.collect::<Vec<_>>()).await;
        silos.iter().zip(found).filter_map(|(silo, error)| Some((&**silo, error?))).collect()
    }

    /// A row may be that of a container that was just killed. A living silo answers a suspicion with a write.
    async fn first_of_living(&self, obstacles: Vec<(&SiloInfo, Error)>) -> StoreResult<Option<Error>> {
        let asked = Instant::now();
        while !obstacles.is_empty() && asked.elapsed() < self.config.probe_timeout {
            // Again and again, because a silo that has only just joined may not listen yet.
            for (silo, _) in &obstacles {
                self.store.publish_suspicion(&silo.silo_id, silo.incarnation).await?;
            }
            tokio::time::sleep(LOOK_INTERVAL).await;
            let waited = asked.elapsed();
            let index = self.store.index().await?;
            let has_written =
                |silo: &SiloInfo| index.iter().any(|(id, age)| *id == silo.silo_id && *age < waited);
            if let Some((_, error)) = obstacles.iter().find(|(silo, _)| has_written(silo)) {
                return Ok(Some(error.clone()));
            }
        }
        Ok(None)
    }
}
