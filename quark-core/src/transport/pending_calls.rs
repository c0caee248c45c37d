//! The shared table of pending calls: adds a lock, a capacity limit and a deadline task to [`CallTable`].

mod errors_at_stop;
mod replies_to_self;
mod timeouts;

use std::pin::Pin;
use std::sync::{Arc, Mutex, MutexGuard, Weak};
use std::task::{Context, Poll};

use tokio::sync::{Notify, Semaphore, oneshot};
use tokio::time::Instant;

use super::call_result::Completion;
use super::call_table::{CallRecord, CallTable, Route, Ticket};
use super::engine::Engine;
use super::outbox::{CancelOutcome, Outbox, SentRanges, cancelled_error};
use crate::telemetry::SiloMetrics;
use crate::types::envelope::Envelope;
use crate::types::error::{Error, Result, not_running};
use crate::types::names::SiloId;
use crate::wakeups;

/// The pending calls of one silo, client or transport.
///
/// Lock order: an outbox is locked before this table, never the other way round.
pub(crate) struct PendingCalls {
    engine: Weak<Engine>,
    metrics: Arc<SiloMetrics>,
    local: SiloId,
    state: Mutex<PendingCallsState>,
    /// Free capacity. Fair: the longest waiting caller is served first.
    permits: Semaphore,
    wake: Notify,
    max_payload: usize,
}

/// The locked state of [`PendingCalls`].
pub(crate) struct PendingCallsState {
    table: CallTable,
    /// The next wake-up of the deadline task.
    next_check: Option<Instant>,
}

impl PendingCallsState {
    /// Adds a call and gives its request a message id, unless it has one.
    ///
    /// # Errors
    /// `INVALID_ARGUMENT`, with the completion, if another pending call has the same message id.
    pub(crate) fn add(
        &mut self,
        envelope: &mut Envelope,
        deadline: Instant,
        route: Option<Route>,
        completion: Completion,
    ) -> Result<Ticket, (Error, Completion)> {
        let custom_id = Some(envelope.message_id.as_str()).filter(|id| !id.is_empty());
        let ticket = self.table.insert(deadline, custom_id, route, completion)?;
        if envelope.message_id.is_empty() {
            envelope.message_id = self.table.message_id(ticket);
        }
        if envelope.correlation_id.is_empty() {
            envelope.correlation_id.clone_from(&envelope.message_id);
        }
        if self.next_check.is_none_or(|next_check| deadline < next_check) {
            self.next_check = Some(deadline);
        }
        Ok(ticket)
    }
}

impl PendingCalls {
    pub(crate) fn new(
        engine: Weak<Engine>,
        metrics: Arc<SiloMetrics>,
        local: SiloId,
        capacity: usize,
        max_payload: usize,
    ) -> Arc<Self> {
        let table = CallTable::new(fastrand::u64(..), Instant::now());
        Arc::new(Self {
            engine,
            metrics,
            local,
            state: Mutex::new(PendingCallsState { table, next_check: None }),
            permits: Semaphore::new(capacity),
            wake: Notify::new(),
            max_payload,
        })
    }

