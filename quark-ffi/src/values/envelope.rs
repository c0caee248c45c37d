//! Messages with all their fields, for programs that need more control than a call gives.

use std::collections::BTreeMap;
use std::ffi::c_char;
use std::ptr;

use quark_core::{Delivered, Envelope, EnvelopeKind, Error, Result};

use crate::base::boundary;
use crate::base::byte_buffers::{quark_bytes_t, quark_bytes_view_t};
use crate::base::pointer::{self, Out};
use crate::base::status::{quark_error_t, quark_status_t};
use crate::base::strings::LazyCString;

/// Text: the message id. Opaque, at most 64 bytes, unique per sender. If empty, it is generated when the message is
/// sent.
pub const QUARK_ENVELOPE_MESSAGE_ID: i32 = 1;
/// Text: the actor's id.
pub const QUARK_ENVELOPE_ACTOR_ID: i32 = 2;
/// Text: the actor's type.
pub const QUARK_ENVELOPE_ACTOR_TYPE: i32 = 3;
/// Text: the method.
pub const QUARK_ENVELOPE_METHOD_NAME: i32 = 4;
/// Bytes: the arguments of a request.
pub const QUARK_ENVELOPE_PAYLOAD: i32 = 5;
/// Text: the correlation id, which links related messages; a response has the same id as its request.
pub const QUARK_ENVELOPE_CORRELATION_ID: i32 = 6;
/// Number: the creation time in Unix milliseconds, UTC.
pub const QUARK_ENVELOPE_TIMESTAMP: i32 = 7;
/// Bytes: the reply.
pub const QUARK_ENVELOPE_RESPONSE_PAYLOAD: i32 = 8;
/// Number: 1 for an error response.
pub const QUARK_ENVELOPE_IS_ERROR: i32 = 9;
/// Text: the error's message.
pub const QUARK_ENVELOPE_ERROR_MESSAGE: i32 = 10;
/// Number: 1 request, 2 response, 3 control; 0 unspecified.
pub const QUARK_ENVELOPE_KIND: i32 = 12;
/// Number: the milliseconds left until the deadline when the message was sent.
pub const QUARK_ENVELOPE_TIMEOUT_MS: i32 = 13;
/// Number: 1 if the sender expects no response.
pub const QUARK_ENVELOPE_ONE_WAY: i32 = 14;
/// Number: the error's code, a `quark_status_t`.
pub const QUARK_ENVELOPE_ERROR_CODE: i32 = 15;
/// Number: the delivery status of the request, a `QUARK_DELIVERED_...` constant; 0 unspecified.
pub const QUARK_ENVELOPE_DELIVERED: i32 = 16;
/// Number: how many times the request was forwarded.
pub const QUARK_ENVELOPE_HOP_COUNT: i32 = 17;
/// Text: the silo or client that made the request.
pub const QUARK_ENVELOPE_ORIGIN: i32 = 18;
/// Text: the W3C traceparent.
pub const QUARK_ENVELOPE_TRACEPARENT: i32 = 19;
/// Number: the version of the view that the sender used to choose the target.
pub const QUARK_ENVELOPE_VIEW_VERSION: i32 = 20;
/// Text: the W3C tracestate, which belongs to the traceparent.
pub const QUARK_ENVELOPE_TRACESTATE: i32 = 26;
/// Number: the handler's own code of an error, a `QUARK_CODE_...` constant.
pub const QUARK_ENVELOPE_HANDLER_CODE: i32 = 50;

/// A message. Fields are identified by their numbers on the wire (`QUARK_ENVELOPE_...`); an empty string or 0
/// means absent. Not thread-safe. Free it with `quark_envelope_free`.
pub struct quark_envelope_t {
    envelope: Envelope,
    /// C copies of text fields, created when they are read. Reset when the field is set.
    texts: BTreeMap<i32, LazyCString>,
}

impl quark_envelope_t {
    pub(crate) fn new(envelope: Envelope) -> Self {
        let texts = [
            QUARK_ENVELOPE_MESSAGE_ID,
            QUARK_ENVELOPE_ACTOR_ID,
            QUARK_ENVELOPE_ACTOR_TYPE,
            QUARK_ENVELOPE_METHOD_NAME,
            QUARK_ENVELOPE_CORRELATION_ID,
            QUARK_ENVELOPE_ERROR_MESSAGE,
            QUARK_ENVELOPE_ORIGIN,
            QUARK_ENVELOPE_TRACEPARENT,
            QUARK_ENVELOPE_TRACESTATE,
        ];
        Self { envelope, texts: texts.map(|field| (field, LazyCString::default())).into() }
    }

    pub(crate) fn envelope(&self) -> &Envelope {
        &self.envelope
    }

