//! Decides in which order the sentinels or the nodes of a Redis Cluster are tried.

use std::sync::Mutex;
use std::sync::atomic::{AtomicUsize, Ordering};

use crate::types::endpoint::Endpoint;

/// The servers to ask first: the sentinels or some nodes of the cluster. Any of them can answer.
pub(super) struct SeedServers {
    servers: Vec<Endpoint>,
    /// Cluster nodes found through others. They remain usable if all nodes of the URL are gone.
    learned: Mutex<Vec<Endpoint>>,
    /// Index of the first server to ask. Changes with each use, because a server that answers may have outdated
    /// information.
    next: AtomicUsize,
}

impl SeedServers {
    pub(super) fn new(servers: Vec<Endpoint>) -> Self {
        Self { servers, learned: Mutex::default(), next: AtomicUsize::new(0) }
    }

    /// All servers, in the order in which to try them.
    pub(super) fn in_rotation(&self) -> Vec<Endpoint> {
        let mut all = self.servers.clone();
        let learned = self.learned.lock().expect("no panic while locked");
        all.extend(learned.iter().filter(|server| !self.servers.contains(server)).cloned());
        let first = self.next.fetch_add(1, Ordering::Relaxed) % all.len();
        all.rotate_left(first);
        all
    }

    /// Replaces the servers that were learned before.
    pub(super) fn set_learned(&self, servers: Vec<Endpoint>) {
        *self.learned.lock().expect("no panic while locked") = servers;
    }
}
