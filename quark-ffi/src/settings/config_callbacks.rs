//! Settings for callbacks: handlers, call outcomes and membership events, and the threads or loop that run them.

use std::ffi::{c_char, c_void};

use quark_core::{Error, Result};

use crate::base::pointer;
use crate::base::status::quark_status_t;
use crate::callbacks::callback_types::{
    Callback, RequestFn, quark_ending_batch_fn, quark_finalizer_fn, quark_membership_fn,
    quark_request_batch_fn, quark_request_fn,
};
use crate::callbacks::callbacks_and_finalizers::UserData;
use crate::callbacks::event_loop::{self, quark_loop_t};
use crate::settings::config::{apply_setting, apply_setting_for, quark_config_t};

/// The largest value accepted by `quark_config_set_callback_threads`.
const MAX_CALLBACK_THREADS: u32 = 1024;

impl quark_config_t {
    /// Adds the handler of an actor type or, for `None`, the fallback handler for all other types.
    fn add_handler(&mut self, actor_type: Option<&str>, handler: Callback<RequestFn>) -> Result<()> {
        let Some(actor_type) = actor_type else {
            return set_once(&mut self.handler, handler, "handler");
        };
        if self.handlers.contains_key(actor_type) {
            return Err(Error::invalid("handlers", actor_type, "the actor type has a handler already"));
        }
        self.handlers.insert(actor_type.to_owned(), handler);
        Ok(())
    }
}

/// Sets an option that may be set only once.
fn set_once<T>(slot: &mut Option<T>, value: T, setting: &str) -> Result<()> {
    if slot.is_some() {
        return Err(Error::invalid(setting, "", "was given twice"));
    }
    *slot = Some(value);
    Ok(())
}

/// Sets the fallback handler, for all actor types without a handler of their own. Once per config. It also gets the calls of
/// actors whose silos are down, except those with a key, so prefer `quark_config_set_handler_for`.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_config_set_handler(
    config: *mut quark_config_t,
    handler: quark_request_fn,
    user_data: *mut c_void,
    finalizer: quark_finalizer_fn,
) -> quark_status_t {
    let data = UserData::new(user_data, finalizer);
    // SAFETY: quark.h requires NULL or a live config, and a function that may be called with this data.
    unsafe {
        apply_setting(config, "handler", |config| {
            config.add_handler(None, Callback::new(handler.map(RequestFn::Each), data, "handler")?)
        })
    }
}

/// Sets the handler for one actor type. Once per type. A silo that has only such handlers declares their
/// types and owns no actors of other types.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_config_set_handler_for(
    config: *mut quark_config_t,
    actor_type: *const c_char,
    handler: quark_request_fn,
    user_data: *mut c_void,
    finalizer: quark_finalizer_fn,
) -> quark_status_t {
    let data = UserData::new(user_data, finalizer);
    // SAFETY: quark.h requires NULL or a live config, NULL or a string, and a function that may be called with
    // this data.
    unsafe {
        apply_setting_for(config, "handler", actor_type, |config| {
            let actor_type = pointer::text(actor_type, "actor_type")?;
            let handler = Callback::new(handler.map(RequestFn::Each), data, "handler")?;
            config.add_handler(Some(actor_type), handler)
        })
    }
}

/// Sets a handler that takes all waiting requests at once, for one actor type or, if `actor_type` is NULL,
/// for all types without a handler. Call this instead of `quark_config_set_handler_for` or
/// `quark_config_set_handler`. Quark never waits to fill a batch. Calls made in the handler inherit no deadlines,
/// correlation ids or traces.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_config_set_batch_handler(
    config: *mut quark_config_t,
    actor_type: *const c_char,
    handler: quark_request_batch_fn,
    user_data: *mut c_void,
    finalizer: quark_finalizer_fn,
) -> quark_status_t {
    let data = UserData::new(user_data, finalizer);
    // SAFETY: quark.h requires NULL or a live config, NULL or a string, and a function that may be called with
    // this data.
    unsafe {
        apply_setting_for(config, "handler", actor_type, |config| {
            let actor_type = pointer::optional_text(actor_type, "actor_type")?;
            let handler = Callback::new(handler.map(RequestFn::Batch), data, "handler")?;
            config.add_handler(actor_type, handler)
        })
    }
}

