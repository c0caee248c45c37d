//! Runs callbacks of the program and, after the last of them, the finalizers of their `user_data`.
//!
//! Each silo, client, membership and transport has one [`CallbackHost`] with a thread pool for replies and
//! events. Each handler has its own pool, so that a handler that never returns blocks no others. Everything
//! that will end in a callback holds a [`CallbackToken`]. The finalizers run on the pool once the host is
//! closed and all tokens have been dropped: never before the last callback has returned, and never inside the
//! runtime.

use std::cell::RefCell;
use std::ffi::c_void;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use quark_core::host::{self, ProcessGeneration, Waiter, Workers};
use quark_core::{Handler, Request, Result};

use crate::base::process_exit;
use crate::callbacks::callback_batches::CallbackTask;
use crate::callbacks::callback_types::{
    Callback, CallbackRef, EndingBatchFn, RequestFn, UserDataPointer, quark_finalizer_fn,
};
use crate::callbacks::event_loop::CallbackLoop;

/// Runs the callbacks of one silo, client, membership or transport and owns their `user_data`.
pub(crate) struct CallbackHost {
    pub(crate) origin: ProcessGeneration,
    executor: CallbackExecutor,
    /// Maximum number of callbacks that one pool runs at once.
    threads: usize,
    /// Number of live tokens. The top bit (`CLOSED`) is set once the host is closed.
    tokens: AtomicUsize,
    /// Receives the outcomes of calls without their own callback.
    pub(crate) ending_callback: Option<CallbackRef<EndingBatchFn>>,
    finalizers: Mutex<FinalizerState>,
}

/// Runs callbacks on a thread pool or an event loop.
pub(crate) enum CallbackExecutor {
    /// Threads of Quark.
    Threads(Workers<CallbackTask>),
    /// The event loop of the program.
    Loop(Arc<CallbackLoop>),
}

impl CallbackExecutor {
    /// An executor for replies and events. Starts the first thread immediately, because replies and events
    /// cannot be refused later.
    fn for_callbacks(threads: usize, event_loop: Option<&Arc<CallbackLoop>>) -> Result<Self> {
        if let Some(event_loop) = event_loop {
            return Ok(Self::Loop(event_loop.clone()));
        }
        let workers =
            Workers::grouped("quark-callback", threads, CallbackTask::grouping(), CallbackTask::run);
        workers.start()?;
        Ok(Self::Threads(workers))
    }

    /// An executor for requests, which are refused while no thread can be started.
    fn for_requests(threads: usize, event_loop: Option<&Arc<CallbackLoop>>) -> Self {
        match event_loop {
            None => Self::Threads(
                Workers::grouped("quark-handler", threads, CallbackTask::grouping(), CallbackTask::run)
                    .refusing(CallbackTask::refuse)
                    .when_crowded(CallbackTask::fate),
            ),
            Some(event_loop) => Self::Loop(event_loop.clone()),
        }
    }

    /// Makes jobs that block in a step count against the number of threads, as far as none then waits for another. Up to `spare`
    /// further callbacks may run.
    pub(crate) fn for_jobs(self, max_jobs: usize, spare: usize) -> Self {
        match self {
            Self::Threads(workers) => {
                Self::Threads(workers.frugal(spare).blocking_up_to(max_jobs + BLOCKED_BESIDE_JOBS))
            }
            Self::Loop(_) => self,
        }
    }

    pub(crate) fn push(&self, task: CallbackTask) {
        match self {
            Self::Threads(workers) => workers.push(task),
            Self::Loop(event_loop) => event_loop.push(task),
        }
    }
}

/// The most threads for jobs that may block beyond `max_jobs`, as the functions of steps side by side do.
const BLOCKED_BESIDE_JOBS: usize = 1_024;

const CLOSED: usize = 1 << (usize::BITS - 1);

#[derive(Default)]
struct FinalizerState {
    /// The number of threads that run finalizers. A token that comes after the close starts a second run.
    runs: usize,
    finished: bool,
    user_data: Vec<Arc<dyn Send + Sync>>,
    waiters: Vec<Box<dyn FnOnce(Result<()>) + Send>>,
}

/// A callback's `user_data` and its finalizer, which runs on drop.
pub(crate) struct UserData {
    pointer: UserDataPointer,
    finalizer: quark_finalizer_fn,
}

impl UserData {
    /// Takes ownership: the finalizer will run even if the caller fails later.
    pub(crate) fn new(pointer: *mut c_void, finalizer: quark_finalizer_fn) -> Arc<Self> {
        Arc::new(Self { pointer: UserDataPointer(pointer), finalizer })
    }

    pub(crate) fn pointer(&self) -> *mut c_void {
        self.pointer.0
    }
}

impl Drop for UserData {
    fn drop(&mut self) {
        if let Some(finalizer) = self.finalizer {
            // SAFETY: quark.h requires a function that may be called once with this data, from any thread.
            unsafe { finalizer(self.pointer.0) };
        }
    }
}

/// Held by everything that will end in a callback. Finalizers run after the last token was dropped.
pub(crate) struct CallbackToken(Arc<CallbackHost>);

