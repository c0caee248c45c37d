//! Shortens the times for which jobs wait and pause, so that a test meets their ends far more often.
//!
//! The variable `QUARK_TEST_HASTE` is the factor. It is for Quark's own simulation and runs with faults.

use std::sync::LazyLock;
use std::time::Duration;

/// Shorter pauses would keep a silo busy while its store is away.
const MOST_FOR_PAUSES: u32 = 10;

static HASTE: LazyLock<u32> = LazyLock::new(|| {
    std::env::var("QUARK_TEST_HASTE").ok().and_then(|factor| factor.parse().ok()).unwrap_or(1).max(1)
});

/// Returns the time for which a run waits before it is suspended, or for its other branches.
pub(crate) fn wait(usual: Duration) -> Duration {
    usual / *HASTE
}

/// Returns the pause before the store is asked again.
pub(crate) fn pause(usual: Duration) -> Duration {
    usual / HASTE.min(MOST_FOR_PAUSES)
}
