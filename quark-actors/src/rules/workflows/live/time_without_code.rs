//! The time in which a run works, but none of the program's code does, because its steps wait for the store or for a slot.

use std::time::Duration;

use tokio::time::Instant;

use super::Journal;

#[derive(Default)]
pub(super) struct TimeWithoutCode {
    since: Option<Instant>,
    total: Duration,
}

impl TimeWithoutCode {
    pub(super) fn set_passing(&mut self, is_passing: bool) {
        if is_passing {
            self.since.get_or_insert_with(Instant::now);
        } else if let Some(since) = self.since.take() {
            self.total += since.elapsed();
        }
    }
}

/// Exists while the host of a step waits to hear what to do next.
pub(crate) struct HostWaits<'a> {
    journal: &'a Journal,
    step: u64,
}

impl Drop for HostWaits<'_> {
    fn drop(&mut self) {
        self.journal.change(|inner| inner.open.set_host_waits(self.step, false));
    }
}

impl Journal {
    pub(crate) fn host_waits(&self, step: u64) -> HostWaits<'_> {
        self.change(|inner| inner.open.set_host_waits(step, true));
        HostWaits { journal: self, step }
    }

    /// Waits until the program's code runs again, or the run rests. Returns the time without either since the last call.
    pub(crate) async fn take_time_without_code(&self) -> Duration {
        self.until(&self.changed, |inner| inner.time_without_code.since.is_none()).await;
        std::mem::take(&mut self.lock().time_without_code.total)
    }
}
