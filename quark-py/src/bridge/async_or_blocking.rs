//! Runs asynchronous operations, either as a future of an event loop or by blocking the calling thread.

use std::collections::HashSet;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use pyo3::intern;
use pyo3::prelude::*;
use pyo3::types::{PyBytes, PyDict, PyList};
use quark_core::host::{self, Mailbox, ResultSender, Waiter};
use quark_core::{BoxFuture, Replies, Request, Result, SiloId, Text, View};

use crate::base::buffer;
use crate::base::errors::{OrRaise as _, exception};
use crate::bridge::asyncio_bridge::{Bridge, CancelHandle, LoopEvent, current_bridge};
use crate::values::envelope::Envelope;
use crate::values::views::version_and_silos;

/// The result of an operation, to be converted to a Python object.
pub(crate) enum ReturnValue {
    Nothing,
    Number(u64),
    Bytes(Bytes),
    /// Becomes a memoryview instead of `bytes`.
    View(Bytes),
    /// Results of several calls: a list of `bytes` and exceptions.
    Many(Vec<Result<Bytes>>),
    /// The same as a dict.
    BySilo(Replies),
    Envelope(Box<quark_core::Envelope>),
    Silos(Arc<View>),
    Other(Conversion),
}

type Conversion = Box<dyn FnOnce(Python<'_>) -> PyResult<Py<PyAny>> + Send>;

impl ReturnValue {
    fn into_python(self, py: Python<'_>) -> PyResult<Py<PyAny>> {
        Ok(match self {
            Self::Nothing => py.None(),
            Self::Number(number) => number.into_pyobject(py)?.into_any().unbind(),
            Self::Bytes(bytes) => PyBytes::new(py, &bytes).into_any().unbind(),
            Self::View(bytes) => buffer::memoryview_of(py, bytes)?.into_any().unbind(),
            Self::Many(results) => {
                let list = PyList::empty(py);
                for result in results {
                    match result {
                        Ok(bytes) => list.append(PyBytes::new(py, &bytes))?,
                        Err(error) => list.append(exception(py, &error)?)?,
                    }
                }
                list.into_any().unbind()
            }
            Self::BySilo(replies) => {
                let dict = PyDict::new(py);
                for (silo, result) in replies {
                    match result {
                        Ok(bytes) => dict.set_item(silo.as_str(), PyBytes::new(py, &bytes))?,
                        Err(error) => dict.set_item(silo.as_str(), exception(py, &error)?)?,
                    }
                }
                dict.into_any().unbind()
            }
            Self::Envelope(envelope) => Py::new(py, Envelope::from(*envelope))?.into_any(),
            Self::Silos(view) => version_and_silos(py, &view)?.unbind(),
            Self::Other(convert) => convert(py)?,
        })
    }
}

/// Receives the result of an operation, exactly once and from any thread.
pub(crate) enum ResultSink {
    Future(Arc<Mailbox<LoopEvent>>, Py<PyAny>),
    Thread(ResultSender<ReturnValue>),
}

impl ResultSink {
    pub(crate) fn complete(self, ended: Result<ReturnValue>) {
        match self {
            Self::Future(mailbox, future) => mailbox.push(LoopEvent::Complete(future, ended)),
            Self::Thread(done) => done.send(ended),
        }
    }
}

/// The calls on which a thread is blocked.
#[derive(Default)]
pub(crate) struct BlockingCalls {
    caller: Option<SiloId>,
    actors: HashSet<(Text, Text)>,
}

impl BlockingCalls {
    /// `caller` is the silo or client that makes the calls.
    pub(crate) fn new<'a>(
        caller: SiloId,
        envelopes: impl IntoIterator<Item = &'a quark_core::Envelope>,
    ) -> Self {
        let actors =
            envelopes.into_iter().map(|envelope| (envelope.actor_type.clone(), envelope.actor_id.clone()));
        Self { caller: Some(caller), actors: actors.collect() }
    }

    /// Returns whether a request belongs to one of the calls or would be queued behind one.
    pub(crate) fn contains(&self, request: &Request) -> bool {
        let envelope = request.envelope();
        self.caller.as_ref() == Some(request.caller())
            && self.actors.contains(&(envelope.actor_type.clone(), envelope.actor_id.clone()))
    }
}

/// Begins a cancellable operation. With a bridge, returns a future of its loop and a [`CancelHandle`]. Without a
/// bridge, blocks and returns the result; Ctrl-C cancels the operation.
pub(crate) fn begin<'py>(
    py: Python<'py>,
    bridge: Option<&Bound<'py, Bridge>>,
    begin: impl FnOnce(ResultSink) -> CancelHandle,
) -> PyResult<Bound<'py, PyAny>> {
    begin_calls(py, bridge, BlockingCalls::default(), begin)
}

