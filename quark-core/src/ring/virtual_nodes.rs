//! Virtual nodes: how many a silo may have, and where their points lie on the ring.

use super::hash::hash;
use super::point_index::RingPoint;
use crate::types::error::{Error, Result};
use crate::types::names::SiloId;

/// Maximum number of virtual nodes per silo.
pub(crate) const MAX_VIRTUAL_NODES: u32 = 100_000;

/// # Errors
/// `INVALID_ARGUMENT` naming `virtual_nodes` (1 to 100,000).
pub(crate) fn check_virtual_nodes(virtual_nodes: u32) -> Result<()> {
    if virtual_nodes == 0 || virtual_nodes > MAX_VIRTUAL_NODES {
        return Err(Error::invalid("virtual_nodes", virtual_nodes, "must be 1 to 100000"));
    }
    Ok(())
}

/// Computes a silo's points, sorted.
pub(super) fn points_of(id: &SiloId, virtual_nodes: u32, silo: u32) -> Vec<RingPoint> {
    let mut points: Vec<_> =
        (0..virtual_nodes).map(|i| RingPoint { hash: hash(&format!("{id}:{i}")), silo }).collect();
    points.sort_unstable();
    points
}
