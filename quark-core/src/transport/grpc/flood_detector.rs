//! Detects floods of HTTP/2 control frames, such as pings, settings and streams opened and reset. They cost
//! the peer nothing, but h2 answers each of them.
//!
//! A token bucket allows what real clients send along with their data: gRPC clients ping to measure the round
//! trip when data arrives, and many open a stream for each call and reset it.

use std::io;

use tokio::time::Instant;

/// Control frames allowed in a burst.
const MAX_TOKENS: f64 = 1_000.0;
/// Control frames allowed per second without any data.
const TOKENS_PER_SECOND: f64 = 200.0;
/// Control frames allowed with each data frame: opening and resetting its stream, and a ping for the answer.
const TOKENS_PER_DATA_FRAME: f64 = 4.0;
/// Received bytes of data that earn one more token. No request is smaller, and the peer may ping for each answer.
const READ_BYTES_PER_TOKEN: f64 = 16.0;
/// Written bytes that earn one more token, since the peer may ping for each frame of a long answer. Answers to control
/// frames are much smaller, so answering a flood earns far fewer tokens than the flood uses.
const WRITTEN_BYTES_PER_TOKEN: f64 = 1_024.0;

/// The maximum number of streams that we reset because of the peer's errors before the connection is closed. h2's
/// default is 1,024. A client that does not know `max_streams` yet may open a hundred at first.
pub(super) const MAX_ERROR_RESETS: usize = 256;
/// The maximum number of streams that the peer may reset before we have accepted them. h2's default is 20, which one
/// client can reach by cancelling its calls.
pub(super) const MAX_EARLY_RESETS: usize = 256;

/// The length of the client's connection preface.
const PREFACE_BYTES: usize = 24;
/// Length, type, flags and stream id.
const FRAME_HEADER_BYTES: usize = 9;

const DATA: u8 = 0;
const WINDOW_UPDATE: u8 = 8;

/// Counts the frames received on one connection.
pub(super) struct FloodDetector {
    /// Bytes to skip until the next frame header.
    skip: usize,
    header: [u8; FRAME_HEADER_BYTES],
    /// The number of bytes of the current header received so far.
    header_len: usize,
    tokens: f64,
    refilled_at: Instant,
}

impl FloodDetector {
    pub(super) fn new(now: Instant) -> Self {
        Self {
            skip: PREFACE_BYTES,
            header: [0; FRAME_HEADER_BYTES],
            header_len: 0,
            tokens: MAX_TOKENS,
            refilled_at: now,
        }
    }

    /// Counts the frames in received bytes.
    ///
    /// # Errors
    /// The connection is flooded and must be closed.
    pub(super) fn received(&mut self, mut bytes: &[u8]) -> io::Result<()> {
        while !bytes.is_empty() {
            if self.skip > 0 {
                let skipped = self.skip.min(bytes.len());
                self.skip -= skipped;
                bytes = &bytes[skipped..];
                continue;
            }
            let taken = bytes.len().min(FRAME_HEADER_BYTES - self.header_len);
            self.header[self.header_len..self.header_len + taken].copy_from_slice(&bytes[..taken]);
            self.header_len += taken;
            bytes = &bytes[taken..];
            if self.header_len == FRAME_HEADER_BYTES {
                self.header_len = 0;
                self.count_frame()?;
            }
        }
        Ok(())
    }

    fn count_frame(&mut self) -> io::Result<()> {
        let [a, b, c, kind, ..] = self.header;
        let length = u32::from_be_bytes([0, a, b, c]) as usize;
        self.skip = length;
        // Empty data frames earn nothing; h2 itself limits those.
        if kind == DATA && length > 0 {
            self.earn(TOKENS_PER_DATA_FRAME + length as f64 / READ_BYTES_PER_TOKEN);
        }
        if matches!(kind, DATA | WINDOW_UPDATE) {
            return Ok(());
        }
        self.tokens -= 1.0;
        if self.tokens < 0.0 { self.refill(Instant::now()) } else { Ok(()) }
    }

