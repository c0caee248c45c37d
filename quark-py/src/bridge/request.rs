//! The class `quark.Request`.

use std::sync::{Mutex, MutexGuard, OnceLock};
use std::time::SystemTime;

use bytes::Bytes;
use pyo3::prelude::*;
use pyo3::types::{PyBytes, PyDict, PyMemoryView};
use quark_actors::host::{Cancellation, DueCall, Host, HostAssignment};
use quark_actors::messages::{Operation, OperationKind};
use quark_core::host::{self, RequestScope};
use quark_core::{Error, HandlerCode, Request as CoreRequest, Text};

use crate::base::args;
use crate::base::buffer;
use crate::base::errors::{OrRaise as _, exception};
use crate::base::helper_thread::HelperThread;
use crate::base::interpreter_state::call_python;
use crate::bridge::async_or_blocking::{ReturnValue, run};
use crate::bridge::asyncio_bridge::Bridge;

/// A received request. The handler answers it by returning or raising.
#[pyclass(frozen, module = "quark")]
pub(crate) struct Request(Mutex<CoreRequest>, OnceLock<Box<Purpose>>, OnceLock<Box<Mutex<Trail>>>);

/// What a span needs of the answer of an actor, which may come after its method has returned. Changed only while the request is
/// locked.
#[derive(Default)]
struct Trail {
    error: Option<Error>,
    listener: Option<(HelperThread, Py<PyAny>)>,
}

/// The operation of a request. Plain calls have none until their id is read.
struct Purpose {
    id: Text,
    operation: Option<Operation>,
    due: Option<DueCall>,
    /// Only a job has one.
    cancellation: Option<Cancellation>,
}

impl Purpose {
    fn new(
        operation: Option<&Operation>,
        due: Option<&DueCall>,
        cancellation: Option<Cancellation>,
    ) -> Box<Self> {
        let id = operation.map_or_else(Operation::new_id, |operation| operation.id.clone());
        Box::new(Self { id, operation: operation.cloned(), due: due.cloned(), cancellation })
    }
}

impl Request {
    pub(crate) fn new(request: CoreRequest) -> Self {
        Self(Mutex::new(request), OnceLock::new(), OnceLock::new())
    }

    /// Creates the request for the method that `job` runs.
    pub(crate) fn of_actor(request: CoreRequest, job: &HostAssignment<impl Host>) -> Self {
        let purpose = job
            .operation()
            .map(|operation| Purpose::new(Some(operation), job.due_call(), job.cancellation()));
        Self(Mutex::new(request), purpose.map_or_else(OnceLock::new, OnceLock::from), OnceLock::new())
    }

    fn purpose(&self) -> &Purpose {
        self.1.get_or_init(|| Purpose::new(None, None, None))
    }

    fn operation(&self) -> Option<&Operation> {
        self.1.get()?.operation.as_ref()
    }

    /// Returns the context for the handler's calls. `turn` is the context of a turn taken by an interleaved
    /// method.
    pub(crate) fn call_context(&self, turn: Option<&RequestScope>) -> RequestScope {
        self.with(|request| turn.map_or_else(|| RequestScope::of(request), |turn| turn.within(request)))
    }

    /// Fails a request whose handler could not be started. Otherwise the request would fail only when it is
    /// dropped, and the exception, which refers to it, may be long-lived.
    pub(crate) fn fail_unstarted(&self, raised: &PyErr) {
        // Format before locking: formatting runs Python code, which may access the request.
        let message = raised.to_string();
        let mut request = self.0.lock().expect("no panic while a request is locked");
        if !request.is_answered() {
            let _ = request.fail(message.trim_end_matches(": "));
        }
    }

    /// Replies, unless the request is already answered.
    pub(crate) fn reply(&self, payload: Bytes) {
        let mut request = self.0.lock().expect("no panic while a request is locked");
        let error = request.reply(payload).err();
        if error.is_some() || self.2.get().is_some() {
            self.answered(error);
        }
    }

