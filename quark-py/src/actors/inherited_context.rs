//! The context that calls inherit from the code that makes them: correlation id, trace, deadline, and the chain of waiting actors.

use pyo3::prelude::*;
use quark_core::host::{self, Asker, RequestScope};

use crate::actors::actor_job::Job;
use crate::bridge::request::Request;

/// The context of an actor's activation or deactivation, of a timer's turn, of a turn that an interleaved
/// method takes, or of the function of a job's step. All other code uses the context of its request.
#[pyclass(frozen, module = "quark")]
pub(crate) struct Scope {
    /// `None` for the function of a step.
    job: Option<Py<Job>>,
    asker: Asker,
    /// The request of the interleaved method.
    #[pyo3(get)]
    request: Option<Py<Request>>,
}

impl Scope {
    pub(crate) fn new(job: Py<Job>, request: Option<Py<Request>>) -> Self {
        Self { job: Some(job), asker: Asker::default(), request }
    }

    pub(crate) fn of_step(asker: Asker, request: Py<Request>) -> Self {
        Self { job: None, asker, request: Some(request) }
    }

    fn own(&self) -> Option<RequestScope> {
        self.job.as_ref()?.get().scope()
    }

    /// Returns the context for calls. Once the step has ended, calls inherit only from the interleaved
    /// method's request, if there is one.
    fn inherited(&self) -> Option<RequestScope> {
        let scope = self.own();
        match &self.request {
            Some(request) => Some(request.get().call_context(scope.as_ref()).with_asker(self.asker)),
            None => scope,
        }
    }
}

#[pymethods]
impl Scope {
    #[getter]
    fn _operation_id(&self) -> &str {
        let of_request = self.request.as_ref().map(|request| request.get().operation_id());
        of_request.or_else(|| Some(self.job.as_ref()?.get().operation_id())).unwrap_or_default()
    }

    /// True once the step has ended and its request, if there is one, was answered.
    #[getter]
    fn is_over(&self) -> bool {
        let is_answered = self.request.as_ref().is_none_or(|request| request.get().is_answered());
        is_answered && self.own().is_none()
    }
}

/// The code that makes a call.
#[derive(FromPyObject)]
pub(crate) enum CallOrigin<'py> {
    Request(Bound<'py, Request>),
    Scope(Bound<'py, Scope>),
}

/// Returns the context that calls inherit; `None` outside of handlers and actors.
pub(crate) fn inherited(current: Option<&CallOrigin<'_>>) -> Option<RequestScope> {
    match current? {
        CallOrigin::Request(request) => Some(request.get().call_context(None)),
        CallOrigin::Scope(scope) => scope.get().inherited(),
    }
}

/// Runs `work` in a context, which its calls inherit.
pub(crate) fn run_in<T>(context: Option<RequestScope>, work: impl FnOnce() -> T) -> T {
    match context {
        Some(context) => context.run(work),
        None => work(),
    }
}

/// Returns a future that runs in the context of this code.
pub(crate) fn inheriting<F: Future>(
    current: Option<&CallOrigin<'_>>,
    work: F,
) -> impl Future<Output = F::Output> + use<F> {
    run_in(inherited(current), || host::inheriting(Box::pin(work)))
}

/// Tells the silo that this code sends an idempotency key by a way of its own, as in a transaction of the application.
#[pyfunction]
#[expect(clippy::needless_pass_by_value, reason = "PyO3 passes it by value")]
pub(crate) fn note_stored_key(current: Option<CallOrigin<'_>>) {
    run_in(inherited(current.as_ref()), host::note_stored_key);
}

/// Returns true if a task keeps its slot while the running code waits.
#[pyfunction]
#[expect(clippy::needless_pass_by_value, reason = "PyO3 passes it by value")]
pub(crate) fn holds_slot(current: CallOrigin<'_>) -> bool {
    inherited(Some(&current)).is_some_and(|scope| scope.holds_slot())
}

/// Returns true if the running code descends from a failure handler.
#[pyfunction]
#[expect(clippy::needless_pass_by_value, reason = "PyO3 passes it by value")]
pub(crate) fn is_after_failure(current: CallOrigin<'_>) -> bool {
    inherited(Some(&current)).is_some_and(|scope| scope.is_after_failure())
}