    fn text(&mut self, field: i32) -> Result<&mut quark_core::Text> {
        let envelope = &mut self.envelope;
        Ok(match field {
            QUARK_ENVELOPE_MESSAGE_ID => &mut envelope.message_id,
            QUARK_ENVELOPE_ACTOR_ID => &mut envelope.actor_id,
            QUARK_ENVELOPE_ACTOR_TYPE => &mut envelope.actor_type,
            QUARK_ENVELOPE_METHOD_NAME => &mut envelope.method_name,
            QUARK_ENVELOPE_CORRELATION_ID => &mut envelope.correlation_id,
            QUARK_ENVELOPE_ERROR_MESSAGE => &mut envelope.error_message,
            QUARK_ENVELOPE_ORIGIN => &mut envelope.origin,
            QUARK_ENVELOPE_TRACEPARENT => &mut envelope.traceparent,
            QUARK_ENVELOPE_TRACESTATE => &mut envelope.tracestate,
            _ => return Err(Error::invalid("field", field, "is no text of an envelope")),
        })
    }

    fn read_text(&self, field: i32) -> *const c_char {
        let envelope = &self.envelope;
        let text = match field {
            QUARK_ENVELOPE_MESSAGE_ID => &envelope.message_id,
            QUARK_ENVELOPE_ACTOR_ID => &envelope.actor_id,
            QUARK_ENVELOPE_ACTOR_TYPE => &envelope.actor_type,
            QUARK_ENVELOPE_METHOD_NAME => &envelope.method_name,
            QUARK_ENVELOPE_CORRELATION_ID => &envelope.correlation_id,
            QUARK_ENVELOPE_ERROR_MESSAGE => &envelope.error_message,
            QUARK_ENVELOPE_ORIGIN => &envelope.origin,
            QUARK_ENVELOPE_TRACEPARENT => &envelope.traceparent,
            QUARK_ENVELOPE_TRACESTATE => &envelope.tracestate,
            _ => return ptr::null(),
        };
        self.texts.get(&field).map_or(ptr::null(), |cached| cached.get_or_init(text))
    }

    fn number(&self, field: i32) -> Option<i64> {
        let envelope = &self.envelope;
        let wide = |number: u64| i64::try_from(number).unwrap_or(i64::MAX);
        Some(match field {
            QUARK_ENVELOPE_TIMESTAMP => envelope.timestamp,
            QUARK_ENVELOPE_IS_ERROR => envelope.is_error.into(),
            QUARK_ENVELOPE_KIND => (envelope.kind as i32).into(),
            QUARK_ENVELOPE_TIMEOUT_MS => wide(envelope.timeout_ms),
            QUARK_ENVELOPE_ONE_WAY => envelope.one_way.into(),
            QUARK_ENVELOPE_ERROR_CODE => envelope.error_code.into(),
            QUARK_ENVELOPE_DELIVERED => envelope.delivered.map_or(0, |delivered| delivered as i64),
            QUARK_ENVELOPE_HOP_COUNT => envelope.hop_count.into(),
            QUARK_ENVELOPE_VIEW_VERSION => wide(envelope.view_version),
            QUARK_ENVELOPE_HANDLER_CODE => envelope.handler_code.into(),
            _ => return None,
        })
    }

    fn set_number(&mut self, field: i32, value: i64) -> Result<()> {
        let envelope = &mut self.envelope;
        let out_of_range = || Error::invalid("value", value, "is out of the field's range");
        let flag = || match value {
            0 => Ok(false),
            1 => Ok(true),
            _ => Err(out_of_range()),
        };
        let narrow = || u32::try_from(value).map_err(|_| out_of_range());
        let wide = || u64::try_from(value).map_err(|_| out_of_range());
        let small = || i32::try_from(value).map_err(|_| out_of_range());
        match field {
            QUARK_ENVELOPE_TIMESTAMP => envelope.timestamp = value,
            QUARK_ENVELOPE_IS_ERROR => envelope.is_error = flag()?,
            QUARK_ENVELOPE_KIND => {
                envelope.kind = EnvelopeKind::from_number(small()?).ok_or_else(out_of_range)?;
            }
            QUARK_ENVELOPE_TIMEOUT_MS => envelope.timeout_ms = wide()?,
            QUARK_ENVELOPE_ONE_WAY => envelope.one_way = flag()?,
            QUARK_ENVELOPE_ERROR_CODE => envelope.error_code = narrow()?,
            QUARK_ENVELOPE_DELIVERED if value == 0 => envelope.delivered = None,
            QUARK_ENVELOPE_DELIVERED => {
                envelope.delivered = Some(Delivered::from_number(small()?).ok_or_else(out_of_range)?);
            }
            QUARK_ENVELOPE_HOP_COUNT => envelope.hop_count = narrow()?,
            QUARK_ENVELOPE_VIEW_VERSION => envelope.view_version = wide()?,
            QUARK_ENVELOPE_HANDLER_CODE => envelope.handler_code = small()?,
            _ => return Err(Error::invalid("field", field, "is no number of an envelope")),
        }
        Ok(())
    }
}

/// Creates an empty envelope. Before it can be sent, the actor's type and id must be set.
#[unsafe(no_mangle)]
pub extern "C" fn quark_envelope_new() -> *mut quark_envelope_t {
    boundary::value_or(ptr::null_mut(), || {
        Box::into_raw(Box::new(quark_envelope_t::new(Envelope::default())))
    })
}

