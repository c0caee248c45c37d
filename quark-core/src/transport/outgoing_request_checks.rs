//! Validates outgoing requests (names, sizes, trace context) and computes their deadlines.

use std::time::Duration;

use bytes::Bytes;
use tokio::time::Instant;

use crate::requests::inherited_context;
use crate::requests::responder::payload_too_large;
use crate::types::argument_checks::{self, MAX_TIMEOUT};
use crate::types::envelope::{Envelope, EnvelopeKind, unix_millis};
use crate::types::error::{Error, Result};
use crate::types::{names, trace_context};

/// Validates a caller's request, fills in its defaults and returns it with its deadline.
///
/// # Errors
/// `INVALID_ARGUMENT`, `PAYLOAD_TOO_LARGE`; `TIMEOUT` if the inherited deadline has passed; `CANCELLED` in a job that was cancelled.
pub(crate) fn prepare_request(
    mut envelope: Box<Envelope>,
    timeout: Duration,
    now: Instant,
    max_payload: usize,
) -> Result<(Box<Envelope>, Instant)> {
    argument_checks::check_timeout("timeout", timeout)?;
    let inherited = inherited_context::inherit(&mut envelope)?;
    let envelope = check_outgoing(envelope, max_payload)?;
    let deadline = inherited_context::earlier_deadline(now + timeout.min(MAX_TIMEOUT), inherited, now)?;
    Ok((envelope, deadline))
}

/// Validates an outgoing envelope and fills in its defaults.
///
/// # Errors
/// `INVALID_ARGUMENT`, `PAYLOAD_TOO_LARGE`.
fn check_outgoing(mut envelope: Box<Envelope>, max_payload: usize) -> Result<Box<Envelope>> {
    names::check_actor(&envelope.actor_type, &envelope.actor_id)?;
    names::check_method(&envelope.method_name)?;
    if envelope.message_id.len() > names::MAX_MESSAGE_ID_BYTES {
        return Err(Error::invalid("message_id", envelope.message_id.as_str(), "is longer than 64 bytes"));
    }
    check_payload(&envelope.payload, max_payload)?;
    trace_context::check(&envelope.traceparent)?;
    trace_context::check_state(&envelope.tracestate)?;
    envelope.kind = EnvelopeKind::Request;
    if envelope.timestamp == 0 {
        envelope.timestamp = unix_millis();
    }
    if envelope.one_way && envelope.message_id.is_empty() {
        envelope.message_id = uuid::Uuid::new_v4().simple().to_string().into();
    }
    Ok(envelope)
}

/// # Errors
/// `PAYLOAD_TOO_LARGE` with both sizes.
fn check_payload(payload: &Bytes, limit: usize) -> Result<()> {
    if payload.len() > limit { Err(payload_too_large("payload", payload.len(), limit)) } else { Ok(()) }
}
