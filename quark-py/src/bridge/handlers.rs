//! Python handlers: coroutine functions run on the silo's event loop, other functions on worker threads.

use std::hash::BuildHasher as _;
use std::sync::Arc;

use pyo3::exceptions::PyTypeError;
use pyo3::prelude::*;
use quark_core::host::{self, Mailbox, Workers, queued, unless_abandoned};
use quark_core::{Handler, Request as CoreRequest};

use crate::base::interpreter_state::{self, call_python};
use crate::base::shared_callable::SharedCallable;
use crate::base::thread_setup::python_hooks;
use crate::bridge::asyncio_bridge::{Bridge, LoopEvent};
use crate::bridge::request::Request;

/// A handler as passed by `quark._host.handlers`: actor type or None, wrapper, and whether the wrapper starts a
/// coroutine.
pub(crate) type HandlerSpec = (Option<String>, Py<PyAny>, bool);

impl SharedCallable {
    /// Returns the handler and the request for it. Drops the request, which answers it, if the caller or the
    /// handler is gone. At interpreter exit, the request is neither handled nor answered.
    pub(crate) fn prepare(&self, py: Python<'_>, request: CoreRequest) -> Option<(Py<PyAny>, Py<Request>)> {
        if interpreter_state::is_exiting() {
            std::mem::forget(request);
            return None;
        }
        let call = self.get(py)?;
        let request = Py::new(py, Request::new(unless_abandoned(request)?)).ok()?;
        Some((call, request))
    }

    fn call(&self, py: Python<'_>, request: CoreRequest) -> PyResult<()> {
        match self.prepare(py, request) {
            Some((call, request)) => call_python(call.bind(py), (request,)).map(drop),
            None => Ok(()),
        }
    }
}

/// Creates a handler for the core. Coroutine functions run on the bridge's loop, others on `threads` threads.
///
/// # Errors
/// `TypeError` for a coroutine function without an event loop.
pub(crate) fn core_handler(
    callable: &Arc<SharedCallable>,
    is_async: bool,
    bridge: Option<&Bound<'_, Bridge>>,
    threads: usize,
) -> PyResult<Arc<dyn Handler>> {
    let callable = callable.clone();
    match (is_async, bridge) {
        (true, Some(bridge)) => Ok(Arc::new(CoroutineHandler { callable, mailbox: bridge.get().mailbox() })),
        (true, None) => {
            let problem =
                "handler: a coroutine function needs an event loop; use quark.Silo or a plain function";
            Err(PyTypeError::new_err(problem))
        }
        // Each handler has its own threads, so that a stuck handler does not block other actor types.
        (false, _) => Ok(Arc::new(ThreadedHandler { callable, threads: HandlerThreads::new(threads) })),
    }
}

/// Runs a coroutine function on an event loop.
struct CoroutineHandler {
    callable: Arc<SharedCallable>,
    mailbox: Arc<Mailbox<LoopEvent>>,
}

impl Handler for CoroutineHandler {
    fn handle(&self, request: CoreRequest) {
        self.mailbox.push(LoopEvent::StartHandler(self.callable.clone(), queued(request)));
    }
}

/// Threads of a synchronous handler. Each actor is assigned to one thread, so that its requests are handled in
/// order.
struct HandlerThreads {
    hasher: std::hash::RandomState,
    workers: Vec<Workers<(Arc<SharedCallable>, CoreRequest)>>,
}

impl HandlerThreads {
    fn new(threads: usize) -> Self {
        let worker = || {
            let run = |(callable, request): (Arc<SharedCallable>, CoreRequest)| {
                if interpreter_state::is_exiting() {
                    return std::mem::forget(request);
                }
                let _ = Python::try_attach(|py| {
                    if let Err(error) = callable.call(py, request) {
                        error.write_unraisable(py, None);
                    }
                });
            };
            Workers::with_hooks("quark-handler", 1, python_hooks(), run)
                .refusing(|(_, request), error| host::refuse(request, error))
                .when_crowded(|(_, request), is_full| host::Fate::of(request, is_full))
        };
        Self {
            hasher: std::hash::RandomState::new(),
            workers: std::iter::repeat_with(worker).take(threads.max(1)).collect(),
        }
    }
}

/// Runs a synchronous function on threads.
struct ThreadedHandler {
    callable: Arc<SharedCallable>,
    threads: HandlerThreads,
}

impl Handler for ThreadedHandler {
    fn handle(&self, request: CoreRequest) {
        let workers = &self.threads.workers;
        let index = match workers.len() {
            1 => 0,
            n => self.threads.hasher.hash_one((request.actor_type(), request.actor_id())) as usize % n,
        };
        workers[index].push((self.callable.clone(), queued(request)));
    }
}
