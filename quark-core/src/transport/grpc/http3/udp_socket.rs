//! The UDP sockets of QUIC: their buffers, connection ids and stateless resets.

use std::io;
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr, UdpSocket};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use quinn::{ClientConfig, ConnectionId, ConnectionIdGenerator, EndpointConfig, ServerConfig, TokioRuntime};
use ring::hmac;
use ring::rand::{SecureRandom as _, SystemRandom};
use tokio::sync::broadcast;

use super::closed_port_detection::{ErrorQueueReader, UnreachableEvents};
use super::connection_close::{CLOSE_NO_ERROR, CLOSE_TIMEOUT};
use crate::tls::SERVER_NAME;

/// The length of connection ids; the same as quinn's default.
const CONNECTION_ID_BYTES: usize = 8;
/// The requested size of the kernel's send and receive buffers, in bytes. The kernel may grant less.
const SOCKET_BUFFER_BYTES: usize = 4 * 1024 * 1024;

/// A socket with a QUIC endpoint. When the last clone has been dropped, it closes as soon as all connections
/// have ended.
#[derive(Clone)]
pub(super) struct QuicSocket {
    pub(super) endpoint: quinn::Endpoint,
    unreachable: broadcast::Sender<SocketAddr>,
    _error_queue: Arc<ErrorQueueReader>,
}

impl QuicSocket {
    /// Binds a socket. `secret` is the source of the key for stateless resets, which tell the peers of an
    /// earlier process of this silo that their connections are gone.
    pub(super) fn bind(
        at: SocketAddr,
        server: Option<ServerConfig>,
        secret: Option<Vec<u8>>,
    ) -> io::Result<Self> {
        let socket = UdpSocket::bind(at)?;
        let buffers = socket2::SockRef::from(&socket);
        // Errors are ignored: smaller buffers only cost speed.
        let _ = (
            buffers.set_recv_buffer_size(SOCKET_BUFFER_BYTES),
            buffers.set_send_buffer_size(SOCKET_BUFFER_BYTES),
        );
        let (unreachable, _) = broadcast::channel(64);
        let error_queue = Arc::new(ErrorQueueReader::spawn(&socket, unreachable.clone()));
        let config = secret.map_or_else(EndpointConfig::default, |secret| {
            let label = hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, &secret), b"quark: resets of QUIC");
            let mut config = EndpointConfig::new(Arc::new(hmac::Key::new(hmac::HMAC_SHA256, label.as_ref())));
            // By default, quinn signs connection ids with a per-process key, and sends no resets for ids that another
            // process has signed.
            config.cid_generator(|| Box::new(RandomConnectionIds));
            config
        });
        let endpoint = quinn::Endpoint::new(config, server, socket, Arc::new(TokioRuntime))?;
        Ok(Self { endpoint, unreachable, _error_queue: error_queue })
    }

    /// The addresses reported as unreachable from now on.
    pub(super) fn unreachable_events(&self) -> UnreachableEvents {
        UnreachableEvents(self.unreachable.subscribe())
    }

    /// Closes all connections without waiting.
    pub(super) fn close(&self) {
        self.endpoint.close(CLOSE_NO_ERROR, b"");
    }

    /// Waits until all connections have ended.
    pub(super) async fn idle(&self) {
        self.endpoint.wait_idle().await;
    }
}

/// The sockets of all connections that this silo opens: one for each address family, created on first use.
#[derive(Default)]
pub(super) struct SharedSockets(Mutex<Sockets>);

#[derive(Default)]
struct Sockets {
    v4: Option<QuicSocket>,
    v6: Option<QuicSocket>,
}

impl SharedSockets {
    pub(super) fn connect(
        &self,
        to: SocketAddr,
        config: ClientConfig,
    ) -> io::Result<(quinn::Connecting, UnreachableEvents)> {
        let mut sockets = self.0.lock().expect("no panic while locked");
        let (socket, unspecified): (_, SocketAddr) = match to {
            SocketAddr::V4(_) => (&mut sockets.v4, (Ipv4Addr::UNSPECIFIED, 0).into()),
            SocketAddr::V6(_) => (&mut sockets.v6, (Ipv6Addr::UNSPECIFIED, 0).into()),
        };
        // The second attempt replaces a broken socket.
        for fresh in [false, true] {
            if fresh || socket.is_none() {
                *socket = Some(QuicSocket::bind(unspecified, None, None)?);
            }
            let Some(socket) = &*socket else { continue };
            let unreachable = socket.unreachable_events();
            match socket.endpoint.connect_with(config.clone(), to, SERVER_NAME) {
                Ok(connecting) => return Ok((connecting, unreachable)),
                Err(quinn::ConnectError::EndpointStopping) => {}
                Err(error) => return Err(io::Error::other(error)),
            }
        }
        Err(io::ErrorKind::NotConnected.into())
    }

    /// Closes all connections and waits briefly for the peers to be notified.
    pub(super) async fn close(&self) {
        let Sockets { v4, v6 } = std::mem::take(&mut *self.0.lock().expect("no panic while locked"));
        for socket in [v4, v6].into_iter().flatten() {
            socket.close();
            let _ = tokio::time::timeout(CLOSE_TIMEOUT, socket.idle()).await;
        }
    }
}

/// Generates random connection ids.
struct RandomConnectionIds;

impl ConnectionIdGenerator for RandomConnectionIds {
    fn generate_cid(&mut self) -> ConnectionId {
        let mut id = [0; CONNECTION_ID_BYTES];
        SystemRandom::new().fill(&mut id).expect("the system has random bytes");
        ConnectionId::new(&id)
    }

    fn cid_len(&self) -> usize {
        CONNECTION_ID_BYTES
    }

    fn cid_lifetime(&self) -> Option<Duration> {
        None
    }
}