/// A callback running on this thread.
struct RunningCallback {
    host: *const CallbackHost,
    deferred: Vec<Box<dyn FnOnce()>>,
}

thread_local! {
    /// The innermost callback is the last. Callbacks nest: one that makes a call may run a placement
    /// callback, and one that waits may run other callbacks of the event loop.
    static RUNNING_CALLBACKS: RefCell<Vec<RunningCallback>> = const { RefCell::new(Vec::new()) };
}

impl CallbackHost {
    /// Creates a host with this number of callback threads, or with the event loop.
    ///
    /// # Errors
    /// `OVERLOADED` if no thread can be started.
    pub(crate) fn new(
        threads: usize,
        event_loop: Option<&Arc<CallbackLoop>>,
        on_endings: Option<&Callback<EndingBatchFn>>,
    ) -> Result<Arc<Self>> {
        crate::base::fork::install_fork_handler();
        let user_data =
            on_endings.map(|callback| -> Arc<dyn Send + Sync> { callback.data() }).into_iter().collect();
        Ok(Arc::new(Self {
            origin: ProcessGeneration::current(),
            executor: CallbackExecutor::for_callbacks(threads, event_loop)?,
            threads,
            tokens: AtomicUsize::new(0),
            ending_callback: on_endings.map(Callback::to_ref),
            finalizers: Mutex::new(FinalizerState { user_data, ..FinalizerState::default() }),
        }))
    }

    fn finalizers(&self) -> MutexGuard<'_, FinalizerState> {
        self.finalizers.lock().expect("no panic while locked")
    }

    /// Returns a token, or `None` if the host is closed.
    pub(crate) fn token(self: &Arc<Self>) -> Option<CallbackToken> {
        let token = CallbackToken(self.clone());
        let open = self.tokens.fetch_add(1, Ordering::AcqRel) & CLOSED == 0;
        open.then_some(token)
    }

    /// Closes the host. From now on only callbacks that already hold a token run; the finalizers follow the
    /// last of them.
    pub(crate) fn close(self: &Arc<Self>) {
        if self.tokens.fetch_or(CLOSED, Ordering::AcqRel) == 0 {
            self.executor.push(CallbackTask::RunFinalizers(self.clone()));
        }
    }

    /// If a start has failed, closes the host and waits for its finalizers. Returns the result unchanged.
    pub(crate) fn close_on_error<T>(self: &Arc<Self>, started: Result<T>) -> Result<T> {
        if started.is_err() && host::check_fork().is_ok() {
            self.close();
            let _ = self.wait(self.finalized());
        }
        started
    }

    /// Blocks until the result is available. If callbacks run in the program's event loop, runs them on this
    /// thread meanwhile, because the result may depend on them.
    pub(crate) fn wait<T>(&self, waiter: Waiter<T>) -> Result<T> {
        self.wait_and_run(waiter, |event_loop| event_loop.run_due(1))
    }

    /// The same for a job that waits for its step; see [`CallbackLoop::run_within_step`].
    pub(crate) fn wait_for_step<T>(&self, waiter: Waiter<T>) -> Result<T> {
        self.wait_and_run(waiter, CallbackLoop::run_within_step)
    }

    fn wait_and_run<T>(&self, mut waiter: Waiter<T>, run_one: fn(&CallbackLoop) -> usize) -> Result<T> {
        let Some(event_loop) = self.event_loop() else { return waiter.wait() };
        const POLL_INTERVAL: Duration = Duration::from_millis(2);
        loop {
            // One at a time: slow callbacks must not delay the return once the result is available.
            let ran = run_one(event_loop);
            if let Some(result) = waiter.wait_for(if ran > 0 { Duration::ZERO } else { POLL_INTERVAL }) {
                return result;
            }
        }
    }

    /// Returns a waiter that completes after the finalizers have run.
    pub(crate) fn finalized(&self) -> Waiter<()> {
        let (done, waiter) = host::result_channel();
        let mut finalizers = self.finalizers();
        if finalizers.finished {
            drop(finalizers);
            done.send(Ok(()));
        } else {
            finalizers.waiters.push(Box::new(|ended| done.send(ended)));
        }
        waiter
    }

    /// Runs the finalizers and wakes everything that waits for them.
    pub(crate) fn run_finalizers(&self) {
        let mut finalizers = self.finalizers();
        finalizers.runs += 1;
        let user_data = std::mem::take(&mut finalizers.user_data);
        drop(finalizers);
        drop(user_data);
        let mut finalizers = self.finalizers();
        finalizers.runs -= 1;
        if finalizers.runs > 0 {
            return;
        }
        finalizers.finished = true;
        let waiters = std::mem::take(&mut finalizers.waiters);
        drop(finalizers);
        waiters.into_iter().for_each(|done| done(Ok(())));
    }

    pub(crate) fn event_loop(&self) -> Option<&Arc<CallbackLoop>> {
        match &self.executor {
            CallbackExecutor::Threads(_) => None,
            CallbackExecutor::Loop(event_loop) => Some(event_loop),
        }
    }

    pub(crate) fn runs_in_loop(&self) -> bool {
        self.event_loop().is_some()
    }

    /// Returns whether this thread is inside a callback of this host.
    pub(crate) fn is_in_callback(&self) -> bool {
        RUNNING_CALLBACKS
            .with_borrow(|running| running.iter().any(|running| std::ptr::eq(running.host, self)))
    }

    /// Runs `work` after the outermost callback of this host on this thread has returned.
    pub(crate) fn after_callback(&self, work: impl FnOnce() + 'static) {
        RUNNING_CALLBACKS.with_borrow_mut(|running| {
            let own = running.iter_mut().find(|running| std::ptr::eq(running.host, self));
            own.expect("only called inside a callback").deferred.push(Box::new(work));
        });
    }

    /// Keeps the `user_data` of a callback until the finalizers run.
    pub(crate) fn keep_user_data<F: Copy>(&self, callback: &Callback<F>) {
        self.keep(callback.data());
    }

    /// Keeps `user_data` until the finalizers run.
    pub(crate) fn keep(&self, user_data: Arc<impl Send + Sync + 'static>) {
        self.finalizers().user_data.push(user_data);
    }

    /// Returns a token even if the host is closed; `None` if its finalizers are queued or have run.
    pub(crate) fn token_before_finalizers(self: &Arc<Self>) -> Option<CallbackToken> {
        let one_more = |tokens| (tokens != CLOSED).then_some(tokens + 1);
        let added = self.tokens.try_update(Ordering::AcqRel, Ordering::Acquire, one_more);
        added.is_ok().then(|| CallbackToken(self.clone()))
    }

    /// Returns a token even if the host is closed. The finalizers may have run.
    pub(crate) fn late_token(self: &Arc<Self>) -> CallbackToken {
        self.tokens.fetch_add(1, Ordering::AcqRel);
        CallbackToken(self.clone())
    }

    /// Returns an executor for requests: the program's event loop if there is one, otherwise a new thread
    /// pool.
    pub(crate) fn request_executor(&self, threads: usize) -> CallbackExecutor {
        CallbackExecutor::for_requests(threads, self.event_loop())
    }

    /// Runs `work`, which may call callbacks, on the executor. Does nothing if the host is closed.
    pub(crate) fn schedule(self: &Arc<Self>, work: Box<dyn FnOnce() + Send>) {
        if let Some(token) = self.token() {
            self.executor.push(CallbackTask::Deferred(work, token));
        }
    }

    /// Creates a handler that passes requests to this callback.
    pub(crate) fn handler(self: &Arc<Self>, callback: &Callback<RequestFn>) -> Arc<dyn Handler> {
        self.keep_user_data(callback);
        let executor = self.request_executor(self.threads);
        Arc::new(CallbackHandler { host: self.clone(), executor, callback: callback.to_ref() })
    }

    pub(crate) fn push(&self, task: CallbackTask) {
        self.executor.push(task);
    }
}

