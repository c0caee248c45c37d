//! Callbacks for programs with their own event loop. They are queued here until the program runs them, and a
//! file descriptor signals that the queue is not empty. Threads of Quark then call only the callbacks for log
//! messages and Redis credentials.

use std::cell::Cell;
use std::collections::VecDeque;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};

use quark_core::host::{self, Grouping, Mailbox};
use quark_core::{Error, ErrorKind};

use crate::base::boundary;
use crate::base::fork;
use crate::base::pointer::{self, Out};
use crate::base::status::{quark_error_t, quark_status_t};
use crate::callbacks::callback_batches::CallbackTask;

/// Queue of callbacks that the program runs in its own event loop; see `quark_config_set_loop`. Several
/// silos, clients, memberships and transports may share one.
pub struct quark_loop_t(pub(crate) Arc<CallbackLoop>);

/// Callbacks that are due, in order.
pub(crate) struct CallbackLoop {
    mailbox: Arc<Mailbox<CallbackTask>>,
    /// Tasks taken from the mailbox that have not run yet.
    due: Mutex<VecDeque<CallbackTask>>,
    open_attempts: AtomicUsize,
}

/// Counts an attempt of a step that waits for a call, or for a later callback of the program, until it is dropped.
pub(crate) struct OpenAttempt(Arc<CallbackLoop>);

impl Drop for OpenAttempt {
    fn drop(&mut self) {
        self.0.open_attempts.fetch_sub(1, Ordering::AcqRel);
    }
}

thread_local! {
    /// Nesting depth of `run_due` on this thread.
    static NESTED_RUNS: Cell<usize> = const { Cell::new(0) };
}

/// # Errors
/// `REENTRANT` in a callback of a loop.
pub(crate) fn check_outside_of_loop() -> quark_core::Result<()> {
    if NESTED_RUNS.get() == 0 {
        return Ok(());
    }
    let message = "this read would block the program's event loop; use its form with a callback";
    Err(Error::new(ErrorKind::Reentrant, message))
}

impl CallbackLoop {
    pub(crate) fn push(&self, task: CallbackTask) {
        self.mailbox.push(task);
    }

    fn due(&self) -> MutexGuard<'_, VecDeque<CallbackTask>> {
        self.due.lock().expect("no panic while locked")
    }

    /// Takes the tasks of the next callback, at most `at_most`. Returns their number.
    fn take_batch(&self, at_most: usize, tasks: &mut Vec<CallbackTask>) -> usize {
        let grouping = CallbackTask::grouping();
        Grouping { max: grouping.max.min(at_most), ..grouping }.take(&mut self.due(), tasks);
        tasks.len()
    }

    /// Like [`run_due`](Self::run_due), for calls by the program: does nothing inside a callback.
    fn run(&self, at_most: usize) -> usize {
        // The queue and the descriptor of a forked child belong to the parent.
        if NESTED_RUNS.get() > 0 || fork::is_forked_child() { 0 } else { self.run_due(at_most) }
    }

    pub(crate) fn open_attempt(self: &Arc<Self>) -> OpenAttempt {
        self.open_attempts.fetch_add(1, Ordering::AcqRel);
        OpenAttempt(self.clone())
    }

    /// Runs at most `at_most` of the tasks that are due now. Returns their number.
    pub(crate) fn run_due(&self, at_most: usize) -> usize {
        self.take_arrivals();
        self.run_first(at_most)
    }

    /// Runs one task while a job waits for its step, and returns 0 if there is none. No further job begins, because the first could
    /// not go on before that has ended. But an [open attempt](OpenAttempt) may need one.
    pub(crate) fn run_within_step(&self) -> usize {
        self.take_arrivals();
        let (mut due, needs_jobs) = (self.due(), self.open_attempts.load(Ordering::Acquire) > 0);
        let next = due.iter().position(|task| needs_jobs || !task.begins_job());
        if let Some(task) = next.and_then(|next| due.remove(next)) {
            due.push_front(task);
        }
        drop(due);
        self.run_first(next.map_or(0, |_| 1))
    }

    fn take_arrivals(&self) {
        let arrived = self.mailbox.take();
        self.due().extend(arrived);
    }

    fn run_first(&self, at_most: usize) -> usize {
        NESTED_RUNS.set(NESTED_RUNS.get() + 1);
        let mut count = self.due().len().min(at_most);
        let mut left = count;
        let mut tasks = Vec::new();
        host::batch_of_foreign(|| {
            while left > 0 {
                let taken = self.take_batch(left, &mut tasks);
                if taken == 0 {
                    break;
                }
                left -= taken;
                // Without the lock: a callback may free objects whose tasks are queued.
                CallbackTask::run(&mut tasks, std::time::Instant::now());
                if host::is_forked() {
                    count = 0;
                    break;
                }
            }
        });
        NESTED_RUNS.set(NESTED_RUNS.get() - 1);
        if host::is_forked() {
            return count;
        }
        if !self.due().is_empty() {
            self.mailbox.request_wake();
        }
        count
    }
}

/// Creates an empty loop. `QUARK_INTERNAL` if no file descriptors are left.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_loop_new(
    event_loop: *mut *mut quark_loop_t,
    error: *mut *mut quark_error_t,
) -> quark_status_t {
    // SAFETY: quark.h requires NULL or valid pointers.
    unsafe {
        boundary::status_and_error(error, || {
            let event_loop = Out::new(event_loop, "event_loop")?;
            let failed = |error: std::io::Error| Error::new(ErrorKind::Internal, error.to_string());
            let mailbox = Mailbox::new().map_err(failed)?;
            let (due, open_attempts) = Default::default();
            event_loop.give(quark_loop_t(Arc::new(CallbackLoop { mailbox, due, open_attempts })));
            Ok(())
        })
    }
}

/// Frees a loop. Objects that still use it keep working; their remaining callbacks run while they are stopped
/// or freed. NULL is allowed.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_loop_free(event_loop: *mut quark_loop_t) {
    // SAFETY: quark.h requires NULL or a loop that is not used again.
    boundary::value_or((), || drop(unsafe { pointer::take(event_loop) }));
}

/// Returns the file descriptor to poll for reading (with `poll`, `epoll`, libuv, asio ...). It is readable
/// while callbacks are due. It belongs to the loop: neither read nor close it. -1 for NULL.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_loop_descriptor(event_loop: *const quark_loop_t) -> i32 {
    // SAFETY: quark.h requires NULL or a live loop.
    boundary::value_or(-1, || unsafe { event_loop.as_ref() }.map_or(-1, |it| it.0.mailbox.descriptor()))
}

/// Runs callbacks that are due, at most `at_most` (0: all that are due now), on this thread and returns their
/// number. Each request or outcome in a batch counts as one. Never blocks. Only one thread may call it at a time. Does
/// nothing if called from a callback of a loop or in a forked child. Returns 0 for NULL.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_loop_run(event_loop: *mut quark_loop_t, at_most: usize) -> usize {
    let limit = if at_most == 0 { usize::MAX } else { at_most };
    boundary::value_or(0, || {
        // SAFETY: quark.h requires NULL or a live loop. The `Arc` is cloned, because a callback may free the loop.
        unsafe { event_loop.as_ref() }.map(|it| it.0.clone()).map_or(0, |it| it.run(limit))
    })
}

/// Converts a pointer from C; `None` for NULL.
///
/// # Safety
/// `event_loop` is NULL or alive.
pub(crate) unsafe fn from_pointer(event_loop: *const quark_loop_t) -> Option<Arc<CallbackLoop>> {
    // SAFETY: required of the caller.
    unsafe { event_loop.as_ref() }.map(|it| it.0.clone())
}
