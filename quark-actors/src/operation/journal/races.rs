//! The order in which steps end whose code can see which is first. No I/O, clocks or locks.
//!
//! The store cannot give that order: commits overtake each other, and a sleep ends without one.
//!
//! 1. **The outcome of a racing step is stored with a [`Finish`]**, which is later than any before. That of a sleep is its time.
//! 2. **Such a step ends after the open ones of its level with an earlier finish**, in the first run as in each replay.
//! 3. **None waits for a step that has not begun**, or for a time that has not come. So no deploy makes this order hang.

use std::collections::{BTreeMap, BTreeSet};

/// When a step has finished, in Unix microseconds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Finish {
    Outcome(i64),
    Sleep(i64),
}

impl Finish {
    pub(super) fn time(self) -> i64 {
        let (Self::Outcome(time) | Self::Sleep(time)) = self;
        time
    }
}

/// The level, the time of the finish, and the step.
type Queue = BTreeSet<(u64, i64, u64)>;

/// The open steps of a run that race, by their numbers.
#[derive(Default)]
pub(super) struct Races {
    /// Each with its level.
    steps: BTreeMap<u64, (u64, Option<Finish>)>,
    outcomes: Queue,
    sleeps: Queue,
}

impl Races {
    pub(super) fn enter(&mut self, step: u64, level: u64, finish: Option<Finish>) {
        self.steps.insert(step, (level, finish));
        if let Some(finish) = finish {
            self.queue_for(finish).insert((level, finish.time(), step));
        }
    }

    /// Returns the steps that may be first now.
    pub(super) fn leave(&mut self, step: u64) -> Vec<u64> {
        let Some((level, Some(finish))) = self.steps.remove(&step) else { return Vec::new() };
        self.queue_for(finish).remove(&(level, finish.time(), step));
        [&self.outcomes, &self.sleeps].into_iter().filter_map(|queue| Some(head(queue, level)?.1)).collect()
    }

    pub(super) fn has(&self, step: u64) -> bool {
        self.steps.contains_key(&step)
    }

    pub(super) fn finish_of(&self, step: u64) -> Option<Finish> {
        self.steps.get(&step)?.1
    }

    pub(super) fn is_first(&self, step: u64, now: i64) -> bool {
        let Some(&(level, Some(finish))) = self.steps.get(&step) else { return true };
        let sleep = head(&self.sleeps, level).filter(|(time, _)| *time <= now);
        sleep.into_iter().chain(head(&self.outcomes, level)).all(|other| (finish.time(), step) <= other)
    }

    fn queue_for(&mut self, finish: Finish) -> &mut Queue {
        match finish {
            Finish::Outcome(_) => &mut self.outcomes,
            Finish::Sleep(_) => &mut self.sleeps,
        }
    }
}

fn head(queue: &Queue, level: u64) -> Option<(i64, u64)> {
    let &(of, time, step) = queue.range((level, i64::MIN, 0)..).next()?;
    (of == level).then_some((time, step))
}

#[cfg(test)]
mod tests {
    use super::Finish::{Outcome, Sleep};
    use super::Races;

    #[test]
    fn steps_end_by_their_finish_and_equal_sleeps_as_they_have_begun() {
        let mut races = Races::default();
        for (step, finish) in (1..).zip([Outcome(9), Sleep(5), Sleep(5), Outcome(2)]) {
            races.enter(step, 0, Some(finish));
        }
        let mut woken = vec![4];
        for next in [4, 2, 3, 1] {
            let first: Vec<_> =
                (1..=4).filter(|step| races.has(*step) && races.is_first(*step, 10)).collect();
            assert!(first == [next] && woken.contains(&next), "{first:?} {woken:?}");
            woken = races.leave(next);
        }
    }

    #[test]
    fn none_waits_for_another_level_a_step_that_works_or_a_time_that_has_not_come() {
        let mut races = Races::default();
        races.enter(1, 0, Some(Outcome(9)));
        races.enter(2, 0, None);
        races.enter(3, 2, Some(Outcome(1)));
        races.enter(4, 0, Some(Sleep(5)));
        assert!(races.is_first(1, 4) && !races.is_first(1, 5));
    }
}
