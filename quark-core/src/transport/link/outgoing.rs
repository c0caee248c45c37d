//! The outgoing half of a link: collects answers, control messages and requests for the carrier to write.

use std::collections::VecDeque;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::task::{Context, Poll};

use futures_util::Stream;
use tokio::time::Instant;

use super::Link;
use crate::transport::engine;
use crate::transport::outbox::{Outbox, PartProgress, Piece};
use crate::types::envelope::Envelope;
use crate::types::names::SiloId;

/// The approximate limit on the bytes taken at a time, from the outbox and from the answers each. A higher limit would
/// only lose more messages when the link breaks.
pub(super) const MAX_TAKEN_BYTES: usize = 256 * 1024;
/// The maximum number of requests taken from the outbox at a time.
const MAX_TAKEN_REQUESTS: usize = 64;

/// A stream of the messages to send, polled by the carrier.
pub(crate) struct Outgoing {
    link: Arc<Link>,
    ready: VecDeque<Box<Envelope>>,
    large_progress: PartProgress,
    /// The last refill left messages behind.
    has_more: bool,
    /// The last refill took requests from the outbox, even if all of them were then dropped or refused.
    has_progressed: bool,
    /// Payload bytes that are not in the metrics yet.
    sent_bytes: usize,
}

impl Outgoing {
    pub(crate) fn new(link: Arc<Link>) -> Self {
        Self {
            link,
            ready: VecDeque::new(),
            large_progress: PartProgress::default(),
            has_more: false,
            has_progressed: false,
            sent_bytes: 0,
        }
    }

    /// The peer that this stream is for.
    pub(crate) fn peer(&self) -> &SiloId {
        &self.link.peer
    }

    /// Encoded bytes waiting to be written. Counted independently of the link's own accounting.
    #[cfg(any(test, quark_fuzzing))]
    pub(crate) fn waiting_bytes(&self) -> usize {
        let state = self.link.lock();
        let answers = state.answers.iter().chain(&state.large_answers).chain(&self.ready);
        answers.map(|answer| answer.encode().len()).sum()
    }

    /// Takes the next message.
    fn next_ready(&mut self) -> Option<Box<Envelope>> {
        let envelope = self.ready.pop_front()?;
        self.sent_bytes += envelope.payload_len();
        Some(envelope)
    }

    fn count_sent(&mut self) {
        let sent = std::mem::take(&mut self.sent_bytes);
        if let Some(engine) = Some(sent).filter(|sent| *sent > 0).and_then(|_| self.link.engine.upgrade()) {
            engine.metrics().traffic.sent.fetch_add(sent as u64, Ordering::Relaxed);
        }
    }

    /// Moves waiting messages into `ready`. Returns `true` once the stream has ended.
    fn refill(&mut self) -> bool {
        self.count_sent();
        let mut state = self.link.lock();
        if state.closed {
            return true;
        }
        state.take_answers(&mut self.ready);
        (self.has_more, self.has_progressed) = (state.has_answers(), false);
        if self.link.is_overloaded() && state.answer_bytes <= self.link.answer_capacity {
            self.link.overloaded.store(false, Ordering::Release);
            self.link.reader_waker.wake();
        }
        if let Some(outbox) = state.outbox.clone() {
            // Lock order: the outbox is locked before the link, since pushing a request wakes the link.
            drop(state);
            if self.take_requests(&outbox) {
                return true;
            }
        } else {
            // `ready` can be empty while large answers wait for their parts to be acknowledged.
            if state.finishing && !self.link.owes_answer() && self.ready.is_empty() && !state.has_answers() {
                return true;
            }
        }
        false
    }

    /// Takes small requests and a piece of a large one. Returns `true` if the link has closed.
    fn take_requests(&mut self, outbox: &Arc<Outbox>) -> bool {
        let link = &self.link;
        let count = self.ready.len() + MAX_TAKEN_REQUESTS;
        let mut taken = outbox.take_small(link, count, MAX_TAKEN_BYTES, &mut self.ready);
        let small = !taken.is_empty();
        let max_part = link.max_part_bytes();
        let large = outbox.take_large(link, &mut self.large_progress, max_part, &mut self.ready);
        if !link.is_announced() {
            self.ready.iter_mut().for_each(|request| request.set_shape_aside());
        }
        self.has_more |= !outbox.is_empty();
        match large {
            Piece::Nothing => {}
            Piece::Part(bytes) => link.lock().part_window.part_sent(bytes, Instant::now()),
            Piece::Request(sent) => taken.extend(sent),
            Piece::Refused(request, error) => {
                self.has_progressed = true;
                if let Some(engine) = link.engine.upgrade() {
                    engine.refuse_queued(request, error);
                }
            }
        }
        self.has_progressed |= !taken.is_empty();
        if taken.is_empty() {
            return false;
        }
        let mut state = link.lock();
        if small {
            state.part_window.small_message_sent();
        }
        if state.closed {
            // `close` ran in between and did not see these requests, so their calls are failed here.
            drop(state);
            if let Some(engine) = link.engine.upgrade() {
                engine.fail_sent(outbox, &taken, &engine::connection_lost(&link.peer));
            }
            return true;
        }
        match &mut state.sent {
            Some((_, sent)) => sent.extend(taken),
            None => state.sent = Some((outbox.clone(), taken)),
        }
        false
    }
}

impl Drop for Outgoing {
    fn drop(&mut self) {
        self.count_sent();
        // The carrier drops this stream when everything is written or the connection is lost. An accepted link ends
        // here. A dialled link ends when the peer closes its half, which carries the gRPC status.
        self.link.lock().local_half_closed = true;
        if !self.link.dialled {
            self.link.lock().closed = true;
            self.link.abandoned.abandon_all();
            self.link.reader_waker.wake();
        }
    }
}

impl Stream for Outgoing {
    type Item = Box<Envelope>;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Box<Envelope>>> {
        if let Some(envelope) = self.next_ready() {
            return Poll::Ready(Some(envelope));
        }
        // Repeats if only expired or cancelled requests were taken, since no wake-up follows for those behind
        // them.
        while self.link.write_signal.should_poll(cx, self.has_more) {
            if self.refill() {
                return Poll::Ready(None);
            }
            if let Some(envelope) = self.next_ready() {
                return Poll::Ready(Some(envelope));
            }
            if !self.has_more || !self.has_progressed {
                break;
            }
        }
        Poll::Pending
    }
}
