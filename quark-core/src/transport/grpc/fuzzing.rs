//! Fuzz targets of the wire format: gRPC frames, metadata and health messages.

use bytes::Bytes;
use http::{HeaderMap, HeaderName, HeaderValue};
use http_body_util::Full;
use prost::Message as _;
use tonic::metadata::MetadataMap;
use tonic::{Request, Status, Streaming};

use super::client::poll_message;
use super::envelope_codec::EnvelopeCodec;
use super::headers_and_status::{error_from_status, read_hello, status_from_error, write_hello};
use super::health_check::{HealthCheckRequest, HealthCheckResponse, HealthService};
use super::incoming_size_limit::LimitedBody;
use crate::transport::carrier::Inbound;
use crate::types::envelope::Envelope;
use crate::types::error::{Error, ErrorKind};

/// Decodes a stream of gRPC frames.
pub(crate) fn frames(bytes: &[u8]) {
    const LIMIT: usize = 1_000;
    let body = Full::new(Bytes::copy_from_slice(bytes));
    let mut messages = Streaming::new_request(EnvelopeCodec, body, None, Some(LIMIT));
    let mut left = bytes;
    let mut cx = std::task::Context::from_waker(std::task::Waker::noop());
    loop {
        match poll_message(&mut messages, &mut cx) {
            std::task::Poll::Ready(Some(Ok(Inbound::Envelope(envelope)))) => {
                let (head, rest) = left.split_at(5);
                let length = u32::from_be_bytes(head[1..].try_into().unwrap()) as usize;
                assert!(head[0] == 0 && length <= LIMIT);
                assert_eq!(Envelope::decode(&rest[..length]).unwrap(), *envelope);
                left = &rest[length..];
            }
            std::task::Poll::Ready(Some(Ok(Inbound::Hello(_)))) => {
                unreachable!("the messages of a stream contain no hello")
            }
            std::task::Poll::Ready(Some(Err(_)) | None) => break,
            std::task::Poll::Pending => unreachable!("the whole body is available"),
        }
    }
    // Decodes the stream again as if from a plain peer, whose oversized messages are replaced.
    let body = LimitedBody::new(Full::new(Bytes::copy_from_slice(bytes)), LIMIT);
    let mut messages = Streaming::new_request(EnvelopeCodec, body, None, None);
    while let std::task::Poll::Ready(Some(Ok(_))) = poll_message(&mut messages, &mut cx) {}
}

/// Reads lines of `name: value` both as a peer's hello and as its refusal.
pub(crate) fn metadata(bytes: &[u8]) {
    let mut headers = HeaderMap::new();
    for line in bytes.split(|byte| *byte == b'\n') {
        let colon = line.iter().position(|byte| *byte == b':').unwrap_or(line.len());
        let (name, value) = line.split_at(colon);
        let value = value.strip_prefix(b": ").unwrap_or(value);
        if let (Ok(name), Ok(value)) = (HeaderName::from_bytes(name), HeaderValue::from_bytes(value)) {
            headers.append(name, value);
        }
    }
    let status = Status::from_header_map(&headers);
    match read_hello(&MetadataMap::from_headers(headers)) {
        Ok(None) => {}
        Ok(Some(hello)) => {
            let mut again = MetadataMap::new();
            write_hello(&hello, &mut again);
            assert_eq!(read_hello(&again).unwrap(), Some(hello));
        }
        Err(error) => {
            assert_eq!(error.kind(), ErrorKind::Protocol);
            check_round_trip(&error);
        }
    }
    if let Some(status) = status {
        check_round_trip(&error_from_status(&status, ErrorKind::ConnectionLost));
    }
}

/// Checks that the error is the same after conversion to a status and back.
fn check_round_trip(error: &Error) {
    let again = error_from_status(&status_from_error(error), ErrorKind::Internal);
    assert_eq!((again.kind(), again.message()), (error.kind(), error.message()));
}

pub(crate) fn health(bytes: &[u8]) {
    if let Ok(request) = HealthCheckRequest::decode(bytes) {
        assert_eq!(HealthCheckRequest::decode(request.encode_to_vec().as_slice()).unwrap(), request);
        if let Err(status) = HealthService::check(&Request::new(request)) {
            assert!(status.message().len() < 1_024, "the error has {} bytes", status.message().len());
        }
    }
    if let Ok(response) = HealthCheckResponse::decode(bytes) {
        assert_eq!(HealthCheckResponse::decode(response.encode_to_vec().as_slice()).unwrap(), response);
    }
}
