//! Tracks received requests whose callers have given up, for one link. While there are none, and no handler waits
//! for a caller to give up, each answer costs only an atomic load.

use std::collections::HashMap;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Mutex, MutexGuard};

/// The maximum number of requests to remember. At this limit all abandoned requests are forgotten, so their handlers
/// may not notice that the callers gave up. Without the limit, requests whose cancellation arrives after the answer
/// would accumulate.
const MAX_REMEMBERED: usize = 16 * 1024;

/// Called when a caller gives up. Runs on a runtime thread; must not block.
pub(crate) type OnAbandoned = Box<dyn FnOnce() + Send>;

/// The abandoned and the watched requests of one link.
#[derive(Default)]
pub(crate) struct Abandoned {
    /// The size of `requests`, or `usize::MAX` once the link is closed.
    count: AtomicUsize,
    state: Mutex<AbandonedState>,
}

#[derive(Default)]
struct AbandonedState {
    requests: HashMap<String, RequestStatus>,
    /// Set when the link has closed. All requests then count as abandoned.
    link_closed: bool,
}

enum RequestStatus {
    Abandoned,
    Watched(Vec<OnAbandoned>),
}

impl Abandoned {
    fn lock(&self) -> MutexGuard<'_, AbandonedState> {
        self.state.lock().expect("no panic while locked")
    }

    /// Returns `true` if the caller of this request has given up.
    pub(crate) fn contains(&self, message_id: &str) -> bool {
        if self.count.load(Ordering::Acquire) == 0 {
            return false;
        }
        let state = self.lock();
        state.link_closed || matches!(state.requests.get(message_id), Some(RequestStatus::Abandoned))
    }

    /// Calls `then` when the caller of this request gives up, or at once if it already has.
    pub(crate) fn watch(&self, message_id: &str, then: OnAbandoned) {
        let mut state = self.lock();
        if !state.link_closed {
            let watched = || RequestStatus::Watched(Vec::new());
            match state.requests.entry(message_id.to_owned()).or_insert_with(watched) {
                RequestStatus::Watched(watchers) => {
                    watchers.push(then);
                    self.count.store(state.requests.len(), Ordering::Release);
                    return;
                }
                RequestStatus::Abandoned => {}
            }
        }
        drop(state);
        then();
    }

    /// Records that the caller of this request gave up.
    pub(crate) fn abandon(&self, message_id: &str) {
        let mut state = self.lock();
        if state.requests.len() >= MAX_REMEMBERED {
            state.requests.retain(|_, interest| matches!(interest, RequestStatus::Watched(_)));
        }
        let before = state.requests.insert(message_id.to_owned(), RequestStatus::Abandoned);
        self.count.store(state.requests.len(), Ordering::Release);
        drop(state);
        notify_watchers(before);
    }

    /// Forgets a request that has been answered.
    pub(crate) fn answered(&self, message_id: &str) {
        if self.count.load(Ordering::Acquire) == 0 {
            return;
        }
        let mut state = self.lock();
        let watched = state.requests.remove(message_id);
        if !state.link_closed {
            self.count.store(state.requests.len(), Ordering::Release);
        }
        drop(state);
        // Dropped without being called, since the caller did not give up.
        drop(watched);
    }

    /// Marks all requests as abandoned because the link has closed.
    pub(crate) fn abandon_all(&self) {
        let mut state = self.lock();
        state.link_closed = true;
        self.count.store(usize::MAX, Ordering::Release);
        let requests = std::mem::take(&mut state.requests);
        drop(state);
        requests.into_values().for_each(|interest| notify_watchers(Some(interest)));
    }
}

fn notify_watchers(interest: Option<RequestStatus>) {
    if let Some(RequestStatus::Watched(watchers)) = interest {
        watchers.into_iter().for_each(|then| then());
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::Arc;

    fn counter() -> (Arc<AtomicUsize>, OnAbandoned) {
        let calls = Arc::new(AtomicUsize::new(0));
        let count = calls.clone();
        let then = move || {
            count.fetch_add(1, Ordering::Relaxed);
        };
        (calls, Box::new(then))
    }

    #[test]
    fn watchers_are_called_for_requests_abandoned_before_or_after() {
        let abandoned = Abandoned::default();
        let (early, then) = counter();
        abandoned.watch("1", then);
        assert!(!abandoned.contains("1"));
        abandoned.abandon("1");
        assert!(abandoned.contains("1") && !abandoned.contains("2"));
        let (late, then) = counter();
        abandoned.watch("1", then);
        assert_eq!((early.load(Ordering::Relaxed), late.load(Ordering::Relaxed)), (1, 1));
    }

    #[test]
    fn an_answer_drops_the_watchers_without_calling_them() {
        let abandoned = Abandoned::default();
        let (calls, then) = counter();
        abandoned.watch("1", then);
        abandoned.answered("1");
        abandoned.abandon_all();
        assert_eq!((calls.load(Ordering::Relaxed), Arc::strong_count(&calls)), (0, 1));
        assert!(abandoned.contains("2"), "the link is closed");
    }

    #[test]
    fn late_cancellations_do_not_accumulate() {
        let abandoned = Abandoned::default();
        (0..3 * MAX_REMEMBERED).for_each(|id| abandoned.abandon(&id.to_string()));
        assert!(abandoned.lock().requests.len() <= MAX_REMEMBERED);
    }
}
