//! Wrappers for the body of every exported function. They turn panics into errors, and run calls made during
//! process exit on a thread whose thread-local storage still works.

use std::any::Any;
use std::cell::Cell;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Once;

use quark_core::{Error, ErrorKind, Result};

use crate::base::process_exit::{is_exiting, run_on_exit_thread};
use crate::base::status::{QUARK_OK, quark_error_t, quark_status_t};

thread_local! {
    static IN_QUARK: Cell<bool> = const { Cell::new(false) };
}

/// Runs `work` and returns `on_panic` if it panics.
pub(crate) fn value_or<T>(on_panic: T, work: impl FnOnce() -> T) -> T {
    run_guarded(work).unwrap_or(on_panic)
}

/// Runs `work` for a function that returns a status but no error object.
pub(crate) fn status(work: impl FnOnce() -> Result<()>) -> quark_status_t {
    // SAFETY: NULL means that no error object is wanted.
    unsafe { status_and_error(std::ptr::null_mut(), work) }
}

/// Runs `work` for a function that returns a status and an error object.
///
/// # Safety
/// `error` is NULL or valid for writing.
pub(crate) unsafe fn status_and_error(
    error: *mut *mut quark_error_t,
    work: impl FnOnce() -> Result<()>,
) -> quark_status_t {
    match run_guarded(work).and_then(|result| result) {
        Ok(()) => QUARK_OK,
        Err(failure) => {
            let code = failure.kind().number();
            if !error.is_null() {
                // SAFETY: required of the caller.
                unsafe { error.write(quark_error_t::new(failure)) };
            }
            code
        }
    }
}

fn run_guarded<T>(work: impl FnOnce() -> T) -> Result<T> {
    if !is_exiting() {
        return catch_panics(work);
    }
    let (mut work, mut result) = (Some(work), None);
    run_on_exit_thread(&mut || result = work.take().map(catch_panics));
    result.unwrap_or_else(|| Err(process_ends()))
}

#[cold]
fn process_ends() -> Error {
    Error::new(ErrorKind::NotRunning, "the process ends")
}

fn catch_panics<T>(work: impl FnOnce() -> T) -> Result<T> {
    silence_panics();
    let outermost = !IN_QUARK.replace(true);
    let result = catch_unwind(AssertUnwindSafe(work));
    if outermost {
        IN_QUARK.set(false);
    }
    result.map_err(defect)
}

#[cold]
fn defect(panic: Box<dyn Any + Send>) -> Error {
    let text =
        panic.downcast_ref::<&str>().copied().or_else(|| panic.downcast_ref::<String>().map(String::as_str));
    let text = text.unwrap_or("a panic without a message");
    Error::new(ErrorKind::Internal, format!("a defect of Quark: {text}"))
}

/// Logs panics of Quark instead of printing them. Panics of the host program keep their previous hook.
fn silence_panics() {
    static ONCE: Once = Once::new();
    ONCE.call_once(|| {
        let before = std::panic::take_hook();
        std::panic::set_hook(Box::new(move |panic| {
            let ours = IN_QUARK.get()
                || std::thread::current().name().is_some_and(|name| name.starts_with("quark-"));
            if ours {
                tracing::error!(target: quark_core::SILO, %panic, "a defect of Quark");
            } else {
                before(panic);
            }
        }));
    });
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_panic_becomes_internal() {
        assert_eq!(status(|| panic!("oops")), ErrorKind::Internal.number());
        assert_eq!(value_or(7, || panic!("oops")), 7);
        let mut error = std::ptr::null_mut();
        // SAFETY: `error` can hold a pointer.
        unsafe {
            status_and_error(&raw mut error, || panic!("oops {}", 1));
            assert!((*error).error().message().contains("oops 1"));
            crate::base::status::quark_error_free(error);
        }
    }
}
