//! The requests for a silo's own actors that arrive while it checks its membership.
//!
//! A process that has stood still, if only because its machine was busy, does not know whether it was evicted meanwhile. It
//! usually was not, and finds that out within a round trip. So requests wait for the answer, in order, instead of failing.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, MutexGuard};

use tokio::sync::{Notify, oneshot};

use crate::requests::credit::Credit;
use crate::requests::handler_limits::{HandlerCapacity, HandlerLoad};
use crate::requests::request::Request;
use crate::types::error::Result;

/// Tells the sender of a one-way request to its own silo whether that was accepted. It has no other way to learn of a refusal.
pub(super) type Acceptance = oneshot::Sender<Result<()>>;

/// A queue with the capacity of one handler.
pub(super) struct HeldRequests {
    capacity: HandlerCapacity,
    /// True from the first request until the last has been passed on. Later ones are held too, so that none overtakes another.
    is_holding: AtomicBool,
    /// `None` after the silo has stopped.
    queue: Mutex<Option<Queue>>,
    changed: Notify,
}

#[derive(Default)]
struct Queue {
    requests: Vec<(Request, Option<Acceptance>)>,
    load: HandlerLoad,
}

impl HeldRequests {
    pub(super) fn new(capacity: HandlerCapacity) -> Self {
        Self {
            capacity,
            is_holding: AtomicBool::new(false),
            queue: Mutex::new(Some(Queue::default())),
            changed: Notify::new(),
        }
    }

    fn lock(&self) -> MutexGuard<'_, Option<Queue>> {
        self.queue.lock().expect("no panic while locked")
    }

    pub(super) fn is_holding(&self) -> bool {
        self.is_holding.load(Ordering::Acquire)
    }

    /// Adds a request to the queue.
    ///
    /// # Errors
    /// The request, if the queue is closed, or if it is full and the request has no credit.
    pub(super) fn hold(&self, mut request: Request, acceptance: Option<Acceptance>) -> Result<(), Request> {
        let mut queue = self.lock();
        let Some(queue) = &mut *queue else { return Err(request) };
        if queue.load.add(request.payload().len(), self.capacity).is_err()
            && !Credit::is_needed_by(request.envelope())
        {
            return Err(request);
        }
        // If it is dropped, somebody must learn that it was not delivered.
        if acceptance.is_none() {
            request.set_queued();
        }
        queue.requests.push((request, acceptance));
        self.is_holding.store(true, Ordering::Release);
        self.changed.notify_waiters();
        Ok(())
    }

    /// Takes the oldest requests. Holding ends only with a call that finds none, when the earlier ones have been passed on.
    pub(super) fn take(&self) -> Vec<(Request, Option<Acceptance>)> {
        let mut queue = self.lock();
        let requests = queue.as_mut().map(std::mem::take).unwrap_or_default().requests;
        if requests.is_empty() {
            self.is_holding.store(false, Ordering::Release);
            self.changed.notify_waiters();
        }
        requests
    }

    /// Waits until [`is_holding`](Self::is_holding) has this value.
    pub(super) async fn until_holding_is(&self, wanted: bool) {
        loop {
            let changed = self.changed.notified();
            if self.is_holding() == wanted {
                return;
            }
            changed.await;
        }
    }

    /// Ends the held requests with `NOT_RUNNING`, and takes no more.
    pub(super) fn close(&self) {
        let queue = self.lock().take();
        // Without the lock, because their callers may call again at once.
        drop(queue);
        self.take();
    }
}
