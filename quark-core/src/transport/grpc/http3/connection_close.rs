//! Closing QUIC connections: the time limit, the close codes, and the errors that they are reported as.

use std::time::Duration;

use quinn::VarInt;

use crate::tls::HandshakeError;
use crate::transport::grpc::tcp_socket::ConnectError;
use crate::types::error::{Error, ErrorKind};

/// The time limit for closing connections.
pub(super) const CLOSE_TIMEOUT: Duration = Duration::from_millis(300);
/// Close code: no error (RFC 9114, `H3_NO_ERROR`).
pub(super) const CLOSE_NO_ERROR: VarInt = VarInt::from_u32(0x100);
/// Close code: the peer was refused. The reason text is human-readable.
pub(super) const CLOSE_REFUSED: VarInt = VarInt::from_u32(0x5155_0001);
/// Close code: the peer's port is closed and it does not answer.
pub(super) const CLOSE_UNREACHABLE: VarInt = VarInt::from_u32(0x5155_0002);

/// Classifies a QUIC connection error as a failed handshake or an I/O error.
pub(super) fn connect_error(error: &quinn::ConnectionError) -> ConnectError {
    use quinn::ConnectionError::{ApplicationClosed, ConnectionClosed, TimedOut, TransportError};
    let broken = |kind, text: String| ConnectError::Io(std::io::Error::new(kind, text));
    let handshake = match error {
        TransportError(problem) => HandshakeError::of_quic(problem.code.into(), true, &problem.reason),
        ConnectionClosed(closed) => HandshakeError::of_quic(closed.error_code.into(), false, ""),
        ApplicationClosed(closed) if closed.error_code == CLOSE_REFUSED => {
            let reason = String::from_utf8_lossy(&closed.reason);
            let error = Error::new(ErrorKind::Unauthenticated, format!("the peer refused: {reason}"));
            Some(HandshakeError::Untrusted(error))
        }
        _ => None,
    };
    match (handshake, error) {
        (Some(error), _) => ConnectError::Handshake(error),
        (None, ConnectionClosed(closed))
            if closed.error_code == quinn::TransportErrorCode::CONNECTION_REFUSED =>
        {
            broken(
                std::io::ErrorKind::ConnectionReset,
                "the peer has as many connections as it takes".to_owned(),
            )
        }
        (None, TimedOut) => broken(std::io::ErrorKind::TimedOut, "the peer is silent".to_owned()),
        (None, other) => broken(std::io::ErrorKind::Other, other.to_string()),
    }
}
