//! What operators learn about the actors of a type: metrics, errors, details, and the watches on their assignments and their event loop.

mod details;
mod hangs;
mod insight;
mod last_errors;
mod metrics;
mod reports;
pub(crate) mod watchdog;

pub(crate) use self::details::Details;
pub(crate) use self::hangs::HangWatch;
pub(crate) use self::insight::LoopWatch;
pub use self::insight::{Blocker, Insight, Stack};
pub(crate) use self::metrics::TypeMetrics;
pub(crate) use self::reports::Reports;
