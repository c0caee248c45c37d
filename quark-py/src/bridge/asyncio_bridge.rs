//! Delivers call results and requests from the runtime to an asyncio event loop.

use std::os::fd::RawFd;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use pyo3::exceptions::{PyException, PyOSError};
use pyo3::intern;
use pyo3::prelude::*;
use pyo3::types::PyList;
use quark_core::host::{self, DeferredWakeups, LoopWait, Mailbox, ProcessGeneration, WaitOutcome};
use quark_core::{Error, ErrorKind, Request as CoreRequest, Result};
use tokio::task::AbortHandle;

use crate::base::errors::OrRaise as _;
use crate::base::interpreter_state::{self, call_python};
use crate::base::shared_callable::SharedCallable;
use crate::bridge::async_or_blocking::{BlockingCalls, ReturnValue, result_to_python};
use crate::bridge::epoll;

/// An event for the loop.
pub(crate) enum LoopEvent {
    /// The result of an operation, for this future.
    Complete(Py<PyAny>, Result<ReturnValue>),
    /// A request for this coroutine handler.
    StartHandler(Arc<SharedCallable>, CoreRequest),
    /// A step of an actor, with the function that runs the jobs of its class.
    StartJob(Arc<SharedCallable>, Box<dyn QueuedTask>),
    /// The function that cancels the task of an actor.
    CancelTask(Py<PyAny>),
    /// Tells that the loop runs, by being dropped.
    Ping(tokio::sync::oneshot::Sender<()>),
}

/// The work of an actor that waits for the loop.
pub(crate) trait QueuedTask: Send {
    /// Returns the request, if the task is a method call.
    fn request(&self) -> Option<&CoreRequest>;

    /// Takes the request out of a task that will not run.
    fn into_request(self: Box<Self>) -> Option<CoreRequest>;

    /// Returns the function that runs the task, and its argument. At interpreter exit, nothing runs any more.
    fn prepare(self: Box<Self>, py: Python<'_>, start: &SharedCallable) -> Option<(Py<PyAny>, Py<PyAny>)>;
}

/// An event as passed to `quark._runtime.event_loop._process_events`: `(future, result, error)` or `(None, handler, request)`.
type EventTuple<'py> = (Option<Py<PyAny>>, Option<Py<PyAny>>, Option<Py<PyAny>>);

impl LoopEvent {
    pub(crate) fn is_handler_start(&self) -> bool {
        matches!(self, Self::StartHandler(..) | Self::StartJob(..))
    }

