//! The last minutes of a silo, so that an observer who looks only once sees a trend, and judges recent requests.

use std::collections::VecDeque;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::silo_report::Counts;
use crate::metrics::Ending;

/// The time between two samples.
pub(super) const INTERVAL: Duration = Duration::from_secs(5);
const MAX_SAMPLES: usize = 60;
/// The number of samples after which the baseline moves. It is between one and two such periods old.
const SAMPLES_PER_BASELINE: usize = 3;

/// One interval: all requests, the failed ones, the successful ones, their total duration in microseconds, and the live actors
/// at its end. A list in JSON, because a large cluster has many.
#[derive(Clone, Copy, Debug, Default, Deserialize, PartialEq, Serialize)]
pub(super) struct Sample([u64; 5]);

impl Sample {
    /// Returns the sample of all time since the silo's start.
    fn total(counts: &Counts) -> Self {
        let [mut all, mut failed, mut succeeded, mut micros] = [0; 4];
        for method in &counts.methods {
            let failures = method.failed.iter().filter(|(code, _)| Ending::is_failure_code(code));
            all += method.answered.iter().chain(method.failed.values()).sum::<u64>();
            failed += failures.map(|(_, count)| count).sum::<u64>();
            succeeded += method.answered.iter().sum::<u64>();
            micros += (method.seconds * 1e6) as u64;
        }
        let actors = counts.types.iter().filter_map(|kind| kind.actors).sum::<usize>() as u64;
        Self([all, failed, succeeded, micros, actors])
    }

    fn since(mut self, earlier: Self) -> Self {
        self.0.iter_mut().zip(&earlier.0[..4]).for_each(|(now, earlier)| *now = now.saturating_sub(*earlier));
        self
    }
}

#[derive(Default)]
pub(super) struct History {
    /// The newest first.
    samples: VecDeque<Sample>,
    total: Sample,
    taken: usize,
    /// The older one first.
    baselines: [Counts; 2],
}

impl History {
    pub(super) fn add(&mut self, counts: Counts) {
        let total = Sample::total(&counts);
        self.samples.truncate(MAX_SAMPLES - 1);
        self.samples.push_front(total.since(std::mem::replace(&mut self.total, total)));
        self.taken += 1;
        if self.taken.is_multiple_of(SAMPLES_PER_BASELINE) {
            self.baselines[0] = std::mem::replace(&mut self.baselines[1], counts);
        }
    }

    pub(super) fn samples(&self) -> Vec<Sample> {
        self.samples.iter().copied().collect()
    }

    /// Returns the counts of 15 to 30 s ago, or of the start.
    pub(super) fn baseline(&self) -> &Counts {
        &self.baselines[0]
    }
}

/// The last minutes of a cluster, from the silos that it has now. Each list has the oldest value first.
#[derive(Clone, Debug, Default, Serialize)]
pub(super) struct Trend {
    /// The seconds between two values.
    interval: f64,
    rate: Vec<f64>,
    failed: Vec<f64>,
    mean_ms: Vec<f64>,
    actors: Vec<f64>,
}

impl Trend {
    pub(super) fn of<'a>(silos: impl Iterator<Item = &'a [Sample]>) -> Self {
        let mut sums = Vec::<[f64; 5]>::new();
        for samples in silos {
            sums.resize(sums.len().max(samples.len().min(MAX_SAMPLES)), [0.0; 5]);
            for (sum, sample) in sums.iter_mut().zip(samples) {
                sum.iter_mut().zip(sample.0).for_each(|(sum, more)| *sum += more as f64);
            }
        }
        let interval = INTERVAL.as_secs_f64();
        let series = |value: &dyn Fn([f64; 5]) -> f64| sums.iter().rev().copied().map(value).collect();
        Self {
            interval,
            rate: series(&|[all, ..]| all / interval),
            failed: series(&|[_, failed, ..]| failed / interval),
            mean_ms: series(&|[_, _, succeeded, micros, _]| micros / 1000.0 / succeeded.max(1.0)),
            actors: series(&|[.., actors]| actors),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::inspection::silo_report::MethodReport;

    #[test]
    fn a_trend_adds_up_the_newest_intervals_of_silos_of_different_ages() {
        let history = |intervals: u64| {
            let mut history = History::default();
            for done in 1..=intervals {
                let failed = [("TIMEOUT".to_owned(), 5 * done), ("REFUSED".to_owned(), 15 * done)].into();
                let (answered, seconds) = (vec![80 * done], 0.25 * done as f64);
                let method = MethodReport { answered, seconds, failed, ..MethodReport::default() };
                history.add(Counts { methods: vec![method], types: Vec::new() });
            }
            history
        };
        let (old, new) = (history(100), history(1));
        assert_eq!(old.baseline().methods[0].answered, [80 * 96]);
        let trend = Trend::of([&old.samples()[..], &new.samples()].into_iter());
        assert_eq!((trend.rate.len(), &trend.rate[58..]), (MAX_SAMPLES, &[20.0, 40.0][..]));
        assert_eq!((trend.failed[59], trend.mean_ms[59]), (2.0, 3.125));
    }
}
