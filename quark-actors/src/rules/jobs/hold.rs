//! A job that is *held*, because its code does not fit what is stored. No I/O or clocks.
//!
//! 1. **It stands still.** No time makes it due, and the time for which it is held does not count towards its timeout.
//! 2. **Each start of a silo tries it once.** Otherwise it runs only for a signal, a verdict or an operator.
//! 3. **One whose code has never begun is as if it had never been claimed, and leaves its line**: it is delayed without a time. So it
//!    holds up no other job, no start leads to it, and it still expires. It joins the order again at the end. Under a claim
//!    that was lost, its code may have begun.

use std::time::SystemTime;

use super::progress::JobProgress;
use super::stored::StoredJob;
use crate::persist::rows::Rows;
use crate::rules::workflows::{Entries, Mark, StepPath};
use crate::storage::commit::RowChange;
use crate::storage::jobs::{JobChange, JobStatus};
use crate::values::forcing::forced_arguments;

impl JobProgress {
    /// Returns that of a job which has just been held.
    pub(super) fn standing_still(self) -> Self {
        let has_begun = self.history.began.is_some();
        let waits_for = "a rollback or a fix".to_owned();
        Self { wakes: None, waits_for, was_claimed: has_begun, is_delayed: !has_begun, ..self }
    }
}

impl StoredJob {
    pub(crate) fn is_held(&self) -> bool {
        self.history().is_held && !self.status().has_ended()
    }

    pub(super) fn is_held_before_its_code(&self) -> bool {
        self.is_held() && self.history().began.is_none()
    }

    /// Returns true if it is held, and nobody has asked for a run yet.
    pub(crate) fn stands_still(&self) -> bool {
        self.is_held()
            && self.status() == JobStatus::Waiting
            && self.wakes().is_none()
            && self.row().verdict.is_none()
    }

    /// Returns true if it stands still, and a run could let it go on. One that is older than its keys would be given up.
    pub(crate) fn may_be_tried(&self, now: SystemTime) -> bool {
        self.stands_still() && !self.is_paused() && !self.history().has_outlived_keys(now)
    }

    /// The same if the silo with this start has not tried it yet.
    pub(crate) fn awaits_try_by(&self, silo: u64, now: SystemTime) -> bool {
        self.may_be_tried(now) && self.history().is_held_by_others(silo)
    }

    /// Returns the rows that let it stand still with the news that it has. Its next run reads them.
    pub(crate) fn with_news_passed_over(&self) -> Rows {
        self.replaced(&JobProgress { news_read: self.row().news, ..self.progress().clone() })
    }

    /// Returns the rows of an operator's retry. With force, the job may leave out the stored steps that it does not come to, and drop
    /// the members of stored values that it does not know.
    pub(super) fn released_from_hold(&self, entries: &Entries, is_forced: bool, now: SystemTime) -> Rows {
        // A run that has just begun to try again keeps its claim.
        let mut rows = if self.history().claim.is_some() { self.rows(Vec::new()) } else { self.hurried(now) };
        if is_forced {
            let arguments = forced_arguments(self.body());
            rows.extend(arguments.map(|forced| RowChange::job(self.id(), JobChange::Replace(forced))));
            if self.history().has_steps {
                rows.push(self.journal().added(&entries.marked(&StepPath::default(), Mark::Skipped)));
            }
        }
        rows
    }
}