    fn lock(&self) -> MutexGuard<'_, PendingCallsState> {
        self.state.lock().expect("no panic while the pending table is locked")
    }

    /// The capacity. Acquire and forget one permit for each call before adding it in
    /// [`with_table`](Self::with_table).
    pub(crate) fn permits(&self) -> &Semaphore {
        &self.permits
    }

    /// Collects the permits of ended calls to release them together.
    pub(crate) fn freed_permits(&self) -> FreedPermits<'_> {
        FreedPermits { permits: &self.permits, count: 0 }
    }

    /// The number of pending calls.
    pub(crate) fn len(&self) -> usize {
        self.lock().table.len()
    }

    /// Returns true if no call is pending that a stop has to wait for.
    pub(crate) fn has_only_long_polls(&self) -> bool {
        self.lock().table.calls().all(|call| call.completion.is_long_poll())
    }

    /// Locks the table while `work` adds calls whose permits were acquired before. Wakes the deadline task if
    /// the next deadline is now earlier.
    pub(crate) fn with_table<T>(&self, work: impl FnOnce(&mut PendingCallsState) -> T) -> T {
        let mut state = self.lock();
        let next_check = state.next_check;
        let done = work(&mut state);
        let is_sooner = state.next_check != next_check;
        drop(state);
        if is_sooner {
            self.wake.notify_one();
        }
        done
    }

    /// Records the new queue position of a call's request. Returns `false` if the call has ended.
    pub(crate) fn reroute(&self, ticket: Ticket, route: Option<Route>) -> bool {
        self.lock().table.reroute(ticket, route)
    }

    /// Finds the call whose request `peer` has returned; `None` if it has ended or was not sent to this peer.
    pub(crate) fn returned(&self, peer: &SiloId, message_id: &str) -> Option<Ticket> {
        let state = self.lock();
        state.table.find(message_id).filter(|ticket| state.table.was_sent_to(*ticket, peer))
    }

    /// Records that a call's request was returned. Returns the deadline; `None` if the call has ended.
    pub(crate) fn take_back(&self, ticket: Ticket) -> Option<Instant> {
        let mut state = self.lock();
        state.table.call_mut(ticket)?.take_back();
        state.table.deadline(ticket)
    }

    /// Completes the call that this response answers. Returns `false` if there is none that was sent to this
    /// peer. The call's permit is added to `freed`.
    pub(crate) fn respond(
        &self,
        peer: &SiloId,
        response: Box<Envelope>,
        arrived: Instant,
        freed: &mut FreedPermits<'_>,
    ) -> bool {
        let call = {
            let mut state = self.lock();
            let ticket = state.table.find(&response.message_id);
            let ticket = ticket.filter(|ticket| state.table.was_sent_to(*ticket, peer));
            ticket.and_then(|ticket| state.table.remove(ticket))
        };
        let Some(call) = call else { return false };
        freed.add();
        call.completion.complete_at(Ok(response), || arrived);
        true
    }

    /// Fails a call. Returns `false` if it had already ended.
    pub(crate) fn fail(&self, ticket: Ticket, error: Error) -> bool {
        let call = self.lock().table.remove(ticket);
        self.end(call, Err(error))
    }

    /// Ends a call whose caller gave up and cancels its request. Returns `false` if it had already ended.
    pub(crate) fn cancel(&self, ticket: Ticket) -> bool {
        let Some(mut call) = self.lock().table.remove(ticket) else { return false };
        let error = cancelled_error(self.cancel_request(&mut call));
        self.end(Some(call), Err(error))
    }

    /// Removes a call whose caller is gone and cancels its request. No result is delivered.
    pub(crate) fn forget(&self, ticket: Ticket) {
        let call = self.lock().table.remove(ticket);
        if let Some(mut call) = call {
            self.permits.add_permits(1);
            self.cancel_request(&mut call);
        }
    }

    /// Withdraws or cancels the request of a call that has been removed from the table, and runs the call's
    /// [`OnAbandoned`](super::abandoned_requests::OnAbandoned) callbacks.
    fn cancel_request(&self, call: &mut CallRecord) -> CancelOutcome {
        call.take_watchers().into_iter().for_each(|then| then());
        let Some(Route { outbox, position }) = &call.route else { return CancelOutcome::Sent };
        match call.custom_id() {
            Some(custom_id) => outbox.cancel(*position, custom_id, self),
            None => {
                let id = self.lock().table.message_id(call.ticket);
                outbox.cancel(*position, &id, self)
            }
        }
    }

    /// Fails the calls whose requests a link took from `outbox`.
    pub(crate) fn fail_sent(&self, outbox: &Arc<Outbox>, sent: &SentRanges, error: &Error) -> usize {
        let calls = self.lock().table.remove_sent(outbox, sent);
        self.end_all(calls, |_| error.clone())
    }

    fn end(&self, call: Option<CallRecord>, result: Result<Box<Envelope>>) -> bool {
        let Some(call) = call else { return false };
        self.permits.add_permits(1);
        call.completion.complete(result);
        true
    }

    fn end_all(&self, calls: Vec<CallRecord>, error: impl Fn(&mut CallRecord) -> Error) -> usize {
        self.permits.add_permits(calls.len());
        let count = calls.len();
        wakeups::run(|| {
            for mut call in calls {
                let error = error(&mut call);
                call.completion.complete(Err(error));
            }
        });
        count
    }
}

/// While at least this many permits are free, the release of further permits may be delayed.
const AMPLE_PERMITS: usize = 1024;

/// Permits of ended calls, released in batches and on drop.
pub(crate) struct FreedPermits<'a> {
    permits: &'a Semaphore,
    count: usize,
}

impl FreedPermits<'_> {
    fn add(&mut self) {
        self.count += 1;
        if self.permits.available_permits() < AMPLE_PERMITS {
            self.release();
        }
    }

    pub(crate) fn release(&mut self) {
        if self.count > 0 {
            self.permits.add_permits(std::mem::take(&mut self.count));
        }
    }
}

impl Drop for FreedPermits<'_> {
    fn drop(&mut self) {
        self.release();
    }
}

/// Waits for the end of a call. Dropping it abandons the call.
pub(crate) struct PendingCall<'a> {
    calls: &'a PendingCalls,
    ticket: Ticket,
    receiver: oneshot::Receiver<Result<Box<Envelope>>>,
    done: bool,
}

impl<'a> PendingCall<'a> {
    pub(crate) fn new(
        calls: &'a PendingCalls,
        ticket: Ticket,
        receiver: oneshot::Receiver<Result<Box<Envelope>>>,
    ) -> Self {
        Self { calls, ticket, receiver, done: false }
    }
}

impl Future for PendingCall<'_> {
    type Output = Result<Box<Envelope>>;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        Pin::new(&mut self.receiver).poll(cx).map(|ended| {
            self.done = true;
            ended.unwrap_or_else(|_| Err(not_running()))
        })
    }
}

impl Drop for PendingCall<'_> {
    fn drop(&mut self) {
        if !self.done {
            self.calls.forget(self.ticket);
        }
    }
}