    /// Records written bytes.
    pub(super) fn written(&mut self, bytes: usize) {
        self.earn(bytes as f64 / WRITTEN_BYTES_PER_TOKEN);
    }

    fn earn(&mut self, tokens: f64) {
        self.tokens = (self.tokens + tokens).min(MAX_TOKENS);
    }

    /// Adds the tokens earned over time. Only called when none are left, to avoid reading the clock for each
    /// frame.
    fn refill(&mut self, now: Instant) -> io::Result<()> {
        self.earn((now - self.refilled_at).as_secs_f64() * TOKENS_PER_SECOND);
        self.refilled_at = now;
        if self.tokens < 0.0 {
            return Err(io::Error::new(io::ErrorKind::InvalidData, "a flood of frames without messages"));
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    const PING: u8 = 6;

    fn frame(kind: u8, length: usize) -> Vec<u8> {
        let [_, a, b, c] = u32::try_from(length).unwrap().to_be_bytes();
        let mut frame = vec![a, b, c, kind, 0, 0, 0, 0, 0];
        frame.resize(FRAME_HEADER_BYTES + length, PING);
        frame
    }

    fn opened() -> FloodDetector {
        let mut detector = FloodDetector::new(Instant::now());
        detector.received(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n").unwrap();
        detector
    }

    #[tokio::test(start_paused = true)]
    async fn pings_beyond_the_burst_are_a_flood_until_time_has_passed() {
        let mut detector = opened();
        for _ in 0..MAX_TOKENS as usize {
            detector.received(&frame(PING, 8)).unwrap();
        }
        tokio::time::advance(Duration::from_millis(100)).await;
        let accepted = (0..100).take_while(|_| detector.received(&frame(PING, 8)).is_ok()).count();
        assert_eq!(accepted, 20);
    }

    #[tokio::test(start_paused = true)]
    async fn data_frames_of_any_size_and_fragmentation_are_no_flood() {
        let mut detector = opened();
        let bytes = [frame(DATA, 1), frame(DATA, 16_384), frame(WINDOW_UPDATE, 4), frame(DATA, 0)].concat();
        for piece in [1, 7, 9, 10, 4_000] {
            for _ in 0..2_000 / piece {
                bytes.chunks(piece).for_each(|piece| detector.received(piece).unwrap());
            }
        }
        assert!(detector.tokens == MAX_TOKENS);
    }

    /// The clock stands still, so time earns no tokens.
    #[tokio::test(start_paused = true)]
    async fn control_frames_that_accompany_data_are_no_flood() {
        const HEADERS: u8 = 1;
        const RST_STREAM: u8 = 3;
        let mut detector = opened();
        let call = [frame(HEADERS, 50), frame(DATA, 5), frame(PING, 8), frame(RST_STREAM, 4)].concat();
        for _ in 0..10 * MAX_TOKENS as usize {
            detector.received(&call).unwrap();
        }
        // Many requests in one frame, with an answer and a ping for each.
        for _ in 0..100 {
            detector.received(&frame(DATA, 800 * 20)).unwrap();
            detector.received(&frame(PING, 8).repeat(800)).unwrap();
        }
        // One request with a long answer.
        detector.received(&frame(DATA, 20)).unwrap();
        for _ in 0..10 * MAX_TOKENS as usize {
            detector.written(16_384);
            detector.received(&frame(PING, 8)).unwrap();
        }
    }

    #[tokio::test(start_paused = true)]
    async fn answers_to_a_flood_earn_too_little_to_sustain_it() {
        let mut detector = opened();
        let mut ping = || {
            detector.written(FRAME_HEADER_BYTES + 8);
            detector.received(&frame(PING, 8))
        };
        assert!((0..2 * MAX_TOKENS as usize).any(|_| ping().is_err()));
    }

    #[tokio::test(start_paused = true)]
    async fn a_flood_in_single_bytes_is_detected() {
        let mut detector = opened();
        let flood = frame(PING, 8).repeat(MAX_TOKENS as usize + 1);
        assert!(flood.iter().any(|byte| detector.received(&[*byte]).is_err()));
    }
}