    fn trail(&self) -> MutexGuard<'_, Trail> {
        self.2.get_or_init(Box::default).lock().expect("no panic while locked")
    }

    /// Passes the outcome to the listener, or keeps it for one.
    fn answered(&self, error: Option<Error>) {
        let mut trail = self.trail();
        match trail.listener.take() {
            Some((thread, listener)) => thread.run(move |py| {
                if let Err(raised) = tell(listener.bind(py), error.as_ref()) {
                    raised.write_unraisable(py, None);
                }
            }),
            None => trail.error = error,
        }
    }

    /// Records that the actor's method has returned, so that later calls are in no chain.
    pub(crate) fn end_turn(&self) {
        host::end_turn(&mut self.0.lock().expect("no panic while a request is locked"));
    }

    /// Answers with an error of any kind.
    pub(crate) fn refuse(&self, error: Error) {
        let mut request = self.0.lock().expect("no panic while a request is locked");
        host::refuse_in_place(&mut request, error.clone());
        self.answered(Some(error));
    }

    fn with<T>(&self, read: impl FnOnce(&CoreRequest) -> T) -> T {
        read(&self.0.lock().expect("no panic while a request is locked"))
    }
}

/// Calls the listener of an answer with its exception, or None.
fn tell(listener: &Bound<'_, PyAny>, error: Option<&Error>) -> PyResult<()> {
    call_python(listener, (error.map(|error| exception(listener.py(), error)).transpose()?,)).map(drop)
}

#[pymethods]
impl Request {
    /// Calls `listener` with the error of an actor's answer, or None: at once, or on `thread` when the answer leaves.
    fn _after_answer(&self, thread: &Bound<'_, HelperThread>, listener: Bound<'_, PyAny>) -> PyResult<()> {
        let request = self.0.lock().expect("no panic while a request is locked");
        if !request.is_answered() {
            self.trail().listener = Some((thread.get().clone(), listener.unbind()));
            return Ok(());
        }
        let error = self.trail().error.take();
        drop(request);
        tell(&listener, error.as_ref())
    }

    /// Returns the nanoseconds since the arrival of the request, for its span.
    fn _waited_ns(&self) -> u128 {
        self.with(host::waited).as_nanos()
    }

    #[getter(_operation_id)]
    pub(crate) fn operation_id(&self) -> &str {
        &self.purpose().id
    }

    /// True if the actor itself has asked for the call, so that its method may begin with `_`.
    #[getter]
    fn _is_own(&self) -> bool {
        self.operation().is_some_and(|operation| operation.is_own)
    }

    /// True for a message or a job.
    #[getter]
    fn _is_enqueued(&self) -> bool {
        self.operation().is_some_and(|it| matches!(it.kind, OperationKind::Message | OperationKind::Job))
    }

    /// For a message, a job or a reminder: 1, plus its failures, pauses by ``RetryLater`` and counted crashes so far. Otherwise 1.
    #[getter]
    fn attempt(&self) -> u32 {
        self.operation().map_or(1, |operation| operation.attempt)
    }

