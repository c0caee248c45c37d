//! Lets hosts run their callbacks and futures in the context of a request.

use crate::requests::call_chain::Turn;
use crate::requests::inherited_context::{self, RequestContext};
use crate::requests::recorder::{Asked, Asker, Recall};

/// The context that calls inherit from the request being handled: correlation id, trace and, while the request is
/// unanswered, the deadline.
#[derive(Clone)]
pub struct RequestScope(RequestContext);

impl RequestScope {
    /// Captures the context of a request.
    #[must_use]
    pub fn of(request: &crate::Request) -> Self {
        Self(RequestContext::of(request))
    }

    /// Captures the context of the callback that runs on this thread; `None` outside of one.
    #[must_use]
    pub fn current() -> Option<Self> {
        inherited_context::current().map(Self)
    }

    /// The context of an actor's start or end, of a timer's turn, or of a turn that an interleaved method takes.
    /// `request` is a request that waits for the actor to start: calls inherit its context too, but not its deadline.
    #[must_use]
    pub fn of_hook(request: Option<&crate::Request>, turn: Turn) -> Self {
        Self(RequestContext::of_hook(request, turn))
    }

    /// Returns the context of `request` with the turn of `self`. For a turn that the request's interleaved method
    /// takes.
    #[must_use]
    pub fn within(&self, request: &crate::Request) -> Self {
        Self(self.0.within(request))
    }

    /// Same as [`within`](Self::within), given the request's context.
    #[must_use]
    pub fn inside(&self, outer: &Self) -> Self {
        Self(self.0.inside(outer.0.clone()))
    }

    /// Returns the context `this` with another trace. `None` stands for an empty context.
    ///
    /// # Errors
    /// `INVALID_ARGUMENT` naming `traceparent` or `tracestate`.
    pub fn with_trace(this: Option<Self>, traceparent: &str, tracestate: &str) -> crate::Result<Self> {
        crate::types::trace_context::check(traceparent)?;
        crate::types::trace_context::check_state(tracestate)?;
        let context = this.map(|this| this.0).unwrap_or_default();
        Ok(Self(context.with_trace(traceparent.into(), tracestate.into())))
    }

    /// Returns the context `this`, whose calls carry one more pair of metadata. `None` stands for an empty context.
    ///
    /// # Errors
    /// Those of [`Metadata::with`](crate::Metadata::with).
    pub fn with_metadata(this: Option<Self>, key: &str, value: &str) -> crate::Result<Self> {
        this.map(|this| this.0).unwrap_or_default().with_metadata(key, value).map(Self)
    }

    /// Returns it for the function of a job's step. Not a stable interface.
    #[doc(hidden)]
    #[must_use]
    pub fn with_asker(self, asker: Asker) -> Self {
        Self(self.0.with_asker(asker))
    }

    /// Returns what becomes of a request that the code in this context is about to make. Not a stable interface.
    #[doc(hidden)]
    #[must_use]
    pub fn recall(&self, request: &Asked<'_>) -> Recall {
        self.0.recall(request)
    }

    /// Returns true if calls inherit a trace.
    #[must_use]
    pub fn has_trace(&self) -> bool {
        self.0.has_trace()
    }

    /// Returns the correlation id, the traceparent and the tracestate that calls inherit.
    #[must_use]
    pub fn trace(&self) -> [&str; 3] {
        self.0.trace()
    }

    /// Returns true in the context of an actor's turn or hook that has not returned.
    #[must_use]
    pub fn is_in_turn(&self) -> bool {
        self.0.is_in_turn()
    }

    /// Returns true in the context of a task that has not returned. Not a stable interface.
    #[doc(hidden)]
    #[must_use]
    pub fn is_in_task(&self) -> bool {
        self.0.is_in_task()
    }

    /// The same, or in that of an actor's method for which a task waits. Not a stable interface.
    #[doc(hidden)]
    #[must_use]
    pub fn holds_slot(&self) -> bool {
        self.0.holds_slot()
    }

    /// Returns true in the context of a failure handler, and of all that descends from one. Not a stable interface.
    #[doc(hidden)]
    #[must_use]
    pub fn is_after_failure(&self) -> bool {
        self.0.is_after_failure()
    }

    /// Returns the error of all further calls, once the method of this context was cancelled.
    #[must_use]
    pub fn cancellation(&self) -> Option<crate::Error> {
        self.0.cancellation()
    }

    /// Returns the number of the turn in which this context was made.
    #[must_use]
    pub fn turn_number(&self) -> Option<u64> {
        self.0.turn_number()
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
    inherited_context::inheriting(inherited_context::current(), future)
}
