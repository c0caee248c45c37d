//! Accepts TCP connections and closes those that exceed a limit: the number of connections (in total and per address),
//! the wait for the first request, or the rate of control frames.

use std::collections::HashMap;
use std::collections::hash_map::Entry;
use std::convert::Infallible;
use std::fmt::Display;
use std::io;
use std::net::{IpAddr, Ipv6Addr, SocketAddr};
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use futures_util::{Stream, StreamExt as _};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;
use tokio::time::{Instant, Sleep};
use tonic::transport::server::Connected;

use super::flood_detector::FloodDetector;
use crate::telemetry::{LINK, LogThrottle};

/// The pause after a failed accept.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// The handshake before HTTP/2.
pub(super) trait Handshake: Send + Sync + 'static {
    /// The stream that carries HTTP/2.
    type Io: AsyncRead + AsyncWrite + Send + Unpin + 'static;
    /// The verified identity of the peer, available to requests as [`RemotePeer`].
    type PeerIdentity: Clone + Send + Sync + 'static;

    /// Runs in a separate task, aborted after [`ConnectionLimits::handshake`]. An error closes the connection.
    fn handshake(
        &self,
        socket: TcpStream,
    ) -> impl Future<Output = io::Result<(Self::Io, Self::PeerIdentity)>> + Send;
}

/// A stream of the accepted connections whose handshake succeeded.
pub(super) fn connections<P: Handshake>(
    listener: TcpListener,
    limits: ConnectionLimits,
    handshake: P,
) -> impl Stream<Item = Result<GuardedConnection<P>, Infallible>> {
    let acceptor = Acceptor {
        socket: ListeningSocket(listener),
        limits,
        limiter: Arc::default(),
        handshake: Arc::new(handshake),
        handshakes: JoinSet::new(),
    };
    futures_util::stream::unfold(acceptor, |mut acceptor| async move {
        let connection = acceptor.next().await;
        Some((Ok(connection), acceptor))
    })
}

/// The same for sockets that have no address, and so only the limit of their total.
pub(super) fn without_address<P: Handshake>(
    sockets: impl Stream<Item = P::Io>,
    identity: P::PeerIdentity,
    limits: ConnectionLimits,
) -> impl Stream<Item = Result<GuardedConnection<P>, Infallible>> {
    let (limiter, address) = (Arc::<ConnectionLimiter>::default(), SocketAddr::from(([0; 4], 0)));
    let limits = ConnectionLimits { per_address: limits.total, ..limits };
    sockets.filter_map(move |io| {
        let permit =
            limiter.admit(address.ip(), &limits).map_err(|reason| limiter.log_closed(address, reason));
        let deadline = Instant::now() + limits.handshake;
        let connection = |permit| Ok(GuardedConnection::new(io, address, identity.clone(), deadline, permit));
        std::future::ready(permit.ok().map(connection))
    })
}

struct Acceptor<P: Handshake> {
    socket: ListeningSocket,
    limits: ConnectionLimits,
    limiter: Arc<ConnectionLimiter>,
    handshake: Arc<P>,
    handshakes: JoinSet<Option<GuardedConnection<P>>>,
}

impl<P: Handshake> Acceptor<P> {
    async fn next(&mut self) -> GuardedConnection<P> {
        loop {
            tokio::select! {
                Some(finished) = self.handshakes.join_next() => {
                    if let Ok(Some(connection)) = finished {
                        return connection;
                    }
                }
                (socket, address) = self.socket.accept() => self.start_handshake(socket, address),
            }
        }
    }

    fn start_handshake(&mut self, socket: TcpStream, address: SocketAddr) {
        let permit = match self.limiter.admit(address.ip(), &self.limits) {
            Ok(permit) => permit,
            Err(reason) => return self.limiter.log_closed(address, reason),
        };
        // A failure here only costs latency.
        let _ = socket.set_nodelay(true);
        let deadline = Instant::now() + self.limits.handshake;
        let handshake = self.handshake.clone();
        self.handshakes.spawn(async move {
            let error = match tokio::time::timeout_at(deadline, handshake.handshake(socket)).await {
                Ok(Ok((io, identity))) => {
                    return Some(GuardedConnection::new(io, address, identity, deadline, permit));
                }
                Ok(Err(error)) => error,
                Err(_) => io::Error::new(io::ErrorKind::TimedOut, "no handshake within handshake_timeout"),
            };
            permit.log_closed(address, &error);
            None
        });
    }
}

/// Shuts the socket down on drop. Closing it is not enough if a forked child has a copy: the port would stay
/// taken and accept connections that are never served.
struct ListeningSocket(TcpListener);

impl ListeningSocket {
    /// Accepts one connection. On a failure, usually for lack of file descriptors, it pauses and retries.
    async fn accept(&self) -> (TcpStream, SocketAddr) {
        loop {
            match self.0.accept().await {
                Ok(accepted) => return accepted,
                Err(error) => {
                    tracing::warn!(target: LINK, %error, "cannot accept connections, pausing");
                    tokio::time::sleep(ACCEPT_PAUSE).await;
                }
            }
        }
    }
}

