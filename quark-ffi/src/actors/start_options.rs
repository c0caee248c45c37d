//! The options of a start, as an object.

use std::ffi::c_char;
use std::ptr;
use std::time::{Duration, UNIX_EPOCH};

use quark_actors::jobs::{OptionValue, StartOptions};
use quark_actors::messages::Letter;
use quark_core::Result;

use crate::base::status::quark_status_t;
use crate::base::{boundary, pointer};

/// The options of the start of a job or a task; see docs/reference/options.md. It keeps its first error, which each start with it
/// reports. Starts copy it, and may do so on several threads while nobody changes it.
pub struct quark_start_options_t(Result<StartOptions>);

impl quark_start_options_t {
    /// # Safety
    /// `options` is NULL or live.
    pub(crate) unsafe fn read(options: *const Self) -> Result<StartOptions> {
        // SAFETY: required of the caller.
        unsafe { pointer::borrow(options, "options") }?.0.clone()
    }

    /// # Safety
    /// `options` is NULL or live.
    pub(crate) unsafe fn apply(options: *const Self, letter: Letter) -> Result<Letter> {
        // SAFETY: required of the caller.
        Ok(if options.is_null() { letter } else { letter.options(&unsafe { Self::read(options) }?) })
    }

    /// # Safety
    /// `options` is NULL or live, and `option` NULL or a string.
    unsafe fn set(
        options: *mut Self,
        option: *const c_char,
        value: impl FnOnce() -> Result<OptionValue>,
    ) -> quark_status_t {
        boundary::status(|| {
            // SAFETY: required of the caller.
            let (Self(kept), option) =
                unsafe { (pointer::borrow_mut(options, "options")?, pointer::text(option, "option")) };
            let options = kept.as_mut().map_err(|error| error.clone())?;
            option
                .and_then(|option| options.set(option, value()?))
                .inspect_err(|error| *kept = Err(error.clone()))
        })
    }
}

/// Creates options that are all at their defaults. Never NULL. Free them with `quark_start_options_free`.
#[unsafe(no_mangle)]
pub extern "C" fn quark_start_options_new() -> *mut quark_start_options_t {
    boundary::value_or(ptr::null_mut(), || {
        Box::into_raw(Box::new(quark_start_options_t(Ok(StartOptions::default()))))
    })
}

/// Frees options. NULL is allowed.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_start_options_free(options: *mut quark_start_options_t) {
    // SAFETY: quark.h requires NULL or options that are not used again.
    boundary::value_or((), || drop(unsafe { pointer::take(options) }));
}

/// Sets the option `queue`, `fairness_key` or `if_exists`.
///
/// Errors: `QUARK_INVALID_ARGUMENT`.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_start_options_set_text(
    options: *mut quark_start_options_t,
    option: *const c_char,
    text: *const c_char,
) -> quark_status_t {
    // SAFETY: quark.h requires NULL or valid pointers.
    unsafe {
        quark_start_options_t::set(options, option, || {
            Ok(OptionValue::Text(pointer::text(text, "text")?.into()))
        })
    }
}

/// Sets the option `priority`.
///
/// Errors: `QUARK_INVALID_ARGUMENT`.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_start_options_set_number(
    options: *mut quark_start_options_t,
    option: *const c_char,
    number: i32,
) -> quark_status_t {
    // SAFETY: quark.h requires NULL or valid pointers.
    unsafe { quark_start_options_t::set(options, option, || Ok(OptionValue::Integer(number))) }
}

/// Sets the option `delay`, `expires` or `attempt_timeout` to a duration. `delay` counts from each start, and `expires` from the end of the delay.
///
/// Errors: `QUARK_INVALID_ARGUMENT`.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_start_options_set_duration_ms(
    options: *mut quark_start_options_t,
    option: *const c_char,
    time_ms: u64,
) -> quark_status_t {
    // SAFETY: quark.h requires NULL or valid pointers.
    unsafe {
        quark_start_options_t::set(options, option, || Ok(OptionValue::After(Duration::from_millis(time_ms))))
    }
}

/// Sets the option `delay` or `expires` to a time on the store's clock, in Unix milliseconds.
///
/// Errors: `QUARK_INVALID_ARGUMENT`.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_start_options_set_time(
    options: *mut quark_start_options_t,
    option: *const c_char,
    at_ms: i64,
) -> quark_status_t {
    let time = || Ok(OptionValue::At(UNIX_EPOCH + Duration::from_millis(at_ms.try_into().unwrap_or(0))));
    // SAFETY: quark.h requires NULL or valid pointers.
    unsafe { quark_start_options_t::set(options, option, time) }
}

/// Adds an entry to the option `context`, which has at most 4 KiB. The job reads it with `quark_turn_start_context`.
///
/// Errors: `QUARK_INVALID_ARGUMENT`.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_start_options_add_context(
    options: *mut quark_start_options_t,
    name: *const c_char,
    text: *const c_char,
) -> quark_status_t {
    // SAFETY: quark.h requires NULL or valid pointers.
    unsafe {
        quark_start_options_t::set(options, c"context".as_ptr(), || {
            Ok(OptionValue::Strings(
                [(pointer::text(name, "name")?.into(), pointer::text(text, "text")?.into())].into(),
            ))
        })
    }
}
