//! A value whose changes can be waited for. Each run has several, and a channel of tokio costs eight locks for each change.

use std::sync::RwLock;

use tokio::sync::Notify;

pub(super) struct Watched<T> {
    value: RwLock<T>,
    changed: Notify,
}

impl<T> Watched<T> {
    pub(super) fn new(value: T) -> Self {
        Self { value: RwLock::new(value), changed: Notify::new() }
    }

    pub(super) fn read<R>(&self, query: impl FnOnce(&T) -> R) -> R {
        query(&self.value.read().expect("no panic while locked"))
    }

    pub(super) fn get(&self) -> T
    where
        T: Copy,
    {
        self.read(|value| *value)
    }

    /// `change` returns true if those who wait must look again.
    pub(super) fn change(&self, change: impl FnOnce(&mut T) -> bool) {
        let is_news = change(&mut self.value.write().expect("no panic while locked"));
        if is_news {
            self.changed.notify_waiters();
        }
    }

    pub(super) async fn until(&self, condition: impl Fn(&T) -> bool) {
        self.first(|value| condition(value).then_some(())).await;
    }

    /// Waits until a query has an answer.
    pub(super) async fn first<R>(&self, query: impl Fn(&T) -> Option<R>) -> R {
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