impl Drop for ListeningSocket {
    fn drop(&mut self) {
        // Fails only if the socket is not listening.
        let _ = socket2::SockRef::from(&self.0).shutdown(std::net::Shutdown::Both);
    }
}

/// The sender of a request, stored in the request's extensions.
#[derive(Clone, Debug)]
pub(super) struct RemotePeer<I> {
    pub(super) address: SocketAddr,
    pub(super) identity: I,
    has_requested: Arc<AtomicBool>,
}

impl<I> RemotePeer<I> {
    /// Records a valid request, which cancels the timeout for the connection's first request.
    pub(super) fn mark_requested(&self) {
        self.has_requested.store(true, Ordering::Relaxed);
    }
}

/// An accepted connection. Fails if no valid request arrives in time or if it is flooded with control frames.
pub(super) struct GuardedConnection<P: Handshake> {
    io: P::Io,
    remote: RemotePeer<P::PeerIdentity>,
    /// The timer for the first request; `None` once a request has arrived.
    first_request: Option<Pin<Box<Sleep>>>,
    flood: FloodDetector,
    permit: ConnectionPermit,
}

impl<P: Handshake> Unpin for GuardedConnection<P> {}

impl<P: Handshake> GuardedConnection<P> {
    fn new(
        io: P::Io,
        address: SocketAddr,
        identity: P::PeerIdentity,
        deadline: Instant,
        permit: ConnectionPermit,
    ) -> Self {
        let remote = RemotePeer { address, identity, has_requested: Arc::default() };
        let first_request = Some(Box::pin(tokio::time::sleep_until(deadline)));
        Self { io, remote, first_request, flood: FloodDetector::new(Instant::now()), permit }
    }

    /// Called for reads and writes, because HTTP/2 stops reading from a peer that does not read.
    fn check_first_request(&mut self, cx: &mut Context<'_>) -> io::Result<()> {
        let Some(first_request) = &mut self.first_request else { return Ok(()) };
        if self.remote.has_requested.load(Ordering::Relaxed) {
            self.first_request = None;
        } else if first_request.as_mut().poll(cx).is_ready() {
            let error = io::Error::new(io::ErrorKind::TimedOut, "no request within handshake_timeout");
            self.permit.log_closed(self.remote.address, &error);
            return Err(error);
        }
        Ok(())
    }
}

impl<P: Handshake> Connected for GuardedConnection<P> {
    type ConnectInfo = RemotePeer<P::PeerIdentity>;

    fn connect_info(&self) -> Self::ConnectInfo {
        self.remote.clone()
    }
}

impl<P: Handshake> AsyncRead for GuardedConnection<P> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        self.check_first_request(cx)?;
        let before = buffer.filled().len();
        ready!(Pin::new(&mut self.io).poll_read(cx, buffer))?;
        if let Err(error) = self.flood.received(&buffer.filled()[before..]) {
            self.permit.log_closed(self.remote.address, &error);
            return Poll::Ready(Err(error));
        }
        Poll::Ready(Ok(()))
    }
}

impl<P: Handshake> AsyncWrite for GuardedConnection<P> {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        self.check_first_request(cx)?;
        let written = ready!(Pin::new(&mut self.io).poll_write(cx, bytes))?;
        self.flood.written(written);
        Poll::Ready(Ok(written))
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.check_first_request(cx)?;
        let written = ready!(Pin::new(&mut self.io).poll_write_vectored(cx, slices))?;
        self.flood.written(written);
        Poll::Ready(Ok(written))
    }

    fn is_write_vectored(&self) -> bool {
        self.io.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.io).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.io).poll_shutdown(cx)
    }
}

/// Limits for incoming connections.
#[derive(Clone, Copy)]
pub(super) struct ConnectionLimits {
    /// The maximum number of connections in total.
    pub(super) total: usize,
    /// The maximum number of connections from one IPv4 address or one IPv6 /64 network.
    pub(super) per_address: usize,
    /// How long an accepted connection may take to send its first request.
    pub(super) handshake: Duration,
}

/// Counts connections and enforces [`ConnectionLimits`].
#[derive(Default)]
pub(super) struct ConnectionLimiter {
    counts: Mutex<ConnectionCounts>,
    log_throttle: LogThrottle,
}

#[derive(Default)]
struct ConnectionCounts {
    total: usize,
    by_address: HashMap<IpAddr, usize>,
}

impl ConnectionLimiter {
    /// Counts a connection from this address.
    ///
    /// # Errors
    /// A description of the limit that was reached.
    pub(super) fn admit(
        self: &Arc<Self>,
        address: IpAddr,
        limits: &ConnectionLimits,
    ) -> Result<ConnectionPermit, &'static str> {
        let address = counted_address(address);
        let mut counts = self.counts.lock().expect("no panic while locked");
        if counts.total >= limits.total {
            return Err("as many connections as max_connections");
        }
        let from_address = counts.by_address.get(&address).copied().unwrap_or(0);
        if from_address >= limits.per_address {
            return Err("as many connections from one address as max_connections_per_address");
        }
        counts.by_address.insert(address, from_address + 1);
        counts.total += 1;
        Ok(ConnectionPermit { limiter: self.clone(), address })
    }

    /// Logs that a connection was closed because of its peer. Rate-limited, so that an attacker cannot fill
    /// the log.
    pub(super) fn log_closed(&self, address: SocketAddr, reason: impl Display) {
        match self.log_throttle.allow() {
            Some(others) => {
                tracing::warn!(target: LINK, %address, %reason, others, "closed a connection");
            }
            None => tracing::debug!(target: LINK, %address, %reason, "closed a connection"),
        }
    }
}

