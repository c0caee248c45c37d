//! The feeds of a worker, in the order of their turns. No I/O or clocks.
//!
//! Among many names, the feeds from which nothing can begin *rest* between two reads. So a task that begins costs no look at them.

use std::cmp::Reverse;
use std::collections::VecDeque;

use tokio::sync::OwnedSemaphorePermit;

use super::feed::TaskFeed;

#[derive(Default)]
#[expect(clippy::vec_box, reason = "feeds are large, and are moved at each read")]
pub(super) struct TaskFeeds {
    /// The one that has had a task last is at the end.
    awake: VecDeque<Box<TaskFeed>>,
    resting: Vec<Box<TaskFeed>>,
    /// The highest [backlog](TaskFeed::backlog) of the resting feeds, and the highest [unread](TaskFeed::unread) priority.
    resting_backlog: Option<i16>,
    resting_unread: Option<i16>,
}

impl TaskFeeds {
    pub(super) fn len(&self) -> usize {
        self.awake.len() + self.resting.len()
    }

    pub(super) fn add(&mut self, feed: TaskFeed) {
        self.awake.push_back(Box::new(feed));
    }

    /// Wakes all feeds, and iterates over them in the order of their turns. Those that have rested go before those that have had a task.
    pub(super) fn in_turn(&mut self) -> impl Iterator<Item = &mut TaskFeed> {
        if !self.resting.is_empty() {
            let (served, waiting) = self.awake.drain(..).partition(|feed| feed.begun() > 0);
            self.awake = waiting;
            self.awake.extend(self.resting.drain(..).chain(served));
            (self.resting_backlog, self.resting_unread) = (None, None);
        }
        self.awake.iter_mut().map(Box::as_mut)
    }

    /// Iterates over all feeds, for a change that does not concern their tasks.
    pub(super) fn in_any_order(&mut self) -> impl Iterator<Item = &mut TaskFeed> {
        self.awake.iter_mut().chain(&mut self.resting).map(Box::as_mut)
    }

    /// Ends the turn of the feeds whose tasks cannot begin.
    pub(super) fn pass_blocked(&mut self) {
        self.awake.make_contiguous().sort_by_key(|feed| feed.is_blocked());
    }

    /// Lets the feeds rest from which nothing can begin.
    pub(super) fn rest(&mut self) {
        for feed in std::mem::take(&mut self.awake) {
            if feed.awaits_read() {
                self.resting_backlog = self.resting_backlog.max(feed.backlog());
                self.resting_unread = self.resting_unread.max(feed.unread());
                self.resting.push(feed);
            } else {
                self.awake.push_back(feed);
            }
        }
    }

    /// Returns the feed that has had a task last.
    pub(super) fn last(&self) -> Option<&TaskFeed> {
        self.awake.back().map(Box::as_ref)
    }

    /// Returns the number of tasks that have begun since the last read, apart from those of resting feeds.
    pub(super) fn begun(&self) -> usize {
        self.awake.iter().map(|feed| feed.begun()).sum()
    }

    /// For the most urgent backlogs, returns the number of their tasks that are ready, and that have begun since the last read.
    pub(super) fn of_urgent_backlogs(&self) -> Option<(usize, usize)> {
        let highest =
            self.awake.iter().filter_map(|feed| feed.backlog()).chain(self.resting_backlog).max()?;
        let urgent = self.awake.iter().filter(|feed| feed.backlog() == Some(highest));
        Some(urgent.fold((0, 0), |(ready, begun), feed| (ready + feed.len(), begun + feed.begun())))
    }

    /// Returns the feed whose task is next; `None` if that needs a read, because a feed has run out of more urgent ones.
    pub(super) fn next(&self) -> Option<Next> {
        let unread = self.awake.iter().filter_map(|feed| feed.unread()).chain(self.resting_unread).max();
        let fronts = self.awake.iter().enumerate();
        let (Reverse(priority), place) =
            fronts.filter_map(|(place, feed)| Some((Reverse(feed.next_priority()?), place))).min()?;
        (Some(priority) >= unread).then_some(Next { place, priority })
    }

    /// Returns the number of more urgent tasks whose delays have just ended.
    pub(super) fn joining_before(&self, next: Next) -> usize {
        self.awake.iter().flat_map(|feed| feed.joining()).filter(|other| *other > next.priority).count()
    }

    /// Has that task claimed and run, which ends the turn of its feed. Returns the slot if that cannot be.
    pub(super) fn begin(&mut self, next: Next, slot: OwnedSemaphorePermit) -> Option<OwnedSemaphorePermit> {
        let spare = self.awake[next.place].begin(slot);
        if spare.is_none() {
            let feed = self.awake.remove(next.place);
            self.awake.extend(feed);
        }
        spare
    }
}

/// The task that is to begin next.
#[derive(Clone, Copy)]
pub(super) struct Next {
    place: usize,
    priority: i16,
}
