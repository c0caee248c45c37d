//! The parameters of QUIC connections: idle timeout, keep-alive, stream limits and flow control.

use quinn::VarInt;

use crate::transport::grpc::GrpcSettings;

/// The maximum number of unidirectional streams; HTTP/3 itself needs three.
const MAX_UNI_STREAMS: u32 = 8;

/// The parameters for both dialled and accepted connections.
pub(super) fn transport(settings: &GrpcSettings) -> quinn::TransportConfig {
    let mut transport = quinn::TransportConfig::default();
    // A connection is closed after this much silence. Keep-alives must be sent more often than that, even if
    // `probe_interval` is longer.
    let silence = quinn::IdleTimeout::try_from(settings.probe_timeout);
    transport
        .max_idle_timeout(Some(silence.unwrap_or_else(|_| VarInt::MAX.into())))
        .keep_alive_interval(Some(settings.probe_interval.min(settings.probe_timeout / 2)))
        .max_concurrent_bidi_streams(VarInt::from_u32(settings.max_streams))
        .max_concurrent_uni_streams(VarInt::from_u32(MAX_UNI_STREAMS))
        .stream_receive_window(VarInt::from_u32(settings.window()))
        .receive_window(VarInt::from_u32(settings.connection_window))
        .send_window(u64::from(settings.window()))
        // Empty datagrams are used to check whether the peer is alive.
        .datagram_receive_buffer_size(Some(1024))
        .datagram_send_buffer_size(1024);
    transport
}