impl AsRef<CallbackToken> for CallbackToken {
    fn as_ref(&self) -> &CallbackToken {
        self
    }
}

impl Drop for CallbackToken {
    fn drop(&mut self) {
        if self.0.tokens.fetch_sub(1, Ordering::AcqRel) == CLOSED | 1 {
            self.0.executor.push(CallbackTask::RunFinalizers(self.0.clone()));
        }
    }
}

struct CallbackHandler {
    host: Arc<CallbackHost>,
    executor: CallbackExecutor,
    callback: CallbackRef<RequestFn>,
}

impl Handler for CallbackHandler {
    fn handle(&self, request: Request) {
        let request = host::queued(request);
        // If the host is closed, the request is dropped, which answers it.
        let Some(token) = self.host.token() else { return };
        self.executor.push(CallbackTask::Request { callback: self.callback, request, token });
    }
}

impl CallbackToken {
    pub(crate) fn host(&self) -> &Arc<CallbackHost> {
        &self.0
    }

    /// Returns whether the host is closed. Calls and events that were already in progress still end in
    /// callbacks.
    pub(crate) fn is_closed(&self) -> bool {
        self.0.tokens.load(Ordering::Acquire) & CLOSED != 0
    }

    pub(crate) fn is_of_same_host(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.0, &other.0)
    }
}

/// Runs a callback for which `token` is held, then the work that it deferred.
pub(crate) fn run_callback(token: impl AsRef<CallbackToken>, callback: impl FnOnce()) {
    let running = RunningCallback { host: Arc::as_ptr(&token.as_ref().0), deferred: Vec::new() };
    RUNNING_CALLBACKS.with_borrow_mut(|stack| stack.push(running));
    process_exit::track_callback(callback);
    if host::is_forked() {
        // The callback forked. The token and the deferred work belong to the parent process.
        return std::mem::forget(token);
    }
    let deferred = RUNNING_CALLBACKS.with_borrow_mut(Vec::pop).map(|running| running.deferred);
    deferred.into_iter().flatten().for_each(|work| work());
}
