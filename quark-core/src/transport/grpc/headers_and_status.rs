//! The gRPC form of a hello, which is in the headers, and of a refusal, which is the status.

use tonic::metadata::{MetadataMap, MetadataValue};
use tonic::{Code, Status};

use crate::transport::carrier::Hello;
use crate::types::error::{Error, ErrorKind, Result};
use crate::types::names::SiloId;

pub(super) const PROTOCOL: &str = "quark-protocol";
const CLUSTER: &str = "quark-cluster";
const SILO_ID: &str = "quark-silo-id-bin";
const INCARNATION: &str = "quark-incarnation";
/// Present if the peer takes back requests that the receiver does not handle, and sends them again.
const TAKES_RETURNS: &str = "quark-returns";
/// In the status of a refusal: the number of its [`ErrorKind`].
const ERROR_CODE: &str = "quark-error-code";

/// Writes a hello into metadata.
pub(super) fn write_hello(hello: &Hello, metadata: &mut MetadataMap) {
    let ascii = |text: String| text.parse().expect("digits and cluster names are ASCII");
    metadata.insert(PROTOCOL, ascii(hello.protocol.to_string()));
    metadata.insert(CLUSTER, ascii(hello.cluster.clone()));
    metadata.insert_bin(SILO_ID, MetadataValue::from_bytes(hello.silo_id.as_str().as_bytes()));
    metadata.insert(INCARNATION, ascii(hello.incarnation.to_string()));
    if hello.takes_returns {
        metadata.insert(TAKES_RETURNS, ascii("1".to_owned()));
    }
}

/// Reads a hello. Returns `None` for a plain gRPC peer, which sends no `quark-protocol`.
pub(super) fn read_hello(metadata: &MetadataMap) -> Result<Option<Hello>> {
    let bad =
        |what: &str| Error::new(ErrorKind::Protocol, format!("metadata {what} is missing or cannot be read"));
    let Some(protocol) = metadata.get(PROTOCOL) else { return Ok(None) };
    let text = |name| metadata.get(name).and_then(|value| value.to_str().ok());
    let silo_id = metadata.get_bin(SILO_ID).and_then(|value| value.to_bytes().ok());
    let silo_id = silo_id.as_deref().and_then(|bytes| std::str::from_utf8(bytes).ok());
    Ok(Some(Hello {
        protocol: protocol.to_str().ok().and_then(|p| p.parse().ok()).ok_or_else(|| bad(PROTOCOL))?,
        cluster: text(CLUSTER).ok_or_else(|| bad(CLUSTER))?.to_owned(),
        silo_id: silo_id.and_then(|id| SiloId::new(id).ok()).ok_or_else(|| bad(SILO_ID))?,
        incarnation: text(INCARNATION).and_then(|n| n.parse().ok()).unwrap_or(0),
        takes_returns: metadata.contains_key(TAKES_RETURNS),
    }))
}

/// Converts a refusal into a gRPC status.
pub(super) fn status_from_error(error: &Error) -> Status {
    let code = match error.kind() {
        ErrorKind::Unauthenticated => Code::Unauthenticated,
        ErrorKind::Unreachable | ErrorKind::NotRunning => Code::Unavailable,
        _ => Code::FailedPrecondition,
    };
    let mut status = Status::new(code, error.message());
    status.metadata_mut().insert(ERROR_CODE, error.kind().number().into());
    status
}

/// Converts a peer's status into an error. Its kind is `otherwise` unless the status implies another.
pub(super) fn error_from_status(status: &Status, otherwise: ErrorKind) -> Error {
    let number = status.metadata().get(ERROR_CODE).and_then(|value| value.to_str().ok());
    let refusal = number.and_then(|text| text.parse().ok()).and_then(ErrorKind::from_number);
    let kind = match (refusal, status.code()) {
        (Some(kind), _) => kind,
        (None, Code::Unauthenticated | Code::PermissionDenied) => ErrorKind::Unauthenticated,
        (None, Code::OutOfRange | Code::InvalidArgument) => ErrorKind::Protocol,
        (None, _) => otherwise,
    };
    let mut message =
        if status.message().is_empty() { status.code().to_string() } else { status.message().to_owned() };
    append_sources(&mut message, std::error::Error::source(status));
    Error::new(kind, message)
}

/// Appends the causes, since tonic's own message is only "transport error".
pub(super) fn append_sources(message: &mut String, mut source: Option<&(dyn std::error::Error + 'static)>) {
    while let Some(error) = source {
        let text = error.to_string();
        if !message.contains(&text) {
            message.push_str(": ");
            message.push_str(&text);
        }
        source = error.source();
    }
}
