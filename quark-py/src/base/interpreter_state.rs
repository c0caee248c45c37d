//! Forks, interpreter exit and subinterpreters.

use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::ThreadId;

use pyo3::exceptions::PyImportError;
use pyo3::ffi;
use pyo3::prelude::*;
use pyo3::types::PyTuple;
use quark_core::{Error, ErrorKind, hints, host};

use crate::base::errors::OrRaise as _;

/// The interpreter is being finalized.
static EXITING: AtomicBool = AtomicBool::new(false);
/// The thread that finalizes the interpreter.
static EXIT_THREAD: OnceLock<ThreadId> = OnceLock::new();

/// Runs in every forked child.
#[pyfunction]
pub(crate) fn after_fork_in_child() {
    host::after_fork_in_child();
}

/// Returns whether this process was forked while Quark was running. In such a child, dropping objects with locks could
/// deadlock on threads that do not exist.
#[pyfunction]
pub(crate) fn is_forked() -> bool {
    host::is_forked()
}

/// Raises `NotRunningError` in a child that was forked while Quark ran.
#[pyfunction(name = "check_fork")]
pub(crate) fn raise_if_forked(py: Python<'_>) -> PyResult<()> {
    check_fork().or_raise(py)
}

/// Fails in a child that was forked while Quark ran. Cheap: reads a flag instead of asking the system for the
/// process id.
///
/// # Errors
/// `NOT_RUNNING`.
pub(crate) fn check_fork() -> quark_core::Result<()> {
    if is_forked() { host::check_fork() } else { Ok(()) }
}

/// Fails on the thread that finalizes the interpreter. A call there would wait for handlers that no longer run.
///
/// # Errors
/// `NOT_RUNNING`.
pub(crate) fn check_exit() -> quark_core::Result<()> {
    if !is_exiting() || EXIT_THREAD.get() != Some(&std::thread::current().id()) {
        return Ok(());
    }
    let message = "the interpreter ends; to make calls at exit, register your function with atexit after `import quark`";
    Err(Error::new(ErrorKind::NotRunning, message))
}

/// Called at exit. From now on no requests are passed to handlers or answered. Callers notice the exit when the
/// system closes the connections. Threads of this process that wait for such an answer keep waiting. The hints of
/// the last starts are still sent.
#[pyfunction]
pub(crate) fn begin_exit(py: Python<'_>) {
    let _ = EXIT_THREAD.set(std::thread::current().id());
    EXITING.store(true, Ordering::Relaxed);
    py.detach(hints::flush);
}

/// Returns whether the interpreter is being finalized.
#[pyfunction]
pub(crate) fn is_exiting() -> bool {
    EXITING.load(Ordering::Relaxed)
}

/// Rejects subinterpreters, because the state of this module belongs to the main interpreter, and a free-threaded build
/// that was told to keep the GIL off.
#[pyfunction]
pub(crate) fn check_interpreter(py: Python<'_>) -> PyResult<()> {
    // SAFETY: the thread is attached, so there is a current interpreter.
    if unsafe { ffi::PyInterpreterState_GetID(ffi::PyInterpreterState_Get()) } != 0 {
        return Err(PyImportError::new_err(
            "quark cannot be used in a subinterpreter, only in the main interpreter",
        ));
    }
    if let Some(has_gil) = py.import("sys")?.getattr_opt("_is_gil_enabled")?
        && !has_gil.call0()?.is_truthy()?
    {
        return Err(PyImportError::new_err(
            "quark needs the GIL; start Python without PYTHON_GIL=0 and -X gil=0",
        ));
    }
    Ok(())
}

unsafe extern "C-unwind" {
    // Same as PyO3's declaration, except that it may unwind.
    fn PyObject_CallObject(callable: *mut ffi::PyObject, arguments: *mut ffi::PyObject)
    -> *mut ffi::PyObject;
}

/// Parks the thread forever when dropped, which happens only if the stack unwinds.
struct ParkOnUnwind;

impl Drop for ParkOnUnwind {
    fn drop(&mut self) {
        loop {
            std::thread::park();
        }
    }
}

/// Calls a Python callable, which may never return.
///
/// At interpreter exit, CPython before 3.14 terminates other threads that run Python code by unwinding their stacks. Rust
/// destructors that run during this would use a finalized interpreter. Therefore such a thread is parked forever, before any
/// destructor runs; the process exits without it.
pub(crate) fn call_python<'py, A>(callable: &Bound<'py, PyAny>, arguments: A) -> PyResult<Bound<'py, PyAny>>
where
    A: IntoPyObject<'py, Target = PyTuple, Output = Bound<'py, PyTuple>>,
    A::Error: Into<PyErr>,
{
    let py = callable.py();
    let arguments = arguments.into_pyobject(py).map_err(Into::into)?;
    // PyO3 declares the same function as one that cannot unwind. LLVM merges both declarations and would then
    // remove the guard. The call through a pointer prevents this.
    let call: unsafe extern "C-unwind" fn(_, _) -> _ = std::hint::black_box(PyObject_CallObject);
    let park_on_unwind = ParkOnUnwind;
    // SAFETY: the GIL is held, and both objects live until the call returns.
    let result = unsafe { call(callable.as_ptr(), arguments.as_ptr()) };
    std::mem::forget(park_on_unwind);
    // SAFETY: a new reference, or null with an exception set.
    unsafe { Bound::from_owned_ptr_or_err(py, result) }
}
