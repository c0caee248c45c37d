//! Shares out one read among the names of tasks, so that its size does not depend on their number. No I/O or clocks.
//!
//! A read also asks about the backlogs whose turn it is not, so that an urgent task never waits for the turn of its name.

use std::cmp::Reverse;

/// What a read asks for of one name.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Share {
    most: usize,
    /// The priority of a backlog that is not read, because others go first.
    skipped: Option<i16>,
}

impl Share {
    pub(super) fn whole(most: usize) -> Self {
        Self { most, skipped: None }
    }

    /// Returns a share of `window` for each name. `backlogs` is in the order of their turns, and has the priority of what the last read
    /// has left out. A backlog that is read gets at least `least`. The most urgent ones have a window of their own, because no others
    /// begin before them.
    pub(super) fn all(backlogs: &[Option<i16>], window: usize, least: usize) -> Vec<Self> {
        // With a single row, a single task would look like a backlog.
        let most = window.div_ceil(backlogs.len().max(1)).max(2);
        let mut shares: Vec<_> = backlogs.iter().map(|skipped| Self { most, skipped: *skipped }).collect();
        let mut next: Vec<_> = shares.iter_mut().filter(|share| share.skipped.is_some()).collect();
        next.sort_by_key(|share| Reverse(share.skipped));
        next.truncate(window.div_ceil(least));
        let (all, urgent) = (next.len(), next.partition_point(|share| share.skipped == next[0].skipped));
        for (at, share) in next.into_iter().enumerate() {
            *share = Self::whole(window.div_ceil(if at < urgent { urgent } else { all }));
        }
        shares
    }

    /// Returns what is left of it beside the tasks that are kept from the last read.
    pub(super) fn beside(self, kept: usize) -> Self {
        Self { most: self.most.saturating_sub(kept).max(self.most.div_ceil(4)), ..self }
    }

    pub(super) fn at_most(self, most: usize) -> Self {
        Self { most: self.most.min(most), ..self }
    }

    pub(super) fn most(self) -> usize {
        self.most
    }

    pub(super) fn skipped(self) -> Option<i16> {
        self.skipped
    }

    /// Returns the lowest priority to read; `None` if there is none.
    pub(super) fn lowest(self) -> Option<i16> {
        self.skipped.map_or(Some(i16::MIN), |skipped| skipped.checked_add(1))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_read_of_many_backlogs_has_one_window_for_the_most_urgent_and_one_for_the_rest() {
        assert_eq!(Share::all(&[None, Some(0), None], 40, 1), [14, 40, 14].map(Share::whole));
        let mut backlogs = [Some(0); 100];
        (backlogs[0], backlogs[99]) = (Some(-1), Some(5));
        let shares = Share::all(&backlogs, 40, 4);
        let read: Vec<_> = (0..100).filter(|at| shares[*at] == Share::whole(4)).collect();
        assert_eq!(read, [1, 2, 3, 4, 5, 6, 7, 8, 9]);
        assert_eq!(shares[99], Share::whole(40));
        assert_eq!([shares[0].lowest(), shares[10].lowest()], [Some(0), Some(1)]);
    }
}
