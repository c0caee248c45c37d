//! Queues the answers of a link. Large answers are sent in parts, so that small ones can pass them.

use std::collections::VecDeque;

use tokio::time::Instant;

use super::LinkState;
use super::outgoing::MAX_TAKEN_BYTES;
use super::unread_answer_limits::memory_bytes;
use crate::transport::control_messages;
use crate::transport::payload_parts::{self, LARGEST_PART, PART_BYTES};
use crate::types::envelope::{Envelope, EnvelopeKind};

impl LinkState {
    pub(super) fn push_answer(&mut self, answer: Box<Envelope>, in_parts: bool) {
        self.answer_bytes += memory_bytes(&answer);
        if in_parts && answer.response_payload.len() > PART_BYTES {
            self.large_answers.push_back(answer);
        } else {
            self.answers.push_back(answer);
        }
    }

    /// Moves up to about [`MAX_TAKEN_BYTES`] of answers into `into`. The rest stays here, where it counts towards
    /// `answer_bytes`.
    pub(super) fn take_answers(&mut self, into: &mut VecDeque<Box<Envelope>>) {
        let mut taken = 0;
        while taken < MAX_TAKEN_BYTES {
            let Some(answer) = self.answers.pop_front() else { break };
            taken += memory_bytes(&answer);
            if answer.kind != EnvelopeKind::Control {
                self.part_window.small_message_sent();
            }
            into.push_back(answer);
        }
        self.answer_bytes -= taken;
        self.take_large_answer(into);
    }

    /// The maximum size of the next part, in bytes.
    pub(super) fn max_part_bytes(&self) -> usize {
        if self.peer_half_closed { LARGEST_PART } else { self.part_window.available() }
    }

    /// Takes the next part of the first large answer, or the answer itself with the rest of its payload.
    fn take_large_answer(&mut self, into: &mut VecDeque<Box<Envelope>>) {
        let Some(answer) = self.large_answers.front() else { return };
        let payload = &answer.response_payload;
        if let Some(part) = payload_parts::next_part(payload, self.large_answer_sent, self.max_part_bytes()) {
            if !part.is_empty() {
                let bytes = payload.slice(part.clone());
                into.push_back(control_messages::part(
                    control_messages::RESPONSE_PART,
                    &answer.message_id,
                    bytes,
                    part.start,
                ));
                self.part_window.part_sent(part.len(), Instant::now());
                self.large_answer_sent = part.end;
            }
        } else if let Some(mut answer) = self.large_answers.pop_front() {
            self.answer_bytes -= memory_bytes(&answer);
            let sent = std::mem::take(&mut self.large_answer_sent);
            answer.parts_bytes = sent as u64;
            answer.response_payload = answer.response_payload.slice(sent..);
            into.push_back(answer);
        }
    }

    pub(super) fn has_answers(&self) -> bool {
        !self.answers.is_empty() || !self.large_answers.is_empty()
    }
}
