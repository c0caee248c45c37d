//! Stopping the engine: gracefully ([`Engine::drain`], [`Engine::stop`]) or at once ([`Engine::abort`]).

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use tokio::time::Instant;

use super::Engine;
use crate::transport::link::Link;

impl Engine {
    /// Asks peers to send no new requests, then waits until received requests are answered and pending calls have
    /// ended, but not beyond `deadline`.
    pub(crate) async fn drain(&self, deadline: Instant) {
        self.leaving.store(true, Ordering::Release);
        self.set_serving(false);
        let mut poll = tokio::time::interval(Duration::from_millis(5));
        while Instant::now() < deadline {
            let links = self.open_links();
            // Repeated on each iteration, because requests forwarded to new owners may open new links.
            links.iter().for_each(Link::request_quiesce);
            let is_drained = links.iter().all(|link| link.is_peer_quiesced() && link.is_idle());
            if is_drained && self.calls.len() == 0 {
                return;
            }
            poll.tick().await;
        }
    }

    fn open_links(&self) -> Vec<Arc<Link>> {
        self.links.lock().expect("no panic while locked").clone()
    }

    /// Closes everything. Pending calls fail with `CONNECTION_LOST` if their request was sent, otherwise with
    /// `NOT_RUNNING`.
    pub(crate) async fn stop(&self) {
        if self.stopped.swap(true, Ordering::AcqRel) {
            return;
        }
        for link in self.open_links() {
            link.finish();
        }
        // Gives the last answers time to be written, for at most 500 ms, since a peer may not read them.
        let flushed = async {
            while self.open_links().iter().any(|link| !link.is_idle()) {
                tokio::time::sleep(Duration::from_millis(1)).await;
            }
            self.carrier.close().await;
        };
        let _ = tokio::time::timeout(Duration::from_millis(500), flushed).await;
        self.abort();
    }

    /// Closes everything without waiting.
    pub(crate) fn abort(&self) {
        self.stopped.store(true, Ordering::Release);
        let tasks = std::mem::take(&mut *self.tasks.lock().expect("no panic while locked"));
        drop(tasks);
        self.carrier.abort();
        for link in self.open_links() {
            self.close_link(&link, None);
        }
        let peers = std::mem::take(&mut *self.peers.write().expect("no panic while locked"));
        // Sorted, so that simulated runs are reproducible.
        let mut peers: Vec<_> = peers.into_values().collect();
        peers.sort_by(|a, b| a.id.cmp(&b.id));
        for peer in peers {
            peer.retire();
            peer.outbox.drain();
        }
        self.calls.fail_all();
        drop(self.running.lock().expect("no panic while locked").take());
    }
}
