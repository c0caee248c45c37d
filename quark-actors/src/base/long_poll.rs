//! The time for which an owner holds back the answer to a long poll: a follower's, or a question about the result of a job.
//!
//! No stop waits for such a poll. Its caller sends it as a [`long_poll`](quark_core::Call::long_poll), its owner answers it when the
//! actor leaves, and a silo that has forwarded it gets the answer soon.

use std::time::Duration;

use quark_core::Request;

/// A silo cannot stop until the requests that it has forwarded are answered. The next poll usually goes straight to the owner.
const FORWARDED_HOLD: Duration = Duration::from_millis(500);

/// Returns how long the answer to this poll may wait for news, up to `longest`.
pub(crate) fn hold_time(request: &Request, longest: Duration) -> Duration {
    let longest = if request.envelope().hop_count > 0 { FORWARDED_HOLD } else { longest };
    longest.min(request.time_left() / 2)
}
