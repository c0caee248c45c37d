//! Decides which actors have their queues read now: a limited number at once, by priority and then each in its turn.
//! No I/O, clocks or locks.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::time::SystemTime;

use quark_core::Text;
use tokio::time::Instant;

use crate::engine::jobs::new_job::NewJob;
use crate::storage::queues::StoredMessage;

/// Beyond this many actors, wake-ups are dropped, and beyond twice as many those with a priority too. The
/// scanner of their partition repeats them.
const MAX_ACTORS: usize = 100_000;
/// The most messages that an actor's next round keeps from wake-ups. It reads the store if there are more.
const MAX_CARRIED: usize = 64;

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Kind {
    Messages,
    Jobs,
    /// The cancelled jobs that do not run.
    Verdicts,
    /// The delayed jobs.
    Delays,
}

impl Kind {
    pub(crate) const ALL: [Self; 4] = [Self::Messages, Self::Jobs, Self::Verdicts, Self::Delays];
}

/// Where a round finds its messages.
pub(crate) enum Source {
    Store,
    /// They have come with wake-ups, and each is the first of its queue.
    Wakeups(Vec<StoredMessage>),
    /// Only for a round that [begins at once](Rounds::begin_at_once).
    New(NewJob),
}

impl Source {
    fn add(&mut self, other: Self) {
        match (&mut *self, other) {
            (Self::Wakeups(own), Self::Wakeups(more)) if own.len() < MAX_CARRIED => own.extend(more),
            _ => *self = Self::Store,
        }
    }

    fn without_messages(self) -> Self {
        if let Self::Wakeups(_) = self { Self::Store } else { self }
    }
}

/// What follows a round.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Next {
    Again,
    /// Its actor has not arrived yet. With the time of its wake-up.
    Awaited(Option<Instant>),
    At(Instant),
    Nothing,
}

impl Next {
    /// Returns the one for work that is due at a time of the store. The other two times are the present, in the store and here.
    pub(crate) fn at(due: SystemTime, now: SystemTime, here: Instant) -> Self {
        Self::At(here + due.duration_since(now).unwrap_or_default())
    }
}

/// The place of an actor among those that are ready: its priority, and a number that grows.
type Place = (Reverse<i16>, u64);

enum Stage {
    Ready(Source, Place),
    /// With what wake-ups have brought for the next round, and their highest priority.
    Running(Option<(Source, i16)>),
    Later(Instant, i16),
}

#[derive(Default)]
pub(crate) struct Rounds {
    /// The number of further rounds that may run.
    free: usize,
    actors: HashMap<Text, Stage>,
    /// Each with the time of its wake-up, unless it follows a round.
    ready: BTreeMap<Place, (Text, Option<Instant>)>,
    last_number: u64,
    later: BTreeSet<(Instant, Text)>,
    /// The time from which rounds have waited for room, and none has ended.
    full_since: Option<Instant>,
}

impl Rounds {
    pub(crate) fn new(at_once: usize) -> Self {
        Self { free: at_once, ..Self::default() }
    }

    pub(crate) fn wake(&mut self, id: Text, source: Source, priority: i16, now: Instant) {
        let is_full = self.actors.len() >= if priority > 0 { 2 * MAX_ACTORS } else { MAX_ACTORS };
        match self.actors.get_mut(&id) {
            Some(Stage::Ready(next, place)) => {
                next.add(source);
                if Reverse(priority) < place.0
                    && let Some(ready) = self.ready.remove(place)
                {
                    place.0 = Reverse(priority);
                    self.ready.insert(*place, ready);
                }
            }
            Some(Stage::Running(Some((next, highest)))) => {
                next.add(source);
                *highest = priority.max(*highest);
            }
            Some(Stage::Running(next)) => *next = Some((source, priority)),
            Some(Stage::Later(time, _)) => {
                self.later.remove(&(*time, id.clone()));
                // Only a read finds the time of the retry again.
                self.make_ready(id, source.without_messages(), priority, Some(now));
            }
            None if is_full => {
                // One that only waits for a retry gives way.
                if let Some((_, other)) = self.later.pop_last() {
                    self.actors.remove(&other);
                    self.make_ready(id, source, priority, Some(now));
                }
            }
            None => self.make_ready(id, source, priority, Some(now)),
        }
    }

    fn make_ready(&mut self, id: Text, source: Source, priority: i16, woken: Option<Instant>) {
        // An actor that has to wait keeps no messages, so that their number is bounded.
        let source = if self.ready.len() < self.free { source } else { source.without_messages() };
        self.last_number += 1;
        let place = (Reverse(priority), self.last_number);
        self.actors.insert(id.clone(), Stage::Ready(source, place));
        self.ready.insert(place, (id, woken));
    }

    /// Returns true if an actor waits for room with a higher priority.
    pub(crate) fn has_higher(&self, priority: i16) -> bool {
        self.ready.first_key_value().is_some_and(|((first, _), _)| first.0 > priority)
    }

