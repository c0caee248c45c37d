//! Encodes envelopes as gRPC messages, in protobuf and without an intermediate message. prost would need every field
//! moved to and from its generated struct; the tests check that both give the same results.

use std::fmt;

use bytes::{Buf, BufMut, Bytes};
use prost::DecodeError;
use prost::encoding::{DecodeContext, WireType, decode_key, decode_varint, skip_field};
use tonic::Status;
use tonic::codec::{BufferSettings, Codec, DecodeBuf, Decoder, EncodeBuf, Encoder};

use crate::types::envelope::{Envelope, EnvelopeKind, Text};
use crate::types::error::{Delivered, Error, ErrorKind, Result};
use crate::types::names::name_from_utf8;

/// The maximum encoded size of the keys, numbers and lengths of all fields, in bytes.
const MAX_OVERHEAD_BYTES: usize = 32 * (2 + 10);

/// An upper bound on the number of bytes that [`encode`] writes.
pub(super) fn max_encoded_len(envelope: &Envelope) -> usize {
    let texts = [
        &envelope.message_id,
        &envelope.actor_id,
        &envelope.actor_type,
        &envelope.method_name,
        &envelope.correlation_id,
        &envelope.error_message,
        &envelope.origin,
        &envelope.traceparent,
        &envelope.tracestate,
        &envelope.chain,
        &envelope.encoding,
        &envelope.metadata.0,
    ];
    let shape = envelope.shape.as_deref().map_or(0, Bytes::len);
    MAX_OVERHEAD_BYTES + envelope.payload_len() + shape + texts.iter().map(|text| text.len()).sum::<usize>()
}

/// Encodes an envelope.
pub(super) fn encode(envelope: &Envelope, buffer: &mut impl BufMut) {
    put_bytes(buffer, 1, envelope.message_id.as_bytes());
    put_bytes(buffer, 2, envelope.actor_id.as_bytes());
    put_bytes(buffer, 3, envelope.actor_type.as_bytes());
    put_bytes(buffer, 4, envelope.method_name.as_bytes());
    put_bytes(buffer, 5, &envelope.payload);
    put_bytes(buffer, 6, envelope.correlation_id.as_bytes());
    put_number(buffer, 7, envelope.timestamp.cast_unsigned());
    put_bytes(buffer, 8, &envelope.response_payload);
    put_number(buffer, 9, envelope.is_error.into());
    put_bytes(buffer, 10, envelope.error_message.as_bytes());
    put_number(buffer, 12, envelope.kind as u64);
    put_number(buffer, 13, envelope.timeout_ms);
    put_number(buffer, 14, envelope.one_way.into());
    put_number(buffer, 15, envelope.error_code.into());
    put_number(buffer, 16, envelope.delivered.map_or(0, |delivered| delivered as u64));
    put_number(buffer, 17, envelope.hop_count.into());
    put_bytes(buffer, 18, envelope.origin.as_bytes());
    put_bytes(buffer, 19, envelope.traceparent.as_bytes());
    put_number(buffer, 20, envelope.view_version);
    put_number(buffer, 21, envelope.anywhere.into());
    put_number(buffer, 22, envelope.retryable.into());
    put_number(buffer, 23, envelope.parts_bytes);
    put_bytes(buffer, 24, envelope.chain.as_bytes());
    put_bytes(buffer, 25, envelope.encoding.as_bytes());
    put_bytes(buffer, 26, envelope.tracestate.as_bytes());
    put_number(buffer, 28, envelope.returned.into());
    put_number(buffer, 29, envelope.refused.into());
    put_number(buffer, 30, envelope.of_step.into());
    if let Some(shape) = &envelope.shape {
        put_bytes(buffer, 31, shape);
    }
    put_number(buffer, 36, envelope.to_actor.into());
    put_number(buffer, 50, i64::from(envelope.handler_code).cast_unsigned());
    put_bytes(buffer, 51, envelope.metadata.0.as_bytes());
}

/// Appends a field of text or bytes; nothing if it is empty.
#[inline(always)]
fn put_bytes(buffer: &mut impl BufMut, tag: u32, value: &[u8]) {
    if !value.is_empty() {
        put_key_and_varint(buffer, tag << 3 | WireType::LengthDelimited as u32, value.len() as u64);
        buffer.put_slice(value);
    }
}

