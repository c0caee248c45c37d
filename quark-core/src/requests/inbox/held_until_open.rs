//! Requests that arrive while the silo starts: the inbox holds them, in order, until it is opened.

use std::sync::MutexGuard;
use std::sync::atomic::Ordering;

use tokio::time::Instant;

use super::Inbox;
use crate::requests::request::Request;
use crate::types::error::not_running;

impl Inbox {
    /// Starts passing requests to handlers. Other silos may find this one before its program has received the silo
    /// object that handlers need; requests received until then are queued.
    pub(crate) fn open(&self) {
        loop {
            let mut early = self.lock_early();
            let waiting = early.as_mut().map(std::mem::take).unwrap_or_default();
            if waiting.is_empty() {
                *early = None;
                self.is_open.store(true, Ordering::Release);
                return;
            }
            // The handlers are called without the lock, because they may call their own silo.
            drop(early);
            for mut request in waiting {
                if !request.dequeue(Instant::now()) {
                    continue;
                }
                match self.handlers.load().as_ref().and_then(|handlers| handlers.of(request.actor_type())) {
                    Some(entry) => entry.handler.handle(request),
                    None => request.refuse(not_running()),
                }
            }
        }
    }

    pub(super) fn lock_early(&self) -> MutexGuard<'_, Option<Vec<Request>>> {
        self.early.lock().expect("no panic while locked")
    }
}
