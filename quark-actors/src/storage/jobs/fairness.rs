//! The order in which fairness keys take turns: at a worker for the jobs of one task, and at a limit for its requests. No I/O.
//!
//! 1. Each priority has a round of its own, in the order of the keys' bytes. Jobs without a key have the empty one.
//! 2. A round gives each key one job, and goes on after the key that has had the last. So no counter is shared.
//! 3. **A round comes to its end**, also while ever higher keys arrive. Once it has served more newcomers than jobs that were waiting when
//!    it began, further newcomers wait for the next round.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use foldhash::HashMap;
use quark_core::Text;
use serde::{Deserialize, Serialize};

/// The number of newcomers that a round serves beyond its older jobs.
const SPARE_TURNS: i64 = 8;

/// What decides the turn of a waiting job.
#[derive(Clone)]
pub(crate) struct Turn {
    pub(crate) priority: i16,
    pub(crate) key: Text,
    /// The Unix millisecond since which the job has waited.
    pub(crate) since: i64,
}

/// Waiting jobs of one priority, by their keys.
pub(crate) trait JobsByKey {
    type Job;
    type Error;

    /// Returns the first job of the first key from this one on.
    fn first_from(&self, key: &str) -> Result<Option<Self::Job>, Self::Error>;

    /// Returns the jobs of a key, without its first `skipped` ones.
    fn of_key(&self, key: &Text, skipped: usize, most: usize) -> Result<Vec<Self::Job>, Self::Error>;

    fn turn(&self, job: &Self::Job) -> Turn;
}

/// The round of one priority. Limits store it, so its form is frozen.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(in crate::storage) struct Round {
    /// The key of the last job.
    last: String,
    /// In Unix milliseconds; `None` before the first job.
    began: Option<i64>,
    /// The newcomers that the round has served, less its other jobs.
    newcomers: i64,
}

impl Round {
    pub(in crate::storage) fn last(&self) -> &str {
        &self.last
    }

    /// Returns the time after which jobs have come too late for this round.
    pub(in crate::storage) fn closed_at(&self) -> Option<i64> {
        self.began.filter(|_| self.newcomers > SPARE_TURNS)
    }

    fn is_too_late(&self, turn: &Turn) -> bool {
        self.closed_at().is_some_and(|closed| turn.since > closed)
    }

    fn is_for_next_round(&self, turn: &Turn) -> bool {
        turn.key.as_str() <= self.last() || self.is_too_late(turn)
    }

    fn pass(&mut self, turn: &Turn, now: i64) {
        match self.began.filter(|_| !self.is_for_next_round(turn)) {
            Some(began) => self.newcomers += if turn.since > began { 1 } else { -1 },
            None => (self.began, self.newcomers) = (Some(now), 0),
        }
        turn.key.as_str().clone_into(&mut self.last);
    }

    /// Returns the first job of up to `most` keys, in the order of their turns.
    fn first_jobs<T: JobsByKey>(&self, jobs: &T, most: usize) -> Result<Vec<T::Job>, T::Error> {
        let (mut found, mut late) = (Vec::new(), Vec::new());
        for (mut from, has_wrapped) in [(successor(&self.last), false), (String::new(), true)] {
            while found.len() < most
                && let Some(job) = jobs.first_from(&from)?
            {
                let turn = jobs.turn(&job);
                if has_wrapped && turn.key.as_str() > self.last() {
                    break;
                } else if has_wrapped || !self.is_too_late(&turn) {
                    found.push(job);
                } else if late.len() < most {
                    late.push(job);
                }
                from = successor(&turn.key);
            }
        }
        found.extend(late);
        found.truncate(most);
        Ok(found)
    }
}

/// Returns the lowest key above this one.
pub(super) fn successor(key: &str) -> String {
    format!("{key}\u{1}")
}

/// Where a worker or a limit stands in the round of each priority.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeyCursor(BTreeMap<i16, Round>);

impl KeyCursor {
    /// Lets the round of this priority go on after a key.
    #[expect(clippy::needless_pass_by_value, reason = "the signature is released")]
    pub fn set(&mut self, priority: i16, key: Text) {
        self.0.insert(priority, Round { last: key.to_string(), ..Round::default() });
    }

    /// Records that a job has had its turn at this Unix millisecond.
    pub(crate) fn pass(&mut self, turn: &Turn, now: i64) {
        self.0.entry(turn.priority).or_default().pass(turn, now);
    }

