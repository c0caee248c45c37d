//! Time limits that count only the time in which a connection carries nothing, so that a large value gets through a slow line.

use std::io;
use std::pin::{Pin, pin};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;
use tokio::time::{Instant, timeout_at};

/// A proxy or a tunnel may take a large request at once, and pass it on slowly, which no socket shows. So the bytes of requests
/// without an answer, beyond these, count as being on their way at this rate.
const SMALL_REQUESTS: u64 = 256_000;
const BYTES_A_MILLISECOND: u64 = 100;

static EXTENSIONS: AtomicU64 = AtomicU64::new(0);

/// Counts how often a request of this process to PostgreSQL or Redis has outlasted its time limit because its connection was still
/// carrying data. Not a stable interface.
#[must_use]
pub fn extended_requests() -> u64 {
    EXTENSIONS.load(Ordering::Relaxed)
}

/// Keeps the system from taking megabytes that it cannot send yet, whose way to the server would then look like silence.
pub(super) fn limit_unsent(socket: &TcpStream) -> io::Result<()> {
    #[cfg(target_os = "linux")]
    socket2::SockRef::from(socket).set_tcp_notsent_lowat(64 << 10)?;
    #[cfg(not(target_os = "linux"))]
    let _ = socket;
    Ok(())
}

/// What a connection has last carried. Clones share it.
#[derive(Clone)]
pub(super) struct Progress(Arc<Mutex<Traffic>>);

#[derive(Clone, Copy)]
struct Traffic {
    last: Instant,
    /// The bytes that were written, and those of them that the server is known to have read.
    sent: u64,
    arrived: u64,
}

impl Progress {
    /// Returns the stream to use in place of this one, and its progress.
    pub(super) fn watch<S>(stream: S) -> (Watched<S>, Self) {
        let progress = Self(Arc::new(Mutex::new(Traffic { last: Instant::now(), sent: 0, arrived: 0 })));
        (Watched { stream, progress: progress.clone(), was_full: false }, progress)
    }

    /// Waits for an answer. Returns `None` once the connection has carried nothing for `limit`.
    pub(super) async fn unless_silent<T>(
        &self,
        limit: Duration,
        answer: impl Future<Output = T>,
    ) -> Option<T> {
        let (mut answer, began) = (pin!(answer), Instant::now());
        let (mut next_look, before) = (began + limit, self.traffic().sent);
        loop {
            if let Ok(answer) = timeout_at(next_look, &mut answer).await {
                // A server answers in order.
                let mut traffic = self.traffic();
                traffic.arrived = traffic.arrived.max(before);
                return Some(answer);
            }
            let (Traffic { last, sent, arrived }, now) = (*self.traffic(), Instant::now());
            let on_its_way =
                Duration::from_millis((sent - arrived).saturating_sub(SMALL_REQUESTS) / BYTES_A_MILLISECOND);
            let end = last.max(began) + on_its_way + limit;
            if end <= now {
                return None;
            }
            EXTENSIONS.fetch_add(1, Ordering::Relaxed);
            next_look = end.min(now + limit);
        }
    }

    fn traffic(&self) -> MutexGuard<'_, Traffic> {
        self.0.lock().expect("no panic while locked")
    }
}

/// A stream that notes its [`Progress`].
pub(super) struct Watched<S> {
    stream: S,
    progress: Progress,
    /// The last write had to wait. The system takes other writes also for a server that is gone, so those are no progress.
    was_full: bool,
}

impl<S: AsyncRead + Unpin> AsyncRead for Watched<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        ready!(Pin::new(&mut self.stream).poll_read(cx, buffer))?;
        self.progress.traffic().last = Instant::now();
        Poll::Ready(Ok(()))
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for Watched<S> {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        let written = Pin::new(&mut self.stream).poll_write(cx, bytes);
        let was_full = std::mem::replace(&mut self.was_full, written.is_pending());
        if let Poll::Ready(Ok(count)) = written {
            let mut traffic = self.progress.traffic();
            traffic.sent += count as u64;
            if was_full {
                traffic.last = Instant::now();
            }
        }
        written
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, duplex};
    use tokio::time::sleep;

    use super::*;

    const LIMIT: Duration = Duration::from_secs(3);
    const SECOND: Duration = Duration::from_secs(1);

    #[tokio::test(start_paused = true)]
    async fn a_slow_request_and_its_slow_answer_outlast_the_limit() {
        let (near, mut far) = duplex(1);
        let (mut stream, progress) = Progress::watch(near);
        tokio::spawn(async move {
            for _ in 0..10 {
                sleep(SECOND).await;
                far.read_u8().await.unwrap();
            }
            for byte in 0..10 {
                sleep(SECOND).await;
                far.write_u8(byte).await.unwrap();
            }
        });
        let exchange = async {
            stream.write_all(&[0; 10]).await.unwrap();
            stream.read_exact(&mut [0; 10]).await.unwrap()
        };
        assert_eq!(progress.unless_silent(LIMIT, exchange).await, Some(10));
    }

    #[tokio::test(start_paused = true)]
    async fn a_large_request_has_time_to_leave_a_proxy_also_behind_the_answer_to_another() {
        let (near, mut far) = duplex(1 << 20);
        let (mut stream, progress) = Progress::watch(near);
        let exchange = async {
            stream.write_all(&vec![0; 1 << 20]).await.unwrap();
            far.write_u8(0).await.unwrap();
            stream.read_u8().await.unwrap();
            sleep(3 * LIMIT).await;
        };
        assert_eq!(progress.unless_silent(LIMIT, exchange).await, Some(()));
        assert_eq!(progress.unless_silent(LIMIT, sleep(10 * LIMIT)).await, None);
    }

    #[tokio::test(start_paused = true)]
    async fn further_requests_to_a_silent_server_are_no_progress() {
        let (near, _far) = duplex(100);
        let (mut stream, progress) = Progress::watch(near);
        let requests = async {
            for _ in 0..10 {
                sleep(SECOND).await;
                stream.write_u8(0).await.unwrap();
            }
        };
        assert_eq!(progress.unless_silent(LIMIT, requests).await, None);
    }
}
