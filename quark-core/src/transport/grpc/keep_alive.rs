//! Keep-alive of dialled connections: HTTP/2 pings and TCP keep-alive.
//!
//! Only peers that have sent a hello are pinged. A plain gRPC server closes a connection that pings it more than once
//! in five minutes. For such servers, TCP keep-alive detects a dead host.

use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, ready};
use std::time::{Duration, Instant};

use socket2::TcpKeepalive;
use tokio::net::TcpStream;

use super::GrpcSettings;

/// The timer that hyper uses for pings. It does not fire until the peer has sent its hello.
pub(super) struct PingTimer(pub(super) Arc<AtomicBool>);

struct PingSleep {
    sleep: Pin<Box<tokio::time::Sleep>>,
    is_announced: Arc<AtomicBool>,
}

impl hyper::rt::Timer for PingTimer {
    fn sleep(&self, duration: Duration) -> Pin<Box<dyn hyper::rt::Sleep>> {
        self.sleep_until(self.now() + duration)
    }

    fn sleep_until(&self, deadline: Instant) -> Pin<Box<dyn hyper::rt::Sleep>> {
        let sleep = Box::pin(tokio::time::sleep_until(deadline.into()));
        Box::pin(PingSleep { sleep, is_announced: self.0.clone() })
    }

    fn now(&self) -> Instant {
        tokio::time::Instant::now().into_std()
    }
}

impl hyper::rt::Sleep for PingSleep {}

impl Future for PingSleep {
    type Output = ();

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<()> {
        /// The interval at which to check again whether the peer has sent its hello.
        const RETRY: Duration = Duration::from_secs(1);
        loop {
            ready!(self.sleep.as_mut().poll(cx));
            if self.is_announced.load(Ordering::Relaxed) {
                return Poll::Ready(());
            }
            self.sleep.as_mut().reset(tokio::time::Instant::now() + RETRY);
        }
    }
}

/// Enables TCP keep-alive, which detects a dead host for peers that cannot be pinged. Failures are ignored.
pub(super) fn set_keepalive(stream: &TcpStream, settings: &GrpcSettings) {
    let socket = socket2::SockRef::from(stream);
    // The option takes whole seconds and rejects 0.
    let interval = settings.probe_interval.max(Duration::from_secs(1));
    let _ = socket.set_tcp_keepalive(&TcpKeepalive::new().with_time(interval).with_interval(interval));
    // Keep-alive does not probe while sent data is unacknowledged, so the wait for an acknowledgement needs its own
    // limit.
    #[cfg(target_os = "linux")]
    let _ = socket.set_tcp_user_timeout(Some(settings.probe_interval + settings.probe_timeout));
}
