//! Forms batches without a delay: what arrives while the senders are busy waits, and goes together. No I/O, clocks or locks.
//!
//! A batch costs the store as much as several of its parts. So it goes beside another only if it is as large as the last one, or
//! if that other is overdue.

use std::collections::VecDeque;

use tokio::sync::oneshot;

/// The maximum number of questions in a batch.
pub(super) const MAX_BATCH: usize = 256;
/// A batch ends early after this many bytes.
pub(super) const MAX_BATCH_BYTES: usize = 4 << 20;

/// Questions that wait for a sender, each with the way of its answer.
pub(super) struct Batches<Q, A> {
    waiting: VecDeque<(Q, oneshot::Sender<A>)>,
    /// The number of tasks that send batches.
    senders: usize,
    /// Those of them whose batch is overdue.
    overdue: usize,
    last_size: usize,
}

impl<Q, A> Default for Batches<Q, A> {
    fn default() -> Self {
        Self { waiting: VecDeque::new(), senders: 0, overdue: 0, last_size: 0 }
    }
}

impl<Q, A> Batches<Q, A> {
    /// Adds a question. Also returns true if a sender must be started. At most `at_once` run.
    pub(super) fn add(&mut self, question: Q, at_once: usize) -> (oneshot::Receiver<A>, bool) {
        let (answer, answered) = oneshot::channel();
        self.waiting.push_back((question, answer));
        (answered, self.add_sender(at_once))
    }

    /// Records that a sender's batch has become overdue, or has ended after that. Returns true if a sender must be started.
    pub(super) fn set_overdue(&mut self, is_overdue: bool, at_once: usize) -> bool {
        self.overdue = if is_overdue { self.overdue + 1 } else { self.overdue - 1 };
        is_overdue && !self.waiting.is_empty() && self.add_sender(at_once)
    }

    fn add_sender(&mut self, at_once: usize) -> bool {
        let is_needed = self.senders < at_once && (self.senders == self.overdue || self.has_enough());
        self.senders += usize::from(is_needed);
        is_needed
    }

    /// Takes the questions whose askers still wait. If there are none, or they are left to another sender, this one must end.
    pub(super) fn take(&mut self, size: impl Fn(&Q) -> usize) -> Option<(Vec<Q>, Vec<oneshot::Sender<A>>)> {
        let (mut batch, mut answers, mut bytes) = (Vec::new(), Vec::new(), 0);
        let may_go = self.senders == self.overdue + 1 || self.has_enough();
        while may_go
            && batch.len() < MAX_BATCH
            && bytes < MAX_BATCH_BYTES
            && let Some((question, answer)) = self.waiting.pop_front()
        {
            if !answer.is_closed() {
                bytes += size(&question);
                batch.push(question);
                answers.push(answer);
            }
        }
        if batch.is_empty() {
            self.senders -= 1;
            return None;
        }
        self.last_size = batch.len();
        Some((batch, answers))
    }

    fn has_enough(&self) -> bool {
        self.waiting.len() >= self.last_size
    }

    pub(super) fn is_idle(&self) -> bool {
        self.senders == 0
    }
}

#[cfg(test)]
#[path = "../../tests/unit/storage/batches.rs"]
mod tests;
