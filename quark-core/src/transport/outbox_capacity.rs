//! Capacity of an outbox, and the order of callers waiting for it.
//!
//! Small and large requests have separate quotas, so that a large request waiting for capacity does not block
//! small ones.

use std::future::Future as _;
use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::task::Poll;

use tokio::sync::{Semaphore, SemaphorePermit};

use super::outbox::{Outbox, SizeClass};
use super::payload_parts::PART_BYTES;
use crate::types::envelope::Envelope;

/// Capacity for requests of one size class, in units of [`Cost`].
pub(crate) struct Quota {
    permits: Semaphore,
    /// A single permit that lets waiters acquire capacity one after another, in order of arrival.
    fifo: Semaphore,
    waiting: AtomicUsize,
}

impl Quota {
    pub(crate) fn new(capacity: u32) -> Self {
        Self {
            permits: Semaphore::new(capacity as usize),
            fifo: Semaphore::new(1),
            waiting: AtomicUsize::new(0),
        }
    }

    fn has_waiters(&self) -> bool {
        self.waiting.load(Ordering::Acquire) > 0
    }

    pub(crate) fn release(&self, units: u32) {
        self.permits.add_permits(units as usize);
    }

    /// Takes up to `units` without waiting and returns how many it got. For resent requests, which a full
    /// outbox accepts too.
    pub(crate) fn take_available(&self, units: u32) -> u32 {
        u32::try_from(self.permits.forget_permits(units as usize)).unwrap_or(0)
    }
}

/// Identifies an actor for ordering. On a hash collision two actors merely wait for each other.
pub(crate) fn actor_hash(envelope: &Envelope) -> u64 {
    let mut hasher = DefaultHasher::new();
    (&envelope.actor_type, &envelope.actor_id).hash(&mut hasher);
    hasher.finish()
}

/// The capacity a request needs.
#[derive(Clone, Copy)]
pub(crate) struct Cost {
    pub(crate) size: SizeClass,
    pub(crate) units: u32,
}

impl Cost {
    /// The total cost; `None` if any of the requests is large.
    pub(crate) fn sum(costs: &[Self]) -> Option<Self> {
        let all_small = costs.iter().all(|cost| cost.size == SizeClass::Small);
        let units = costs.iter().fold(0u32, |sum, cost| sum.saturating_add(cost.units));
        all_small.then_some(Self { size: SizeClass::Small, units })
    }
}

impl Outbox {
    /// The cost of a request: one unit plus one for each KiB of payload, capped at the outbox's capacity. A
    /// request that follows a large one to the same actor counts as large.
    pub(crate) fn cost_of(&self, envelope: &Envelope) -> Cost {
        let kib = u32::try_from(envelope.payload_len() / 1024).unwrap_or(u32::MAX);
        let units = kib.saturating_add(1).min(self.capacity());
        let is_large = envelope.payload.len() > PART_BYTES || self.follows_large_request(envelope);
        Cost { size: if is_large { SizeClass::Large } else { SizeClass::Small }, units }
    }

    /// Acquires capacity if it is free and no earlier request is waiting.
    pub(crate) fn try_reserve(&self, cost: Cost) -> Option<SemaphorePermit<'_>> {
        let quota = self.quota(cost.size);
        if quota.has_waiters() || self.quota(SizeClass::Small).has_waiters() {
            return None;
        }
        quota.permits.try_acquire_many(cost.units).ok()
    }

    /// Counts a request as waiting, so that later requests cannot overtake it through `try_reserve`.
    pub(crate) fn register_waiter(&self, envelope: &Envelope) -> QuotaWaiter<'_> {
        let cost = self.cost_of(envelope);
        let actor = actor_hash(envelope);
        if cost.size == SizeClass::Large {
            // From now on, small requests to this actor follow this one.
            self.lock().add_large(actor);
        }
        self.quota(cost.size).waiting.fetch_add(1, Ordering::AcqRel);
        if cost.size == SizeClass::Large {
            self.quota(SizeClass::Small).waiting.fetch_add(1, Ordering::AcqRel);
        }
        QuotaWaiter {
            outbox: self,
            cost,
            actor,
            behind_small: AtomicBool::new(cost.size == SizeClass::Large),
        }
    }
}

/// A request waiting for capacity. Dropping it leaves the queue.
pub(crate) struct QuotaWaiter<'a> {
    outbox: &'a Outbox,
    pub(crate) cost: Cost,
    actor: u64,
    /// True if this large request still counts as a waiter for small capacity.
    behind_small: AtomicBool,
}

impl<'a> QuotaWaiter<'a> {
    /// Waits for the front of the queue. No other request of this size class advances while the permit is
    /// held.
    ///
    /// Large requests pass through the queue of small ones first, so that they do not overtake small requests
    /// to the same actor.
    pub(crate) async fn until_at_front(&self) -> SemaphorePermit<'a> {
        let small_front = self.outbox.quota(SizeClass::Small).fifo.acquire().await.expect("never closed");
        if self.cost.size == SizeClass::Small {
            return small_front;
        }
        let mut large_front = std::pin::pin!(self.outbox.quota(SizeClass::Large).fifo.acquire());
        // The first poll joins the large queue before the front of the small queue is released.
        let first_poll = std::future::poll_fn(|cx| Poll::Ready(large_front.as_mut().poll(cx))).await;
        self.leave_small_waiters();
        drop(small_front);
        match first_poll {
            Poll::Ready(front) => front,
            Poll::Pending => large_front.await,
        }
        .expect("never closed")
    }

    fn leave_small_waiters(&self) {
        if self.behind_small.swap(false, Ordering::AcqRel) {
            self.outbox.quota(SizeClass::Small).waiting.fetch_sub(1, Ordering::AcqRel);
        }
    }

    pub(crate) async fn reserve(&self) -> SemaphorePermit<'a> {
        let permits = &self.outbox.quota(self.cost.size).permits;
        permits.acquire_many(self.cost.units).await.expect("never closed")
    }
}

impl Drop for QuotaWaiter<'_> {
    fn drop(&mut self) {
        self.leave_small_waiters();
        self.outbox.quota(self.cost.size).waiting.fetch_sub(1, Ordering::AcqRel);
        if self.cost.size == SizeClass::Large {
            self.outbox.lock().remove_large(self.actor);
        }
    }
}
