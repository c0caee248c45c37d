//! The actors that are in an assignment, whose timeouts must be watched.

use std::collections::HashSet;
use std::sync::{Arc, Mutex, MutexGuard};

use tokio::sync::Notify;

/// The list that an actor is on. It stays there until the next check, so a busy actor is listed once for many turns.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Watch {
    Off,
    Often,
    /// For long assignments for which nobody waits.
    Seldom,
}

pub(crate) struct WatchLists<A> {
    lists: Mutex<Lists<A>>,
    first_assignment: Arc<Notify>,
}

struct Lists<A> {
    often: Vec<Arc<A>>,
    seldom: Vec<Arc<A>>,
}

impl<A> WatchLists<A> {
    pub(super) fn new() -> Self {
        Self {
            lists: Mutex::new(Lists { often: Vec::new(), seldom: Vec::new() }),
            first_assignment: Arc::default(),
        }
    }

    fn lock(&self) -> MutexGuard<'_, Lists<A>> {
        self.lists.lock().expect("no panic while locked")
    }

    pub(super) fn add(&self, list: Watch, actor: &Arc<A>) {
        match list {
            Watch::Off => {}
            Watch::Often => {
                let mut lists = self.lock();
                lists.often.push(actor.clone());
                let is_first = lists.often.len() == 1;
                drop(lists);
                if is_first {
                    self.first_assignment.notify_waiters();
                }
            }
            Watch::Seldom => self.lock().seldom.push(actor.clone()),
        }
    }

    /// Returns true if no assignment has run since the last check.
    pub(crate) fn is_empty(&self) -> bool {
        let lists = self.lock();
        lists.often.is_empty() && lists.seldom.is_empty()
    }

    /// While the lists are empty, returns a wait for the next assignment.
    pub(crate) fn until_assignment(&self) -> Option<impl Future<Output = ()> + use<A>> {
        let begins = self.first_assignment.clone().notified_owned();
        self.is_empty().then_some(begins)
    }

    pub(crate) fn often(&self) -> Vec<Arc<A>> {
        self.lock().often.clone()
    }

    /// Takes the actors that are watched often, and perhaps the others, each with its list.
    pub(crate) fn take(&self, with_seldom: bool) -> impl Iterator<Item = (Watch, Arc<A>)> + use<A> {
        let mut lists = self.lock();
        let often = std::mem::take(&mut lists.often);
        let mut seldom = if with_seldom { std::mem::take(&mut lists.seldom) } else { Vec::new() };
        drop(lists);
        // An actor that has left this list and come back is on it twice.
        let mut seen = HashSet::new();
        seldom.retain(|actor| seen.insert(Arc::as_ptr(actor)));
        let seldom = seldom.into_iter().map(|actor| (Watch::Seldom, actor));
        seldom.chain(often.into_iter().map(|actor| (Watch::Often, actor)))
    }

    pub(super) fn clear(&self) {
        drop(self.take(true));
    }
}
