//! A look at the cluster before a silo joins it.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::join_all;

use super::Client;
use crate::inspection;
use crate::membership::MembershipUrl;
use crate::silo_config::SiloConfig;
use crate::silo_info::SiloInfo;
use crate::transport::LoopbackNetwork;
use crate::types::error::{ErrorKind, Result};

/// The time that a silo has to show that it lives.
const PATIENCE: Duration = Duration::from_secs(3);

/// Looks at the cluster as a client does. Not a stable interface.
#[derive(Clone)]
pub struct Lookout {
    config: SiloConfig,
    network: Option<LoopbackNetwork>,
    own: SiloInfo,
}

impl Lookout {
    pub(super) fn new(mut config: SiloConfig, network: Option<LoopbackNetwork>, own: SiloInfo) -> Self {
        config.http = None;
        Self { config, network, own }
    }

    /// Returns the silos with this silo's store that can be reached. One that was killed stays a member for a while.
    ///
    /// # Errors
    /// `MEMBERSHIP_UNAVAILABLE`.
    pub async fn living_silos_of_store(&self) -> Result<Vec<Arc<SiloInfo>>> {
        let mut builder = Client::from_config(self.config.clone());
        builder.0.network.clone_from(&self.network);
        let client = match builder.start().await {
            // The first silo of a gossip finds nobody.
            Err(_) if matches!(self.config.membership_url()?, MembershipUrl::Gossip { .. }) => {
                return Ok(Vec::new());
            }
            client => client?,
        };
        let is_other = |silo: &SiloInfo| silo.storage == self.own.storage && !self.own.has_address_of(silo);
        let silos: Vec<_> = client.view().silos().filter(|silo| is_other(silo)).cloned().collect();
        let probes = silos.iter().map(|silo| {
            let call = client.call((inspection::TYPE, silo.silo_id.as_str()), "probe", Bytes::new());
            call.to_silo(silo.silo_id.clone()).timeout(PATIENCE).into_future()
        });
        let answers = join_all(probes.collect::<Vec<_>>()).await;
        let _ = client.stop(Duration::ZERO).await;
        let is_gone = |kind| matches!(kind, ErrorKind::Unreachable | ErrorKind::NoSilo);
        let living = silos
            .into_iter()
            .zip(answers)
            .filter(|(_, answer)| !answer.as_ref().is_err_and(|error| is_gone(error.kind())));
        Ok(living.map(|(silo, _)| silo).collect())
    }
}
