//! The signals that the open waits of a run have found, and have not stored yet.

use super::{Inner, Journal};
use crate::rules::workflows::entries::Entry;
use crate::rules::workflows::open_steps::{Activity, OpenSteps, Wait};
use crate::rules::workflows::path::StepPath;
use crate::rules::workflows::signals::{Signal, name_in};
use crate::rules::workflows::way::CATCHING_UP;

#[derive(Default)]
pub(super) struct SignalClaims {
    /// The ids of the signals that open steps are about to take.
    offered: Vec<(u64, String)>,
    /// The open waits that have found their signals, with the places of those in their order.
    found: Vec<(u64, usize)>,
    /// The ids of the signals that do not fit open waits.
    unfit: Vec<(u64, String)>,
}

impl SignalClaims {
    /// Leaves the signal of a wait that has ended to the others. Returns true if it had found one.
    pub(super) fn end(&mut self, step: u64, open: &mut OpenSteps) -> bool {
        self.unfit.retain(|(other, _)| *other != step);
        self.release(step, open)
    }

    fn unfit_for(&self, step: u64) -> Vec<String> {
        self.unfit.iter().filter(|(other, _)| *other == step).map(|(_, id)| id.clone()).collect()
    }

    fn release(&mut self, step: u64, open: &mut OpenSteps) -> bool {
        for (_, id) in self.offered.extract_if(.., |(other, _)| *other == step) {
            open.wake_for_signal(name_in(&id));
        }
        self.found.extract_if(.., |(other, _)| *other == step).count() > 0
    }
}

impl Inner {
    /// Returns false for a signal that another wait is about to take.
    pub(super) fn is_free_for(&self, step: u64, signal: &Signal) -> bool {
        let id = signal.id();
        !self.signal_claims.offered.iter().any(|(other, offered)| *other != step && *offered == id)
            && !self.undecided.takes_signal(&id)
    }
}

impl Journal {
    /// Keeps a signal for a wait, and returns it. Without one, the step waits if it `may_wait`. A signal counts only if it was sent by
    /// the wait's end, or corrects one that was.
    pub(crate) fn signal_or_wait(&self, step: u64, wait: Wait, may_wait: bool) -> Option<Signal> {
        self.change(|inner| {
            let (name, all) = (wait.signal.as_deref().unwrap_or_default(), inner.entries.signals());
            let unfit = inner.signal_claims.unfit_for(step);
            let is_free = |signal: &&Signal| inner.is_free_for(step, signal) && !unfit.contains(&signal.id());
            let is_in_time =
                |signal: &&Signal| !unfit.is_empty() || wait.until.is_none_or(|end| signal.sent() <= end);
            let found = all.untaken(name).find(is_free).filter(is_in_time).cloned();
            match &found {
                Some(signal) => {
                    inner.signal_claims.offered.retain(|(other, _)| *other != step);
                    inner.signal_claims.offered.push((step, signal.id()));
                }
                None if may_wait => inner.open.set_activity(step, Activity::Waits(wait)),
                None => {}
            }
            found
        })
    }

    /// Returns the entries that free the signals of the waits to which an attempt has not come. In an earlier run, such a wait has lost
    /// its race in the last moment.
    pub(crate) fn unseen_signals(&self, step: u64, path: &StepPath) -> Vec<Entry> {
        let Inner { open, entries, .. } = &*self.lock();
        let is_unseen = |wait: &&StepPath| {
            wait.depth() == path.depth() + 1
                && entries.taken_signal(wait).is_some()
                && !open.has_come_to(step, wait)
        };
        entries.within(path).filter(is_unseen).map(|wait| entries.renewed_wait(wait)).collect()
    }

    /// Waits until the signals of lost races are free again, also in the store.
    pub(crate) async fn signals_given_back(&self) {
        self.until(&self.decided, |inner| !inner.undecided.gives_signal_back(|path| inner.open.has(path)))
            .await;
    }

    /// Records that a wait has found its signal.
    pub(crate) fn find_signal(&self, step: u64, signal: &Signal) {
        let Inner { signal_claims, entries, .. } = &mut *self.lock();
        signal_claims.found.push((step, entries.signals().place_of(signal)));
    }

    /// Waits until the other waits have ended whose signals were sent before this one's. Otherwise a stop could come too late for
    /// what a later signal has set off.
    pub(crate) async fn outwait_earlier_signals(&self, step: u64) {
        let own = self.lock().signal_claims.found.iter().find(|(other, _)| *other == step).copied();
        let Some((_, place)) = own else { return };
        let is_first = self
            .until(&self.decided, |inner| inner.signal_claims.found.iter().all(|(_, other)| *other >= place));
        // In Rust, the job may have stopped polling the other wait.
        let _ = tokio::time::timeout(CATCHING_UP, is_first).await;
    }

    /// Has a wait give up the signal that it has found, so that it can look for another. `unfit` is its id, unless it is dropped.
    pub(crate) fn pass_over_signal(&self, step: u64, unfit: Option<String>) {
        self.change(|inner| {
            inner.signal_claims.unfit.extend(unfit.map(|id| (step, id)));
            inner.signal_claims.release(step, &mut inner.open)
        });
        self.decided.notify_waiters();
    }

    /// Returns the ids of the signals that a wait has passed over.
    pub(crate) fn unfit_signals(&self, step: u64) -> Vec<String> {
        self.lock().signal_claims.unfit_for(step)
    }

    /// Returns the signal that a wait has found.
    pub(crate) fn found_signal(&self, step: u64) -> Option<Signal> {
        let Inner { signal_claims, entries, .. } = &*self.lock();
        let (_, place) = signal_claims.found.iter().rfind(|(other, _)| *other == step)?;
        entries.signals().at(*place).cloned()
    }

    /// Returns the id of the signal that a step is about to take.
    pub(crate) fn offered_signal(&self, step: u64) -> Option<String> {
        self.lock().signal_claims.offered.iter().find(|(other, _)| *other == step).map(|(_, id)| id.clone())
    }
}
