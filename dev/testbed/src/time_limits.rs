//! How a test says that it has waited too long for an event. Only such a test may get a second try.

use std::fmt::Display;
use std::time::{Duration, Instant};

/// Begins the message of such a failure, for `cargo xtask test`.
pub const OUT_OF_TIME: &str = "OUT OF TIME: ";

/// Fails the test because an event has not come.
#[track_caller]
pub fn out_of_time(event: impl Display) -> ! {
    panic!("{OUT_OF_TIME}{event}")
}

/// For a loop that waits for an event: fails the test if the limit has passed.
#[track_caller]
pub fn keep_waiting(began: Instant, limit: Duration, event: impl Display) {
    if began.elapsed() >= limit {
        out_of_time(format_args!("not within {limit:?}: {event}"));
    }
}

/// For the result of a wait whose only error is its time limit, such as that of tokio's `timeout`.
pub trait InTime<T> {
    /// Returns the value, or fails the test because the event has not come.
    #[track_caller]
    fn in_time(self, event: &str) -> T;
}

impl<T, E> InTime<T> for Result<T, E> {
    fn in_time(self, event: &str) -> T {
        match self {
            Ok(value) => value,
            Err(_) => out_of_time(event),
        }
    }
}
