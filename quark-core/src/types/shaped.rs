//! An encoded value together with its *shape*, which has the facts about the value that its encoding cannot express.
//!
//! The bytes are `0xC1 quark`, the shape, `0xC1`, and the value as it would be encoded without a shape. The shape is a JSON object.
//! `0xC1` occurs in no UTF-8 text and begins no MessagePack. A value without facts to tell has no shape, and is only its encoding.
//!
//! Only the code that decodes a value by its types reads a shape. Every other reader gets [`data`].

use bytes::Bytes;

const OPENING: &[u8] = b"\xC1quark";
const CLOSING: u8 = 0xC1;

/// Returns the shape of a value, if it has one, and its encoding.
#[must_use]
pub fn split(value: &[u8]) -> (Option<&[u8]>, &[u8]) {
    let parts = value.strip_prefix(OPENING).and_then(|rest| {
        let end = rest.iter().position(|byte| *byte == CLOSING)?;
        Some((Some(&rest[..end]), &rest[end + 1..]))
    });
    parts.unwrap_or((None, value))
}

/// Returns the encoding of a value, without its shape.
#[must_use]
pub fn data(value: &[u8]) -> &[u8] {
    split(value).1
}

/// Like [`data`], without a copy.
#[must_use]
pub fn into_data(mut value: Bytes) -> Bytes {
    let shape_length = value.len() - data(&value).len();
    bytes::Buf::advance(&mut value, shape_length);
    value
}

/// Returns false for the encoding `raw`, whose values are the program's own bytes, whatever they begin with.
#[must_use]
pub fn is_possible_in(encoding: &str) -> bool {
    encoding != "raw"
}

/// Like [`data`], for a value whose encoding may be `raw`.
#[must_use]
pub fn data_in<'a>(encoding: &str, value: &'a [u8]) -> &'a [u8] {
    if is_possible_in(encoding) { data(value) } else { value }
}

/// Like [`data_in`], without a copy.
#[must_use]
pub fn into_data_in(encoding: &str, value: Bytes) -> Bytes {
    if is_possible_in(encoding) { into_data(value) } else { value }
}

/// Returns a value that has this shape and this encoding.
#[must_use]
pub fn join(shape: &[u8], data: &[u8]) -> Bytes {
    [OPENING, shape, &[CLOSING], data].concat().into()
}

#[cfg(test)]
mod tests {
    use super::{data, into_data, join, split};

    #[test]
    fn a_value_is_split_as_it_was_joined() {
        let value = join(br#"{"names":["n"]}"#, b"\x91\xCC\xC1");
        assert_eq!(split(&value), (Some(br#"{"names":["n"]}"#.as_slice()), b"\x91\xCC\xC1".as_slice()));
        assert_eq!(into_data(value), b"\x91\xCC\xC1".as_slice());
    }

    #[test]
    fn other_bytes_stay_as_they_are() {
        for value in [b"".as_slice(), b"[1]", b"\xC1{}\xC1[1]", b"\xC1quark{}"] {
            assert_eq!((split(value).0, data(value)), (None, value));
        }
    }
}
