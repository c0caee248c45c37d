//! Keeps work in the background from piling up when it takes longer than its interval.

use std::collections::HashSet;
use std::sync::{Arc, Mutex};

/// The partitions on which a task works.
#[derive(Clone, Default)]
pub(super) struct Claims(Arc<Mutex<HashSet<u16>>>);

/// Partitions that are free again when this is dropped.
pub(super) struct Claim {
    claims: Claims,
    partitions: Vec<u16>,
}

impl Claims {
    /// Claims those of the partitions that are free.
    pub(super) fn claim(&self, partitions: &[u16]) -> Claim {
        let mut taken = self.0.lock().expect("no panic while locked");
        let partitions = partitions.iter().copied().filter(|partition| taken.insert(*partition)).collect();
        Claim { claims: self.clone(), partitions }
    }
}

impl Claim {
    pub(super) fn partitions(&self) -> &[u16] {
        &self.partitions
    }
}

impl Drop for Claim {
    fn drop(&mut self) {
        let mut taken = self.claims.0.lock().expect("no panic while locked");
        for partition in &self.partitions {
            taken.remove(partition);
        }
    }
}
