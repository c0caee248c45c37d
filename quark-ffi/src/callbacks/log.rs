//! Passes log messages to a C callback, or to standard error. The queue, and the thread that runs the callback, are in the core.

use std::ffi::{c_char, c_void};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};

use quark_core::host::{self, LogReceiver, LogRecord};

use crate::base::boundary;
use crate::base::fork;
use crate::base::pointer;
use crate::base::status::quark_status_t;
use crate::base::strings::c_string;
use crate::callbacks::callback_types::quark_finalizer_fn;
use crate::callbacks::callbacks_and_finalizers::UserData;

/// Log level: errors.
pub const QUARK_LOG_ERROR: i32 = 1;
/// Log level: problems after which Quark continues.
pub const QUARK_LOG_WARN: i32 = 2;
/// Log level: events for operators, such as starts, stops and membership changes.
pub const QUARK_LOG_INFO: i32 = 3;
/// Log level: details for debugging.
pub const QUARK_LOG_DEBUG: i32 = 4;
/// Log level: everything.
pub const QUARK_LOG_TRACE: i32 = 5;

/// Receives a log message. `target` is `quark::silo`, `quark::membership`, `quark::link`, `quark::handler`
/// or `quark::task`.
/// `message` ends with the fields of the event as ` key=value`. Both are valid until the callback returns.
pub type quark_log_fn = Option<
    unsafe extern "C" fn(user_data: *mut c_void, level: i32, target: *const c_char, message: *const c_char),
>;

type LogFn = unsafe extern "C" fn(*mut c_void, i32, *const c_char, *const c_char);

/// The most texts that `quark_warn_once` remembers.
/// cbindgen:ignore
const MAX_WARNINGS: usize = 256;

/// The program or the default has decided where the log goes.
static IS_CHOSEN: AtomicBool = AtomicBool::new(false);
static IS_DEFAULT: AtomicBool = AtomicBool::new(false);

/// Has warnings and errors written to standard error, unless the program has chosen otherwise. Only the log tells of the failures
/// of work that nobody waits for.
pub(crate) fn use_default() {
    if !IS_CHOSEN.swap(true, Ordering::AcqRel) {
        host::log_to_stderr();
        IS_DEFAULT.store(true, Ordering::Release);
    }
}

/// Waits briefly until standard error has the messages so far, because the program may exit next.
pub(crate) fn flush_default() {
    if IS_DEFAULT.load(Ordering::Acquire) {
        host::flush_log();
    }
}

/// Logs a warning, unless this process has logged the same text in this way before. After 256 different texts, it logs no more. The
/// headers for C++ use it.
///
/// Errors: `QUARK_INVALID_ARGUMENT`.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_warn_once(message: *const c_char) -> quark_status_t {
    static LOGGED: Mutex<Vec<String>> = Mutex::new(Vec::new());
    boundary::status(|| {
        // SAFETY: quark.h requires NULL or a string.
        let message = unsafe { pointer::text(message, "message") }?;
        // In a forked child, a thread that is gone may hold the lock.
        let Some(mut logged) = host::check_fork().ok().and_then(|()| LOGGED.lock().ok()) else {
            return Ok(());
        };
        if logged.len() < MAX_WARNINGS && !logged.iter().any(|earlier| earlier == message) {
            logged.push(message.to_owned());
            tracing::warn!(target: quark_core::HANDLER, "{message}");
        }
        Ok(())
    })
}

/// Sets the callback for log messages of `max_level` (`QUARK_LOG_...`) and more severe ones; NULL turns the log off.
/// Until this is called, warnings and errors go to standard error.
/// The callback gets one message at a time, on a thread of its own.
///
/// The previous callback first gets the messages logged before this call, then its finalizer runs, then this
/// function returns. Inside the log callback, this function returns without waiting. At most 4,096 messages are queued;
/// further ones are dropped and their number is logged. A log that is off costs nothing. A child that is
/// forked while Quark is not running keeps the callback and calls it with its copy of `user_data`.
///
/// Errors: `QUARK_INVALID_ARGUMENT`; `QUARK_NOT_RUNNING` in a child that was forked while Quark ran;
/// `QUARK_OVERLOADED` if no thread can be created; `QUARK_INTERNAL` in a Rust program with its own `tracing`
/// subscriber, which gets the messages.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_set_log_callback(
    callback: quark_log_fn,
    user_data: *mut c_void,
    finalizer: quark_finalizer_fn,
    max_level: i32,
) -> quark_status_t {
    let data = UserData::new(user_data, finalizer);
    boundary::status(|| {
        fork::install_fork_handler();
        let receiver = callback.map(|function: LogFn| {
            Arc::new(move |record: &LogRecord| {
                let (target, message) = (c_string(record.target), c_string(&record.message));
                // SAFETY: `user_data` lives as long as the receiver; the strings live until the callback has
                // returned.
                unsafe { function(data.pointer(), record.level, target.as_ptr(), message.as_ptr()) };
            }) as LogReceiver
        });
        host::set_log_receiver(max_level, receiver)?;
        IS_CHOSEN.store(true, Ordering::Release);
        IS_DEFAULT.store(false, Ordering::Release);
        Ok(())
    })
}