    /// Returns an actor whose round begins, its source, and the time of its wake-up. Call it until it returns `None`.
    pub(crate) fn begin(&mut self, now: Instant) -> Option<(Text, Source, Option<Instant>)> {
        while self.later.first().is_some_and(|(time, _)| *time <= now)
            && let Some((_, id)) = self.later.pop_first()
        {
            let Some(Stage::Later(_, priority)) = self.actors.remove(&id) else { continue };
            self.make_ready(id, Source::Store, priority, None);
        }
        if self.free == 0 && !self.ready.is_empty() {
            self.full_since.get_or_insert(now);
        }
        let free = self.free.checked_sub(1)?;
        let (_, (id, woken)) = self.ready.pop_first()?;
        self.free = free;
        let source = match self.actors.insert(id.clone(), Stage::Running(None)) {
            Some(Stage::Ready(source, _)) => source,
            _ => Source::Store,
        };
        Some((id, source, woken))
    }

    /// Begins a round without a wake-up. Returns false if the actor has one already, or would have to wait for room.
    pub(crate) fn begin_at_once(&mut self, id: &Text) -> bool {
        let may_begin = self.ready.len() < self.free && !self.actors.contains_key(id);
        if may_begin {
            self.free -= 1;
            self.actors.insert(id.clone(), Stage::Running(None));
        }
        may_begin
    }

    /// Lets one more round begin, because one has ended or only waits.
    pub(crate) fn make_room(&mut self) {
        (self.free, self.full_since) = (self.free + 1, None);
    }

    /// `priority` is that of the job which the round has read. The actor's next job is most likely to have the same.
    pub(crate) fn ended(&mut self, id: Text, next: Next, priority: i16) {
        match (self.actors.remove(&id), next) {
            (_, Next::Awaited(woken)) => self.make_ready(id, Source::Store, priority, woken),
            (Some(Stage::Running(Some((source, priority)))), Next::Nothing) => {
                self.make_ready(id, source, priority, None);
            }
            (Some(Stage::Running(Some((source, woken)))), _) => {
                self.make_ready(id, source.without_messages(), priority.max(woken), None);
            }
            (_, Next::Again) => self.make_ready(id, Source::Store, priority, None),
            (_, Next::At(time)) => {
                self.actors.insert(id.clone(), Stage::Later(time, priority));
                self.later.insert((time, id));
            }
            (_, Next::Nothing) => {}
        }
    }

    /// Returns the number of rounds that wait for room.
    pub(crate) fn waiting(&self) -> usize {
        self.ready.len()
    }

    pub(crate) fn full_since(&self) -> Option<Instant> {
        self.full_since
    }

    /// Returns the time at which [`begin`](Self::begin) must be called again.
    pub(crate) fn next_due(&self) -> Option<Instant> {
        self.later.first().map(|(time, _)| *time)
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn a_busy_actor_goes_behind_the_others_and_misses_no_wake_up() {
        let (mut rounds, now) = (Rounds::new(1), Instant::now());
        let begin = |rounds: &mut Rounds, now| rounds.begin(now).map(|(id, ..)| id.to_string());
        let end =
            |rounds: &mut Rounds, id: &str, next| (rounds.make_room(), rounds.ended(id.into(), next, 0));
        ["a", "b", "b"].into_iter().for_each(|id| rounds.wake(id.into(), Source::Store, 0, now));
        assert_eq!((begin(&mut rounds, now).as_deref(), begin(&mut rounds, now)), (Some("a"), None));
        rounds.wake("a".into(), Source::Store, 0, now);
        end(&mut rounds, "a", Next::Nothing);
        assert_eq!(begin(&mut rounds, now).unwrap(), "b");
        let later = now + Duration::from_secs(1);
        end(&mut rounds, "b", Next::At(later));
        assert_eq!(begin(&mut rounds, now).unwrap(), "a");
        end(&mut rounds, "a", Next::Nothing);
        assert_eq!((begin(&mut rounds, now), begin(&mut rounds, later).as_deref()), (None, Some("b")));
    }

    #[test]
    fn a_round_that_begins_at_once_passes_no_other_and_misses_no_wake_up() {
        let (mut rounds, now) = (Rounds::new(2), Instant::now());
        assert!(rounds.begin_at_once(&"a".into()) && !rounds.begin_at_once(&"a".into()));
        ["a", "b"].into_iter().for_each(|id| rounds.wake(id.into(), Source::Store, 0, now));
        assert!(!rounds.begin_at_once(&"c".into()));
        rounds.make_room();
        rounds.ended("a".into(), Next::Nothing, 0);
        assert_eq!([(); 2].map(|()| rounds.begin(now).unwrap().0), ["b", "a"]);
    }

    #[test]
    fn a_higher_priority_goes_first_also_if_it_is_learned_later() {
        let (mut rounds, now) = (Rounds::new(4), Instant::now());
        for (id, priority) in [("a", -1), ("b", 0), ("c", 0), ("d", 1), ("c", 2), ("d", 0)] {
            rounds.wake(id.into(), Source::Store, priority, now);
        }
        assert!(rounds.has_higher(1) && !rounds.has_higher(2));
        assert_eq!([(); 4].map(|()| rounds.begin(now).unwrap().0), ["c", "d", "b", "a"]);
    }
}
