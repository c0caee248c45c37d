//! How the steps of a run wait for their [`Order`].

use std::time::SystemTime;

use super::{Inner, Journal};
use crate::rules::workflows::finish::Finish;
use crate::rules::workflows::order::Order;
use crate::rules::workflows::path::StepPath;
use crate::storage::to_millis;

impl Journal {
    /// Waits until the run has come to the precedents of a step that has just begun.
    pub(crate) async fn keep_order_of_waits(
        &self,
        step: u64,
        is_sleep: bool,
        is_in_branch: bool,
        may_have_branches: bool,
    ) {
        let precedents = {
            let Inner { order, open, entries, .. } = &*self.lock();
            open.position(step).map(|(_, path)| order.precedents_of(path, is_sleep, is_in_branch, entries))
        };
        for precedent in precedents.unwrap_or_default() {
            let is_overruled = |inner: &Inner| inner.order.overrules(step, &precedent, &inner.entries);
            let is_early =
                |inner: &mut Inner| inner.order.put_off(step, &precedent, may_have_branches, &inner.open);
            if is_overruled(&self.lock()) {
                continue;
            }
            while is_early(&mut self.lock()) {
                self.step_put_off.notify_one();
                tokio::select! {
                    biased;
                    () = self.leaving() => return,
                    () = self.new_entry(step) => {}
                }
            }
        }
    }

    /// See [`Order::give_up`].
    pub(crate) fn give_up_order(&self) -> Option<StepPath> {
        let Inner { order, open, .. } = &mut *self.lock();
        order.give_up(open)
    }

    /// Has a step end in the order of the finishes of its level.
    pub(crate) fn enter_race(&self, step: u64) {
        let Inner { order, open, entries, .. } = &mut *self.lock();
        order.add_parallel(step, open, entries);
    }

    pub(crate) fn finish_of(&self, path: &StepPath) -> Option<i64> {
        Order::stored_finish(path, &self.lock().entries).map(Finish::time)
    }

    pub(crate) async fn step_put_off(&self) {
        self.step_put_off.notified().await;
    }

    /// While the order holds up a step, returns a number that grows with the replay, but not with new steps.
    pub(crate) fn held_up_at(&self) -> Option<usize> {
        let inner = self.lock();
        Some(inner.order.held_up_at(&inner.open)? + inner.way.passed())
    }

    pub(crate) fn follower_in_race(&self, step: u64) -> Option<u64> {
        self.lock().order.follower_of(step)
    }

    /// A job with a verdict gets its errors in an order of their own.
    pub(crate) fn is_first_in_race(&self, step: u64, now: SystemTime) -> bool {
        let inner = self.lock();
        inner.verdict.is_given() || inner.order.is_first(step, to_millis(now) * 1_000)
    }
}
