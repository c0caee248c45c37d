//! The common base of the language bindings: the process-wide runtime, fork checks, blocking waits, and batched
//! hand-over between the runtime and the host's threads.
//!
//! Rust programs do not need it: they start silos on their own tokio runtime.

mod blocked_callbacks;
mod callback_grouping;
mod callback_workers;
mod drive_backoff;
mod event_loop_queue;
mod event_loop_wait;
mod lead_worker;
mod log_queue;
mod runtime;
mod runtime_driver;

pub use crate::process::signal_masks::SignalMask;
pub use crate::process::threads::{set_stack_size, start as start_thread};
pub use crate::requests::call_chain::Turn;
pub use crate::requests::per_actor_order::Starters;
pub use callback_grouping::Grouping;
pub use callback_workers::{WorkerHooks, Workers};
pub use event_loop_queue::Mailbox;
pub use event_loop_wait::{LoopWait, RegisterFd, WaitOutcome};
pub use log_queue::{
    LogReceiver, LogRecord, LogSink, LogValue, set_log_level, set_log_receiver, set_log_sink,
};
pub use runtime::{
    Polled, ResultSender, Waiter, check_fork, check_may_block, fork_hook_installed, handle, poll_once,
    result_channel, run,
};

pub use crate::process::fork::{ProcessGeneration, after_fork_in_child, is_forked};
pub use crate::types::names::{check_cluster, name_from_utf8};
pub use crate::types::trace_context::new_traceparent;
pub use crate::wakeups::{DeferredWakeups, run as batch, run_foreign as batch_of_foreign};

/// The context that calls inherit from the request being handled: correlation id, trace and, while the request is
/// unanswered, the deadline.
#[derive(Clone)]
pub struct RequestScope(crate::requests::inherited_context::RequestContext);

impl RequestScope {
    /// Captures the context of a request.
    #[must_use]
    pub fn of(request: &crate::Request) -> Self {
        Self(crate::requests::inherited_context::RequestContext::of(request))
    }

    /// Captures the context of the callback that runs on this thread; `None` outside of one.
    #[must_use]
    pub fn current() -> Option<Self> {
        crate::requests::inherited_context::current().map(Self)
    }

    /// The context of an actor's start or end, of a timer's turn, or of a turn that an interleaved method
    /// takes. If `request` waits for the start, calls inherit its context too.
    #[must_use]
    pub fn of_hook(request: Option<&crate::Request>, turn: Turn) -> Self {
        Self(crate::requests::inherited_context::RequestContext::of_hook(request, turn))
    }

    /// Returns the context of `request`, whose interleaved method took this turn.
    #[must_use]
    pub fn within(&self, request: &crate::Request) -> Self {
        Self(self.0.within(request))
    }

    /// Returns this context, or an empty one, with another trace.
    ///
    /// # Errors
    /// `INVALID_ARGUMENT` naming `traceparent` or `tracestate`.
    pub fn with_trace(this: Option<Self>, traceparent: &str, tracestate: &str) -> crate::Result<Self> {
        crate::types::trace_context::check(traceparent)?;
        crate::types::trace_context::check_state(tracestate)?;
        let context = this.map(|this| this.0).unwrap_or_default();
        Ok(Self(context.with_trace(traceparent.into(), tracestate.into())))
    }

    /// Returns true if calls inherit a trace.
    #[must_use]
    pub fn has_trace(&self) -> bool {
        self.0.has_trace()
    }

    /// Runs a future in this context; calls that it makes inherit it.
    pub fn wrap<F: Future>(self, future: F) -> impl Future<Output = F::Output> {
        self.0.scope(future)
    }

    /// Runs a host's callback in this context; calls that it makes on this thread inherit it.
    pub fn run<T>(self, callback: impl FnOnce() -> T) -> T {
        self.0.sync_scope(callback)
    }
}

/// Wraps a future so that its calls inherit the current context, regardless of the thread that polls it.
pub fn inheriting<F: Future>(future: F) -> impl Future<Output = F::Output> {
    crate::requests::inherited_context::inheriting(crate::requests::inherited_context::current(), future)
}

/// Sets the number of the actor's turn that handles a request. Calls made by the handler carry the turn in their chain until
/// the request is answered.
pub fn set_turn(request: &mut crate::Request, number: u64) {
    request.set_turn(number);
}

/// Replaces the method, payload and encoding of a request that wraps another call.
pub fn redirect(
    request: &mut crate::Request,
    method: crate::Text,
    payload: bytes::Bytes,
    encoding: crate::Text,
) {
    request.redirect(method, payload, encoding);
}

/// Refreshes the membership, so that the view includes silos that have just joined. On failure the view is unchanged.
pub async fn refresh_view(caller: &crate::Caller) {
    // Failures are reported through the health.
    let _ = caller.0.membership().refresh().await;
}

/// Returns true unless the request was forwarded before or is answered in parts.
#[must_use]
pub fn can_forward(request: &crate::Request) -> bool {
    request.envelope().hop_count == 0 && request.parts().is_err()
}

/// Forwards a request for which [`can_forward`] holds. Returns it to its caller if `silo` is not in the view.
pub fn forward(caller: &crate::Caller, request: crate::Request, silo: &str) {
    caller.0.forward_admitted(request, silo);
}

/// Sets or clears an actor type's problem. The problem is reported in the silo's health.
pub fn set_actor_problem(caller: &crate::Caller, actor_type: &str, reason: Option<String>) {
    caller.0.membership().set_actor_problem(actor_type, reason);
}

/// Returns the time since the arrival of a request; zero once it is answered.
#[must_use]
pub fn waited(request: &crate::Request) -> std::time::Duration {
    request.since_arrival()
}

/// Marks a request as queued by the host. If it is dropped in this state, as when the silo stops, the caller learns
/// that it was not delivered. [`unless_abandoned`] removes the mark.
#[must_use]
pub fn queued(mut request: crate::Request) -> crate::Request {
    request.set_queued();
    request
}

/// Same as [`Request::refuse`](crate::Request::refuse), for a host that keeps the request object.
pub fn refuse_in_place(request: &mut crate::Request, error: crate::Error) {
    request.refuse_in_place(error);
}

/// Refuses a request that reached no handler.
pub fn refuse(request: crate::Request, error: crate::Error) {
    request.refuse(error);
}

/// Returns the request, or refuses it as not delivered and returns `None` if its caller no longer waits. To be called
/// right before the handler, because the request may have been queued for a long time.
#[must_use]
pub fn unless_abandoned(mut request: crate::Request) -> Option<crate::Request> {
    request.start(tokio::time::Instant::now()).then_some(request)
}

/// Same as [`unless_abandoned`], for a host that keeps the request object and has just read the clock. Returns false if
/// the request was refused.
#[must_use]
pub fn start_in_place(request: &mut crate::Request, now: std::time::Instant) -> bool {
    request.start(now.into())
}