/// Like [`begin`], but also takes the calls on which this thread will block, to detect deadlocks.
pub(crate) fn begin_calls<'py>(
    py: Python<'py>,
    bridge: Option<&Bound<'py, Bridge>>,
    blocking_calls: BlockingCalls,
    begin: impl FnOnce(ResultSink) -> CancelHandle,
) -> PyResult<Bound<'py, PyAny>> {
    let Some(bridge) = bridge else {
        host::check_may_block().or_raise(py)?;
        let (done, waiter) = host::result_channel();
        let begun = begin(ResultSink::Thread(done));
        return wait(py, waiter, &blocking_calls, || begun.cancel())?
            .into_python(py)
            .map(|outcome| outcome.into_bound(py));
    };
    let future = bridge.get().create_future(py)?;
    let completion = ResultSink::Future(bridge.get().mailbox(), future.clone_ref(py));
    // Handlers that the operation queues for this loop are started here, which saves a wake-up. Results stay queued for
    // the loop even if they are ready: otherwise code that retries a failing call would never let the loop run.
    let (begun, ran) = Bridge::run_on_loop_thread(bridge, LoopEvent::is_handler_start, || begin(completion));
    if let Err(raised) = ran {
        begun.cancel();
        future.call_method0(py, intern!(py, "cancel"))?;
        return Err(raised);
    }
    Ok((future, begun).into_pyobject(py)?.into_any())
}

/// Like [`begin`], but runs a Rust future.
pub(crate) fn run<'py>(
    py: Python<'py>,
    bridge: Option<&Bound<'py, Bridge>>,
    work: impl Future<Output = Result<ReturnValue>> + Send + 'static,
) -> PyResult<Bound<'py, PyAny>> {
    run_calls(py, bridge, BlockingCalls::default(), work)
}

/// Like [`begin_calls`], but runs a Rust future.
pub(crate) fn run_calls<'py>(
    py: Python<'py>,
    bridge: Option<&Bound<'py, Bridge>>,
    blocking_calls: BlockingCalls,
    work: impl Future<Output = Result<ReturnValue>> + Send + 'static,
) -> PyResult<Bound<'py, PyAny>> {
    run_boxed(py, bridge, blocking_calls, Box::pin(work))
}

/// Not generic, or tokio's tasks and the wait would be compiled for each operation.
fn run_boxed<'py>(
    py: Python<'py>,
    bridge: Option<&Bound<'py, Bridge>>,
    blocking_calls: BlockingCalls,
    work: BoxFuture<'static, Result<ReturnValue>>,
) -> PyResult<Bound<'py, PyAny>> {
    let runtime = host::handle().or_raise(py)?;
    begin_calls(py, bridge, blocking_calls, |completion| {
        runtime.spawn(async move { completion.complete(work.await) }).abort_handle().into()
    })
}

/// Blocks with the GIL released. On Ctrl-C, runs `interrupted` and raises `KeyboardInterrupt`.
fn wait(
    py: Python<'_>,
    mut waiter: Waiter<ReturnValue>,
    blocking_calls: &BlockingCalls,
    interrupted: impl FnOnce(),
) -> PyResult<ReturnValue> {
    const SLICE: Duration = Duration::from_millis(50);
    loop {
        if let Some(ended) = py.detach(|| waiter.wait_for(SLICE)) {
            if ended.is_err() {
                // A Ctrl-C during a placement function takes precedence over the resulting error of the call.
                py.check_signals()?;
            }
            return ended.or_raise(py);
        }
        if let Err(signal) = py.check_signals() {
            interrupted();
            return Err(signal);
        }
        if !blocking_calls.actors.is_empty()
            && let Some(bridge) = current_bridge(py)?
        {
            bridge.get().refuse_deadlocked(blocking_calls);
        } else if host::is_worker_thread() {
            // It gets no signals, and hundreds of threads that keep waking would starve their pool.
            return py.detach(|| waiter.wait()).or_raise(py);
        }
    }
}

/// Converts a result to the value or exception with which to complete a Python future.
pub(crate) fn result_to_python(py: Python<'_>, ended: Result<ReturnValue>) -> Result<Py<PyAny>, Py<PyAny>> {
    // If the conversion itself fails (out of memory), the caller gets that exception.
    let no_memory = |problem: PyErr| problem.into_value(py).into_any();
    match ended {
        Ok(outcome) => outcome.into_python(py).map_err(no_memory),
        Err(error) => Err(exception(py, &error).map_or_else(no_memory, Bound::unbind)),
    }
}
