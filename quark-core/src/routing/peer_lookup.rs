//! A view combined with the peers of its silos. Peers are looked up on first use.

use std::sync::{Arc, OnceLock};

use super::vacancies::Vacancies;
use crate::membership::View;
use crate::silo_info::SiloStatus;
use crate::transport::{Engine, Peer};
use crate::types::names::SiloId;

/// The routes of one view.
pub(super) struct Routes {
    pub(super) view: Arc<View>,
    /// True if the view lists this silo as joining.
    pub(super) is_joining: bool,
    pub(super) vacancies: Vacancies,
    /// One entry per silo, in the order of the view.
    peers: Box<[OnceLock<Arc<Peer>>]>,
}

impl Routes {
    pub(super) fn new(view: Arc<View>, local: &SiloId, vacancies: Vacancies) -> Self {
        let peers = view.silos().map(|_| OnceLock::new()).collect();
        let is_joining = view.silo(local.as_str()).is_some_and(|info| info.status == SiloStatus::Joining);
        Self { view, is_joining, vacancies, peers }
    }

    /// Returns the peer for a silo of the view.
    pub(super) fn peer(&self, engine: &Engine, id: &str) -> Option<&Arc<Peer>> {
        let (index, info) = self.view.find(id)?;
        Some(self.peers[index].get_or_init(|| engine.peer_of(info)))
    }
}
