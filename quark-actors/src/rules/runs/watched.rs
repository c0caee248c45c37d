//! A value whose changes can be waited for. Each run has several, and a channel of tokio costs eight locks for each change.

use std::sync::RwLock;

use tokio::sync::Notify;

pub(in crate::rules) struct Watched<T> {
    value: RwLock<T>,
    changed: Notify,
}

impl<T> Watched<T> {
    pub(in crate::rules) fn new(value: T) -> Self {
        Self { value: RwLock::new(value), changed: Notify::new() }
    }

    pub(in crate::rules) fn read<R>(&self, query: impl FnOnce(&T) -> R) -> R {
        query(&self.value.read().expect("no panic while locked"))
    }

    pub(in crate::rules) fn get(&self) -> T
    where
        T: Copy,
    {
        self.read(|value| *value)
    }

    /// `change` returns true if those who wait must look again.
    pub(in crate::rules) fn change(&self, change: impl FnOnce(&mut T) -> bool) {
        let is_news = change(&mut self.value.write().expect("no panic while locked"));
        if is_news {
            self.changed.notify_waiters();
        }
    }

    pub(in crate::rules) async fn until(&self, condition: impl Fn(&T) -> bool) {
        self.first(|value| condition(value).then_some(())).await;
    }

    /// Waits until a query has an answer.
    pub(in crate::rules) async fn first<R>(&self, query: impl Fn(&T) -> Option<R>) -> R {
        loop {
            // Made before the look, so that it hears of each change after that.
            let changed = self.changed.notified();
            if let Some(answer) = self.read(&query) {
                return answer;
            }
            changed.await;
        }
    }
}

#[cfg(test)]
mod tests {
    use std::pin::pin;

    use futures_util::FutureExt as _;

    use super::*;

    fn set(watched: &Watched<u32>, new: u32) {
        watched.change(|value| std::mem::replace(value, new) != new);
    }

    #[test]
    fn each_waiter_ends_with_the_first_change_that_answers_it() {
        let watched = Watched::new(0);
        let mut waiters =
            [1, 1, 2].map(|least| Box::pin(watched.first(move |&value| (value >= least).then_some(value))));
        assert_eq!(waiters.each_mut().map(|waiter| waiter.now_or_never()), [None; 3]);
        set(&watched, 1);
        assert_eq!(waiters.each_mut().map(|waiter| waiter.now_or_never()), [Some(1), Some(1), None]);
        set(&watched, 5);
        assert_eq!(waiters[2].as_mut().now_or_never(), Some(5));
    }

    #[test]
    fn a_change_between_a_look_and_the_wait_is_not_missed() {
        let (watched, looks) = (Watched::new(0), std::cell::Cell::new(0));
        let waiter = pin!(watched.until(|_| {
            // A change on another thread cannot write during the look, but it can notify before the wait begins.
            if looks.get() == 0 {
                watched.changed.notify_waiters();
            }
            looks.replace(looks.get() + 1) > 0
        }));
        assert_eq!(waiter.now_or_never(), Some(()));
    }
}