    fn into_python(self, py: Python<'_>) -> Option<EventTuple<'_>> {
        match self {
            Self::Complete(future, ended) => Some(match result_to_python(py, ended) {
                Ok(outcome) => (Some(future), Some(outcome), None),
                Err(error) => (Some(future), None, Some(error)),
            }),
            Self::StartHandler(handler, request) => {
                let (call, request) = handler.prepare(py, request)?;
                Some((None, Some(call), Some(request.into_any())))
            }
            Self::StartJob(start, task) => {
                let (call, job) = task.prepare(py, &start)?;
                Some((None, Some(call), Some(job)))
            }
            Self::CancelTask(cancel) => {
                if let Err(error) = call_python(cancel.bind(py), ()) {
                    error.write_unraisable(py, None);
                }
                None
            }
            Self::Ping(ping) => {
                drop(ping);
                None
            }
        }
    }
}

impl LoopEvent {
    /// Processes a single event, which is cheaper than calling `quark._runtime.event_loop._process_events`.
    fn run_alone(self, bridge: &Bound<'_, Bridge>, eagerly: bool) -> PyResult<()> {
        let py = bridge.py();
        match self {
            Self::StartHandler(handler, request) => match handler.prepare(py, request) {
                Some((call, request)) => {
                    let begun = call_python(call.bind(py), (&request, bridge, eagerly)).map(drop);
                    begun.inspect_err(|error| request.get().fail_unstarted(error))
                }
                None => Ok(()),
            },
            Self::StartJob(start, task) => match task.prepare(py, &start) {
                Some((call, job)) => call_python(call.bind(py), (job, bridge, eagerly)).map(drop),
                None => Ok(()),
            },
            Self::CancelTask(cancel) => call_python(cancel.bind(py), ()).map(drop),
            Self::Ping(_) => Ok(()),
            Self::Complete(future, ended) => {
                let future = future.bind(py);
                if future.call_method0(intern!(py, "done"))?.is_truthy()? {
                    return Ok(());
                }
                let (set, ending) = match result_to_python(py, ended) {
                    Ok(outcome) => (future.getattr(intern!(py, "set_result"))?, outcome),
                    Err(error) => (future.getattr(intern!(py, "set_exception"))?, error),
                };
                call_python(&set, (ending,)).map(drop)
            }
        }
    }
}

/// Queue of events for one event loop. Created by `quark._runtime.event_loop`, which registers its file descriptor with the
/// loop.
#[pyclass(frozen, weakref)]
pub(crate) struct Bridge {
    /// The process that created the bridge. In a forked child, the epoll still belongs to the parent.
    origin: ProcessGeneration,
    mailbox: Arc<Mailbox<LoopEvent>>,
    /// Weak: the loop owns the bridge, and a cycle would keep both alive.
    event_loop: Py<PyAny>,
    /// `quark._runtime.event_loop._process_events`. Dispatching a batch is cheaper in Python than from Rust.
    process_events: Py<PyAny>,
    /// Set while events are processed.
    busy: AtomicBool,
    /// Wake-ups of other threads caused by the loop's tasks, held back during the tasks of a batch of at least
    /// [`HOLD_WAKEUPS_FROM`] events.
    held_wakeups: DeferredWakeups,
    holds_wakeups: AtomicBool,
    /// Set if the last events have come several at once.
    is_crowded: AtomicBool,
    /// Set if the loop drives the runtime while it waits. It then sends all held wake-ups before it waits.
    loop_wait: OnceLock<LoopWait<LoopEvent>>,
    /// Set while handler tasks may not have taken their first step. Later requests must not overtake them.
    has_unstarted_tasks: AtomicBool,
    /// Set while a `tasks_started` callback is scheduled.
    notifies_when_started: AtomicBool,
}

/// Maximum number of events processed before the loop checks its sockets and timers again and answers are sent.
const MAX_BATCH: usize = 32;
/// Batches of at least this many events hold wake-ups until the last of their tasks has run, at the cost of one
/// loop callback.
const HOLD_WAKEUPS_FROM: usize = 4;

/// Marks events as being processed.
struct BusyGuard<'a>(&'a AtomicBool);

impl<'a> BusyGuard<'a> {
    /// Returns `None` if events are already being processed.
    fn begin(flag: &'a AtomicBool) -> Option<Self> {
        (!flag.swap(true, Ordering::Relaxed)).then(|| Self(flag))
    }
}

impl Drop for BusyGuard<'_> {
    fn drop(&mut self) {
        self.0.store(false, Ordering::Relaxed);
    }
}

#[pymethods]
impl Bridge {
    #[new]
    fn new(event_loop: &Bound<'_, PyAny>, run: Py<PyAny>) -> PyResult<Self> {
        // Checked first: a thread of the parent may hold the locks used below.
        interpreter_state::check_fork().or_raise(event_loop.py())?;
        let mailbox = Mailbox::new().map_err(|error| PyOSError::new_err(error.to_string()))?;
        let weak = event_loop.py().import("weakref")?.getattr("ref")?.call1((event_loop,))?;
        Ok(Self {
            origin: ProcessGeneration::current(),
            mailbox,
            event_loop: weak.unbind(),
            process_events: run,
            busy: AtomicBool::new(false),
            held_wakeups: DeferredWakeups::default(),
            holds_wakeups: AtomicBool::new(false),
            is_crowded: AtomicBool::new(false),
            loop_wait: OnceLock::new(),
            has_unstarted_tasks: AtomicBool::new(false),
            notifies_when_started: AtomicBool::new(false),
        })
    }

    /// Returns the descriptor that the loop watches for reading.
    fn fileno(&self) -> RawFd {
        self.mailbox.descriptor()
    }

