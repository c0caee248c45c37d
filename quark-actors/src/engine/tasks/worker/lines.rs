//! The lines of a worker, in the order of their turns. No I/O or clocks.
//!
//! Among many names, the lines from which nothing can begin *rest* between two reads. So a task that begins costs no look at them.

use std::cmp::Reverse;
use std::collections::VecDeque;

use tokio::sync::OwnedSemaphorePermit;

use super::line::Line;

#[derive(Default)]
#[expect(clippy::vec_box, reason = "lines are large, and are moved at each read")]
pub(super) struct Lines {
    /// The one that has had a task last is at the end.
    awake: VecDeque<Box<Line>>,
    resting: Vec<Box<Line>>,
    /// The highest [backlog](Line::backlog) of the resting lines, and the highest [unread](Line::unread) priority.
    resting_backlog: Option<i16>,
    resting_unread: Option<i16>,
}

impl Lines {
    pub(super) fn len(&self) -> usize {
        self.awake.len() + self.resting.len()
    }

    pub(super) fn add(&mut self, line: Line) {
        self.awake.push_back(Box::new(line));
    }

    /// Wakes all lines, and iterates over them in the order of their turns. Those that have rested go before those that have had a task.
    pub(super) fn in_turn(&mut self) -> impl Iterator<Item = &mut Line> {
        if !self.resting.is_empty() {
            let (served, waiting) = self.awake.drain(..).partition(|line| line.begun() > 0);
            self.awake = waiting;
            self.awake.extend(self.resting.drain(..).chain(served));
            (self.resting_backlog, self.resting_unread) = (None, None);
        }
        self.awake.iter_mut().map(Box::as_mut)
    }

    /// Iterates over all lines, for a change that does not concern their tasks.
    pub(super) fn in_any_order(&mut self) -> impl Iterator<Item = &mut Line> {
        self.awake.iter_mut().chain(&mut self.resting).map(Box::as_mut)
    }

    /// Ends the turn of the lines whose tasks cannot begin.
    pub(super) fn pass_blocked(&mut self) {
        self.awake.make_contiguous().sort_by_key(|line| line.is_blocked());
    }

    /// Lets the lines rest from which nothing can begin.
    pub(super) fn rest(&mut self) {
        for line in std::mem::take(&mut self.awake) {
            if line.awaits_read() {
                self.resting_backlog = self.resting_backlog.max(line.backlog());
                self.resting_unread = self.resting_unread.max(line.unread());
                self.resting.push(line);
            } else {
                self.awake.push_back(line);
            }
        }
    }

    /// Returns the line that has had a task last.
    pub(super) fn last(&self) -> Option<&Line> {
        self.awake.back().map(Box::as_ref)
    }

    /// Returns the number of tasks that have begun since the last read, apart from those of resting lines.
    pub(super) fn begun(&self) -> usize {
        self.awake.iter().map(|line| line.begun()).sum()
    }

    /// For the most urgent backlogs, returns the number of their tasks that are ready, and that have begun since the last read.
    pub(super) fn of_urgent_backlogs(&self) -> Option<(usize, usize)> {
        let highest =
            self.awake.iter().filter_map(|line| line.backlog()).chain(self.resting_backlog).max()?;
        let urgent = self.awake.iter().filter(|line| line.backlog() == Some(highest));
        Some(urgent.fold((0, 0), |(ready, begun), line| (ready + line.len(), begun + line.begun())))
    }

    /// Returns the line whose task is next; `None` if that needs a read, because a line has run out of more urgent ones.
    pub(super) fn next(&self) -> Option<Next> {
        let unread = self.awake.iter().filter_map(|line| line.unread()).chain(self.resting_unread).max();
        let fronts = self.awake.iter().enumerate();
        let (Reverse(priority), place) =
            fronts.filter_map(|(place, line)| Some((Reverse(line.next_priority()?), place))).min()?;
        (Some(priority) >= unread).then_some(Next { place, priority })
    }

    /// Returns the number of more urgent tasks whose delays have just ended.
    pub(super) fn joining_before(&self, next: Next) -> usize {
        self.awake.iter().flat_map(|line| line.joining()).filter(|other| *other > next.priority).count()
    }

    /// Has that task claimed and run, which ends the turn of its line. Returns the slot if that cannot be.
    pub(super) fn begin(&mut self, next: Next, slot: OwnedSemaphorePermit) -> Option<OwnedSemaphorePermit> {
        let spare = self.awake[next.place].begin(slot);
        if spare.is_none() {
            let line = self.awake.remove(next.place);
            self.awake.extend(line);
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
