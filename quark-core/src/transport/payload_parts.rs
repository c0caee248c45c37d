//! Splits large payloads into parts and reassembles them. No I/O or clocks.
//!
//! A link sends the parts of one request and of one response at a time, so the receiver needs one
//! [`PartAssembler`] for each kind. A transfer may be abandoned; the next one then starts at offset 0.

use std::ops::Range;

use bytes::Bytes;

use crate::types::error::{Error, ErrorKind, Result};

/// Payloads above this size are sent in parts. Also the size of a part while small messages share the link.
pub(crate) const PART_BYTES: usize = 64 * 1024;
/// The size of a part while a large payload has the link to itself.
pub(crate) const LARGEST_PART: usize = 4 * PART_BYTES;

/// The range of the next part of at most `max_len` bytes, after `sent` bytes. `None` if the remainder, at
/// most [`PART_BYTES`], is to be sent with the message itself.
pub(crate) fn next_part(payload: &Bytes, sent: usize, max_len: usize) -> Option<Range<usize>> {
    let without_last = payload.len().saturating_sub(sent + 1) / PART_BYTES * PART_BYTES;
    (without_last > 0).then(|| sent..sent + without_last.min(max_len))
}

/// Collects the parts of one payload.
#[derive(Default)]
pub(crate) struct PartAssembler {
    message_id: String,
    bytes: Vec<u8>,
    /// The bytes received. Also counted beyond the limit, where the content is discarded.
    len: u64,
}

/// The payload, or its length if it exceeds the limit.
pub(crate) type AssembledPayload = Result<Bytes, u64>;

impl PartAssembler {
    /// Adds a part.
    ///
    /// # Errors
    /// `PROTOCOL` if the part does not continue the previous one.
    pub(crate) fn add(&mut self, message_id: &str, part: &Bytes, offset: u64, limit: usize) -> Result<()> {
        if offset == 0 {
            *self = Self { message_id: message_id.to_owned(), ..Self::default() };
        }
        self.check(message_id, offset)?;
        self.len += part.len() as u64;
        if self.len > limit as u64 {
            self.bytes = Vec::new();
        } else {
            self.bytes.extend_from_slice(part);
        }
        Ok(())
    }

    /// Adds the last part and returns the payload.
    ///
    /// # Errors
    /// `PROTOCOL` if the part does not continue the previous one.
    pub(crate) fn complete(
        &mut self,
        message_id: &str,
        last: &Bytes,
        offset: u64,
        limit: usize,
    ) -> Result<AssembledPayload> {
        if offset > 0 {
            self.add(message_id, last, offset, limit)?;
            let Self { bytes, len, .. } = std::mem::take(self);
            return Ok(if len > limit as u64 { Err(len) } else { Ok(bytes.into()) });
        }
        let len = last.len() as u64;
        Ok(if len > limit as u64 { Err(len) } else { Ok(last.clone()) })
    }

    /// Discards the parts of this message.
    pub(crate) fn forget(&mut self, message_id: &str) {
        if self.message_id == message_id {
            *self = Self::default();
        }
    }

    /// The memory allocated for the payload, in bytes.
    #[cfg(any(test, quark_fuzzing))]
    pub(crate) fn held(&self) -> usize {
        self.bytes.capacity()
    }

    fn check(&self, message_id: &str, offset: u64) -> Result<()> {
        if self.message_id == message_id && self.len == offset {
            return Ok(());
        }
        let message = format!(
            "a part of message {message_id:?} at byte {offset} does not follow byte {} of {:?}",
            self.len, self.message_id
        );
        Err(Error::new(ErrorKind::Protocol, message))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn bytes(text: &'static str) -> Bytes {
        Bytes::from_static(text.as_bytes())
    }

    #[test]
    fn a_payload_is_split_into_parts_and_a_small_remainder() {
        let sizes = |len: usize, max_len| {
            let (payload, mut sent, mut sizes) = (Bytes::from(vec![0; len]), 0, vec![]);
            while let Some(part) = next_part(&payload, sent, max_len) {
                assert_eq!(part.start, sent);
                sizes.push(part.len() / PART_BYTES);
                sent = part.end;
            }
            (sizes, len - sent)
        };
        assert_eq!(sizes(0, PART_BYTES), (vec![], 0));
        assert_eq!(sizes(PART_BYTES, PART_BYTES), (vec![], PART_BYTES));
        assert_eq!(sizes(PART_BYTES + 1, LARGEST_PART), (vec![1], 1));
        assert_eq!(sizes(3 * PART_BYTES, PART_BYTES), (vec![1, 1], PART_BYTES));
        assert_eq!(sizes(9 * PART_BYTES + 5, LARGEST_PART), (vec![4, 4, 1], 5));
    }

    #[test]
    fn parts_are_assembled_into_a_payload() {
        let mut parts = PartAssembler::default();
        parts.add("1", &bytes("abc"), 0, 10).unwrap();
        parts.add("1", &bytes("def"), 3, 10).unwrap();
        assert_eq!(parts.complete("1", &bytes("g"), 6, 10).unwrap(), Ok(bytes("abcdefg")));
        assert_eq!(parts.complete("2", &bytes("whole"), 0, 10).unwrap(), Ok(bytes("whole")));
    }

    #[test]
    fn a_transfer_may_be_replaced_or_restarted() {
        let mut parts = PartAssembler::default();
        parts.add("1", &bytes("abc"), 0, 10).unwrap();
        parts.add("2", &bytes("x"), 0, 10).unwrap();
        parts.add("2", &bytes("y"), 0, 10).unwrap();
        assert_eq!(parts.complete("2", &bytes("z"), 1, 10).unwrap(), Ok(bytes("yz")));
    }

    #[test]
    fn missing_parts_are_detected() {
        let mut parts = PartAssembler::default();
        parts.add("1", &bytes("abc"), 0, 10).unwrap();
        assert_eq!(parts.add("1", &bytes("x"), 4, 10).unwrap_err().kind(), ErrorKind::Protocol);
        assert_eq!(parts.complete("2", &bytes("x"), 3, 10).unwrap_err().kind(), ErrorKind::Protocol);
        parts.forget("1");
        assert!(parts.complete("1", &bytes("x"), 3, 10).is_err());
    }

    #[test]
    fn oversized_payloads_are_counted_but_not_stored() {
        let mut parts = PartAssembler::default();
        parts.add("1", &bytes("abc"), 0, 4).unwrap();
        parts.add("1", &bytes("def"), 3, 4).unwrap();
        assert_eq!(parts.bytes.capacity(), 0);
        assert_eq!(parts.complete("1", &bytes("g"), 6, 4).unwrap(), Err(7));
        assert_eq!(parts.complete("2", &bytes("12345"), 0, 4).unwrap(), Err(5));
        assert_eq!(parts.complete("3", &bytes("1234"), 0, 4).unwrap(), Ok(bytes("1234")));
    }
}
