//! Telemetry of a silo or client: logging, counters, recent events and failures, the busiest actors and spans.

mod counters;
pub(crate) mod events;
pub(crate) mod failures;
pub(crate) mod hot_actors;
mod logging;
pub(crate) mod spans;
mod unawaited;

pub use self::counters::CounterValues;
pub(crate) use self::counters::{Counters, SiloMetrics};
pub(crate) use self::logging::health_changed;
pub use self::logging::{HANDLER, LINK, LogThrottle, MEMBERSHIP, SILO};
