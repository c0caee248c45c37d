//! The order in which the parallel steps of a level end. No I/O, clocks or locks.
//!
//! The store cannot give that order: commits overtake each other, and a sleep ends without one.
//!
//! 1. **The outcome of a racing step is stored with a [`Finish`]**, which is later than any before. That of a sleep is its time,
//!    unless that was over when it began.
//! 2. **Such a step ends after the open ones of its level with an earlier finish**, in the first run as in each replay.
//! 3. **None waits for a step that has not begun**, or for a time that has not come. So no deploy makes this order hang.

use std::collections::{BTreeMap, BTreeSet};

use crate::rules::workflows::finish::Finish;
use crate::rules::workflows::path::StepPath;

/// The level, the time of the finish, and the step. Names decide a tie, because steps may begin in another order in each run.
type Place = (u64, i64, StepPath, u64);
type Queue = BTreeSet<Place>;

/// The open steps of a run that race, by their numbers.
#[derive(Default)]
pub(super) struct Finishes {
    /// Each with its level.
    steps: BTreeMap<u64, (u64, StepPath, Option<Finish>)>,
    outcomes: Queue,
    sleeps: Queue,
}

impl Finishes {
    pub(super) fn enter(&mut self, step: u64, level: u64, path: &StepPath, finish: Option<Finish>) {
        self.steps.insert(step, (level, path.clone(), finish));
        if let Some(finish) = finish {
            self.queue_for(finish).insert((level, finish.time(), path.clone(), step));
        }
    }

    /// Returns the steps that may be first now.
    pub(super) fn leave(&mut self, step: u64) -> Vec<u64> {
        let Some((level, path, Some(finish))) = self.steps.remove(&step) else { return Vec::new() };
        self.queue_for(finish).remove(&(level, finish.time(), path, step));
        [&self.outcomes, &self.sleeps].into_iter().filter_map(|queue| Some(head(queue, level)?.3)).collect()
    }

    pub(super) fn has(&self, step: u64) -> bool {
        self.steps.contains_key(&step)
    }

    pub(super) fn finish_of(&self, step: u64) -> Option<Finish> {
        self.steps.get(&step)?.2
    }

    pub(super) fn is_first(&self, step: u64, now: i64) -> bool {
        let Some(&(level, ref path, Some(finish))) = self.steps.get(&step) else { return true };
        let sleep = head(&self.sleeps, level).filter(|(_, time, ..)| *time <= now);
        sleep
            .into_iter()
            .chain(head(&self.outcomes, level))
            .all(|other| (finish.time(), path) <= (other.1, &other.2))
    }

    /// Returns the open step that ends next after this one.
    pub(super) fn follower_of(&self, step: u64) -> Option<u64> {
        let (level, path, finish) = self.steps.get(&step)?;
        let behind = (*level, (*finish)?.time(), path.clone(), u64::MAX);
        let next =
            [&self.outcomes, &self.sleeps].into_iter().filter_map(|queue| queue.range(&behind..).next());
        next.min().filter(|place| place.0 == *level).map(|place| place.3)
    }

    fn queue_for(&mut self, finish: Finish) -> &mut Queue {
        match finish {
            Finish::Outcome(_) => &mut self.outcomes,
            Finish::Sleep(_) => &mut self.sleeps,
        }
    }
}

fn head(queue: &Queue, level: u64) -> Option<&Place> {
    queue.range((level, i64::MIN, StepPath::default(), 0)..).next().filter(|place| place.0 == level)
}

#[cfg(test)]
mod tests {
    use super::Finish::{Outcome, Sleep};
    use super::Finishes;

    #[test]
    fn steps_end_by_their_finish_and_equal_sleeps_by_their_names() {
        let mut finishes = Finishes::default();
        for (step, (name, finish)) in
            (1..).zip([("a", Outcome(9)), ("c", Sleep(5)), ("b", Sleep(5)), ("d", Outcome(2))])
        {
            finishes.enter(step, 0, &name.into(), Some(finish));
        }
        finishes.enter(5, 1, &"a\nb".into(), Some(Outcome(1)));
        assert_eq!([4, 3, 2, 1].map(|step| finishes.follower_of(step)), [Some(3), Some(2), Some(1), None]);
        let mut woken = vec![4];
        for next in [4, 3, 2, 1] {
            let first: Vec<_> =
                (1..=4).filter(|step| finishes.has(*step) && finishes.is_first(*step, 10)).collect();
            assert!(first == [next] && woken.contains(&next), "{first:?} {woken:?}");
            woken = finishes.leave(next);
        }
    }

    #[test]
    fn none_waits_for_another_level_a_step_that_works_or_a_time_that_has_not_come() {
        let mut finishes = Finishes::default();
        finishes.enter(1, 0, &"a".into(), Some(Outcome(9)));
        finishes.enter(2, 0, &"b".into(), None);
        finishes.enter(3, 2, &"b\nc".into(), Some(Outcome(1)));
        finishes.enter(4, 0, &"d".into(), Some(Sleep(5)));
        assert!(finishes.is_first(1, 4) && !finishes.is_first(1, 5));
    }
}