/// Appends a number; nothing if it is 0.
#[inline(always)]
fn put_number(buffer: &mut impl BufMut, tag: u32, value: u64) {
    if value != 0 {
        put_key_and_varint(buffer, tag << 3 | WireType::Varint as u32, value);
    }
}

/// Appends a key and a varint in a single write; prost writes byte by byte.
#[inline(always)]
fn put_key_and_varint(buffer: &mut impl BufMut, key: u32, value: u64) {
    if key < 0x80 && value < 0x80 {
        return buffer.put_slice(&[key as u8, value as u8]);
    }
    let (mut bytes, mut length) = ([0; 15], 0);
    for mut number in [key.into(), value] {
        while number >= 0x80 {
            bytes[length] = number as u8 | 0x80;
            (number, length) = (number >> 7, length + 1);
        }
        bytes[length] = number as u8;
        length += 1;
    }
    buffer.put_slice(&bytes[..length]);
}

/// The payloads of messages up to this size are copied. Sharing the receive buffer would keep it from being reused for
/// the next message, and holding on to a small payload would keep the whole buffer in memory.
const COPY_LIMIT: usize = 1024;

/// Decodes an envelope from the rest of a buffer. The payloads of a large message share the buffer's memory.
/// Unknown fields are ignored.
///
/// # Errors
/// The problem with the message.
pub(super) fn decode(buffer: &mut impl Buf) -> Result<Box<Envelope>, InvalidMessage> {
    let length = buffer.remaining();
    if length <= COPY_LIMIT && buffer.chunk().len() == length {
        let envelope = decode_with(buffer.chunk(), Bytes::copy_from_slice);
        buffer.advance(length);
        return envelope;
    }
    let message = buffer.copy_to_bytes(length);
    decode_with(&message, |payload| message.slice_ref(payload))
}

/// Decodes the beginning of a message, up to the first incomplete field.
pub(super) fn decode_prefix(message: &[u8]) -> Envelope {
    let mut envelope = Envelope::default();
    let _ = merge(&mut envelope, message, Bytes::copy_from_slice);
    envelope
}

/// Decodes an envelope; `copy_payload` creates its payloads.
fn decode_with(
    message: &[u8],
    copy_payload: impl Fn(&[u8]) -> Bytes,
) -> Result<Box<Envelope>, InvalidMessage> {
    let mut envelope = Box::<Envelope>::default();
    merge(&mut envelope, message, copy_payload)?;
    Ok(envelope)
}

#[inline]
fn merge(
    envelope: &mut Envelope,
    message: &[u8],
    copy_payload: impl Fn(&[u8]) -> Bytes,
) -> Result<(), InvalidMessage> {
    let rest = &mut &*message;
    while !rest.is_empty() {
        let (tag, wire) = key(rest)?;
        match tag {
            1 => text(tag, wire, rest, &mut envelope.message_id)?,
            2 => text(tag, wire, rest, &mut envelope.actor_id)?,
            3 => text(tag, wire, rest, &mut envelope.actor_type)?,
            4 => text(tag, wire, rest, &mut envelope.method_name)?,
            5 => envelope.payload = copy_payload(bytes(tag, wire, rest)?),
            6 => text(tag, wire, rest, &mut envelope.correlation_id)?,
            7 => envelope.timestamp = number(wire, rest)?.cast_signed(),
            8 => envelope.response_payload = copy_payload(bytes(tag, wire, rest)?),
            9 => envelope.is_error = number(wire, rest)? != 0,
            10 => text(tag, wire, rest, &mut envelope.error_message)?,
            12 => envelope.kind = EnvelopeKind::from_number(number(wire, rest)? as i32).unwrap_or_default(),
            13 => envelope.timeout_ms = number(wire, rest)?,
            14 => envelope.one_way = number(wire, rest)? != 0,
            15 => envelope.error_code = number(wire, rest)? as u32,
            16 => envelope.delivered = Delivered::from_number(number(wire, rest)? as i32),
            17 => envelope.hop_count = number(wire, rest)? as u32,
            18 => text(tag, wire, rest, &mut envelope.origin)?,
            19 => text(tag, wire, rest, &mut envelope.traceparent)?,
            20 => envelope.view_version = number(wire, rest)?,
            21 => envelope.anywhere = number(wire, rest)? != 0,
            22 => envelope.retryable = number(wire, rest)? != 0,
            23 => envelope.parts_bytes = number(wire, rest)?,
            24 => text(tag, wire, rest, &mut envelope.chain)?,
            25 => text(tag, wire, rest, &mut envelope.encoding)?,
            26 => text(tag, wire, rest, &mut envelope.tracestate)?,
            28 => envelope.returned = number(wire, rest)? != 0,
            29 => envelope.refused = number(wire, rest)? != 0,
            30 => envelope.of_step = number(wire, rest)? != 0,
            31 => {
                let shape = Some(bytes(tag, wire, rest)?).filter(|shape| !shape.is_empty());
                envelope.shape = shape.map(|shape| Box::new(copy_payload(shape)));
            }
            36 => envelope.to_actor = number(wire, rest)? != 0,
            50 => envelope.handler_code = number(wire, rest)? as i32,
            51 => text(tag, wire, rest, &mut envelope.metadata.0)?,
            _ => skip_field(wire, tag, rest, DecodeContext::default())?,
        }
    }
    Ok(())
}

