//! Limits on the work that a worker takes at once: the duration of a batch of callbacks, and the items that one
//! callback gets as a group.

use std::collections::VecDeque;
use std::time::Duration;

/// Default time after which a batch ends, so that the wake-ups for its replies are delivered. Each batch costs several
/// system calls.
pub(super) const LONGEST_BATCH: Duration = Duration::from_micros(60);

/// Decides which items of a queue are taken together: the first, and the following ones that belong with it.
pub struct Grouping<T> {
    /// Maximum size of a group.
    pub max: usize,
    /// Returns true if a later item belongs with the first one.
    pub goes_with: fn(&T, &T) -> bool,
}

impl<T> Grouping<T> {
    /// Takes each item alone.
    #[must_use]
    pub fn none() -> Self {
        Self { max: 1, goes_with: |_, _| false }
    }

    /// Moves the first group of the queue to the end of `batch`, without waiting for more items.
    pub fn take(&self, queue: &mut VecDeque<T>, batch: &mut Vec<T>) {
        let Some(first) = queue.pop_front() else { return };
        let with_it = queue.iter().take(self.max - 1).take_while(|item| (self.goes_with)(&first, item));
        let count = with_it.count();
        batch.push(first);
        batch.extend(queue.drain(..count));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn adjacent_items_that_belong_together_form_a_group() {
        let same_parity = Grouping { max: 3, goes_with: |a: &i32, b: &i32| a % 2 == b % 2 };
        let mut queue = VecDeque::from([1, 3, 5, 7, 2, 9]);
        let mut next = |grouping: &Grouping<i32>| {
            let mut batch = Vec::new();
            grouping.take(&mut queue, &mut batch);
            batch
        };
        assert_eq!(next(&same_parity), [1, 3, 5], "three at most");
        assert_eq!(next(&same_parity), [7]);
        assert_eq!(next(&same_parity), [2]);
        assert_eq!(next(&Grouping::none()), [9]);
        assert!(next(&same_parity).is_empty());
    }
}
