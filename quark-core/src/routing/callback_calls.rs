//! Calls that report their result to a callback instead of a future, singly or in batches.

use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use smallvec::SmallVec;
use tokio::sync::Notify;
use tokio::time::Instant;

use super::peer_lookup::Routes;
use super::router::{Destination, Router};
use crate::transport::{
    Completion, Dispatch, Endings, MAX_SEND_BATCH, Peer, Recipient, SharedCompletion, Ticket,
};
use crate::types::envelope_pool::PooledEnvelope;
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

impl Router {
    /// Sends a request and passes the result to `done`, on any thread; `done` must not block.
    pub(crate) fn call_with(
        self: &Arc<Self>,
        envelope: PooledEnvelope,
        timeout: Option<Duration>,
        done: ResultCallback,
    ) -> CallProgress {
        let done = Recipient::Callback(done).into();
        let now = Instant::now();
        match self.resolve(&self.routes.load(), now, envelope, timeout, done) {
            None => CallProgress::Ended,
            Some((Destination::Local, dispatch)) => {
                self.deliver_locally(dispatch, now).unwrap_or(None).into()
            }
            Some((Destination::Remote(peer), dispatch)) => self.send_with(peer, dispatch),
        }
    }

    /// Sends many requests, each with a key for `endings`. Requests to the same silo are sent together and keep their
    /// order.
    pub(crate) fn call_many(
        self: &Arc<Self>,
        calls: impl Iterator<Item = (usize, PooledEnvelope, Option<Duration>)>,
        endings: &Arc<dyn Endings>,
    ) {
        let mut calls = calls.peekable();
        while calls.peek().is_some() {
            let (routes, now) = (self.routes.load(), Instant::now());
            let mut remote = SmallVec::<[_; MAX_SEND_BATCH]>::new();
            for (key, envelope, timeout) in calls.by_ref().take(MAX_SEND_BATCH) {
                let completion = Recipient::Shared(SharedCompletion::new(endings.clone(), key)).into();
                match self.resolve(&routes, now, envelope, timeout, completion) {
                    None => {}
                    Some((Destination::Local, dispatch)) => drop(self.deliver_locally(dispatch, now)),
                    Some((Destination::Remote(peer), dispatch)) => remote.push((peer, dispatch)),
                }
            }
            // Sorting allocates, and usually all calls go to the same silo.
            if !remote.is_sorted_by_key(|(peer, _)| Arc::as_ptr(peer)) {
                remote.sort_by_key(|(peer, _)| Arc::as_ptr(peer));
            }
            let mut rest = remote.into_iter();
            while let Some(run) =
                rest.as_slice().chunk_by(|(one, _), (next, _)| Arc::ptr_eq(one, next)).next()
            {
                let (peer, count) = (run[0].0, run.len());
                let costs = self.engine.try_reserve_all(peer, run.iter().map(|(_, dispatch)| dispatch));
                let run = rest.by_ref().take(count).map(|(_, dispatch)| dispatch);
                match costs {
                    Some(costs) => self.engine.send_all(peer, run, costs),
                    None => run.for_each(|dispatch| drop(self.send_with(peer, dispatch))),
                }
            }
        }
    }

    /// Finds the destination of a call and prepares it for sending. Returns `None` if the call has already ended.
    fn resolve<'a>(
        &self,
        routes: &'a Routes,
        now: Instant,
        envelope: PooledEnvelope,
        timeout: Option<Duration>,
        mut completion: Completion,
    ) -> Option<(Destination<'a>, Dispatch)> {
        let prepared = self.prepare(envelope, timeout, now).and_then(|(mut envelope, deadline)| {
            completion.begin_span(self.engine.metrics(), &mut envelope);
            let destination = self.choose(routes, &mut envelope)?;
            Ok((destination, envelope, deadline))
        });
        match prepared {
            Ok((destination, envelope, deadline)) => {
                if let Destination::Remote(_) = destination {
                    self.measure(&mut completion, &envelope, now);
                }
                Some((destination, Dispatch::new(envelope, deadline, Some(completion))))
            }
            Err(error) => {
                completion.complete(Err(error));
                None
            }
        }
    }

    /// Sends a call with a callback, immediately or as soon as there is room.
    fn send_with(self: &Arc<Self>, peer: &Arc<Peer>, dispatch: Dispatch) -> CallProgress {
        match self.engine.try_send(peer, dispatch) {
            Ok(ticket) => ticket.into(),
            Err(dispatch) => self.queue_call(peer.clone(), dispatch),
        }
    }

    /// The slow path of [`call_with`](Self::call_with): a task waits for room in the outbox.
    fn queue_call(self: &Arc<Self>, peer: Arc<Peer>, dispatch: Dispatch) -> CallProgress {
        let Some(permit) = self.engine.waiter_permit() else {
            dispatch.fail(Error::new(ErrorKind::Overloaded, "too many calls wait for room to be sent"));
            return CallProgress::Ended;
        };
        let waiting = Arc::new(QueuedCall::default());
        let (engine, queued) = (self.engine.clone(), waiting.clone());
        let mut unsent = UnsentCall(Some(dispatch));
        // The task is polled once before this returns, so that the call is in the queue before later calls.
        self.engine.spawn_eagerly(async move {
            let _permit = permit;
            let reservation = tokio::select! {
                biased;
                () = queued.cancelled.notified() => None,
                reservation = engine.reserve(&peer, unsent.0.as_ref().expect("not taken yet")) => Some(reservation),
            };
            let dispatch = unsent.take();
            let mut state = queued.lock();
            match (reservation, *state) {
                (Some(Ok(reservation)), QueuedCallState::Queued) => {
                    *state = engine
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
        CallProgress::Queued(waiting)
    }

    /// Cancels a call. Returns false if it had already ended.
    pub(crate) fn cancel(&self, progress: &CallProgress) -> bool {
        let ticket = match progress {
            CallProgress::Ended => return false,
            CallProgress::Sent(ticket) => *ticket,
            CallProgress::Queued(waiting) => {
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
        self.engine.calls().cancel(ticket)
    }
}