/// The reason why a message cannot be decoded.
#[derive(Debug)]
pub(super) struct InvalidMessage(Box<str>);

impl InvalidMessage {
    #[cold]
    fn new(what: String) -> Self {
        Self(what.into_boxed_str())
    }
}

impl From<DecodeError> for InvalidMessage {
    #[cold]
    fn from(error: DecodeError) -> Self {
        Self::new(error.to_string())
    }
}

impl fmt::Display for InvalidMessage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// Fast path for single-byte keys; prost decodes the others.
#[inline(always)]
fn key(rest: &mut &[u8]) -> Result<(u32, WireType), InvalidMessage> {
    if let [first @ 8..0x80, others @ ..] = *rest {
        let wire = match first & 7 {
            0 => Some(WireType::Varint),
            2 => Some(WireType::LengthDelimited),
            _ => None,
        };
        if let Some(wire) = wire {
            *rest = others;
            return Ok((u32::from(first >> 3), wire));
        }
    }
    slow_key(rest)
}

#[cold]
fn slow_key(rest: &mut &[u8]) -> Result<(u32, WireType), InvalidMessage> {
    Ok(decode_key(rest)?)
}

/// Fast path for single-byte numbers, such as most lengths; prost decodes the others.
#[inline(always)]
fn varint(rest: &mut &[u8]) -> Result<u64, InvalidMessage> {
    if let [first @ ..0x80, others @ ..] = *rest {
        *rest = others;
        return Ok(u64::from(*first));
    }
    slow_varint(rest)
}

#[inline(never)]
fn slow_varint(rest: &mut &[u8]) -> Result<u64, InvalidMessage> {
    Ok(decode_varint(rest)?)
}

#[inline(always)]
fn check(expected: WireType, wire: WireType) -> Result<(), InvalidMessage> {
    if wire == expected { Ok(()) } else { Err(wrong_wire_type(expected, wire)) }
}

#[cold]
fn wrong_wire_type(expected: WireType, wire: WireType) -> InvalidMessage {
    InvalidMessage::new(format!("a field of {wire:?} where one of {expected:?} is expected"))
}

#[inline(always)]
fn number(wire: WireType, rest: &mut &[u8]) -> Result<u64, InvalidMessage> {
    check(WireType::Varint, wire)?;
    varint(rest)
}

#[inline(always)]
fn bytes<'a>(tag: u32, wire: WireType, rest: &mut &'a [u8]) -> Result<&'a [u8], InvalidMessage> {
    check(WireType::LengthDelimited, wire)?;
    let length = usize::try_from(varint(rest)?).unwrap_or(usize::MAX);
    rest.split_off(..length).ok_or_else(|| cut_off(tag))
}

#[cold]
fn cut_off(tag: u32) -> InvalidMessage {
    InvalidMessage::new(format!("field {tag} is cut off"))
}

fn text(tag: u32, wire: WireType, rest: &mut &[u8], into: &mut Text) -> Result<(), InvalidMessage> {
    let bytes = bytes(tag, wire, rest)?;
    let no_text = |error| InvalidMessage::new(format!("field {tag} is no UTF-8: {error}"));
    *into = name_from_utf8(bytes).map_err(no_text)?.into();
    Ok(())
}

