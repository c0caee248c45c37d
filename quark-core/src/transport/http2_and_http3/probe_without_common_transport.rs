//! Chooses the carrier for a probe. A silo that has no transport in common with this one counts as alive.

use std::time::Duration;

use futures_util::FutureExt as _;
use futures_util::future::BoxFuture;

use super::Networks;
use crate::silo_info::SiloInfo;
use crate::silo_info::probe_result::{Probe, Prober};
use crate::types::names::SiloId;

impl Prober for Networks {
    fn probe(&self, from: &SiloId, silo: &SiloInfo, limit: Duration) -> BoxFuture<'static, Probe> {
        if let Some(carrier) = self.relayed(silo.needed_relay()) {
            return carrier.probe(from, silo, limit);
        }
        match self.carrier_for(&silo.silo_id, silo.transports) {
            Ok(carrier) => carrier.probe(from, silo, limit),
            // Without a common network, this silo cannot probe the other one. That must not count against the
            // other silo, which is probed by silos that can reach it.
            Err(_) => std::future::ready(Probe::Answered).boxed(),
        }
    }

    fn uses_relay(&self) -> bool {
        self.carriers.relayed.is_some()
    }
}
