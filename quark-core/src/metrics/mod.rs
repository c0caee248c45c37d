//! Metrics of silos and clients, and their export in the Prometheus text format.
//!
//! Names, units and attributes follow OpenTelemetry. [`Caller::metrics`](crate::Caller::metrics) returns a snapshot.
//! Counters and histograms are cumulative: a snapshot does not reset them.

mod backlog;
mod durations;
mod histogram;
mod job_trouble;
mod prometheus;
mod worker_load;

#[doc(hidden)]
pub use self::backlog::{Backlog, QueueBacklog};
pub use self::durations::Durations;
pub(crate) use self::durations::{Ending, HistogramSlot, OperationName, Stopwatch};
pub use self::histogram::{BOUNDS, Histogram};
#[doc(hidden)]
pub use self::job_trouble::{JobCause, JobTrouble};
pub use self::prometheus::{CONTENT_TYPE, to_text};
#[doc(hidden)]
pub use self::worker_load::{RunningTask, WorkerLoad};

/// The description of a metric.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Instrument {
    /// The name, `quark.queue.duration` for example.
    pub name: &'static str,
    /// The unit: `s`, `By`, `1`, or what is counted, as in `{call}`.
    pub unit: &'static str,
    /// The kind.
    pub kind: InstrumentKind,
    /// One sentence.
    pub description: &'static str,
}

/// Durations of operations on the stores for membership, states and reminders.
pub const STORE_DURATION: Instrument = Instrument {
    name: "db.client.operation.duration",
    unit: "s",
    kind: InstrumentKind::Histogram,
    description: "Duration of operations on stores.",
};

/// The kind of a metric.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum InstrumentKind {
    /// A number that only grows.
    Counter,
    /// A number that can be added up over several silos.
    UpDownCounter,
    /// A number that cannot be added up over silos.
    Gauge,
    /// Durations in buckets.
    Histogram,
}

/// The attributes of a point.
pub type Attributes = Vec<(&'static str, String)>;

/// A metric at one moment.
#[derive(Clone, Debug, PartialEq)]
pub struct Metric {
    /// Its description.
    pub instrument: Instrument,
    /// One value for each combination of attributes.
    pub points: Vec<Point>,
}

/// One value of a metric.
#[derive(Clone, Debug, PartialEq)]
pub struct Point {
    /// The attributes.
    pub attributes: Attributes,
    /// The value.
    pub value: Value,
}

/// The value of a point.
#[derive(Clone, Debug, PartialEq)]
pub enum Value {
    /// A number.
    Number(f64),
    /// Durations.
    Histogram {
        /// The number of durations in each bucket. [`BOUNDS`] lists the upper bounds; the last bucket is unbounded.
        counts: Vec<u64>,
        /// The sum of all durations, in seconds.
        sum: f64,
    },
}

impl Value {
    fn add(&mut self, other: Self) {
        match (self, other) {
            (Self::Number(number), Self::Number(more)) => *number += more,
            (Self::Histogram { counts, sum }, Self::Histogram { counts: more, sum: more_sum }) => {
                counts.iter_mut().zip(more).for_each(|(count, more)| *count += more);
                *sum += more_sum;
            }
            _ => {}
        }
    }
}

/// Collects the metrics of a snapshot.
#[derive(Debug, Default)]
pub struct MetricSet(Vec<Metric>);

impl MetricSet {
    /// Adds a number. Numbers with equal attributes are added up.
    pub fn number(&mut self, instrument: Instrument, attributes: Attributes, number: f64) {
        self.add(instrument, attributes, Value::Number(number));
    }

    /// Adds a histogram, unless it is empty. Histograms with equal attributes are added up.
    pub fn histogram(&mut self, instrument: Instrument, attributes: Attributes, histogram: &Histogram) {
        let (counts, sum) = histogram.read();
        if counts.iter().any(|count| *count > 0) {
            self.add(instrument, attributes, Value::Histogram { counts, sum });
        }
    }

    fn add(&mut self, instrument: Instrument, attributes: Attributes, value: Value) {
        let index = self.0.iter().position(|metric| metric.instrument.name == instrument.name);
        let index = index.unwrap_or_else(|| {
            self.0.push(Metric { instrument, points: Vec::new() });
            self.0.len() - 1
        });
        let points = &mut self.0[index].points;
        match points.iter_mut().find(|point| point.attributes == attributes) {
            Some(point) => point.value.add(value),
            None => points.push(Point { attributes, value }),
        }
    }

    /// Returns the metrics, sorted by name.
    #[must_use]
    pub fn into_metrics(mut self) -> Vec<Metric> {
        self.0.sort_by_key(|metric| metric.instrument.name);
        self.0
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    const COUNT: Instrument = Instrument {
        name: "quark.test.count",
        unit: "{test}",
        kind: InstrumentKind::Counter,
        description: "Tests.",
    };
    const DURATION: Instrument = Instrument {
        name: "quark.test.duration",
        unit: "s",
        kind: InstrumentKind::Histogram,
        description: "Durations.",
    };

    #[test]
    fn points_with_equal_attributes_are_added_up() {
        let mut set = MetricSet::default();
        let of = |name: &str| vec![("type", name.to_owned())];
        set.number(COUNT, of("a"), 1.0);
        set.number(COUNT, of("b"), 5.0);
        set.number(COUNT, of("a"), 2.0);
        let histogram = Histogram::default();
        set.histogram(DURATION, of("a"), &histogram);
        histogram.record(Duration::from_millis(2));
        set.histogram(DURATION, of("a"), &histogram);
        set.histogram(DURATION, of("a"), &histogram);
        let metrics = set.into_metrics();
        let numbers: Vec<_> = metrics[0].points.iter().map(|point| point.value.clone()).collect();
        assert_eq!(numbers, [Value::Number(3.0), Value::Number(5.0)]);
        let Value::Histogram { counts, sum } = &metrics[1].points[0].value else { panic!("no histogram") };
        assert_eq!((metrics[1].points.len(), counts.iter().sum::<u64>(), *sum), (1, 2, 0.004));
    }
}