impl Envelope {
    /// Encodes the envelope as a protobuf message, without the gRPC frame.
    #[must_use]
    pub fn encode(&self) -> Bytes {
        let mut bytes = Vec::with_capacity(max_encoded_len(self));
        encode(self, &mut bytes);
        bytes.into()
    }

    /// An upper limit for the length of [`encode`](Self::encode), in bytes. The real length is a few hundred bytes
    /// less.
    pub(crate) fn max_encoded_len(&self) -> usize {
        max_encoded_len(self)
    }

    /// Decodes an envelope from a protobuf message. Unknown fields are ignored.
    ///
    /// # Errors
    /// `PROTOCOL` if the bytes are not an envelope.
    pub fn decode(mut bytes: impl Buf) -> Result<Self> {
        let not_one = |problem| Error::new(ErrorKind::Protocol, format!("not an envelope: {problem}"));
        decode(&mut bytes).map(|envelope| *envelope).map_err(not_one)
    }
}

/// The codec for tonic.
pub(super) struct EnvelopeCodec;

/// The approximate size of one write, in bytes.
const WRITE_BYTES: usize = 16 * 1024;

fn buffers() -> BufferSettings {
    BufferSettings::new(WRITE_BYTES, WRITE_BYTES)
}

impl Codec for EnvelopeCodec {
    type Encode = Box<Envelope>;
    type Decode = Box<Envelope>;
    type Encoder = Self;
    type Decoder = Self;

    fn encoder(&mut self) -> Self {
        Self
    }

    fn decoder(&mut self) -> Self {
        Self
    }
}

impl Encoder for EnvelopeCodec {
    type Item = Box<Envelope>;
    type Error = Status;

    fn encode(&mut self, envelope: Box<Envelope>, buffer: &mut EncodeBuf<'_>) -> Result<(), Status> {
        // Reserves nothing for the text fields; if they are long, the buffer grows a second time.
        buffer.reserve(MAX_OVERHEAD_BYTES + envelope.payload_len());
        encode(&envelope, buffer);
        Ok(())
    }

    fn buffer_settings(&self) -> BufferSettings {
        buffers()
    }
}

impl Decoder for EnvelopeCodec {
    type Item = Box<Envelope>;
    type Error = Status;

    fn decode(&mut self, buffer: &mut DecodeBuf<'_>) -> Result<Option<Box<Envelope>>, Status> {
        let not_one = |problem| Status::invalid_argument(format!("not an envelope: {problem}"));
        decode(buffer).map(Some).map_err(not_one)
    }

    fn buffer_settings(&self) -> BufferSettings {
        buffers()
    }
}

#[cfg(test)]
mod tests {
    use prost::Message as _;

    use super::super::generated::EnvelopeMessage;
    use super::*;

    fn generated(envelope: &Envelope) -> EnvelopeMessage {
        let envelope = envelope.clone();
        EnvelopeMessage {
            message_id: envelope.message_id.into(),
            actor_id: envelope.actor_id.into(),
            actor_type: envelope.actor_type.into(),
            method_name: envelope.method_name.into(),
            payload: envelope.payload,
            correlation_id: envelope.correlation_id.into(),
            timestamp: envelope.timestamp,
            response_payload: envelope.response_payload,
            is_error: envelope.is_error,
            error_message: envelope.error_message.into(),
            kind: envelope.kind as i32,
            timeout_ms: envelope.timeout_ms,
            one_way: envelope.one_way,
            error_code: envelope.error_code,
            delivered: envelope.delivered.map_or(0, |delivered| delivered as i32),
            hop_count: envelope.hop_count,
            origin: envelope.origin.into(),
            traceparent: envelope.traceparent.into(),
            view_version: envelope.view_version,
            anywhere: envelope.anywhere,
            retryable: envelope.retryable,
            parts_bytes: envelope.parts_bytes,
            chain: envelope.chain.into(),
            encoding: envelope.encoding.into(),
            tracestate: envelope.tracestate.into(),
            returned: envelope.returned,
            refused: envelope.refused,
            of_step: envelope.of_step,
            to_actor: envelope.to_actor,
            handler_code: envelope.handler_code,
            metadata: envelope.metadata.0.into(),
            shape: envelope.shape.map(|shape| *shape).unwrap_or_default(),
        }
    }

