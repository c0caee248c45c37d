//! The send buffer of a streamed reply: the parts that the caller has not acknowledged yet. No I/O or clocks.
//!
//! The caller polls with the sequence number of the next part, which acknowledges all earlier ones. So a lost response can
//! be requested again, and each part arrives once and in order.

use std::collections::VecDeque;

use bytes::Bytes;

use crate::types::error::Result;

/// Flow-control window: the sender waits while this many bytes or parts are unacknowledged.
const WINDOW_BYTES: usize = 256 << 10;
const WINDOW_PARTS: usize = 1024;
/// The maximum encoding overhead of a part, in bytes.
const PART_OVERHEAD: usize = 8;

#[derive(Default)]
pub(crate) struct OutgoingParts {
    parts: VecDeque<Bytes>,
    /// The sequence number of the first buffered part.
    first: u64,
    bytes: usize,
    /// The final reply or error, delivered after the last part.
    end: Option<Result<Bytes>>,
}

/// The result of a poll for parts.
#[derive(Debug, PartialEq)]
pub(crate) enum PollOutcome {
    Parts(Vec<Bytes>),
    End(Result<Bytes>),
    /// Nothing yet.
    Later,
    /// The requested part was already acknowledged, or does not exist.
    Unknown,
}

impl OutgoingParts {
    pub(crate) fn push(&mut self, part: Bytes) {
        self.bytes += part.len();
        self.parts.push_back(part);
    }

    /// Returns true if the sender need not wait.
    pub(crate) fn has_capacity(&self) -> bool {
        self.bytes < WINDOW_BYTES && self.parts.len() < WINDOW_PARTS
    }

    /// Returns the number of parts pushed so far.
    pub(crate) fn count(&self) -> u64 {
        self.first + self.parts.len() as u64
    }

    /// Sets the final reply or error. Only the first call has an effect.
    pub(crate) fn end(&mut self, end: Result<Bytes>) {
        self.end.get_or_insert(end);
    }

    pub(crate) fn has_ended(&self) -> bool {
        self.end.is_some()
    }

    /// Drops the parts before `from` and returns the next ones, up to `limit` bytes. The first may exceed the limit.
    pub(crate) fn next(&mut self, from: u64, limit: usize) -> PollOutcome {
        if from < self.first || from > self.count() {
            return PollOutcome::Unknown;
        }
        for confirmed in self.parts.drain(..(from - self.first) as usize) {
            self.bytes -= confirmed.len();
        }
        self.first = from;
        let mut bytes = 0;
        let fits = |part: &&Bytes| {
            let is_first = bytes == 0;
            bytes += part.len() + PART_OVERHEAD;
            is_first || bytes <= limit.min(WINDOW_BYTES)
        };
        let parts: Vec<Bytes> = self.parts.iter().take_while(fits).cloned().collect();
        match (parts.is_empty(), &self.end) {
            (false, _) => PollOutcome::Parts(parts),
            (true, Some(end)) => PollOutcome::End(end.clone()),
            (true, None) => PollOutcome::Later,
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn the_sender_waits_for_a_slow_reader() {
        let mut parts = OutgoingParts::default();
        while parts.has_capacity() {
            parts.push(Bytes::from(vec![0; 1000]));
        }
        let waiting = parts.count();
        assert!(waiting * 1000 >= 256 << 10 && waiting * 1000 < (256 << 10) + 1000);
        assert!(
            matches!(parts.next(0, usize::MAX), PollOutcome::Parts(_)) && !parts.has_capacity(),
            "asked for, but not confirmed"
        );
        assert!(matches!(parts.next(1, usize::MAX), PollOutcome::Parts(_)) && parts.has_capacity());
        assert_eq!(parts.next(0, usize::MAX), PollOutcome::Unknown);
        assert_eq!(parts.next(waiting + 1, usize::MAX), PollOutcome::Unknown);
    }

    proptest! {
        /// Despite lost responses and repeated polls, the reader gets each part once, in order, and then the end.
        #[test]
        fn each_part_arrives_once_and_in_order(
            steps in proptest::collection::vec((0_u8..4, any::<bool>()), 1..300),
            sizes in proptest::collection::vec(1_usize..100_000, 0..50),
        ) {
            let mut parts = OutgoingParts::default();
            let mut sizes = sizes.into_iter();
            let (mut sent, mut got, mut ended) = (Vec::new(), Vec::new(), false);
            let mut step = |kind: u8, is_lost: bool, last: bool| {
                match kind {
                    0 | 1 if !parts.has_ended() => match sizes.next() {
                        Some(size) if parts.has_capacity() || last => {
                            let part = Bytes::from(vec![sent.len() as u8; size]);
                            sent.push(part.clone());
                            parts.push(part);
                        }
                        Some(_) => {}
                        None => parts.end(Ok(Bytes::from_static(b"end"))),
                    },
                    _ => match parts.next(got.len() as u64, 120_000) {
                        _ if is_lost => {}
                        PollOutcome::Parts(some) => got.extend(some),
                        PollOutcome::End(end) => ended = end == Ok(Bytes::from_static(b"end")),
                        PollOutcome::Later => {}
                        PollOutcome::Unknown => panic!("the reader is asked for what it has"),
                    },
                }
                (sent.clone(), got.clone(), ended)
            };
            for (kind, is_lost) in steps {
                let (sent, got, ended) = step(kind, is_lost, false);
                prop_assert_eq!(&sent[..got.len()], &got[..]);
                prop_assert!(!ended || got.len() == sent.len());
            }
            for _ in 0..200 {
                step(0, false, true);
                step(2, false, true);
            }
            let (sent, got, ended) = step(2, false, true);
            prop_assert!(ended && sent == got);
        }
    }
}
