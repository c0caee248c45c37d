//! Finds the steps and jobs that run far longer than their kind. No I/O, clocks or locks.
//!
//! Only their own code counts: the stopwatch of a job or a step stands while it has an inner step or a wait.

use std::collections::{BTreeMap, HashMap};
use std::time::Duration;

use tokio::time::Instant;

/// Work is slow if it takes this many times as long as is usual, and at least [`MIN_SLOW`].
const FACTOR: u32 = 5;
const MIN_SLOW: Duration = Duration::from_secs(10);
/// The number of successes from which a kind has a usual time, and the time from which work without one is slow.
const MIN_SAMPLES: u32 = 3;
const SLOW_UNKNOWN: Duration = Duration::from_secs(3_600);
/// With each success, a long time of the past counts this much less.
const FADING: f64 = 0.98;
const MAX_KINDS: usize = 1_000;

/// The stopwatches of one run, by the numbers of its open steps. Without boxes, each job would allocate room for eleven.
#[derive(Default)]
pub(super) struct Stopwatches(BTreeMap<u64, Box<Stopwatch>>);

#[derive(Default)]
struct Stopwatch {
    outer: u64,
    inner: usize,
    /// During an attempt: the name of the step, and when its own code has last gone on.
    attempt: Option<(String, Instant)>,
    /// The timeout of that attempt.
    limit: Option<Duration>,
    longest: Duration,
}

impl Stopwatch {
    fn running(&self, now: Instant) -> Option<(&str, Duration)> {
        self.attempt.as_ref().filter(|_| self.inner == 0).map(|(name, since)| (&**name, now - *since))
    }

    fn note(&mut self, now: Instant) {
        self.longest = self.longest.max(self.running(now).unwrap_or_default().1);
    }
}

impl Stopwatches {
    pub(super) fn open(&mut self, number: u64, outer: u64, now: Instant) {
        let around = self.0.entry(outer).or_default();
        around.note(now);
        around.inner += 1;
        self.0.insert(number, Box::new(Stopwatch { outer, ..Stopwatch::default() }));
    }

    pub(super) fn close(&mut self, number: u64, now: Instant) {
        if let Some(around) = self.0.remove(&number).and_then(|closed| self.0.get_mut(&closed.outer)) {
            around.inner = around.inner.saturating_sub(1);
            around.attempt.iter_mut().for_each(|(_, since)| *since = now);
        }
    }

    pub(super) fn start(&mut self, number: u64, name: String, limit: Option<Duration>, now: Instant) {
        let watch = self.0.entry(number).or_default();
        (watch.attempt, watch.limit, watch.longest) = (Some((name, now)), limit, Duration::ZERO);
    }

    /// Returns the name, and the longest time for which its own code has run without a break.
    pub(super) fn stop(&mut self, number: u64, now: Instant) -> Option<(String, Duration)> {
        let watch = self.0.get_mut(&number)?;
        watch.note(now);
        Some((watch.attempt.take()?.0, watch.longest))
    }

    /// Returns those that their timeout has not ended, as on a thread.
    pub(super) fn overdue(&self, now: Instant) -> impl Iterator<Item = Slow> {
        self.0.values().filter_map(move |watch| {
            let (step, time) = watch.running(now)?;
            (time >= watch.limit?.saturating_add(MIN_SLOW)).then(|| Slow {
                step: step.to_owned(),
                time,
                usual: None,
            })
        })
    }

    /// Returns those that may be slow.
    pub(super) fn long(&self, now: Instant) -> Vec<(String, Duration)> {
        let running = self.0.values().filter_map(|watch| watch.running(now));
        running.filter(|(_, time)| *time >= MIN_SLOW).map(|(name, time)| (name.to_owned(), time)).collect()
    }
}

/// For each kind of work of an actor type: the number of its successes, and the longest time of the recent ones.
#[derive(Default)]
pub(super) struct Pace(HashMap<String, (u32, Duration)>);

/// The steps of a loop differ only in their numbers.
fn kind(method: &str, step: &str) -> String {
    method.chars().chain(['\n']).chain(step.chars().filter(|c| !c.is_ascii_digit())).collect()
}

impl Pace {
    pub(super) fn add(&mut self, method: &str, step: &str, took: Duration) {
        if self.0.len() >= MAX_KINDS {
            self.0.retain(|_, (samples, _)| *samples >= MIN_SAMPLES);
            if self.0.len() >= MAX_KINDS / 2 {
                self.0.clear();
            }
        }
        let (samples, usual) = self.0.entry(kind(method, step)).or_default();
        (*samples, *usual) = (samples.saturating_add(1), usual.mul_f64(FADING).max(took));
    }

    pub(super) fn judge(&self, method: &str, step: String, time: Duration) -> Option<Slow> {
        let known = self.0.get(&kind(method, &step)).filter(|(samples, _)| *samples >= MIN_SAMPLES);
        let usual = known.map(|(_, usual)| *usual);
        (time >= usual.map_or(SLOW_UNKNOWN, |usual| FACTOR * usual)).then_some(Slow { step, time, usual })
    }
}

/// Work that runs far longer than its kind.
pub(crate) struct Slow {
    /// Empty for the job's own code.
    pub(crate) step: String,
    pub(crate) time: Duration,
    pub(crate) usual: Option<Duration>,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_time_of_a_wait_counts_for_nothing_around_it() {
        let (mut watches, began) = (Stopwatches::default(), Instant::now());
        let at = |seconds| began + Duration::from_secs(seconds);
        watches.start(0, String::new(), None, at(0));
        watches.open(1, 0, at(2));
        watches.start(1, "agent".to_owned(), None, at(2));
        watches.open(2, 1, at(5));
        assert_eq!(watches.long(at(1_000)), []);
        watches.close(2, at(1_000));
        assert_eq!(watches.long(at(1_020)), [("agent".to_owned(), Duration::from_secs(20))]);
        watches.close(1, at(1_020));
        assert_eq!(watches.stop(0, at(1_021)), Some((String::new(), Duration::from_secs(2))));
    }

    #[test]
    fn a_step_that_outlasts_its_timeout_is_slow_whatever_its_kind_takes() {
        let (mut watches, began) = (Stopwatches::default(), Instant::now());
        watches.start(1, "fetch".to_owned(), Some(Duration::from_secs(30)), began);
        watches.start(2, "export".to_owned(), None, began);
        let overdue = |seconds| -> Vec<_> {
            watches.overdue(began + Duration::from_secs(seconds)).map(|slow| slow.step).collect()
        };
        assert!(overdue(35).is_empty());
        assert_eq!(overdue(45), ["fetch"]);
    }

    #[test]
    fn work_is_compared_with_its_kind_once_that_is_known() {
        let mut pace = Pace::default();
        let is_slow = |pace: &Pace, seconds| {
            pace.judge("read", "page 9".to_owned(), Duration::from_secs(seconds)).is_some()
        };
        assert_eq!([is_slow(&pace, 3_000), is_slow(&pace, 4_000)], [false, true]);
        for (step, seconds) in [("page 1", 1), ("page 2", 20), ("page 3", 1), ("index", 900)] {
            pace.add("read", step, Duration::from_secs(seconds));
        }
        assert_eq!([is_slow(&pace, 90), is_slow(&pace, 110)], [false, true]);
    }
}
