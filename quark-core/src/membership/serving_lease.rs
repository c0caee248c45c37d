//! The lease under which a silo serves. It expires by itself if the process was suspended: peers may have evicted the
//! silo meanwhile, so it must check before it serves again.
//!
//! The provider then grants the lease again, or revokes it because the silo is isolated or evicted. A check that finds out
//! neither counts as a revocation. Reading the lease never blocks.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use tokio::sync::{Notify, watch};
use tokio::time::Instant;

use crate::types::beat::Beat;

/// Shorter than the time needed to evict a suspended silo: two probes of two seconds each.
const LEASE_DURATION: Duration = Duration::from_secs(3);
const RENEWAL_INTERVAL: Duration = Duration::from_millis(500);
/// The longest check of the membership: 10 s. It is counted in renewals, so that another suspension is no part of it.
const LONGEST_CHECK: u32 = 20;
/// The value of `expires_at` from a revocation to the next grant.
const REVOKED: u64 = 0;
/// The value of `expires_at` before the first grant or renewal. Clients, and providers that never evict silos, keep
/// this value forever.
const UNLIMITED: u64 = u64::MAX;

pub(crate) struct Lease {
    epoch: Instant,
    /// Microseconds since `epoch`.
    expires_at: AtomicU64,
    expired: Notify,
    state: watch::Sender<LeaseState>,
}

/// The state that watchers receive.
#[derive(Clone, Copy)]
pub(crate) struct LeaseState {
    is_valid: bool,
    /// Number of times the lease was lost.
    losses: u64,
}

impl LeaseState {
    pub(crate) fn losses(self) -> u64 {
        self.losses
    }
}

impl Default for Lease {
    /// Valid without limit until it is granted or renewed for the first time.
    fn default() -> Self {
        Self {
            epoch: Instant::now(),
            expires_at: AtomicU64::new(UNLIMITED),
            expired: Notify::new(),
            state: watch::Sender::new(LeaseState { is_valid: true, losses: 0 }),
        }
    }
}

impl Lease {
    /// Returns true if the silo may serve now.
    pub(crate) fn is_valid(&self) -> bool {
        let expires_at = self.expires_at.load(Ordering::Acquire);
        expires_at == UNLIMITED || self.now() < expires_at
    }

    pub(crate) fn is_revoked(&self) -> bool {
        self.expires_at.load(Ordering::Acquire) == REVOKED
    }

    /// Makes the lease valid for its full duration.
    pub(super) fn grant(&self) {
        if !self.is_valid() {
            self.record_loss();
        }
        self.expires_at.store(self.now() + micros(LEASE_DURATION), Ordering::Release);
        self.state.send_if_modified(|state| !std::mem::replace(&mut state.is_valid, true));
    }

    pub(super) fn revoke(&self) {
        self.expires_at.store(REVOKED, Ordering::Release);
        self.record_loss();
    }

    /// Counts a loss and wakes watchers. Has no effect if the loss has been counted already.
    fn record_loss(&self) {
        self.state.send_if_modified(|state| {
            let held = std::mem::replace(&mut state.is_valid, false);
            state.losses += u64::from(held);
            held
        });
    }

    /// Returns a receiver that is notified of each loss and each new grant. A lease that expired during a suspension is
    /// noticed when the process resumes.
    pub(super) fn watch(&self) -> watch::Receiver<LeaseState> {
        self.state.subscribe()
    }

    pub(super) fn losses(&self) -> u64 {
        self.state.borrow().losses
    }

    /// Waits until the lease is lost. While it stays lost, repeated calls return at intervals, so that the provider
    /// checks the silo's membership again.
    pub(super) async fn expired(&self) {
        self.expired.notified().await;
    }

