//! The interface between the membership handle and its providers.

use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;

use super::ViewPublisher;
use super::weight_and_drain::SiloUpdate;
use crate::silo_info::SiloInfo;
use crate::silo_info::probe_result::Prober;
use crate::types::error::Result;
use crate::types::names::SiloId;

/// The role in the cluster.
#[derive(Clone, Debug)]
pub enum Role {
    /// A silo, which is visible to others. The provider assigns its incarnation.
    Member(SiloInfo),
    /// A client, which receives views without being a member.
    Observer(SiloId),
}

impl Role {
    /// The id of the silo or client.
    #[must_use]
    pub fn id(&self) -> &SiloId {
        match self {
            Self::Member(info) => &info.silo_id,
            Self::Observer(id) => id,
        }
    }
}

pub(crate) type ProviderFuture<'a, T = ()> = Pin<Box<dyn Future<Output = Result<T>> + Send + 'a>>;

/// A source of views. Implementations publish views until they are stopped, and survive outages of Redis.
pub(crate) trait Provider: Send + Sync {
    /// Starts and returns the incarnation, or 0 for observers. The first view is published before it returns.
    fn start(&self, role: Role, views: ViewPublisher, prober: Arc<dyn Prober>) -> ProviderFuture<'_, u64>;
    /// Announces an update of the local silo. The local view contains it when this returns.
    fn announce(&self, update: SiloUpdate) -> ProviderFuture<'_>;
    /// Rereads the members. When this returns, the local view contains all silos that had joined before, as far as the
    /// provider can tell.
    fn refresh(&self) -> ProviderFuture<'_> {
        Box::pin(std::future::ready(Ok(())))
    }
    /// Leaves the cluster: announces the leave, deletes the local silo's data and ends all tasks. Stopping twice has no
    /// effect.
    fn stop(&self) -> ProviderFuture<'_>;
    /// Reports a broken link or a failed connection to a silo, which is then checked early. Does not block.
    fn suspect(&self, silo: &SiloInfo);
}