/// Sets the callback for the outcomes of asynchronous calls that were made without a callback. It gets all
/// available outcomes at once. Once per config.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_config_set_ending_batch_callback(
    config: *mut quark_config_t,
    callback: quark_ending_batch_fn,
    user_data: *mut c_void,
    finalizer: quark_finalizer_fn,
) -> quark_status_t {
    let data = UserData::new(user_data, finalizer);
    // SAFETY: quark.h requires NULL or a live config, and a function that may be called with this data.
    unsafe {
        apply_setting(config, "ending_batch_callback", |config| {
            set_once(
                &mut config.on_endings,
                Callback::new(callback, data, "callback")?,
                "ending_batch_callback",
            )
        })
    }
}

/// Sets the callback for silos that join, leave or change. It gets the events in order, beginning with a join
/// for each silo in the first view. Runs on the same threads as replies. Once per config.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_config_set_membership_callback(
    config: *mut quark_config_t,
    callback: quark_membership_fn,
    user_data: *mut c_void,
    finalizer: quark_finalizer_fn,
) -> quark_status_t {
    let data = UserData::new(user_data, finalizer);
    // SAFETY: quark.h requires NULL or a live config, and a function that may be called with this data.
    unsafe {
        apply_setting(config, "membership_callback", |config| {
            set_once(
                &mut config.on_membership,
                Callback::new(callback, data, "callback")?,
                "membership_callback",
            )
        })
    }
}

/// Sets how many requests of one handler may run at once: 1 to 1,024, default 1. The same limit applies to
/// the callbacks for replies and events.
///
/// With 1, the requests of a handler run one after the other, in order, and so do replies and events.
/// Exception: while a callback waits in a blocking call of Quark, the next one runs on another thread, so
/// state kept across such a call needs a lock. With more threads, callbacks start in order and may overlap.
/// Handlers of different actor types always run independently: one that never returns blocks only its own
/// requests.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_config_set_callback_threads(
    config: *mut quark_config_t,
    threads: u32,
) -> quark_status_t {
    // SAFETY: quark.h requires NULL or a live config.
    unsafe {
        apply_setting(config, "callback_threads", |config| {
            if threads == 0 || threads > MAX_CALLBACK_THREADS {
                return Err(Error::invalid("callback_threads", threads, "must be 1 to 1024"));
            }
            config.callback_threads = threads as usize;
            Ok(())
        })
    }
}

/// Runs all callbacks, and the finalizers of objects started from now on, in `quark_loop_run` of this loop
/// instead of on threads of Quark: one at a time and in order. `quark_config_set_callback_threads` then has
/// no effect. NULL reverts this. The program still owns the loop. Callbacks for log messages and Redis credentials
/// still run on threads of Quark, and placement callbacks on the calling thread.
///
/// On the loop's thread, use the `_async` functions: a blocking call delays callbacks, and times out if it
/// targets the calling silo. The `_stop` and `_free` functions run callbacks that are due while they wait;
/// call them on the loop's thread. To stop without waiting, call `quark_silo_stop` in a callback, and keep
/// running the loop until `quark_silo_is_running` is false.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_config_set_loop(
    config: *mut quark_config_t,
    event_loop: *const quark_loop_t,
) -> quark_status_t {
    // SAFETY: quark.h requires NULL or a live config, and NULL or a live loop.
    unsafe {
        apply_setting(config, "loop", |config| {
            config.event_loop = event_loop::from_pointer(event_loop);
            Ok(())
        })
    }
}
