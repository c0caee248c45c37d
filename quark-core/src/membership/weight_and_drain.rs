//! Changes to a running silo's own details: status, weight and draining. Providers distribute them as [`SiloUpdate`]s.

use std::sync::{Arc, Weak};

use super::{Membership, Provider, ViewPublisher};
use crate::silo_info::drain_announcement::Drain;
use crate::silo_info::{DEFAULT_VIRTUAL_NODES, SiloInfo, SiloStatus};
use crate::telemetry::MEMBERSHIP;
use crate::types::error::{Error, ErrorKind, Result};
use crate::types::names::SiloId;

/// A change of the local silo's details.
#[derive(Clone, Debug)]
pub(crate) enum SiloUpdate {
    Status(SiloStatus),
    /// Makes a joining silo active. Has no effect in other states.
    Activate,
    VirtualNodes(u32),
    Drain(Option<Drain>),
    /// Reduces the ranges that a draining silo keeps. Has no effect if the silo is not draining.
    ReduceDrain(Drain),
}

impl SiloUpdate {
    pub(super) fn apply(self, info: &mut SiloInfo) {
        match self {
            Self::Status(status) => info.status = status,
            Self::Activate if info.status != SiloStatus::Joining => {}
            Self::Activate => info.status = SiloStatus::Active,
            Self::VirtualNodes(virtual_nodes) => info.virtual_nodes = virtual_nodes,
            Self::Drain(drain) => info.drain = drain,
            Self::ReduceDrain(remaining) => {
                info.drain = info.drain.take().map(|drain| drain.intersection(&remaining));
            }
        }
    }
}

impl Membership {
    /// Tells the other silos the new status of the local silo.
    ///
    /// # Errors
    /// `MEMBERSHIP_UNAVAILABLE` if Redis is unavailable. The silo can continue.
    pub async fn announce(&self, status: SiloStatus) -> Result<()> {
        self.provider()?.announce(SiloUpdate::Status(status)).await
    }

    /// Changes the weight of the local silo: 1 to 100,000 virtual nodes on the ring. The local view contains the change
    /// when this returns; other silos follow.
    ///
    /// # Errors
    /// - `INVALID_ARGUMENT` if the number is out of range.
    /// - `INCOMPATIBLE` for numbers other than 150 if there are original silos, which assume 150 for every silo, or
    ///   silos of a `static://` list, which receive no updates.
    /// - `NOT_RUNNING` if no silo is running.
    /// - `MEMBERSHIP_UNAVAILABLE` if Redis is unavailable. The change is written later.
    pub async fn set_virtual_nodes(&self, virtual_nodes: u32) -> Result<()> {
        crate::ring::check_virtual_nodes(virtual_nodes)?;
        let local_id = self.local_id()?;
        let view = self.view();
        let original = view.silos().find(|other| other.is_original() && other.silo_id != local_id);
        if let Some(original) = original.filter(|_| virtual_nodes != DEFAULT_VIRTUAL_NODES) {
            return Err(unsupported_weight(virtual_nodes, original));
        }
        self.provider()?.announce(SiloUpdate::VirtualNodes(virtual_nodes)).await
    }

    /// Drains the local silo: it keeps the hash ranges that it owns now and gets no new ones. The local view contains
    /// the change when this returns; other silos follow. Draining twice has no effect, and a restart ends the drain.
    ///
    /// Ranges of silos that leave go to the next silo on the ring that is not draining. A silo that joins takes its
    /// share of this silo's ranges as usual. Placement policies that ignore the ring do not choose a draining silo as
    /// long as there are others. Original silos do not know about draining and send as before; their requests are
    /// forwarded.
    ///
    /// # Errors
    /// - `NOT_RUNNING` if no silo is running.
    /// - `INVALID_ARGUMENT` if there are more ranges than gossip can carry.
    /// - `MEMBERSHIP_UNAVAILABLE` if Redis is unavailable. The change is written later.
    pub async fn drain(&self) -> Result<()> {
        let local_id = self.local_id()?;
        let view = self.view();
        if view.silo(local_id.as_str()).is_some_and(|info| info.is_draining()) {
            return Ok(());
        }
        let provider = self.provider()?;
        if let Some(session) = &mut *self.session()
            && session.drain_updates.is_none()
        {
            let work =
                reduce_drain_with_views(local_id.clone(), self.views.clone(), Arc::downgrade(&provider));
            let mut tasks = tokio::task::JoinSet::new();
            tasks.spawn(work);
            session.drain_updates = Some(tasks);
        }
        tracing::info!(target: MEMBERSHIP, silo = %local_id, "drains: keeps what it has and gets nothing new");
        provider.announce(SiloUpdate::Drain(Some(view.owned_by(&local_id)))).await
    }

