//! Limits the unacknowledged parts of large payloads on a link. Small messages queue behind them in the network's
//! buffers, so the window trades throughput against latency. No I/O or clocks.

use std::collections::VecDeque;
use std::time::Duration;

use tokio::time::Instant;

use super::payload_parts::{LARGEST_PART, PART_BYTES};

/// The window for a nearby peer, in bytes: 256 KiB delay a small message by 2 ms at 1 Gbit/s.
const MIN_IN_FLIGHT: usize = 4 * PART_BYTES;
/// The window for a distant peer, or for a link that carries no small messages. 1 MiB allows 20 MB/s at a round trip of
/// 50 ms.
const MAX_IN_FLIGHT: usize = 16 * PART_BYTES;
/// After this many bytes without a small message, the large payload has the link to itself.
const EXCLUSIVE_BYTES: usize = 64 * PART_BYTES;
/// If an acknowledgement takes longer than this, the window grows.
const SLOW_ACK: Duration = Duration::from_millis(5);

/// The unacknowledged parts of one link.
pub(super) struct PartWindow {
    /// The size of each part and when it was sent.
    in_flight: VecDeque<(usize, Instant)>,
    /// The total size of these parts, in bytes.
    bytes: usize,
    limit: usize,
    /// Bytes sent since the last small message.
    since_small_message: usize,
}

impl Default for PartWindow {
    fn default() -> Self {
        Self { in_flight: VecDeque::new(), bytes: 0, limit: MIN_IN_FLIGHT, since_small_message: 0 }
    }
}

impl PartWindow {
    /// The maximum size of the next part, in bytes.
    pub(super) fn available(&self) -> usize {
        let (limit, part) = if self.since_small_message < EXCLUSIVE_BYTES {
            (self.limit, PART_BYTES)
        } else {
            (MAX_IN_FLIGHT, LARGEST_PART)
        };
        // Rounded down to whole parts, instead of sending fragments.
        (limit.saturating_sub(self.bytes) / PART_BYTES * PART_BYTES).min(part)
    }

    /// Records that a small message was sent on the link.
    pub(super) fn small_message_sent(&mut self) {
        self.since_small_message = 0;
    }

    /// Records that a part was sent.
    pub(super) fn part_sent(&mut self, bytes: usize, now: Instant) {
        self.in_flight.push_back((bytes, now));
        self.bytes += bytes;
        self.since_small_message = self.since_small_message.saturating_add(bytes);
    }

    /// Records the acknowledgement of the oldest part and adjusts the window.
    pub(super) fn part_seen(&mut self, now: Instant) {
        let Some((bytes, sent_at)) = self.in_flight.pop_front() else { return };
        self.bytes -= bytes;
        self.limit = match now.duration_since(sent_at) > SLOW_ACK {
            true => (self.limit + PART_BYTES).min(MAX_IN_FLIGHT),
            false => (self.limit - PART_BYTES).max(MIN_IN_FLIGHT),
        };
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn fill(window: &mut PartWindow, now: Instant) {
        while window.available() > 0 {
            window.part_sent(window.available(), now);
        }
    }

    /// The bytes in flight after many parts that were each acknowledged after `round_trip`.
    fn in_flight(window: &mut PartWindow, round_trip: Duration) -> usize {
        let mut now = Instant::now();
        for _ in 0..100 {
            window.small_message_sent();
            fill(window, now);
            now += round_trip;
            (0..window.in_flight.len()).for_each(|_| window.part_seen(now));
        }
        fill(window, now);
        window.bytes
    }

    #[test]
    fn the_window_grows_for_distant_peers() {
        let mut window = PartWindow::default();
        assert_eq!(in_flight(&mut window, Duration::from_millis(1)), MIN_IN_FLIGHT);
        assert_eq!(in_flight(&mut window, Duration::from_millis(50)), MAX_IN_FLIGHT);
        assert_eq!(in_flight(&mut window, Duration::from_millis(1)), MIN_IN_FLIGHT);
    }

    #[test]
    fn large_payloads_use_the_full_window_until_the_next_small_message() {
        let (mut window, now) = (PartWindow::default(), Instant::now());
        while window.since_small_message < EXCLUSIVE_BYTES {
            assert_eq!(window.available(), PART_BYTES);
            window.part_sent(window.available(), now);
            window.part_seen(now);
        }
        assert_eq!(window.available(), LARGEST_PART);
        fill(&mut window, now);
        assert_eq!(window.bytes, MAX_IN_FLIGHT);
        window.small_message_sent();
        while window.bytes >= MIN_IN_FLIGHT {
            assert_eq!(window.available(), 0);
            window.part_seen(now);
        }
        assert_eq!(window.available(), PART_BYTES);
    }

    #[test]
    fn no_part_is_sent_while_the_window_has_room_for_less_than_a_whole_one() {
        let (mut window, now) = (PartWindow::default(), Instant::now());
        window.part_sent(MIN_IN_FLIGHT - PART_BYTES + 1, now);
        assert_eq!(window.available(), 0);
        window.part_seen(now);
        assert_eq!(window.available(), PART_BYTES);
    }

    #[test]
    fn an_acknowledgement_without_a_part_changes_nothing() {
        let mut window = PartWindow::default();
        window.part_seen(Instant::now());
        assert!(window.available() == PART_BYTES && window.limit == MIN_IN_FLIGHT);
    }
}
