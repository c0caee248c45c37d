//! Reminders, messages and jobs that may be what kills their silo.
//!
//! A crash takes all running reminders with it. So a reminder that was running in two crashes runs alone among such suspects, and
//! only then do further crashes count against it. A task whose next crash would be its last takes all slots of its worker, so that no other
//! task can cause that one.

use std::sync::Arc;
use std::time::Duration;

use quark_core::{Caller, Error, ErrorKind, Result, host};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use crate::rules::runs::{History, MAX_CRASHES};
use crate::values::task_slots::TaskSlots;

/// Work that is overdue by more than this may have been running in a silo that then died.
pub(crate) const LATE: Duration = Duration::from_secs(2);
/// The number of crashes from which a reminder is a suspect.
const SUSPECT_FROM: u32 = 2;
/// Each further crash lets the other suspects go first for this long.
const HEAD_START: Duration = Duration::from_millis(200);
/// How long a suspect holds the turn of its actor while it waits.
const PATIENCE: Duration = Duration::from_secs(5);
/// The minutes for which a job keeps other suspects from running, by its further crashes. A job that outlasts them shares the next crash
/// of a neighbour, so the run whose crash would be its last gets the most. They are limited because a job may never end.
const PROBATION: [u32; (MAX_CRASHES - SUSPECT_FROM) as usize] = [1, 15, 24 * 60];
const MINUTE: Duration = Duration::from_secs(60);
/// How long a task waits for the other slots. Those that outlast this become suspects too if it crashes beside them.
const PATIENCE_FOR_SLOTS: Duration = Duration::from_secs(15 * 60);

/// What a suspect keeps from others while it runs.
pub(crate) struct Permit {
    _of_suspect: OwnedSemaphorePermit,
    other_slots: Option<OwnedSemaphorePermit>,
}

impl Permit {
    /// Returns true if the next crash of a silo would give the work up. A process of the pool has nothing beside it anyway.
    pub(crate) fn needs_all_slots(history: &History) -> bool {
        history.crashes == MAX_CRASHES - 1 && history.crashed_silos().next().is_some()
    }

    /// Takes the slots beside the suspect's own as they become free. Returns false if that takes long, or the worker stops.
    pub(crate) async fn take_other_slots(&mut self, slots: &TaskSlots) -> bool {
        let others = u32::try_from(slots.count() - 1).unwrap_or(u32::MAX);
        let stop = async {
            while !slots.is_closed() {
                tokio::time::sleep(HEAD_START).await;
            }
        };
        self.other_slots = tokio::select! {
            biased;
            taken = slots.semaphore().acquire_many_owned(others) => taken.ok(),
            _ = tokio::time::timeout(PATIENCE_FOR_SLOTS, stop) => None,
        };
        self.other_slots.is_some()
    }
}

impl From<OwnedSemaphorePermit> for Permit {
    fn from(permit: OwnedSemaphorePermit) -> Self {
        Self { _of_suspect: permit, other_slots: None }
    }
}

/// The right of one suspect of a silo to run.
pub(crate) struct Suspects(Arc<Semaphore>);

impl Default for Suspects {
    fn default() -> Self {
        Self(Arc::new(Semaphore::new(1)))
    }
}

impl Suspects {
    /// Waits until work with this number of crashes may run. A suspect gets a permit, to keep until its turn has ended.
    /// A job lets all other suspects go first: it may outlast its permit, and their crashes would then count against it.
    ///
    /// # Errors
    /// `OVERLOADED` if other suspects take long.
    pub(crate) async fn admit(&self, crashes: u32, is_job: bool) -> Result<Option<OwnedSemaphorePermit>> {
        let Some(further) = crashes.checked_sub(SUSPECT_FROM) else { return Ok(None) };
        let further = if is_job { further + MAX_CRASHES } else { further };
        tokio::time::sleep(HEAD_START * further.min(10)).await;
        let permit = tokio::time::timeout(PATIENCE, self.0.clone().acquire_owned()).await;
        let busy = |_| Error::new(ErrorKind::Overloaded, "it waits for others that were running in crashes");
        permit.map(Result::ok).map_err(busy)
    }

    /// Returns true if work with this number of crashes would have to wait for another suspect.
    pub(crate) fn hold_up(caller: &Caller, crashes: u32) -> bool {
        crashes >= SUSPECT_FROM && host::silo_data::<Self>(caller).0.available_permits() == 0
    }

    /// Waits until no suspect runs. Returns false if that takes long. It takes no permit, which would hold up the others that wait.
    pub(crate) async fn outwait(caller: &Caller) -> bool {
        let ended = async {
            while Self::hold_up(caller, SUSPECT_FROM) {
                tokio::time::sleep(HEAD_START).await;
            }
        };
        tokio::time::timeout(PATIENCE, ended).await.is_ok()
    }
}

/// Waits until a running job must let other suspects in. Its `crashes` start over when it makes progress.
pub(crate) async fn probation(crashes: impl Fn() -> u32) {
    let mut minutes = 0;
    while PROBATION.get(crashes().saturating_sub(SUSPECT_FROM) as usize).is_some_and(|most| minutes < *most) {
        tokio::time::sleep(MINUTE).await;
        minutes += 1;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn the_last_probation_ends_after_a_day_or_with_progress() {
        for (progress, end) in [(Duration::MAX, 24 * 60 * MINUTE), (3 * MINUTE, 3 * MINUTE)] {
            let began = tokio::time::Instant::now();
            probation(|| if began.elapsed() < progress { MAX_CRASHES - 1 } else { 0 }).await;
            assert_eq!(began.elapsed(), end);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_suspect_job_waits_for_a_message_that_was_in_more_crashes() {
        let suspects = Suspects::default();
        let (job, message) =
            tokio::join!(suspects.admit(SUSPECT_FROM, true), suspects.admit(MAX_CRASHES - 1, false));
        assert!(message.is_ok_and(|permit| permit.is_some()));
        assert!(job.is_err_and(|error| error.kind() == ErrorKind::Overloaded));
        assert!(suspects.admit(SUSPECT_FROM - 1, true).await.is_ok_and(|permit| permit.is_none()));
    }
}
