//! The limits for the requests and payload bytes that a handler holds, and a counting semaphore.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};

use crate::requests::answers_in_parts;

/// The unanswered requests of one handler: payload bytes in the lower [`BYTE_COUNT_BITS`] bits, the number of requests
/// in the upper bits. A single atomic, because every request changes both.
#[derive(Default)]
pub(crate) struct HandlerLoad(AtomicU64);

/// Enough for 512 GiB.
const BYTE_COUNT_BITS: u32 = 39;

/// One request's share of a handler's load.
#[derive(Clone, Copy, Default)]
pub(crate) struct LoadShare(u64);

impl HandlerLoad {
    /// Returns the number of requests.
    pub(crate) fn requests(&self) -> usize {
        (self.0.load(Ordering::Acquire) >> BYTE_COUNT_BITS) as usize
    }

    /// Reserves room for a request with `bytes` of payload. A payload above the limit counts as exactly the limit, so
    /// it is admitted if the handler holds no other payload.
    ///
    /// # Errors
    /// The limit that is exceeded.
    pub(crate) fn add(&self, bytes: usize, capacity: HandlerCapacity) -> Result<LoadShare, Overload> {
        let max_bytes = (capacity.bytes as u64).min((1 << BYTE_COUNT_BITS) - 1);
        let bytes = (bytes as u64).min(max_bytes);
        let share = 1 << BYTE_COUNT_BITS | bytes;
        let with_this = |now: u64| {
            if now >> BYTE_COUNT_BITS >= capacity.requests as u64 {
                Err(Overload::Requests)
            } else if now % (1 << BYTE_COUNT_BITS) > max_bytes - bytes {
                Err(Overload::Bytes)
            } else {
                Ok(now + share)
            }
        };
        let mut now = self.0.load(Ordering::Acquire);
        loop {
            match self.0.compare_exchange_weak(now, with_this(now)?, Ordering::AcqRel, Ordering::Acquire) {
                Ok(_) => return Ok(LoadShare(share)),
                Err(changed) => now = changed,
            }
        }
    }

    /// Releases the share of a request that has ended.
    pub(crate) fn remove(&self, share: LoadShare) {
        self.0.fetch_sub(share.0, Ordering::AcqRel);
    }
}

/// The maximum load of one handler, counting queued and running requests.
#[derive(Clone, Copy)]
pub(crate) struct HandlerCapacity {
    pub(crate) requests: usize,
    /// Payload bytes.
    pub(crate) bytes: usize,
}

impl HandlerCapacity {
    /// Returns the limits for an actor type. Polls for parts are cheap and long-lived, so they are exempt.
    #[inline]
    pub(crate) fn for_type(self, actor_type: &str) -> Self {
        match actor_type {
            answers_in_parts::TYPE => Self { requests: usize::MAX, bytes: usize::MAX },
            _ => self,
        }
    }
}

/// The limit that a request would exceed.
pub(crate) enum Overload {
    Requests,
    Bytes,
}

/// Number of permits in use.
pub(crate) type PermitCounter = Arc<AtomicUsize>;

/// Some permits, released on drop.
pub(crate) struct Permit {
    in_use: PermitCounter,
    amount: usize,
}

impl Permit {
    /// Takes `amount` of `capacity` permits without waiting; `None` if they are not free. `amount` is capped at
    /// `capacity`.
    pub(crate) fn take(in_use: &PermitCounter, amount: usize, capacity: usize) -> Option<Self> {
        let amount = amount.min(capacity);
        if in_use.fetch_add(amount, Ordering::AcqRel) > capacity - amount {
            in_use.fetch_sub(amount, Ordering::AcqRel);
            return None;
        }
        Some(Self { in_use: in_use.clone(), amount })
    }
}

impl Drop for Permit {
    fn drop(&mut self) {
        self.in_use.fetch_sub(self.amount, Ordering::AcqRel);
    }
}
