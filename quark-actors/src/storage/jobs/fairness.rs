//! The order in which a worker goes round the fairness keys of one task. No I/O.
//!
//! 1. Each priority has a round of its own, in the order of the keys' bytes. Jobs without a key have the empty one.
//! 2. A round gives each key one job, and goes on after the key that has had the last. So no counter is shared.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use foldhash::HashMap;
use quark_core::Text;

/// For each priority, the fairness key of the job that a worker has begun last.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct KeyCursor(BTreeMap<i16, Text>);

impl KeyCursor {
    /// Records that a job with this priority and key has begun.
    pub fn set(&mut self, priority: i16, key: Text) {
        self.0.insert(priority, key);
    }

    /// Returns the key after which the round of this priority goes on.
    pub(in crate::storage) fn last(&self, priority: i16) -> &str {
        self.0.get(&priority).map_or("", Text::as_str)
    }

    pub(in crate::storage) fn iter(&self) -> impl Iterator<Item = (i16, &str)> {
        self.0.iter().map(|(priority, key)| (*priority, key.as_str()))
    }

    /// Sorts jobs by priority, and lets their keys take turns. Those of one key keep their order. `place` returns a job's priority and key.
    pub(crate) fn arrange<T>(&self, jobs: &mut [T], place: impl Fn(&T) -> (i16, Text)) {
        let mut rounds = HashMap::<_, usize>::default();
        let mut ranks = Vec::with_capacity(jobs.len());
        for (at, (priority, key)) in jobs.iter().map(place).enumerate() {
            let round = rounds.entry((priority, key.clone())).or_default();
            *round += 1;
            ranks.push((Reverse(priority), *round, key.as_str() <= self.last(priority), key, at));
        }
        ranks.sort_unstable();
        let mut targets = vec![0; jobs.len()];
        ranks.iter().enumerate().for_each(|(target, (.., at))| targets[*at] = target);
        for at in 0..jobs.len() {
            while targets[at] != at {
                let target = targets[at];
                jobs.swap(at, target);
                targets.swap(at, target);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_take_turns_after_the_last_one_of_their_priority() {
        let mut cursor = KeyCursor::default();
        cursor.set(0, "b".into());
        cursor.set(7, "a".into());
        let mut jobs = [
            (0, "a", 1),
            (0, "a", 2),
            (0, "a", 3),
            (0, "", 4),
            (0, "b", 5),
            (0, "c", 6),
            (0, "c", 7),
            (7, "a", 8),
            (7, "b", 9),
        ];
        cursor.arrange(&mut jobs, |(priority, key, _)| (*priority, (*key).into()));
        assert_eq!(jobs.map(|(.., number)| number), [9, 8, 6, 4, 1, 5, 7, 2, 3]);
    }
}
