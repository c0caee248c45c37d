//! Explains the placement of an actor according to a view.

use std::sync::Arc;

use crate::membership::View;
use crate::ring::hash_actor;
use crate::silo_info::SiloInfo;

/// Maximum number of next owners listed.
const NEXT_OWNERS: usize = 3;

/// The placement of an actor according to one view.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Explanation {
    /// The actor's position on the ring.
    pub position: u32,
    /// The version of the view.
    pub view_version: u64,
    /// The silo that owns the actor; `None` if no silo serves its type.
    pub owner: Option<Arc<SiloInfo>>,
    /// The silos that would own the actor if its owner left, in order of succession; at most three.
    pub next_owners: Vec<Arc<SiloInfo>>,
    /// Number of silos that serve the type.
    pub serving: usize,
    /// True if the queried silo is the owner and currently serves.
    pub is_owned_here: bool,
    /// True if calls from the queried silo go to the owner, because the type is placed by consistent hash.
    pub is_placed_by_ring: bool,
}

impl Explanation {
    pub(crate) fn of(
        view: &View,
        actor_type: &str,
        actor_id: &str,
        is_owned_here: bool,
        is_placed_by_ring: bool,
    ) -> Self {
        let position = hash_actor(actor_type, actor_id);
        let ring = view.ring(actor_type);
        let info = |id: &crate::types::names::SiloId| view.silo(id.as_str()).cloned();
        Self {
            position,
            view_version: view.version(),
            owner: ring.owner_at(position).and_then(info),
            next_owners: ring.next_owners_at(position, NEXT_OWNERS).into_iter().filter_map(info).collect(),
            serving: ring.len(),
            is_owned_here,
            is_placed_by_ring,
        }
    }
}