/// Frees an envelope. NULL is allowed.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_envelope_free(envelope: *mut quark_envelope_t) {
    // SAFETY: quark.h requires NULL or an envelope that is not used again.
    boundary::value_or((), || drop(unsafe { pointer::take(envelope) }));
}

/// Sets a text field to a copy of `value`.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_envelope_set_text(
    envelope: *mut quark_envelope_t,
    field: i32,
    value: *const c_char,
) -> quark_status_t {
    boundary::status(|| {
        // SAFETY: quark.h requires NULL or a live envelope, and NULL or a string.
        let (envelope, value) =
            unsafe { (pointer::borrow_mut(envelope, "envelope")?, pointer::text(value, "value")?) };
        *envelope.text(field)? = value.into();
        envelope.texts.insert(field, LazyCString::default());
        Ok(())
    })
}

/// Returns a text field, valid until the field is set or the envelope is freed; NULL if `field` is not a text
/// field.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_envelope_text(envelope: *const quark_envelope_t, field: i32) -> *const c_char {
    // SAFETY: quark.h requires NULL or a live envelope.
    boundary::value_or(ptr::null(), || match unsafe { envelope.as_ref() } {
        Some(envelope) => envelope.read_text(field),
        None => ptr::null(),
    })
}

/// Sets a number field.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_envelope_set_number(
    envelope: *mut quark_envelope_t,
    field: i32,
    value: i64,
) -> quark_status_t {
    // SAFETY: quark.h requires NULL or a live envelope.
    boundary::status(|| unsafe { pointer::borrow_mut(envelope, "envelope") }?.set_number(field, value))
}

/// Returns a number field; 0 if `field` is not a number.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_envelope_number(envelope: *const quark_envelope_t, field: i32) -> i64 {
    // SAFETY: quark.h requires NULL or a live envelope.
    boundary::value_or(0, || unsafe { envelope.as_ref() }.and_then(|e| e.number(field)).unwrap_or(0))
}

/// Sets a bytes field to a copy of `value`.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_envelope_set_bytes(
    envelope: *mut quark_envelope_t,
    field: i32,
    value: quark_bytes_view_t,
) -> quark_status_t {
    boundary::status(|| {
        // SAFETY: quark.h requires NULL or a live envelope, and a valid view.
        let (envelope, value) = unsafe { (pointer::borrow_mut(envelope, "envelope")?, value.copy("value")?) };
        match field {
            QUARK_ENVELOPE_PAYLOAD => envelope.envelope.payload = value,
            QUARK_ENVELOPE_RESPONSE_PAYLOAD => envelope.envelope.response_payload = value,
            _ => return Err(Error::invalid("field", field, "is no bytes of an envelope")),
        }
        Ok(())
    })
}

/// Returns a bytes field, valid until the field is set or the envelope is freed; empty if `field` is not
/// bytes.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_envelope_bytes(
    envelope: *const quark_envelope_t,
    field: i32,
) -> quark_bytes_view_t {
    boundary::value_or(quark_bytes_view_t::EMPTY, || {
        // SAFETY: quark.h requires NULL or a live envelope.
        let Some(envelope) = (unsafe { envelope.as_ref() }) else { return quark_bytes_view_t::EMPTY };
        match field {
            QUARK_ENVELOPE_PAYLOAD => quark_bytes_view_t::of(&envelope.envelope.payload),
            QUARK_ENVELOPE_RESPONSE_PAYLOAD => quark_bytes_view_t::of(&envelope.envelope.response_payload),
            _ => quark_bytes_view_t::EMPTY,
        }
    })
}

/// Encodes the envelope as protobuf, as it is sent on the wire.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_envelope_encode(
    envelope: *const quark_envelope_t,
    bytes: *mut *mut quark_bytes_t,
    error: *mut *mut quark_error_t,
) -> quark_status_t {
    // SAFETY: quark.h requires NULL or valid pointers.
    unsafe {
        boundary::status_and_error(error, || {
            let (envelope, bytes) = (pointer::borrow(envelope, "envelope")?, Out::new(bytes, "bytes")?);
            bytes.give(quark_bytes_t(envelope.envelope.encode()));
            Ok(())
        })
    }
}

/// Decodes an envelope from protobuf, ignoring unknown fields. `QUARK_PROTOCOL` if the bytes are invalid.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_envelope_decode(
    bytes: quark_bytes_view_t,
    envelope: *mut *mut quark_envelope_t,
    error: *mut *mut quark_error_t,
) -> quark_status_t {
    // SAFETY: quark.h requires NULL or valid pointers.
    unsafe {
        boundary::status_and_error(error, || {
            let (bytes, envelope) = (bytes.copy("bytes")?, Out::new(envelope, "envelope")?);
            envelope.give(quark_envelope_t::new(Envelope::decode(bytes)?));
            Ok(())
        })
    }
}
