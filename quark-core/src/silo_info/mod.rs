//! The description that a silo publishes of itself: the row in Redis, the value in gossip, and the argument of
//! `Transport::connect`.

pub(crate) mod common_transport;
pub(crate) mod drain_announcement;
mod json;
pub(crate) mod machine;
pub(crate) mod probe_result;
pub(crate) mod task_definitions;

use std::collections::BTreeMap;

use time::OffsetDateTime;

use crate::silo_info::common_transport::Transports;
use crate::silo_info::drain_announcement::Drain;
use crate::silo_info::task_definitions::TaskDefinitions;
use crate::types::endpoint::Endpoint;
use crate::types::names::SiloId;

/// Default number of virtual nodes. The .NET predecessor assumes this number for every silo.
pub const DEFAULT_VIRTUAL_NODES: u32 = 150;
/// The protocol version of this build.
pub const PROTOCOL_VERSION: u32 = 1;

/// A silo's lifecycle state. The numbers are those in the JSON.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[repr(u8)]
pub enum SiloStatus {
    /// Starting; not yet on the ring.
    Joining = 0,
    /// Serving; on the ring.
    Active = 1,
    /// Finishing its requests; no longer on the ring.
    ShuttingDown = 2,
    /// Gone.
    Dead = 3,
}

impl SiloStatus {
    /// Returns the status with this number, if known.
    #[must_use]
    pub const fn from_number(number: u64) -> Option<Self> {
        match number {
            0 => Some(Self::Joining),
            1 => Some(Self::Active),
            2 => Some(Self::ShuttingDown),
            3 => Some(Self::Dead),
            _ => None,
        }
    }
}

/// A silo's public description. Immutable; views share it.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct SiloInfo {
    /// The silo's id, unique in the cluster.
    pub silo_id: SiloId,
    /// The address at which other silos reach it.
    pub endpoint: Endpoint,
    /// The lifecycle state.
    pub status: SiloStatus,
    /// Timestamp of the last heartbeat, according to the silo's own clock. Informational only.
    pub last_heartbeat: OffsetDateTime,
    /// Distinguishes restarts under the same id: a later start has a higher number. 0 if not announced.
    pub incarnation: u64,
    /// Number of points on the ring, which determines the silo's share of actors.
    pub virtual_nodes: u32,
    /// The actor types that it serves; `None` means all.
    pub actor_types: Option<Vec<String>>,
    /// The actor types that it runs as actors rather than with plain handlers. The ring of such a type contains only
    /// the silos that list it here.
    pub actors: Vec<String>,
    /// The id of the store for actor state; `None` if the silo has no store.
    pub storage: Option<String>,
    /// The zone, if any.
    pub zone: Option<String>,
    /// Arbitrary labels, set by the user.
    pub labels: BTreeMap<String, String>,
    /// The protocol version; `None` for an original silo.
    pub protocol_version: Option<u32>,
    /// The version of Quark; `None` if not announced.
    pub version: Option<String>,
    /// The supported transports; HTTP/2 if not announced. Transports unknown to this build are left out.
    pub transports: Transports,
    /// Set while the silo drains, with the ranges it keeps.
    pub drain: Option<Drain>,
    /// An id of its machine or container. Without one, a loopback address counts as that of every machine.
    pub machine: Option<String>,
    /// Its address for links through the database, if it takes these.
    pub relay: Option<String>,
    /// Where its tasks are defined. Not a stable interface.
    #[doc(hidden)]
    pub tasks: TaskDefinitions,
}

impl SiloInfo {
    /// Describes an active silo of this build, with defaults for everything else.
    #[must_use]
    pub fn new(silo_id: SiloId, endpoint: Endpoint) -> Self {
        Self {
            silo_id,
            endpoint,
            status: SiloStatus::Active,
            last_heartbeat: OffsetDateTime::now_utc(),
            incarnation: 0,
            virtual_nodes: DEFAULT_VIRTUAL_NODES,
            actor_types: None,
            actors: Vec::new(),
            storage: None,
            zone: None,
            labels: BTreeMap::new(),
            protocol_version: Some(PROTOCOL_VERSION),
            version: Some(env!("CARGO_PKG_VERSION").to_owned()),
            transports: Transports::HTTP2,
            drain: None,
            machine: None,
            relay: None,
            tasks: TaskDefinitions::default(),
        }
    }

    /// Returns true for a silo of the original Quark.
    #[must_use]
    pub fn is_original(&self) -> bool {
        self.protocol_version.is_none()
    }

    /// Returns true if the silo serves actors of this type.
    #[must_use]
    pub fn serves(&self, actor_type: &str) -> bool {
        self.actor_types.as_ref().is_none_or(|types| types.iter().any(|t| t == actor_type))
    }

    /// Returns the program's types that it serves, for people. `*` stands for those of a fallback handler. Not a stable interface.
    #[doc(hidden)]
    #[must_use]
    pub fn type_names(&self) -> Vec<String> {
        let named = self.actor_types.as_ref().unwrap_or(&self.actors).iter().map(String::as_str);
        let own = named.filter(|name| !name.starts_with(crate::types::names::INTERNAL_PREFIX));
        own.chain(self.actor_types.is_none().then_some("*")).map(str::to_owned).collect()
    }

    /// Returns true if the silo is draining: it keeps its actors and gets no new ones.
    #[must_use]
    pub fn is_draining(&self) -> bool {
        self.drain.is_some()
    }

    /// Returns true if everything but the heartbeat is equal.
    #[must_use]
    pub fn same_but_heartbeat(&self, other: &Self) -> bool {
        Self { last_heartbeat: other.last_heartbeat, ..self.clone() } == *other
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn absent_actor_types_serve_all() {
        let mut info = SiloInfo::new("a".parse().unwrap(), "h:1".parse().unwrap());
        assert!(info.serves("Anything"));
        info.actor_types = Some(vec!["Counter".into()]);
        assert!(info.serves("Counter") && !info.serves("Anything"));
    }
}