    /// Renews the lease as long as the process is not suspended.
    pub(super) async fn renew_periodically(self: Arc<Self>) {
        let mut missed = 0;
        loop {
            tokio::time::sleep_until(self.beat().next(RENEWAL_INTERVAL)).await;
            let (expires_at, now) = (self.expires_at.load(Ordering::Acquire), self.now());
            // Must not overwrite a concurrent revocation or grant.
            let replace = |new| {
                self.expires_at.compare_exchange(expires_at, new, Ordering::AcqRel, Ordering::Acquire).is_ok()
            };
            if now < expires_at && replace(now + micros(LEASE_DURATION)) {
                missed = 0;
                continue;
            }
            if missed < LONGEST_CHECK {
                missed += 1;
            } else {
                replace(REVOKED);
            }
            self.record_loss();
            self.expired.notify_one();
        }
    }

    /// The beat of the renewals, which the silo's other periodic work follows.
    pub(super) fn beat(&self) -> Beat {
        Beat::since(self.epoch)
    }

    fn now(&self) -> u64 {
        micros(self.epoch.elapsed())
    }
}

fn micros(duration: Duration) -> u64 {
    u64::try_from(duration.as_micros()).unwrap_or(UNLIMITED - 1)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_renewed_lease_stays_valid_and_an_expired_one_must_be_granted_again() {
        let lease = Arc::new(Lease::default());
        assert!(lease.is_valid(), "not granted yet, so valid without limit");
        lease.grant();
        let renewal = tokio::spawn(lease.clone().renew_periodically());
        tokio::time::sleep(Duration::from_secs(60)).await;
        assert!(lease.is_valid());
        renewal.abort();
        tokio::time::sleep(LEASE_DURATION).await;
        assert!(!lease.is_valid());
        tokio::spawn(lease.clone().renew_periodically());
        lease.expired().await;
        assert!(!lease.is_valid(), "not granted again yet");
        lease.grant();
        tokio::time::sleep(Duration::from_secs(60)).await;
        assert!(lease.is_valid());
    }

    #[tokio::test(start_paused = true)]
    async fn each_loss_is_counted_once_and_watchers_see_losses_and_grants() {
        let lease = Arc::new(Lease::default());
        lease.grant();
        let mut watcher = lease.watch();
        lease.revoke();
        lease.revoke();
        assert_eq!((lease.losses(), watcher.has_changed().unwrap()), (1, true));
        watcher.mark_unchanged();
        lease.grant();
        assert!(watcher.has_changed().unwrap());
        // Expires and is granted again before the renewal task notices.
        watcher.mark_unchanged();
        tokio::time::sleep(LEASE_DURATION).await;
        lease.grant();
        assert_eq!((lease.losses(), watcher.has_changed().unwrap()), (2, true));
        // The renewal task notices first.
        tokio::time::sleep(LEASE_DURATION).await;
        tokio::spawn(lease.clone().renew_periodically());
        lease.expired().await;
        assert_eq!(lease.losses(), 3, "the loss is reported before the next grant");
        lease.grant();
        assert_eq!(lease.losses(), 3);
    }

    #[tokio::test(start_paused = true)]
    async fn an_expired_lease_is_revoked_if_its_check_finds_out_nothing() {
        let lease = Arc::new(Lease::default());
        lease.grant();
        tokio::time::sleep(Duration::from_secs(60)).await;
        tokio::spawn(lease.clone().renew_periodically());
        tokio::time::sleep(Duration::from_secs(9)).await;
        assert!(!lease.is_valid() && !lease.is_revoked());
        tokio::time::sleep(Duration::from_secs(2)).await;
        assert!(lease.is_revoked());
        assert_eq!(lease.losses(), 1);
    }

    #[tokio::test(start_paused = true)]
    async fn a_revoked_lease_is_not_renewed() {
        let lease = Arc::new(Lease::default());
        lease.grant();
        tokio::spawn(lease.clone().renew_periodically());
        lease.revoke();
        assert!(!lease.is_valid());
        tokio::time::sleep(Duration::from_secs(60)).await;
        assert!(!lease.is_valid());
    }
}