    fn round(&self, priority: i16) -> &Round {
        static FIRST: Round = Round { last: String::new(), began: None, newcomers: 0 };
        self.0.get(&priority).unwrap_or(&FIRST)
    }

    pub(in crate::storage) fn iter(&self) -> impl Iterator<Item = (i16, &Round)> {
        self.0.iter().map(|(priority, round)| (*priority, round))
    }

    /// Returns the `most` jobs of a priority whose turns are next: one of each key, and then equal shares of the room that is left.
    /// `tasks_by_key` in the schema of PostgreSQL takes the same steps.
    pub(crate) fn select<T: JobsByKey>(
        &self,
        priority: i16,
        jobs: &T,
        most: usize,
    ) -> Result<Vec<T::Job>, T::Error> {
        let mut found = self.round(priority).first_jobs(jobs, most)?;
        let (mut keys, mut skipped): (Vec<_>, _) = (found.iter().map(|job| jobs.turn(job).key).collect(), 1);
        while found.len() < most && !keys.is_empty() {
            let room = most - found.len();
            let share = (room / keys.len()).max(1);
            for key in std::mem::take(&mut keys).into_iter().take(room) {
                let further = jobs.of_key(&key, skipped, share)?;
                keys.extend((further.len() == share).then_some(key));
                found.extend(further);
            }
            skipped = skipped.saturating_add(share);
        }
        Ok(found)
    }

    /// Sorts jobs by priority, and lets their keys take turns. Those of one key keep their order.
    pub(crate) fn arrange<T>(&self, jobs: &mut [T], turn: impl Fn(&T) -> Turn) {
        // For each key: the number of its jobs so far, and whether its first waits for the next round.
        let mut keys = HashMap::<_, (usize, bool)>::default();
        let mut ranks = Vec::with_capacity(jobs.len());
        for (at, turn) in jobs.iter().map(turn).enumerate() {
            let first = || (0, self.round(turn.priority).is_for_next_round(&turn));
            let (count, waits) = keys.entry((turn.priority, turn.key.clone())).or_insert_with(first);
            *count += 1;
            ranks.push((Reverse(turn.priority), *count, *waits, turn.key, at));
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
    use std::convert::Infallible;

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
        cursor.arrange(&mut jobs, |&(priority, key, since)| Turn { priority, key: key.into(), since });
        assert_eq!(jobs.map(|(.., number)| number), [9, 8, 6, 4, 1, 5, 7, 2, 3]);
    }

    /// One job for each key, with the time of its start.
    struct Waiting(BTreeMap<String, i64>);

    impl JobsByKey for Waiting {
        type Job = Turn;
        type Error = Infallible;

        fn first_from(&self, key: &str) -> Result<Option<Turn>, Infallible> {
            let first = self.0.range(key.to_owned()..).next();
            Ok(first.map(|(key, since)| Turn { priority: 0, key: key.as_str().into(), since: *since }))
        }

        fn of_key(&self, _: &Text, _: usize, _: usize) -> Result<Vec<Turn>, Infallible> {
            Ok(Vec::new())
        }

        fn turn(&self, job: &Turn) -> Turn {
            job.clone()
        }
    }

    #[test]
    fn a_round_comes_to_the_keys_below_and_above_a_stream_of_rising_ones() {
        for arrivals_per_turn in [1, 3] {
            let (mut cursor, mut serial) = (KeyCursor::default(), 1000..);
            let mut waiting = Waiting(serial.by_ref().take(30).map(|key| (key.to_string(), 0)).collect());
            // A round has two turns for each job that waits at its beginning, and 9 more. With three arrivals for each turn, the first
            // begins with 33 jobs and the second with 183.
            for now in 1..=(2 * 33 + 9) + (2 * 183 + 9) {
                waiting.0.extend(serial.by_ref().take(arrivals_per_turn).map(|key| (key.to_string(), now)));
                if now == 10 {
                    waiting.0.extend([("0007".to_owned(), now), ("admin".to_owned(), now)]);
                }
                let Ok(mut next) = cursor.select(0, &waiting, 4);
                cursor.arrange(&mut next, Turn::clone);
                cursor.pass(&next[0], now);
                waiting.0.remove(next[0].key.as_str());
            }
            assert!(!waiting.0.contains_key("0007") && !waiting.0.contains_key("admin"));
        }
    }
}