    /// In a method that ``on_error`` has named: the error of the first message, as a caller would have got it. Otherwise None.
    #[getter]
    fn cause<'py>(&self, py: Python<'py>) -> PyResult<Option<Bound<'py, PyAny>>> {
        let cause = self.operation().and_then(|operation| operation.cause.as_ref());
        cause.map(|cause| exception(py, cause)).transpose()
    }

    /// The actor's type.
    #[getter]
    fn actor_type(&self) -> String {
        self.with(|request| request.actor_type().to_owned())
    }

    /// The actor's id.
    #[getter]
    fn actor_id(&self) -> String {
        self.with(|request| request.actor_id().to_owned())
    }

    /// The method.
    #[getter]
    fn method_name(&self) -> String {
        self.with(|request| request.method_name().to_owned())
    }

    /// The arguments.
    #[getter]
    fn payload<'py>(&self, py: Python<'py>) -> Bound<'py, PyBytes> {
        self.with(|request| PyBytes::new(py, request.payload()))
    }

    /// Returns the arguments as a read-only memoryview, without copying. It keeps their memory alive.
    fn view<'py>(&self, py: Python<'py>) -> PyResult<Bound<'py, PyMemoryView>> {
        buffer::memoryview_of(py, self.with(|request| request.payload().clone()))
    }

    /// The encoding of the arguments as named by the caller, or an empty string.
    #[getter]
    fn encoding(&self) -> String {
        self.with(|request| request.envelope().encoding.to_string())
    }

    /// The strings that the caller has sent beside the payload, with the first value of each key. Calls do not inherit them.
    #[getter]
    fn metadata<'py>(&self, py: Python<'py>) -> PyResult<Bound<'py, PyDict>> {
        let metadata = PyDict::new(py);
        for (key, value) in self.metadata_pairs() {
            if !metadata.contains(&key)? {
                metadata.set_item(key, value)?;
            }
        }
        Ok(metadata)
    }

    /// Returns the metadata in order, with the pairs that repeat a key.
    fn metadata_pairs(&self) -> Vec<(String, String)> {
        self.with(|request| {
            request.metadata().pairs().map(|(key, value)| (key.into(), value.into())).collect()
        })
    }

    /// The message id.
    #[getter]
    fn message_id(&self) -> String {
        self.with(|request| request.envelope().message_id.to_string())
    }

    /// When the request was made, in Unix milliseconds by its sender's clock; 0 if that has not said.
    #[getter]
    fn timestamp(&self) -> i64 {
        self.with(|request| request.envelope().timestamp)
    }

    /// The correlation id. Calls made by the handler inherit it.
    #[getter]
    fn correlation_id(&self) -> String {
        self.with(|request| request.correlation_id().to_owned())
    }

    /// The W3C traceparent, or an empty string. Calls made by the handler inherit it.
    #[getter]
    fn traceparent(&self) -> String {
        self.with(|request| request.traceparent().to_owned())
    }

    /// The W3C tracestate that belongs to the traceparent, or an empty string.
    #[getter]
    fn tracestate(&self) -> String {
        self.with(|request| request.tracestate().to_owned())
    }

    /// The id of the silo or client that sent the request.
    #[getter]
    fn caller(&self) -> String {
        self.with(|request| request.caller().to_string())
    }

    /// The silo that has received the request. Read it in the handler, or in a context that was copied from it.
    #[getter]
    fn silo<'py>(&self, py: Python<'py>) -> PyResult<Bound<'py, PyAny>> {
        call_python(&py.import("quark._runtime.requests")?.getattr("running_silo")?, ())
    }

    /// Seconds until the caller's deadline; 0.0 after it.
    #[getter]
    fn time_left(&self) -> f64 {
        self.with(|request| request.time_left().as_secs_f64())
    }

    /// True if the request has been answered.
    #[getter]
    pub(crate) fn is_answered(&self) -> bool {
        self.with(CoreRequest::is_answered)
    }

    /// True if the caller no longer waits: it cancelled the call, the deadline passed, or the link broke. Also true in a
    /// ``def`` job that was cancelled, and in a step whose timeout has passed, or whose result nobody wants any longer.
    #[getter]
    fn is_abandoned(&self, py: Python<'_>) -> PyResult<bool> {
        if let Some(job) = self.1.get().and_then(|purpose| purpose.cancellation.as_ref()) {
            // A look at its calls would count as a refused one, after which the job's next turn is no longer refused.
            return Ok(job.is_requested()
                || py.import("quark._runtime.owner")?.call_method0("should_step_stop")?.is_truthy()?
                || self.with(CoreRequest::is_abandoned));
        }
        Ok(self.with(CoreRequest::is_abandoned))
    }

    /// The version of the view that the sender used to choose this silo.
    #[getter]
    fn view_version(&self) -> u64 {
        self.with(CoreRequest::view_version)
    }

    /// True if the request is one-way: the caller expects no reply.
    #[getter]
    fn is_one_way(&self) -> bool {
        self.with(CoreRequest::is_one_way)
    }

    /// The reminder that triggered this call, if any.
    #[getter]
    fn reminder<'py>(&self, py: Python<'py>) -> PyResult<Option<Bound<'py, PyAny>>> {
        let due = self.1.get().and_then(|purpose| purpose.due.as_ref());
        let Some(DueCall { reminder, due, missed }) = due else { return Ok(None) };
        let due = due.duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default().as_secs_f64();
        let make = py.import("quark._runtime.types")?.getattr("_reminder")?;
        call_python(&make, (reminder.as_str(), due, missed)).map(Some)
    }

    /// Sends a part of the answer, before the reply: ``await request.send_part(data)``, or without ``await``
    /// in ``def`` handlers. Waits if the caller falls behind.
    ///
    /// Raises :class:`quark.CallCancelledError` if the caller has stopped reading, and
    /// :class:`quark.InvalidArgumentError` if it expects a single reply.
    fn send_part<'py>(slf: Bound<'py, Self>, part: Bound<'py, PyAny>) -> PyResult<Bound<'py, PyAny>> {
        call_python(&slf.py().import("quark._runtime.parts")?.getattr("send_part")?, (slf, part))
    }

    /// Raises an error if the caller expects a single reply.
    fn _check_parts(&self, py: Python<'_>) -> PyResult<()> {
        self.with(CoreRequest::parts).or_raise(py).map(drop)
    }

    /// Sends a part. Returns false if the handler should wait for `_room` before the next one.
    fn _push_part(&self, py: Python<'_>, part: &Bound<'_, PyAny>) -> PyResult<bool> {
        let part = args::payload("part", part)?;
        self.with(CoreRequest::parts).and_then(|parts| parts.push(part)).or_raise(py)
    }

    /// Waits until the caller has read enough of the earlier parts.
    fn _room<'py>(
        &self,
        py: Python<'py>,
        bridge: Option<&Bound<'py, Bridge>>,
    ) -> PyResult<Bound<'py, PyAny>> {
        let parts = self.with(CoreRequest::parts).or_raise(py)?;
        run(py, bridge, async move { parts.writable().await.map(|()| ReturnValue::Nothing) })
    }

    /// Waits until the caller stops reading parts.
    fn _closed<'py>(
        &self,
        py: Python<'py>,
        bridge: Option<&Bound<'py, Bridge>>,
    ) -> PyResult<Bound<'py, PyAny>> {
        let parts = self.with(CoreRequest::parts).or_raise(py)?;
        run(py, bridge, async move {
            parts.closed().await;
            Ok(ReturnValue::Nothing)
        })
    }

    /// Replies with a bytes-like object. If `bridge` belongs to the event loop running on this thread, a
    /// caller on the same loop gets the reply immediately.
    #[pyo3(signature = (payload, bridge = None))]
    fn _reply<'py>(
        &self,
        py: Python<'py>,
        payload: &Bound<'py, PyAny>,
        bridge: Option<&Bound<'py, Bridge>>,
    ) -> PyResult<()> {
        let payload = args::payload("reply", payload)?;
        let reply = || self.0.lock().expect("no panic while a request is locked").reply(payload);
        let (replied, ran) = match bridge {
            Some(bridge) => Bridge::run_on_loop_thread(bridge, |_| true, reply),
            None => (reply(), Ok(())),
        };
        replied.or_raise(py).and(ran)
    }

    /// Fails the request with a message. A code of the handler's own may have data for the caller's program.
    #[pyo3(signature = (message, code = None, data = None))]
    fn _fail(&self, py: Python<'_>, message: String, code: Option<i32>, data: Option<&[u8]>) -> PyResult<()> {
        let Some(code) = code else {
            return self.0.lock().expect("no panic while a request is locked").fail(message).or_raise(py);
        };
        let error = Error::of_handler(HandlerCode::try_from(code).or_raise(py)?, message);
        self.refuse(error.with_data(Bytes::copy_from_slice(data.unwrap_or_default())));
        Ok(())
    }

    fn __repr__(&self) -> String {
        self.with(|request| {
            format!(
                "<quark.Request {}/{}.{} {} bytes from {}>",
                request.actor_type(),
                request.actor_id(),
                request.method_name(),
                request.payload().len(),
                request.caller()
            )
        })
    }
}
