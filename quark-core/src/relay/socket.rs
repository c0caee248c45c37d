//! One end of a socket through the database.

use std::io;
use std::pin::Pin;
use std::sync::{Arc, OnceLock};
use std::task::{Context, Poll};

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use super::Relay;
use crate::types::error::Error;

/// Closed when it is dropped.
pub(crate) struct RelaySocket {
    relay: Relay,
    id: i64,
}

impl RelaySocket {
    pub(super) fn new(relay: Relay, id: i64) -> Self {
        Self { relay, id }
    }

    pub(crate) fn watch(&self) -> SocketWatch {
        SocketWatch { relay: self.relay.clone(), failure: self.relay.switchboard().failure(self.id) }
    }
}

/// Tells whether a socket has broken, also after it was dropped.
#[derive(Clone)]
pub(crate) struct SocketWatch {
    relay: Relay,
    failure: Arc<OnceLock<Error>>,
}

impl SocketWatch {
    pub(crate) fn failure(&self) -> Option<&Error> {
        // Notices a pause of the process.
        drop(self.relay.switchboard());
        self.failure.get()
    }
}

impl AsyncRead for RelaySocket {
    fn poll_read(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        self.relay.switchboard().read(self.id, cx, buffer)
    }
}

impl AsyncWrite for RelaySocket {
    fn poll_write(self: Pin<&mut Self>, _: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        Poll::Ready(self.relay.change(|switchboard| switchboard.write(self.id, bytes)).map(|()| bytes.len()))
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }
}

impl Drop for RelaySocket {
    fn drop(&mut self) {
        self.relay.change(|switchboard| switchboard.remove(self.id));
    }
}