    /// Replaces unknown enum values as [`decode`] does.
    fn known(mut message: EnvelopeMessage) -> EnvelopeMessage {
        message.kind = EnvelopeKind::from_number(message.kind).unwrap_or_default() as i32;
        message.delivered = Delivered::from_number(message.delivered).map_or(0, |delivered| delivered as i32);
        message
    }

    /// An envelope with all fields set.
    fn full() -> Envelope {
        let text = |length| Text::from("ä".repeat(length));
        Envelope {
            message_id: text(1),
            actor_id: text(2),
            actor_type: text(3),
            method_name: text(4),
            payload: vec![5; 300].into(),
            correlation_id: text(6),
            timestamp: -7,
            response_payload: vec![8; 20_000].into(),
            is_error: true,
            error_message: text(10),
            kind: EnvelopeKind::Response,
            timeout_ms: u64::MAX,
            one_way: true,
            error_code: u32::MAX,
            delivered: Some(Delivered::Unknown),
            hop_count: 17,
            origin: text(18),
            traceparent: text(19),
            view_version: 1 << 40,
            anywhere: true,
            retryable: true,
            parts_bytes: 23,
            chain: text(24),
            encoding: text(25),
            tracestate: text(26),
            returned: true,
            refused: true,
            of_step: true,
            to_actor: true,
            handler_code: -50,
            metadata: crate::types::metadata::Metadata(text(51)),
            shape: Some(Box::new(Bytes::from_static(b"{}"))),
            target: None,
        }
    }

    #[test]
    fn encodes_like_the_generated_code() {
        for envelope in [Envelope::default(), Envelope::request("T", "1", "m", "x"), full()] {
            let mut written = Vec::with_capacity(max_encoded_len(&envelope));
            encode(&envelope, &mut written);
            assert_eq!(written, generated(&envelope).encode_to_vec());
            assert_eq!(*decode(&mut &*written).unwrap(), envelope);
        }
    }

    #[test]
    fn small_payloads_are_copied_and_large_ones_share_the_buffer() {
        for (length, shares) in [(10, false), (2 * COPY_LIMIT, true)] {
            let envelope = Envelope::request("T", "1", "m", vec![1; length]);
            let mut written = Vec::with_capacity(max_encoded_len(&envelope));
            encode(&envelope, &mut written);
            let buffer = Bytes::from(written);
            let read = decode(&mut buffer.clone()).unwrap();
            assert_eq!(read.payload, envelope.payload);
            assert_eq!(buffer.as_ptr_range().contains(&read.payload.as_ptr()), shares);
            assert_eq!(buffer.is_unique(), !shares, "the buffer cannot be reused");
        }
    }

    /// Both decoders must return the same envelope for a mutated message, or both must reject it.
    #[test]
    fn decodes_like_the_generated_code() {
        let mut random = fastrand::Rng::with_seed(7);
        let short = Envelope { response_payload: Bytes::from_static(b"reply"), ..full() };
        let seeds = [short, Envelope::request("Device", "1", "Echo", "payload")];
        let seeds = seeds.map(|envelope| generated(&envelope).encode_to_vec());
        let mut envelopes = 0;
        for turn in 0..20_000 {
            let mut bytes = seeds[turn % 2].clone();
            for _ in 0..random.usize(0..4) {
                let at = random.usize(..bytes.len());
                match random.u8(0..4) {
                    0 => bytes.truncate(at + 1),
                    1 => bytes[at] = random.u8(..),
                    2 => bytes[at] ^= 1 << random.u8(0..8),
                    _ => bytes.insert(at, random.u8(..)),
                }
            }
            let bytes = Bytes::from(bytes);
            match (decode(&mut bytes.clone()), EnvelopeMessage::decode(bytes.clone())) {
                (Ok(ours), Ok(theirs)) => assert_eq!(generated(&ours), known(theirs), "{bytes:?}"),
                (ours, theirs) => assert_eq!(ours.is_ok(), theirs.is_ok(), "{bytes:?}"),
            }
            envelopes += usize::from(decode(&mut bytes.clone()).is_ok());
        }
        assert!((1_000..19_000).contains(&envelopes), "{envelopes} of 20000 were envelopes");
    }
}
