//! Decides when one worker of a pool handles the whole queue. No clock, locks or I/O.
//!
//! Waking a thread costs more than a short callback. So a worker whose callbacks were short takes the lead, and the
//! other workers stay asleep. It loses the lead if a callback blocks.

/// Callbacks count as short if this many fit into the time limit of a batch.
pub(super) const SHORT_PER_BATCH: u32 = 4;

/// Number of batches that run without a lead worker after a callback has blocked, because a blocked lead worker stalls
/// the whole queue until the watchdog notices.
const SUSPENDED_BATCHES: u64 = 256;

#[derive(Default)]
pub(super) struct Lead {
    /// The number of the batch that the lead worker runs.
    batch: Option<u64>,
    last_batch: u64,
    /// The first batch that may have a lead worker again.
    suspended_until: u64,
    /// The value of `batch` at the watchdog's last check.
    checked: Option<u64>,
    /// The callbacks of the last batch were short.
    are_callbacks_short: bool,
}

impl Lead {
    pub(super) fn is_taken(&self) -> bool {
        self.batch.is_some()
    }

    /// A worker begins a batch. Returns the batch's number if the worker takes the lead.
    pub(super) fn begin_batch(&mut self) -> Option<u64> {
        self.last_batch += 1;
        let may_lead = self.are_callbacks_short && self.last_batch >= self.suspended_until;
        self.batch = may_lead.then_some(self.last_batch);
        self.batch
    }

    /// A worker has ended a batch. `number` is the result of [`begin_batch`](Self::begin_batch).
    pub(super) fn end_batch(&mut self, number: Option<u64>, were_callbacks_short: Option<bool>) {
        self.are_callbacks_short = were_callbacks_short.unwrap_or(self.are_callbacks_short);
        if self.batch == number {
            self.batch = None;
        }
    }

    /// Revokes the lead if its batch was already running at the last check.
    pub(super) fn check(&mut self) {
        if std::mem::replace(&mut self.checked, self.batch) == self.batch && self.is_taken() {
            self.revoke();
        }
    }

    /// Lets all workers take items for the next [`SUSPENDED_BATCHES`] batches.
    pub(super) fn revoke(&mut self) {
        (self.batch, self.suspended_until) = (None, self.last_batch + SUSPENDED_BATCHES);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_worker_leads_after_short_callbacks_until_its_batch_outlasts_two_checks() {
        let mut lead = Lead::default();
        assert_eq!(lead.begin_batch(), None);
        lead.end_batch(None, Some(true));
        let first = lead.begin_batch();
        lead.check();
        lead.end_batch(first, Some(true));
        lead.begin_batch();
        lead.check();
        assert!(lead.is_taken(), "it has begun another batch");
        lead.check();
        assert!(!lead.is_taken());
        lead.end_batch(None, Some(true));
        assert_eq!(lead.begin_batch(), None, "the next callbacks may block too");
        assert!((0..SUSPENDED_BATCHES).any(|_| lead.begin_batch().is_some()));
    }
}