    /// Returns the loop, or None if it is gone. Before CPython 3.12, this is cheaper than asyncio's own function,
    /// which makes a system call.
    #[pyo3(name = "loop")]
    fn event_loop(&self, py: Python<'_>) -> PyResult<Py<PyAny>> {
        self.event_loop.call0(py)
    }

    /// Called when the loop is closed. Drops queued events and all later ones, which answers their requests.
    fn close(&self, py: Python<'_>) {
        let dropped = self.mailbox.close();
        // In a forked child, `loop_wait` belongs to the parent, whose threads may hold its locks.
        if let Some(loop_wait) = self.loop_wait.get().filter(|_| self.origin.is_current()) {
            loop_wait.close();
        }
        py.detach(|| drop(dropped));
    }

    /// Processes pending events. Called by the loop, repeatedly while there are more.
    fn process_pending(slf: &Bound<'_, Self>) -> PyResult<()> {
        let this = slf.get();
        let busy = BusyGuard::begin(&this.busy);
        let items = this.mailbox.take_at_most(MAX_BATCH);
        let count = items.len();
        if let Some(loop_wait) = this.loop_wait.get().filter(|_| count > 0) {
            loop_wait.note_message();
        }
        if count > 0 {
            this.is_crowded.store(count > 1, Ordering::Relaxed);
        }
        let has_handler_starts = items.iter().any(LoopEvent::is_handler_start);
        let eagerly = has_handler_starts && !this.may_have_unstarted_tasks();
        // In a batch, each thread is woken once, at the end. If a slow handler holds up the batch,
        // the watchdog wakes the threads earlier. A single handler runs without a batch.
        let run = || Self::run(slf, items, eagerly);
        let ran = match (this.loop_wait.get(), has_handler_starts, count) {
            (Some(loop_wait), ..) => loop_wait.run(run),
            (None, true, 1) => run(),
            (None, true, _) => host::batch_of_foreign(run),
            (None, false, _) => host::batch(run),
        };
        drop(busy);
        let ran = if has_handler_starts && !eagerly { ran.and(Self::notify_when_started(slf)) } else { ran };
        if count >= HOLD_WAKEUPS_FROM {
            Self::hold_wakeups(slf)?;
        }
        ran
    }

    /// Lets the loop drive the runtime while it [waits](Self::wait). `descriptor` is the loop's epoll.
    fn attach_epoll(&self, descriptor: RawFd) -> PyResult<()> {
        let _ = self.loop_wait.set(LoopWait::new(self.mailbox.clone(), epoll::watch(descriptor)?));
        Ok(())
    }

    /// Drives the runtime for at most `timeout` seconds (None: no limit) and [processes](Self::process_pending)
    /// what has arrived. Returns None if the loop should wait as usual, else whether it should poll its
    /// descriptors without waiting.
    #[pyo3(signature = (timeout))]
    fn wait(slf: &Bound<'_, Self>, timeout: Option<f64>) -> PyResult<Option<bool>> {
        let (this, py) = (slf.get(), slf.py());
        let Some(loop_wait) = this.loop_wait.get().filter(|_| this.origin.is_current()) else {
            return Ok(None);
        };
        // A timeout too large for a `Duration` means no limit.
        let limit = timeout.and_then(|seconds| Duration::try_from_secs_f64(seconds.max(0.0)).ok());
        let WaitOutcome::Ready { mailbox, descriptors } = loop_wait.wait(limit, |drive| py.detach(drive))
        else {
            return Ok(None);
        };
        if mailbox {
            // Raise KeyboardInterrupt here rather than in the first line of a handler.
            py.check_signals()?;
            Self::process_pending(slf)?;
        }
        Ok(Some(descriptors))
    }

    /// Called by the loop after the tasks created before `notify_when_started` have begun.
    fn tasks_started(&self) {
        self.notifies_when_started.store(false, Ordering::Relaxed);
    }

    /// Sends the wake-ups in `held_wakeups`. Called by the loop.
    fn release_wakeups(&self) {
        self.holds_wakeups.store(false, Ordering::Relaxed);
        if self.origin.is_current() {
            self.held_wakeups.wake_all();
        }
    }
}

