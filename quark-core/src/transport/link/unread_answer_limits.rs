//! Limits for a peer that reads its answers too slowly. As the backlog grows, its requests are refused or no longer
//! read, then replies are replaced with errors, and finally the link is closed.

use std::sync::atomic::Ordering;
use std::task::Context;

use super::{Link, LinkState};
use crate::types::envelope::Envelope;
use crate::types::error::{Delivered, Error, ErrorKind, Result};

/// The maximum number of unread answers; well above the default `max_pending` of a peer. Lower in tests.
const MAX_UNREAD_ANSWERS: usize = if cfg!(any(test, quark_fuzzing)) { 1 << 10 } else { 1 << 20 };

/// A generous estimate of the size of an unread answer, in bytes.
const ANSWER_BYTES: usize = 1_024;

/// The memory overhead of a message, in bytes.
const MESSAGE_BYTES: usize = 512;

/// Approximate memory of a waiting message. Includes the texts, whose length the peer chooses.
pub(super) fn memory_bytes(message: &Envelope) -> usize {
    let texts = [
        &message.message_id,
        &message.actor_id,
        &message.actor_type,
        &message.method_name,
        &message.correlation_id,
        &message.error_message,
    ];
    MESSAGE_BYTES + message.payload_len() + texts.iter().map(|text| text.len()).sum::<usize>()
}

impl Link {
    /// Sets `overloaded` if too many answer bytes wait.
    pub(super) fn update_overload(&self, state: &LinkState) {
        if state.answer_bytes > self.answer_capacity {
            self.overloaded.store(true, Ordering::Release);
        }
    }

    /// Returns `true` if the peer reads its answers so slowly that new requests are refused.
    pub(crate) fn is_overloaded(&self) -> bool {
        self.overloaded.load(Ordering::Acquire)
    }

    /// Returns `true` if the reader must pause, because a plain peer has too many unread answers, or too many one-way requests that
    /// have not ended. The reader is woken when that changes. There is no pause for announced peers: two silos that both stopped
    /// reading would deadlock.
    pub(crate) fn pauses_reading(&self, cx: &Context<'_>) -> bool {
        let is_ahead = || self.is_overloaded() || self.owes_a_window();
        if self.is_announced() || !is_ahead() {
            return false;
        }
        self.reader_waker.register(cx.waker());
        is_ahead()
    }

    /// Replaces a reply with `OVERLOADED` if more than twice `answer_capacity` is unread.
    #[inline]
    pub(super) fn shed_reply(&self, state: &LinkState, response: &mut Envelope) {
        if state.answer_bytes > self.answer_capacity.saturating_mul(2)
            && !response.response_payload.is_empty()
        {
            let message =
                format!("the caller reads its answers too slowly: {} bytes wait", state.answer_bytes);
            // A returned request has reached no handler.
            let delivered = if response.returned { Delivered::No } else { Delivered::Yes };
            let error = Error::new(ErrorKind::Overloaded, message).with_delivered(delivered);
            response.respond(Err(error.with_retryable(delivered == Delivered::No)));
        }
    }

    /// # Errors
    /// `OVERLOADED` if the peer keeps sending without reading any answers.
    pub(crate) fn check_unread_limit(&self) -> Result<()> {
        if !self.is_overloaded() || !self.exceeds_unread_limit() {
            return Ok(());
        }
        let message = format!("silo {} sends messages and does not read the answers", self.peer());
        Err(Error::new(ErrorKind::Overloaded, message))
    }

    /// Returns `true` if the peer keeps sending without reading any answers, refusals included. Such a link
    /// is closed.
    fn exceeds_unread_limit(&self) -> bool {
        let replies = self.answer_capacity.saturating_mul(2).saturating_add(self.max_payload);
        let most = replies.saturating_add(MAX_UNREAD_ANSWERS * ANSWER_BYTES);
        let state = self.lock();
        state.answers.len() > MAX_UNREAD_ANSWERS || state.answer_bytes > most
    }
}
