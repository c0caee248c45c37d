//! Detects that a peer's UDP port is closed.
//!
//! When a process is killed, its kernel answers further datagrams with ICMP "port unreachable". QUIC ignores these
//! messages, because anyone can forge them. Here they trigger a check, and the connection is closed if the peer does
//! not answer it. Linux only; elsewhere the idle timeout applies.

use std::net::{SocketAddr, UdpSocket};
use std::time::Duration;

use bytes::Bytes;
use quinn::Connection;
use tokio::sync::broadcast;

use super::connection_close::CLOSE_UNREACHABLE;

/// The time limit for a peer's answer to the check, in addition to four round trips.
const ANSWER_GRACE: Duration = Duration::from_millis(150);

/// Receives the addresses whose ports were reported as closed.
pub(super) struct UnreachableEvents(pub(super) broadcast::Receiver<SocketAddr>);

impl UnreachableEvents {
    /// Waits until this address is reported.
    pub(super) async fn wait_for(&mut self, address: SocketAddr) {
        while !self.wait_for_possible(address).await {}
    }

    /// Waits until this address is reported, and returns true. Returns false if reports were missed, because they may
    /// have contained the address.
    async fn wait_for_possible(&mut self, address: SocketAddr) -> bool {
        loop {
            match self.0.recv().await {
                Ok(refusing) if refusing.port() == address.port() && is_same_ip(refusing, address) => {
                    return true;
                }
                Err(broadcast::error::RecvError::Lagged(_)) => return false,
                Ok(_) => {}
                Err(broadcast::error::RecvError::Closed) => return std::future::pending().await,
            }
        }
    }

    /// Closes the connection once its peer's port is reported as closed and the peer does not answer a check.
    pub(super) async fn close_when_unreachable(mut self, connection: Connection) {
        let peer = connection.remote_address();
        loop {
            self.wait_for_possible(peer).await;
            let before = connection.stats().udp_rx.datagrams;
            // An empty datagram, which the peer's QUIC stack must acknowledge and its application ignores.
            if connection.send_datagram(Bytes::new()).is_err() {
                continue;
            }
            tokio::time::sleep(ANSWER_GRACE + connection.rtt() * 4).await;
            if connection.stats().udp_rx.datagrams == before {
                connection.close(CLOSE_UNREACHABLE, b"nobody listens there");
                return;
            }
        }
    }
}

fn is_same_ip(one: SocketAddr, other: SocketAddr) -> bool {
    one.ip().to_canonical() == other.ip().to_canonical()
}

/// Reads the socket's error queue until dropped.
pub(super) struct ErrorQueueReader(Option<tokio::task::JoinHandle<()>>);

impl ErrorQueueReader {
    /// Does nothing where error queues are not supported.
    pub(super) fn spawn(socket: &UdpSocket, unreachable: broadcast::Sender<SocketAddr>) -> Self {
        Self(error_queue::read_unreachable(socket, unreachable).ok().map(tokio::spawn))
    }
}

impl Drop for ErrorQueueReader {
    fn drop(&mut self) {
        if let Some(task) = &self.0 {
            task.abort();
        }
    }
}

#[cfg(target_os = "linux")]
mod error_queue {
    use std::io::{self, IoSliceMut};
    use std::net::{SocketAddr, SocketAddrV4, SocketAddrV6, UdpSocket};
    use std::os::fd::AsRawFd as _;

    use nix::sys::socket::{ControlMessageOwned, MsgFlags, SockaddrStorage, recvmsg, setsockopt, sockopt};
    use tokio::io::Interest;
    use tokio::sync::broadcast;

    /// Reads the socket's error queue, independently of the reader of its datagrams.
    pub(super) fn read_unreachable(
        socket: &UdpSocket,
        unreachable: broadcast::Sender<SocketAddr>,
    ) -> io::Result<impl Future<Output = ()> + Send + 'static> {
        let socket = socket.try_clone()?;
        if socket.local_addr()?.is_ipv4() {
            setsockopt(&socket, sockopt::Ipv4RecvErr, &true)?;
        } else {
            setsockopt(&socket, sockopt::Ipv6RecvErr, &true)?;
        }
        socket.set_nonblocking(true)?;
        let socket = tokio::net::UdpSocket::from_std(socket)?;
        Ok(async move {
            while let Ok(refusal) = socket.async_io(Interest::ERROR, || next(&socket)).await {
                if let Some(address) = refusal {
                    // Fails if there is no subscriber.
                    let _ = unreachable.send(address);
                }
            }
        })
    }

    /// Reads the next error. Returns the address if its port is closed, `None` for other errors.
    fn next(socket: &tokio::net::UdpSocket) -> io::Result<Option<SocketAddr>> {
        // Large enough for the additional control messages that quinn enables.
        let mut space = nix::cmsg_space!([u8; 512]);
        let mut data = [0; 1];
        let mut data = [IoSliceMut::new(&mut data)];
        let flags = MsgFlags::MSG_ERRQUEUE | MsgFlags::MSG_DONTWAIT;
        let message = recvmsg::<SockaddrStorage>(socket.as_raw_fd(), &mut data, Some(&mut space), flags)?;
        let refused = message.cmsgs().is_ok_and(|mut cmsgs| {
            cmsgs.any(|cmsg| match cmsg {
                ControlMessageOwned::Ipv4RecvErr(error, _) | ControlMessageOwned::Ipv6RecvErr(error, _) => {
                    error.ee_errno == nix::libc::ECONNREFUSED.unsigned_abs()
                }
                _ => false,
            })
        });
        Ok(message.address.filter(|_| refused).and_then(|address| {
            let v4 = address.as_sockaddr_in().map(|v4| SocketAddr::V4(SocketAddrV4::from(*v4)));
            v4.or_else(|| address.as_sockaddr_in6().map(|v6| SocketAddr::V6(SocketAddrV6::from(*v6))))
        }))
    }
}

#[cfg(not(target_os = "linux"))]
mod error_queue {
    use std::io;
    use std::net::{SocketAddr, UdpSocket};

    use tokio::sync::broadcast;

    pub(super) fn read_unreachable(
        _socket: &UdpSocket,
        _refusals: broadcast::Sender<SocketAddr>,
    ) -> io::Result<std::future::Ready<()>> {
        Err(io::ErrorKind::Unsupported.into())
    }
}
