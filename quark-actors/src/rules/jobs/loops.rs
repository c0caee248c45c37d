//! A *loop*: a task with an id, its successor, the successor of that, and so on. No I/O or clocks.
//!
//! 1. **Each job names the first one of its loop**, which it learns from its predecessor when it joins the line.
//! 2. **A caller who cancels one of them cancels all that are open**, also if that one has ended. Only a job is spared for which another
//!    caller has asked, until it begins.
//! 3. **The key of a signal counts once for all of them.**

use quark_core::Text;

use super::stored::StoredJob;
use crate::rules::workflows::Signal;
use crate::storage::queues::MessageId;

impl StoredJob {
    pub(crate) fn first_of_loop(&self) -> MessageId {
        self.progress().first_of_loop.parse().unwrap_or_else(|_| self.id().message())
    }

    fn may_loop(&self) -> bool {
        self.row().start.is_task && self.may_meet_arrivals()
    }

    /// Returns true if its cancellation has to look for other jobs of its loop. A first job that is open cancels its successors itself.
    pub(crate) fn may_leave_loop_open(&self) -> bool {
        self.may_loop() && (self.status().has_ended() || !self.progress().first_of_loop.is_empty())
    }

    /// Returns true for an open job that is to be cancelled together with this other one.
    pub(crate) fn ends_with_loop_of(&self, cancelled: &Self) -> bool {
        self.first_of_loop() == cancelled.first_of_loop()
            && self.row().verdict.is_none()
            && (self.is_successor() || self.row().state.was_claimed)
    }

    /// Returns the names of the stored keys that keep the repetition of a signal from other jobs.
    pub(crate) fn keys_of_signal(&self, signal: &Signal) -> Vec<Text> {
        let of_loop = signal.key_of_loop(self.first_of_loop()).filter(|_| self.may_loop());
        signal.key_of_line().into_iter().chain(of_loop).collect()
    }
}
