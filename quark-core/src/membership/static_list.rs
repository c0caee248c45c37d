//! Provider for `static://`: the silos are listed in the URL and never leave. Calls to a dead one fail with
//! `UNREACHABLE`.
//!
//! There is no I/O and there are no tasks. The local silo is always a member, listed or not.

use std::sync::{Arc, Mutex};

use super::weight_and_drain::{SiloUpdate, unsupported_weight};
use super::{Provider, ProviderFuture, Role, ViewPublisher};
use crate::silo_info::common_transport::Transports;
use crate::silo_info::probe_result::Prober;
use crate::silo_info::{DEFAULT_VIRTUAL_NODES, SiloInfo};
use crate::types::endpoint::Endpoint;
use crate::types::names::SiloId;

/// Each start gets the same incarnation, because nothing remembers earlier ones.
const INCARNATION: u64 = 1;

pub(super) struct StaticMembership {
    others: Vec<Arc<SiloInfo>>,
    session: Mutex<Option<StaticSession>>,
}

struct StaticSession {
    local: Option<SiloInfo>,
    views: ViewPublisher,
}

impl StaticMembership {
    pub(super) fn new(silos: Vec<(SiloId, Endpoint)>, transports: Transports) -> Self {
        let others = silos.into_iter().map(|(id, endpoint)| {
            let mut info = SiloInfo::new(id, endpoint);
            info.incarnation = INCARNATION;
            // An entry of the list can be a silo of this version or a plain gRPC server.
            info.protocol_version = None;
            info.version = None;
            info.transports = transports;
            Arc::new(info)
        });
        Self { others: others.collect(), session: Mutex::new(None) }
    }

    fn publish(&self, session: &StaticSession) {
        // The list does not contain the actor types of the other silos, so they are assumed to match this silo's.
        let like_local = |other: &Arc<SiloInfo>| match &session.local {
            Some(local) if !local.actors.is_empty() => {
                let (actors, storage) = (local.actors.clone(), local.storage.clone());
                Arc::new(SiloInfo { actors, storage, ..SiloInfo::clone(other) })
            }
            _ => other.clone(),
        };
        // For duplicate ids a view keeps the last entry, so the local silo overrides its entry in the list.
        let local = session.local.clone().map(Arc::new);
        session.views.publish(self.others.iter().map(like_local).chain(local));
    }
}

impl Provider for StaticMembership {
    fn start(&self, role: Role, views: ViewPublisher, _: Arc<dyn Prober>) -> ProviderFuture<'_, u64> {
        Box::pin(async move {
            let local = match role {
                Role::Member(mut info) => {
                    let other = self.others.iter().find(|other| other.silo_id != info.silo_id);
                    if let Some(other) = other.filter(|_| info.virtual_nodes != DEFAULT_VIRTUAL_NODES) {
                        return Err(unsupported_weight(info.virtual_nodes, other));
                    }
                    info.incarnation = INCARNATION;
                    Some(info)
                }
                Role::Observer(_) => None,
            };
            let incarnation = local.as_ref().map_or(0, |info| info.incarnation);
            let session = StaticSession { local, views };
            self.publish(&session);
            *self.session.lock().expect("no panic while locked") = Some(session);
            Ok(incarnation)
        })
    }

    fn announce(&self, update: SiloUpdate) -> ProviderFuture<'_> {
        Box::pin(async move {
            if let Some(session) = &mut *self.session.lock().expect("no panic while locked") {
                if let Some(local) = &mut session.local {
                    update.apply(local);
                }
                self.publish(session);
            }
            Ok(())
        })
    }

    fn stop(&self) -> ProviderFuture<'_> {
        Box::pin(async { Ok(()) })
    }

    fn suspect(&self, _: &SiloInfo) {}
}
