//! Captures the request context of a callback, so that calls made later can inherit it.

use std::ffi::{c_char, c_void};
use std::ptr;

use quark_core::Error;
use quark_core::host::RequestScope;

use crate::base::pointer::Out;
use crate::base::status::{quark_error_t, quark_status_t};
use crate::base::{boundary, pointer};

/// The context of a request or turn, for calls that are made later: the deadline, the correlation id, the trace, and
/// the call chain. Immutable; any thread may use it.
pub struct quark_context_t(RequestScope);

/// The callback of `quark_context_run`.
pub type quark_work_fn = Option<unsafe extern "C" fn(user_data: *mut c_void)>;

/// Captures the context of the callback that runs on this thread; NULL outside of callbacks and in a batch
/// handler. Free it with `quark_context_free`.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_context_current() -> *mut quark_context_t {
    boundary::value_or(ptr::null_mut(), || {
        let current = RequestScope::current();
        current.map_or(ptr::null_mut(), |scope| Box::into_raw(Box::new(quark_context_t(scope))))
    })
}

/// Copies a context and replaces its trace, so that calls made in the copy are children of the given span.
/// `context` may be NULL. `traceparent` and `tracestate` are the W3C Trace Context headers; the latter may be
/// empty.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_context_with_trace(
    context: *const quark_context_t,
    traceparent: *const c_char,
    tracestate: *const c_char,
    traced: *mut *mut quark_context_t,
    error: *mut *mut quark_error_t,
) -> quark_status_t {
    // SAFETY: quark.h requires NULL or a live context, NULL or strings, and NULL or writable pointers.
    unsafe {
        boundary::status_and_error(error, || {
            let base = context.as_ref().map(|context| context.0.clone());
            let traceparent = pointer::text(traceparent, "traceparent")?;
            let tracestate = pointer::text(tracestate, "tracestate")?;
            let traced = Out::new(traced, "traced")?;
            traced.give(quark_context_t(RequestScope::with_trace(base, traceparent, tracestate)?));
            Ok(())
        })
    }
}

/// Copies a context, and adds a pair to the metadata of the calls that are made in the copy. `context` may be NULL. A key
/// consists of `a-z 0-9 . _ -`, and a value has no control characters. The handler's own calls do not inherit metadata.
///
/// Errors: `QUARK_INVALID_ARGUMENT`; `QUARK_PAYLOAD_TOO_LARGE` above 8 KiB in all.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_context_with_metadata(
    context: *const quark_context_t,
    key: *const c_char,
    value: *const c_char,
    copy: *mut *mut quark_context_t,
    error: *mut *mut quark_error_t,
) -> quark_status_t {
    // SAFETY: quark.h requires NULL or a live context, NULL or strings, and NULL or writable pointers.
    unsafe {
        boundary::status_and_error(error, || {
            let base = context.as_ref().map(|context| context.0.clone());
            let (key, value) = (pointer::text(key, "key")?, pointer::text(value, "value")?);
            let copy = Out::new(copy, "copy")?;
            copy.give(quark_context_t(RequestScope::with_metadata(base, key, value)?));
            Ok(())
        })
    }
}

/// Runs `work` at once, on this thread. Its calls inherit the context, as if the original callback made them.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_context_run(
    context: *const quark_context_t,
    work: quark_work_fn,
    user_data: *mut c_void,
) -> quark_status_t {
    boundary::status(|| {
        // SAFETY: quark.h requires NULL or a live context.
        let context = unsafe { pointer::borrow(context, "context") }?;
        let work = work.ok_or_else(|| pointer::null_error("work"))?;
        // SAFETY: quark.h requires a function that may be called with this data.
        context.0.clone().run(|| unsafe { work(user_data) });
        Ok::<(), Error>(())
    })
}

/// Frees a context. NULL is allowed.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_context_free(context: *mut quark_context_t) {
    // SAFETY: quark.h requires NULL or a context that is not used again.
    boundary::value_or((), || drop(unsafe { pointer::take(context) }));
}
