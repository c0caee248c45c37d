//! The size limit for received messages.
//!
//! Replaces oversized messages from plain gRPC peers, which do not know our limit. tonic would end the stream,
//! and with it all other calls. The replacement contains only the first fields and the original length, so that
//! this message alone is refused.

use std::pin::Pin;
use std::task::{Context, Poll, ready};

use bytes::{Buf as _, Bytes};
use http_body::{Body, Frame};

use super::envelope_codec;
use crate::transport::payload_parts::LARGEST_PART;

/// The gRPC frame header: a compression flag and the message length.
const HEADER: usize = 5;
/// The number of bytes kept from the start of an oversized message, where its ids and names are.
const KEPT_BYTES: usize = 8 * 1024;

/// Allowance for everything in an envelope except its payload: ids, names, trace context and error message,
/// in bytes.
const ENVELOPE_SLACK: usize = 64 * 1024;

/// The maximum size of a received message, in bytes.
pub(super) fn max_message_bytes(max_payload: usize) -> usize {
    max_payload.max(LARGEST_PART).saturating_add(ENVELOPE_SLACK)
}

/// A request or response body in which oversized messages are replaced.
pub(super) struct LimitedBody<B> {
    body: B,
    limit: usize,
    /// Received bytes that were not passed on yet.
    chunk: Bytes,
    /// Remaining bytes of the current message, which is within the limit.
    passing_bytes: usize,
    /// An incomplete header, or the beginning of an oversized message.
    buffered: Vec<u8>,
    /// The length of an oversized message and its remaining bytes.
    oversized: Option<(usize, usize)>,
}

impl<B> LimitedBody<B> {
    pub(super) fn new(body: B, limit: usize) -> Self {
        Self { body, limit, chunk: Bytes::new(), passing_bytes: 0, buffered: Vec::new(), oversized: None }
    }

    /// The next bytes to pass on.
    fn next_piece(&mut self) -> Option<Bytes> {
        while !self.chunk.is_empty() {
            if let Some((length, left)) = &mut self.oversized {
                let received = self.chunk.split_to(self.chunk.len().min(*left));
                *left -= received.len();
                self.buffered
                    .extend_from_slice(&received[..received.len().min(KEPT_BYTES - self.buffered.len())]);
                if *left == 0 {
                    let replacement = replacement(&self.buffered, *length);
                    self.buffered.clear();
                    self.oversized = None;
                    return Some(replacement);
                }
                continue;
            }
            let fitting_len = self.fitting_prefix();
            if fitting_len > 0 {
                return Some(self.chunk.split_to(fitting_len));
            }
            let header = self.chunk.split_to(self.chunk.len().min(HEADER - self.buffered.len()));
            self.buffered.extend_from_slice(&header);
            if self.buffered.len() == HEADER {
                let (length, header) = (length(&self.buffered), std::mem::take(&mut self.buffered));
                if length <= self.limit {
                    self.passing_bytes = length;
                    return Some(header.into());
                }
                self.oversized = Some((length, length));
            }
        }
        None
    }

    /// The number of bytes at the start of the chunk that can be passed on unchanged.
    fn fitting_prefix(&mut self) -> usize {
        let mut end = 0;
        if !self.buffered.is_empty() {
            return end;
        }
        loop {
            let passed = self.passing_bytes.min(self.chunk.len() - end);
            self.passing_bytes -= passed;
            end += passed;
            match self.chunk[end..].first_chunk::<HEADER>() {
                Some(header) if self.passing_bytes == 0 && length(header) <= self.limit => {
                    self.passing_bytes = length(header);
                    end += HEADER;
                }
                _ => return end,
            }
        }
    }
}

fn length(header: &[u8]) -> usize {
    (&header[1..]).get_u32() as usize
}

/// Builds a gRPC frame from the leading fields of an oversized message, with the original length in `parts_bytes`.
fn replacement(beginning: &[u8], length: usize) -> Bytes {
    let mut envelope = envelope_codec::decode_prefix(beginning);
    envelope.parts_bytes = length as u64;
    let message = envelope.encode();
    let mut framed = Vec::with_capacity(HEADER + message.len());
    framed.push(0);
    framed.extend((message.len() as u32).to_be_bytes());
    framed.extend_from_slice(&message);
    framed.into()
}

impl<B: Body<Data = Bytes> + Unpin> Body for LimitedBody<B> {
    type Data = Bytes;
    type Error = B::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, B::Error>>> {
        loop {
            if let Some(next_piece) = self.next_piece() {
                return Poll::Ready(Some(Ok(Frame::data(next_piece))));
            }
            match ready!(Pin::new(&mut self.body).poll_frame(cx)) {
                Some(Ok(frame)) => match frame.into_data() {
                    Ok(chunk) => self.chunk = chunk,
                    Err(trailers) => return Poll::Ready(Some(Ok(trailers))),
                },
                ended => return Poll::Ready(ended),
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use futures_util::stream;
    use http_body_util::{BodyExt as _, StreamBody};

    use super::*;
    use crate::types::envelope::Envelope;

    fn framed(envelope: &Envelope) -> Vec<u8> {
        let message = envelope.encode();
        [&[0], &(message.len() as u32).to_be_bytes()[..], &message].concat()
    }

    #[tokio::test]
    async fn an_oversized_message_is_cut_short_and_the_others_are_unchanged() {
        let small = |id: &str| Envelope::request("T", "1", "m", vec![7; 50]).with_message_id(id);
        let large = Envelope::request("T", "2", "m", vec![7; 20_000]).with_message_id("large");
        let sent = [small("a"), Envelope::default(), large.clone(), small("b"), large.clone(), small("c")];
        let mut shortened = Envelope { payload: Bytes::new(), timestamp: 0, ..large.clone() };
        shortened.kind = Default::default();
        shortened.parts_bytes = large.encode().len() as u64;
        let wanted = [&sent[0], &sent[1], &shortened, &sent[3], &shortened, &sent[5]];
        let (sent, wanted) = (sent.each_ref().map(framed).concat(), wanted.map(framed).concat());
        for size in [1, 3, 4, 5, 6, 100, 8_193, sent.len()] {
            let chunks =
                sent.chunks(size).map(|chunk| Ok::<_, ()>(Frame::data(Bytes::copy_from_slice(chunk))));
            let body = LimitedBody::new(StreamBody::new(stream::iter(chunks.collect::<Vec<_>>())), 1_000);
            assert_eq!(body.collect().await.unwrap().to_bytes(), wanted, "in pieces of {size}");
        }
    }
}
