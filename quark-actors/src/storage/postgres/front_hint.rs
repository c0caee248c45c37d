//! Decides which reads of tasks get the argument `front` of `routed_tasks`. No I/O or clocks.
//!
//! While an old snapshot is open, a read by fairness keys visits a page of the table for each task that has run since. With a hint of where
//! those tasks end, it visits each page once. The hint never changes what a read finds.
//!
//! 1. **Two plain reads in a row must be dear**, because the first may have met entries that nobody sees any more, and that the next skips.
//! 2. **Plain reads come back after a while.** Only they mark such entries, and so only they notice that the snapshot has ended.
//! 3. **Hints pause if they save too little**, as behind a far larger backlog. The dearer the attempt was, the longer is the pause.

use std::time::Duration;

use tokio::time::Instant;

/// The time after which plain reads come back.
const HINTED_FOR: Duration = Duration::from_secs(30);
/// The plain reads of a pause take this many times the buffers of the attempt before it.
const PAUSE_FACTOR: i64 = 16;

#[derive(Clone, Copy, Default)]
pub(super) enum FrontHint {
    #[default]
    Unneeded,
    /// The last read was plain and dear.
    InDoubt,
    Given {
        front: i64,
        /// Those of the last plain read.
        plain_buffers: i64,
        until: Instant,
    },
    Paused {
        buffers_left: i64,
    },
}

/// What a read has cost and found.
#[derive(Clone, Copy)]
pub(super) struct ReadReport {
    pub(super) began: Instant,
    pub(super) is_dear: bool,
    pub(super) buffers: i64,
    /// The lowest number of the routed tasks that are due at once.
    pub(super) oldest_routed: Option<i64>,
}

impl FrontHint {
    pub(super) fn front(self) -> Option<i64> {
        if let Self::Given { front, .. } = self { Some(front) } else { None }
    }

    pub(super) fn after(self, read: ReadReport) -> Self {
        let front = read.oldest_routed.unwrap_or(i64::MAX);
        match self {
            _ if !read.is_dear => Self::Unneeded,
            Self::Unneeded => Self::InDoubt,
            Self::Given { until, .. } if read.began >= until => Self::Unneeded,
            Self::Given { plain_buffers, until, .. } if 4 * read.buffers < 3 * plain_buffers => {
                Self::Given { front, plain_buffers, until }
            }
            Self::Given { .. } => Self::Paused { buffers_left: PAUSE_FACTOR * read.buffers },
            Self::Paused { buffers_left } if buffers_left > read.buffers => {
                Self::Paused { buffers_left: buffers_left - read.buffers }
            }
            Self::InDoubt | Self::Paused { .. } => {
                Self::Given { front, plain_buffers: read.buffers, until: read.began + HINTED_FOR }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns which of 1,000 dear reads, ten a second, get no hint.
    fn plain_reads(hinted_buffers: i64) -> Vec<u32> {
        let (start, mut hint) = (Instant::now(), FrontHint::default());
        let is_plain = |nth: &u32| {
            let (began, is_plain) = (start + *nth * Duration::from_millis(100), hint.front().is_none());
            let buffers = if is_plain { 1_000 } else { hinted_buffers };
            hint = hint.after(ReadReport { began, is_dear: true, buffers, oldest_routed: None });
            is_plain
        };
        (0..1_000).filter(is_plain).collect()
    }

    #[test]
    fn plain_reads_come_back_in_pairs_and_prevail_where_hints_cost_more() {
        assert_eq!(plain_reads(100), [0, 1, 302, 303, 604, 605, 906, 907]);
        assert_eq!(plain_reads(10_000).len(), 1_000 - 7);
    }
}
