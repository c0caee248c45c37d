//! The progress of a call that reports its result to a callback instead of a future.

use std::sync::{Arc, Mutex, MutexGuard};

use tokio::sync::Notify;

use super::keyed_calls::KeyedCall;
use crate::transport::{Dispatch, Engine, Peer, Ticket};
use crate::types::error::{Delivered, Error, ErrorKind, Result, not_running};

/// A call that has not been sent. If it is dropped, as when the silo stops, it ends with `NOT_RUNNING`.
struct UnsentCall(Option<Dispatch>);

impl UnsentCall {
    fn take(&mut self) -> Dispatch {
        self.0.take().expect("taken once")
    }
}

impl Drop for UnsentCall {
    fn drop(&mut self) {
        if let Some(dispatch) = self.0.take() {
            dispatch.fail(not_running());
        }
    }
}

/// Receives the result of a call, on any thread; must not block.
pub(crate) type ResultCallback = Box<dyn FnOnce(Result<bytes::Bytes>) + Send>;

/// The state of a call with a callback.
pub(crate) enum CallProgress {
    Ended,
    Sent(Ticket),
    Queued(Arc<QueuedCall>),
    /// With its first attempt.
    Keyed(Arc<KeyedCall>, Box<Self>),
}

impl From<Option<Ticket>> for CallProgress {
    fn from(ticket: Option<Ticket>) -> Self {
        ticket.map_or(Self::Ended, Self::Sent)
    }
}

/// A call that waits for room in the outbox.
#[derive(Default)]
pub(crate) struct QueuedCall {
    state: Mutex<QueuedCallState>,
    cancelled: Notify,
}

#[derive(Clone, Copy, Default)]
enum QueuedCallState {
    #[default]
    Queued,
    Sent(Ticket),
    Ended,
}

impl QueuedCall {
    fn lock(&self) -> MutexGuard<'_, QueuedCallState> {
        self.state.lock().expect("no panic while locked")
    }
}

impl CallProgress {
    /// Starts a task that sends the call once the outbox has room.
    pub(super) fn wait_for_room(engine: &Arc<Engine>, peer: Arc<Peer>, dispatch: Dispatch) -> Self {
        let Some(permit) = engine.waiter_permit() else {
            dispatch.fail(Error::new(ErrorKind::Overloaded, "too many calls wait for room to be sent"));
            return Self::Ended;
        };
        let waiting = Arc::new(QueuedCall::default());
        let (sender, queued) = (engine.clone(), waiting.clone());
        let mut unsent = UnsentCall(Some(dispatch));
        // The task is polled once before this returns, so that the call is in the queue before later calls.
        engine.spawn_eagerly(async move {
            let _permit = permit;
            let reservation = tokio::select! {
                biased;
                () = queued.cancelled.notified() => None,
                reservation = sender.reserve(&peer, unsent.0.as_ref().expect("not taken yet")) => Some(reservation),
            };
            let dispatch = unsent.take();
            let mut state = queued.lock();
            match (reservation, *state) {
                (Some(Ok(reservation)), QueuedCallState::Queued) => {
                    *state = sender
                        .send_reserved(&peer, dispatch, reservation)
                        .map_or(QueuedCallState::Ended, QueuedCallState::Sent);
                }
                (Some(Err(error)), QueuedCallState::Queued) => {
                    *state = QueuedCallState::Ended;
                    drop(state);
                    dispatch.fail(error);
                }
                _ => {
                    drop(state);
                    let error = Error::new(ErrorKind::Cancelled, "the caller gave up");
                    dispatch.fail(error.with_delivered(Delivered::No));
                }
            }
        });
        Self::Queued(waiting)
    }

    /// Cancels a call. Returns false if it had already ended.
    pub(crate) fn cancel(&self, engine: &Engine) -> bool {
        let ticket = match self {
            Self::Ended => return false,
            Self::Keyed(call, first) => {
                let was_running = call.cancel();
                first.cancel(engine);
                return was_running;
            }
            Self::Sent(ticket) => *ticket,
            Self::Queued(waiting) => {
                let mut state = waiting.lock();
                match *state {
                    QueuedCallState::Sent(ticket) => ticket,
                    QueuedCallState::Queued => {
                        *state = QueuedCallState::Ended;
                        waiting.cancelled.notify_one();
                        return true;
                    }
                    QueuedCallState::Ended => return false,
                }
            }
        };
        engine.calls().cancel(ticket)
    }
}
