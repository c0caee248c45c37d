//! Sends large requests in parts, and keeps later requests to the same actor behind them.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use tokio::time::Instant;

use super::{Outbox, OutboxState, PartProgress, Piece, QueuedRequest, SentRanges};
use crate::transport::link::Link;
use crate::transport::outbox_capacity::actor_hash;
use crate::transport::{control_messages, payload_parts};
use crate::types::envelope::Envelope;

impl Outbox {
    /// Returns `true` if a large request to the same actor is queued or waiting for capacity.
    pub(crate) fn follows_large_request(&self, envelope: &Envelope) -> bool {
        self.has_large.load(Ordering::Acquire) && self.lock().actors.contains_key(&actor_hash(envelope))
    }

    /// Takes the next piece of the first large request for `link`: a part of at most `max_part` bytes, or the
    /// request itself with the rest of its payload. Without `max_part` (the peer does not support parts) the
    /// request is sent whole.
    pub(crate) fn take_large(
        &self,
        link: &Arc<Link>,
        progress: &mut PartProgress,
        max_part: Option<usize>,
        into: &mut VecDeque<Box<Envelope>>,
    ) -> Piece {
        let mut state = self.lock();
        if !state.is_attached_to(link) {
            return Piece::Nothing;
        }
        let Some((number, request)) = state.large.front() else { return Piece::Nothing };
        let payload = &request.envelope.payload;
        if progress.number != number {
            *progress = PartProgress { number, sent: 0 };
        }
        if let Some(most) = max_part
            && let Some(part) = payload_parts::next_part(payload, progress.sent, most)
            && !request.has_expired(Instant::now())
        {
            if part.is_empty() {
                return Piece::Nothing;
            }
            into.push_back(control_messages::part(
                control_messages::REQUEST_PART,
                &request.envelope.message_id,
                payload.slice(part.clone()),
                part.start,
            ));
            progress.sent = part.end;
            return Piece::Part(part.len());
        }
        if state.small.first_number() < request.after_small {
            return Piece::Nothing;
        }
        let Some(checked) = link.check_message_size(&request.envelope) else { return Piece::Nothing };
        let Some(mut request) = state.pop_large() else { return Piece::Nothing };
        self.large.release(request.cost.units);
        if let Err(error) = checked {
            return Piece::Refused(request, error);
        }
        request.envelope.parts_bytes = progress.sent as u64;
        request.envelope.payload = request.envelope.payload.slice(progress.sent..);
        into.extend(request.into_outgoing(link, Instant::now()));
        Piece::Request(SentRanges { large: number..number + 1, ..SentRanges::default() })
    }
}

impl OutboxState {
    /// Counts a large request to this actor. Later requests to the actor are treated as large.
    pub(crate) fn add_large(&mut self, actor: u64) {
        *self.actors.entry(actor).or_default() += 1;
        self.has_large.store(true, Ordering::Release);
    }

    /// Removes a large request to this actor from the count.
    pub(crate) fn remove_large(&mut self, actor: u64) {
        if let Some(count) = self.actors.get_mut(&actor) {
            *count -= 1;
            if *count == 0 {
                self.actors.remove(&actor);
                self.has_large.store(!self.actors.is_empty(), Ordering::Release);
            }
        }
    }

    fn pop_large(&mut self) -> Option<QueuedRequest> {
        let request = self.large.pop()?;
        self.remove_large(actor_hash(&request.envelope));
        Some(request)
    }
}