    /// Ends a [`drain`](Self::drain): the silo gets its full share of the ring again. Has no effect if it is not
    /// draining.
    ///
    /// # Errors
    /// - `NOT_RUNNING` if no silo is running.
    /// - `MEMBERSHIP_UNAVAILABLE` if Redis is unavailable. The change is written later.
    pub async fn resume(&self) -> Result<()> {
        self.local_id()?;
        self.provider()?.announce(SiloUpdate::Drain(None)).await
    }

    fn local_id(&self) -> Result<SiloId> {
        let session = self.session();
        let local_id = session.as_ref().and_then(|session| session.silo.clone());
        local_id.ok_or_else(|| Error::new(ErrorKind::NotRunning, "no silo runs here"))
    }
}

/// A new incarnation of a draining silo keeps draining. It owns nothing, so there is nothing to keep.
pub(super) fn restart_drain(info: &mut SiloInfo) {
    info.drain = info.drain.take().map(|_| Drain::default());
}

/// The error for a custom weight in a cluster with silos that assume 150 virtual nodes for every silo: original ones,
/// and those of a `static://` list. Another number would make the rings disagree.
pub(super) fn unsupported_weight(virtual_nodes: u32, other: &SiloInfo) -> Error {
    let message = format!(
        "virtual_nodes={virtual_nodes} cannot be used beside the original or listed silo {:?} at {}, which counts \
         {DEFAULT_VIRTUAL_NODES} virtual nodes for every silo",
        other.silo_id, other.endpoint
    );
    Error::new(ErrorKind::Incompatible, message)
}

/// Reduces the ranges that a draining silo keeps whenever another silo takes some of them over. The ranges do not come
/// back when the other silo leaves.
async fn reduce_drain_with_views(local_id: SiloId, views: ViewPublisher, provider: Weak<dyn Provider>) {
    let mut views = views.views.subscribe();
    loop {
        let view = views.borrow_and_update().clone();
        let local = view.silo(local_id.as_str()).filter(|local| local.status == SiloStatus::Active);
        if let Some(drain) = local.and_then(|local| local.drain.as_ref()) {
            let remaining = drain.intersection(&view.owned_by(&local_id));
            if remaining != *drain {
                let Some(provider) = provider.upgrade() else { return };
                if let Err(error) = provider.announce(SiloUpdate::ReduceDrain(remaining)).await {
                    tracing::debug!(target: MEMBERSHIP, silo = %local_id, %error, "could not announce the remaining ranges of the drain");
                }
            }
        }
        drop(view);
        if views.changed().await.is_err() {
            return;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ring::HashRanges;

    #[test]
    fn a_reduction_does_not_restart_an_ended_drain() {
        let mut silo = SiloInfo::new("a".parse().unwrap(), "127.0.0.1:1".parse().unwrap());
        let remaining = Drain::keeping(Default::default(), HashRanges::new());
        SiloUpdate::ReduceDrain(remaining.clone()).apply(&mut silo);
        assert!(!silo.is_draining(), "the silo was resumed in the meantime");
        SiloUpdate::Drain(Some(Drain::keeping(Default::default(), HashRanges::all()))).apply(&mut silo);
        SiloUpdate::ReduceDrain(remaining.clone()).apply(&mut silo);
        assert_eq!(silo.drain, Some(remaining));
    }
}