impl Bridge {
    /// Processes events. With `eagerly`, handlers begin immediately, which is allowed only while no other task
    /// runs.
    fn run(slf: &Bound<'_, Self>, mut items: Vec<LoopEvent>, eagerly: bool) -> PyResult<()> {
        let py = slf.py();
        if items.len() < 2 {
            return items.pop().map_or(Ok(()), |item| item.run_alone(slf, eagerly));
        }
        let items = items.into_iter().filter_map(|item| item.into_python(py));
        let items = PyList::new(py, items.collect::<Vec<_>>())?;
        call_python(slf.get().process_events.bind(py), (items, slf, eagerly)).map(drop)
    }

    /// Holds wake-ups back until the tasks that are ready have run.
    fn hold_wakeups(slf: &Bound<'_, Self>) -> PyResult<()> {
        let (this, py) = (slf.get(), slf.py());
        if this.loop_wait.get().is_none() && !this.holds_wakeups.swap(true, Ordering::Relaxed) {
            let release = slf.getattr(intern!(py, "release_wakeups"))?;
            this.call_soon(&release)?;
        }
        Ok(())
    }

    /// Runs `work` on the loop's thread, as a part of the batch whose wake-ups are held back, if there is one.
    fn in_batch<T>(&self, work: impl FnOnce() -> T) -> T {
        match self.loop_wait.get() {
            Some(loop_wait) => loop_wait.run(work),
            None if self.holds_wakeups.load(Ordering::Relaxed) => self.held_wakeups.run(work),
            None => host::batch(work),
        }
    }

    /// The same for work that comes some iterations of the loop after its event, and so after the end of that batch.
    pub(crate) fn in_later_batch<T>(slf: &Bound<'_, Self>, work: impl FnOnce() -> T) -> PyResult<T> {
        if slf.get().is_crowded.load(Ordering::Relaxed) {
            Self::hold_wakeups(slf)?;
        }
        Ok(slf.get().in_batch(work))
    }

    fn may_have_unstarted_tasks(&self) -> bool {
        self.has_unstarted_tasks.load(Ordering::Relaxed) || self.notifies_when_started.load(Ordering::Relaxed)
    }

    /// Schedules a callback that runs after the tasks just created have begun. Not used for handlers that the
    /// loop's own calls start, because each call would need a callback. These handlers count as unstarted until
    /// other events arrive.
    fn notify_when_started(slf: &Bound<'_, Self>) -> PyResult<()> {
        let (this, py) = (slf.get(), slf.py());
        if this.notifies_when_started.swap(true, Ordering::Relaxed) {
            // The callback scheduled earlier runs before the new tasks.
            this.has_unstarted_tasks.store(true, Ordering::Relaxed);
            return Ok(());
        }
        this.has_unstarted_tasks.store(false, Ordering::Relaxed);
        // `call_soon` keeps the order, so this runs after the first steps of the new tasks.
        let tasks_started = slf.getattr(intern!(py, "tasks_started"))?;
        this.call_soon(&tasks_started)
    }

    /// Runs `work` on the loop's thread, then immediately processes the resulting events that match `is_wanted`, which saves
    /// a wake-up. Nested calls leave their events in the queue, so that handlers begin in order of arrival.
    ///
    /// Returns the result of `work`, and any raised error that is not an `Exception`, such as `KeyboardInterrupt`:
    /// the program's signal handlers may run here.
    pub(crate) fn run_on_loop_thread<T>(
        slf: &Bound<'_, Self>,
        is_wanted: impl Fn(&LoopEvent) -> bool,
        work: impl FnOnce() -> T,
    ) -> (T, PyResult<()>) {
        let batch = || {
            let done = work();
            let Some(_busy) = BusyGuard::begin(&slf.get().busy) else { return (done, Ok(())) };
            let left = slf.get().mailbox.take_first(is_wanted);
            if left.iter().any(LoopEvent::is_handler_start) {
                slf.get().has_unstarted_tasks.store(true, Ordering::Relaxed);
            }
            let ran = Self::run(slf, left, false).or_else(|error| {
                match error.is_instance_of::<PyException>(slf.py()) {
                    true => {
                        error.write_unraisable(slf.py(), Some(slf.as_any()));
                        Ok(())
                    }
                    false => Err(error),
                }
            });
            (done, ran)
        };
        slf.get().in_batch(batch)
    }