/// The address by which connections are counted. A single IPv6 host usually has a whole /64 network.
fn counted_address(address: IpAddr) -> IpAddr {
    match address.to_canonical() {
        IpAddr::V6(v6) => Ipv6Addr::from_bits(v6.to_bits() >> 64 << 64).into(),
        v4 => v4,
    }
}

/// Counts one connection until dropped.
pub(super) struct ConnectionPermit {
    limiter: Arc<ConnectionLimiter>,
    address: IpAddr,
}

impl ConnectionPermit {
    /// See [`ConnectionLimiter::log_closed`].
    pub(super) fn log_closed(&self, address: SocketAddr, reason: impl Display) {
        self.limiter.log_closed(address, reason);
    }
}

impl Drop for ConnectionPermit {
    fn drop(&mut self) {
        let mut counts = self.limiter.counts.lock().expect("no panic while locked");
        counts.total -= 1;
        if let Entry::Occupied(mut from_address) = counts.by_address.entry(self.address) {
            *from_address.get_mut() -= 1;
            if *from_address.get() == 0 {
                from_address.remove();
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LIMITS: ConnectionLimits =
        ConnectionLimits { total: 3, per_address: 2, handshake: Duration::from_secs(1) };

    /// Completes once the peer has sent a byte.
    struct ReadOneByte;

    impl Handshake for ReadOneByte {
        type Io = TcpStream;
        type PeerIdentity = u8;

        async fn handshake(&self, socket: TcpStream) -> io::Result<(TcpStream, u8)> {
            let mut first = [0];
            socket.readable().await?;
            socket.try_read(&mut first)?;
            Ok((socket, first[0]))
        }
    }

    #[tokio::test]
    async fn a_slow_handshake_blocks_no_others_and_times_out() {
        use futures_util::StreamExt as _;
        use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let limits = ConnectionLimits { handshake: Duration::from_millis(300), ..LIMITS };
        let mut connections = Box::pin(connections(listener, limits, ReadOneByte));
        let mut slow = TcpStream::connect(address).await.unwrap();
        let mut quick = TcpStream::connect(address).await.unwrap();
        quick.write_all(&[7]).await.unwrap();
        let Ok(mut connection) = connections.next().await.unwrap();
        assert_eq!(connection.connect_info().identity, 7);
        // Without a request the connection fails; with one it stays open.
        let limit = Duration::from_secs(20);
        let error =
            tokio::time::timeout(limit, connection.read(&mut [0])).await.expect("timed out").unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::TimedOut);
        connection.connect_info().mark_requested();
        quick.write_all(&[8]).await.unwrap();
        assert_eq!(connection.read_u8().await.unwrap(), 8);
        // The slow connection was closed while the listener waited for the next one.
        let mut byte = [0];
        let hung_up = async {
            tokio::select! {
                _ = connections.next() => panic!("unexpected connection"),
                read = slow.read(&mut byte) => read,
            }
        };
        let read = tokio::time::timeout(limit, hung_up).await;
        assert_eq!(read.expect("timed out").unwrap(), 0);
    }

    #[test]
    fn connections_are_limited_in_total_and_by_address_until_they_close() {
        let limiter = Arc::new(ConnectionLimiter::default());
        let admit = |address: &str| limiter.admit(address.parse().unwrap(), &LIMITS);
        let first = admit("10.0.0.1").unwrap();
        let _second = admit("10.0.0.1").unwrap();
        assert!(admit("10.0.0.1").err().unwrap().contains("max_connections_per_address"));
        assert!(admit("::ffff:10.0.0.1").is_err(), "the same address, mapped to IPv6");
        let _third = admit("10.0.0.2").unwrap();
        assert!(admit("10.0.0.3").err().unwrap().ends_with("max_connections"));
        drop(first);
        let _fourth = admit("10.0.0.3").unwrap();
        drop((_second, _third, _fourth));
        assert_eq!(limiter.counts.lock().unwrap().by_address.len(), 0);
        assert_eq!(limiter.counts.lock().unwrap().total, 0);
    }

    #[test]
    fn addresses_of_one_ipv6_network_count_as_one() {
        let limiter = Arc::new(ConnectionLimiter::default());
        let admit = |address: &str| limiter.admit(address.parse().unwrap(), &LIMITS);
        let _held = (admit("2001:db8::1").unwrap(), admit("2001:db8::ffff:1").unwrap());
        assert!(admit("2001:db8::2").is_err());
        assert!(admit("2001:db8:0:1::2").is_ok());
    }
}
