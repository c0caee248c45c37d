//! Settles the race between a link taking a one-way request and its sender giving up.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use tokio::sync::oneshot;

/// The half that travels with the request.
pub(crate) struct OneWayHandoff {
    settled: Arc<AtomicBool>,
    taken: oneshot::Sender<()>,
}

/// The sender's half. Dropping it gives up, unless it was disarmed.
pub(crate) struct HandoffSender {
    settled: Arc<AtomicBool>,
    taken: oneshot::Receiver<()>,
    armed: bool,
}

impl OneWayHandoff {
    pub(crate) fn new() -> (Self, HandoffSender) {
        let (sender, receiver) = oneshot::channel();
        let settled = Arc::<AtomicBool>::default();
        (
            Self { settled: settled.clone(), taken: sender },
            HandoffSender { settled, taken: receiver, armed: true },
        )
    }

    /// Returns `true` if the sender has given up, and so knows that the request is not sent.
    pub(crate) fn is_given_up(&self) -> bool {
        self.settled.load(Ordering::Acquire)
    }

    /// Takes the request for sending. Returns `false` if the sender has given up.
    pub(crate) fn take(self) -> bool {
        let first = !self.settled.swap(true, Ordering::AcqRel);
        if first {
            let _ = self.taken.send(());
        }
        first
    }
}

impl HandoffSender {
    /// Waits until a link has taken the request or the request was dropped.
    pub(crate) async fn settled(&mut self) {
        let _ = (&mut self.taken).await;
    }

    /// Stops waiting and lets the request be sent, now or later.
    pub(crate) fn disarm(mut self) {
        self.armed = false;
    }

    /// Gives up. Returns `false` if a link has taken the request.
    pub(crate) fn give_up(&self) -> bool {
        !self.settled.swap(true, Ordering::AcqRel)
    }
}

impl Drop for HandoffSender {
    fn drop(&mut self) {
        if self.armed {
            self.give_up();
        }
    }
}