    /// Rejects the queued requests of calls on which the loop's thread is blocking, because they would deadlock.
    pub(crate) fn refuse_deadlocked(&self, calls: &BlockingCalls) {
        let waits = |item: &LoopEvent| match item {
            LoopEvent::StartHandler(_, request) => calls.contains(request),
            LoopEvent::StartJob(_, task) => task.request().is_some_and(|request| calls.contains(request)),
            LoopEvent::Complete(..) | LoopEvent::CancelTask(_) | LoopEvent::Ping(_) => false,
        };
        for item in self.mailbox.take_all(waits) {
            let request = match item {
                LoopEvent::StartHandler(_, request) => Some(request),
                LoopEvent::StartJob(_, task) => task.into_request(),
                LoopEvent::Complete(..) | LoopEvent::CancelTask(_) | LoopEvent::Ping(_) => None,
            };
            if let Some(request) = request {
                let message = format!(
                    "a blocking call to {}/{} on the event loop that runs its handler; await a call of quark.Silo or quark.Client",
                    request.actor_type(),
                    request.actor_id()
                );
                host::refuse(request, Error::new(ErrorKind::Reentrant, message));
            }
        }
    }

    pub(crate) fn create_future(&self, py: Python<'_>) -> PyResult<Py<PyAny>> {
        let create = self.event_loop(py)?.into_bound(py).getattr(intern!(py, "create_future"))?;
        call_python(&create, ()).map(Bound::unbind)
    }

    fn call_soon(&self, callback: &Bound<'_, PyAny>) -> PyResult<()> {
        let py = callback.py();
        let call_soon = self.event_loop(py)?.into_bound(py).getattr(intern!(py, "call_soon"))?;
        call_python(&call_soon, (callback,)).map(drop)
    }

    pub(crate) fn mailbox(&self) -> Arc<Mailbox<LoopEvent>> {
        self.mailbox.clone()
    }
}

impl Drop for Bridge {
    /// Runs when the loop has been garbage-collected.
    fn drop(&mut self) {
        if self.origin.is_current() {
            drop(self.mailbox.close());
        } else {
            std::mem::forget(self.loop_wait.take());
        }
    }
}

/// Returns the bridge of the event loop running on this thread, if any.
pub(crate) fn current_bridge(py: Python<'_>) -> PyResult<Option<Bound<'_, Bridge>>> {
    let find = py.import("quark._runtime.process")?.getattr("current_bridge")?;
    call_python(&find, ())?.extract().map_err(Into::into)
}

/// Cancels an operation.
#[pyclass(frozen)]
pub(crate) struct CancelHandle(CancelTarget);

enum CancelTarget {
    Call(quark_core::CallHandle),
    Calls(Vec<quark_core::CallHandle>),
    Task(AbortHandle),
}

#[pymethods]
impl CancelHandle {
    /// Cancels the operation. No effect if it has ended.
    pub(crate) fn cancel(&self) {
        match &self.0 {
            CancelTarget::Call(call) => {
                call.cancel();
            }
            CancelTarget::Calls(calls) => calls.iter().for_each(|call| {
                call.cancel();
            }),
            CancelTarget::Task(task) => task.abort(),
        }
    }
}

impl From<quark_core::CallHandle> for CancelHandle {
    fn from(call: quark_core::CallHandle) -> Self {
        Self(CancelTarget::Call(call))
    }
}

impl FromIterator<quark_core::CallHandle> for CancelHandle {
    fn from_iter<I: IntoIterator<Item = quark_core::CallHandle>>(calls: I) -> Self {
        Self(CancelTarget::Calls(calls.into_iter().collect()))
    }
}

impl From<AbortHandle> for CancelHandle {
    fn from(task: AbortHandle) -> Self {
        Self(CancelTarget::Task(task))
    }
}
