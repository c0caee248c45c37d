//! Message ids of calls. Ids chosen by the caller must be unique among the pending calls. No I/O or clocks.
//!
//! A generated id is the sender's number followed by the call's number, each in a fixed number of characters. A
//! response repeats the id, so it finds its call without a search.

use std::collections::HashMap;

use crate::types::envelope::Text;
use crate::types::error::{Error, ErrorKind, Result};
use crate::types::names::MAX_MESSAGE_ID_BYTES;

/// Characters needed for 64 bits. Two such numbers fit into a [`Text`] without a heap allocation.
const DIGITS: usize = 11;
type Digits = [u8; DIGITS];

/// Six bits per character.
const ALPHABET: &[u8; 64] = b"0123456789ABCDEFGHIJKLMNOPQRSTUVWXYZ_abcdefghijklmnopqrstuvwxyz-";

/// The value of each character; `u8::MAX` for characters outside the alphabet.
const VALUES: [u8; 256] = {
    let mut values = [u8::MAX; 256];
    let mut value = 0;
    while value < ALPHABET.len() {
        values[ALPHABET[value] as usize] = value as u8;
        value += 1;
    }
    values
};

/// Creates and parses the ids of one sender.
pub(super) struct MessageIds {
    prefix: Digits,
    /// The numbers of pending calls whose ids the caller chose.
    custom: HashMap<Box<str>, u64>,
}

impl MessageIds {
    /// `sender` must be unique to this sender.
    pub(super) fn new(sender: u64) -> Self {
        Self { prefix: encode_digits(sender), custom: HashMap::new() }
    }

    pub(super) fn id(&self, call: u64) -> Text {
        let mut id = [0; 2 * DIGITS];
        id[..DIGITS].copy_from_slice(&self.prefix);
        id[DIGITS..].copy_from_slice(&encode_digits(call));
        // SAFETY: all digits are from `ALPHABET`, which is ASCII.
        unsafe { str::from_utf8_unchecked(&id) }.into()
    }

    /// The number of the call; `None` if the id was neither generated here nor added as a custom id.
    pub(super) fn call(&self, id: &str) -> Option<u64> {
        id.as_bytes()
            .strip_prefix(&self.prefix)
            .and_then(decode_digits)
            .or_else(|| self.custom.get(id).copied())
    }

    /// # Errors
    /// `INVALID_ARGUMENT` if a pending call has this custom id.
    pub(super) fn check_unused(&self, id: &str) -> Result<()> {
        if self.custom.contains_key(id) {
            return Err(Error::invalid("message_id", id, "is that of another call in flight"));
        }
        Ok(())
    }

    pub(super) fn add_custom(&mut self, id: &str, call: u64) {
        self.custom.insert(id.into(), call);
    }

    pub(super) fn remove_custom(&mut self, id: &str) {
        self.custom.remove(id);
    }
}

/// # Errors
/// `PROTOCOL` if the id of a received message is too long.
#[inline]
pub(super) fn check_received_id(id: &str) -> Result<()> {
    // The answer repeats the id, and stays in memory for as long as the peer does not read it.
    let length = id.len();
    if length > MAX_MESSAGE_ID_BYTES {
        let message = format!("a message id of {length} bytes; the limit is {MAX_MESSAGE_ID_BYTES}");
        return Err(Error::new(ErrorKind::Protocol, message));
    }
    Ok(())
}

fn encode_digits(number: u64) -> Digits {
    std::array::from_fn(|index| ALPHABET[(number >> (6 * index) & 63) as usize])
}

/// The inverse of [`encode_digits`]; `None` for input that it cannot have produced.
fn decode_digits(digits: &[u8]) -> Option<u64> {
    let digits: &Digits = digits.try_into().ok()?;
    let mut number = 0;
    for (index, digit) in digits.iter().enumerate() {
        let value = u64::from(VALUES[usize::from(*digit)]);
        // The last character holds the remaining four bits.
        if value > if index == DIGITS - 1 { 15 } else { 63 } {
            return None;
        }
        number |= value << (6 * index);
    }
    Some(number)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn digits_round_trip_and_invalid_ones_are_rejected() {
        for bits in [0, 1, 63, 64, u64::MAX, u64::MAX - 1, 0x0123_4567_89ab_cdef] {
            assert_eq!(decode_digits(&encode_digits(bits)), Some(bits));
        }
        for invalid in
            [&b"0000000000"[..], b"000000000000", b"0000000000z", b"00000.00000", b"00000\xff00000"]
        {
            assert_eq!(decode_digits(invalid), None, "{invalid:?}");
        }
    }
}
