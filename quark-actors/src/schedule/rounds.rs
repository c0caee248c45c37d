//! Decides which actors have their queues read now: a limited number at once, each in its turn. No I/O, clocks or locks.

use std::collections::{BTreeSet, HashMap, VecDeque};

use quark_core::Text;
use tokio::time::Instant;

use super::new_job::NewJob;
use crate::storage::queues::StoredMessage;

/// Beyond this many actors, wake-ups are dropped. The scanner of their partition repeats them.
const MAX_ACTORS: usize = 100_000;
/// The most messages that an actor's next round keeps from wake-ups. It reads the store if there are more.
const MAX_CARRIED: usize = 64;

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Kind {
    Messages,
    Jobs,
    /// The cancelled jobs that do not run.
    Verdicts,
}

/// Where a round finds its messages.
pub(super) enum Source {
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
pub(super) enum Next {
    Again,
    /// Its actor has not arrived yet. With the time of its wake-up.
    Awaited(Option<Instant>),
    At(Instant),
    Nothing,
}

enum Stage {
    Ready(Source),
    /// With what wake-ups have brought for the next round.
    Running(Option<Source>),
    Later(Instant),
}

pub(super) struct Rounds {
    /// The number of further rounds that may run.
    free: usize,
    actors: HashMap<Text, Stage>,
    /// Each with the time of its wake-up, unless it follows a round.
    ready: VecDeque<(Text, Option<Instant>)>,
    later: BTreeSet<(Instant, Text)>,
    /// The time from which rounds have waited for room, and none has ended.
    full_since: Option<Instant>,
}

impl Rounds {
    pub(super) fn new(at_once: usize) -> Self {
        Self {
            free: at_once,
            actors: HashMap::new(),
            ready: VecDeque::new(),
            later: BTreeSet::new(),
            full_since: None,
        }
    }

    pub(super) fn wake(&mut self, id: Text, source: Source, now: Instant) {
        let is_full = self.actors.len() >= MAX_ACTORS;
        match self.actors.get_mut(&id) {
            Some(Stage::Ready(next) | Stage::Running(Some(next))) => next.add(source),
            Some(Stage::Running(next)) => *next = Some(source),
            Some(Stage::Later(time)) => {
                self.later.remove(&(*time, id.clone()));
                // Only a read finds the time of the retry again.
                self.make_ready(id, source.without_messages(), Some(now));
            }
            None if is_full => {
                // One that only waits for a retry gives way.
                if let Some((_, other)) = self.later.pop_last() {
                    self.actors.remove(&other);
                    self.make_ready(id, source, Some(now));
                }
            }
            None => self.make_ready(id, source, Some(now)),
        }
    }

    fn make_ready(&mut self, id: Text, source: Source, woken: Option<Instant>) {
        // An actor that has to wait keeps no messages, so that their number is bounded.
        let source = if self.ready.len() < self.free { source } else { source.without_messages() };
        self.actors.insert(id.clone(), Stage::Ready(source));
        self.ready.push_back((id, woken));
    }

    /// Returns an actor whose round begins, its source, and the time of its wake-up. Call it until it returns `None`.
    pub(super) fn begin(&mut self, now: Instant) -> Option<(Text, Source, Option<Instant>)> {
        while self.later.first().is_some_and(|(time, _)| *time <= now)
            && let Some((_, id)) = self.later.pop_first()
        {
            self.make_ready(id, Source::Store, None);
        }
        if self.free == 0 && !self.ready.is_empty() {
            self.full_since.get_or_insert(now);
        }
        let free = self.free.checked_sub(1)?;
        let (id, woken) = self.ready.pop_front()?;
        self.free = free;
        let source = match self.actors.insert(id.clone(), Stage::Running(None)) {
            Some(Stage::Ready(source)) => source,
            _ => Source::Store,
        };
        Some((id, source, woken))
    }

    /// Begins a round without a wake-up. Returns false if the actor has one already, or would have to wait for room.
    pub(super) fn begin_at_once(&mut self, id: &Text) -> bool {
        let may_begin = self.ready.len() < self.free && !self.actors.contains_key(id);
        if may_begin {
            self.free -= 1;
            self.actors.insert(id.clone(), Stage::Running(None));
        }
        may_begin
    }

    /// Lets one more round begin, because one has ended or only waits.
    pub(super) fn make_room(&mut self) {
        (self.free, self.full_since) = (self.free + 1, None);
    }

    pub(super) fn ended(&mut self, id: Text, next: Next) {
        match (self.actors.remove(&id), next) {
            (_, Next::Awaited(woken)) => self.make_ready(id, Source::Store, woken),
            (Some(Stage::Running(Some(source))), Next::Nothing) => {
                self.make_ready(id, source, None);
            }
            (Some(Stage::Running(Some(source))), _) => self.make_ready(id, source.without_messages(), None),
            (_, Next::Again) => self.make_ready(id, Source::Store, None),
            (_, Next::At(time)) => {
                self.actors.insert(id.clone(), Stage::Later(time));
                self.later.insert((time, id));
            }
            (_, Next::Nothing) => {}
        }
    }

    /// Returns the number of rounds that wait for room.
    pub(super) fn waiting(&self) -> usize {
        self.ready.len()
    }

    pub(super) fn full_since(&self) -> Option<Instant> {
        self.full_since
    }

    /// Returns the time at which [`begin`](Self::begin) must be called again.
    pub(super) fn next_due(&self) -> Option<Instant> {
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
        let end = |rounds: &mut Rounds, id: &str, next| (rounds.make_room(), rounds.ended(id.into(), next));
        ["a", "b", "b"].into_iter().for_each(|id| rounds.wake(id.into(), Source::Store, now));
        assert_eq!((begin(&mut rounds, now).as_deref(), begin(&mut rounds, now)), (Some("a"), None));
        rounds.wake("a".into(), Source::Store, now);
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
        ["a", "b"].into_iter().for_each(|id| rounds.wake(id.into(), Source::Store, now));
        assert!(!rounds.begin_at_once(&"c".into()));
        rounds.make_room();
        rounds.ended("a".into(), Next::Nothing);
        assert_eq!([(); 2].map(|()| rounds.begin(now).unwrap().0), ["b", "a"]);
    }
}
