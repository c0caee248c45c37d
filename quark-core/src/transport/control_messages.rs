//! Control messages about a link, sent only between peers that have sent a hello. `method_name` holds the type,
//! `message_id` the argument, such as the id of the request concerned.

use bytes::Bytes;

use crate::types::envelope::{Envelope, EnvelopeKind, Text};

/// Asks the peer to confirm once it has delivered everything sent before this. The id, which the answer
/// repeats, is empty for a change of links, and a number before a stop.
pub(crate) const FENCE: &str = "fence";
/// Confirms a [`FENCE`].
pub(crate) const FENCE_PASSED: &str = "fence-passed";
/// The sender is shutting down and asks for no new requests on this link.
pub(crate) const LEAVING: &str = "leaving";
/// Confirms [`LEAVING`]; only answers follow.
pub(crate) const LEAVING_SEEN: &str = "leaving-seen";
/// The sender's requests come on this link from now on. `message_id` is the
/// [`LinkEpoch`](super::reconnect_order::LinkEpoch); requests from links with older epochs are refused.
pub(crate) const EPOCH: &str = "turn";
/// The caller of this request has given up.
pub(crate) const CANCEL: &str = "cancel";
/// A part of a request's payload. The request itself follows with the last part.
pub(crate) const REQUEST_PART: &str = "request-part";
/// A part of a response's payload. The response itself follows with the last part.
pub(crate) const RESPONSE_PART: &str = "response-part";

/// Acknowledges a part, so that the next one can be sent.
pub(crate) const PART_SEEN: &str = "part-seen";

/// One-way requests have ended, so their sender may send more. `message_id` is the number of the first, and `parts_bytes` their count.
pub(crate) const CREDIT: &str = "credit";

/// A [`CREDIT`] for one request.
pub(crate) fn credit(number: u64) -> Box<Envelope> {
    let mut credit = message(CREDIT, compact_str::format_compact!("{number}"));
    credit.parts_bytes = 1;
    credit
}

/// A control message without payload.
pub(crate) fn message(method: &str, id: impl Into<Text>) -> Box<Envelope> {
    Box::new(Envelope {
        kind: EnvelopeKind::Control,
        method_name: method.into(),
        message_id: id.into(),
        ..Envelope::default()
    })
}

/// A part of a payload, starting at `offset` bytes.
pub(crate) fn part(method: &str, id: &str, bytes: Bytes, offset: usize) -> Box<Envelope> {
    let mut part = message(method, id);
    part.payload = bytes;
    part.parts_bytes = offset as u64;
    part
}
