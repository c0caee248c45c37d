//! Making many calls at once.

use std::ffi::{c_char, c_void};

use quark_core::{Endings as _, Error, ErrorKind, Result, host};

use crate::base::boundary;
use crate::base::byte_buffers::quark_bytes_view_t;
use crate::base::pointer;
use crate::base::status::quark_status_t;
use crate::callbacks::callback_types::quark_reply_fn;
use crate::calls::calls_and_queries::{CallArguments, CallOperations, timeout};
use crate::calls::client::quark_client_t;
use crate::calls::silo::quark_silo_t;

/// One of several calls made at once. Everything it points to is copied before the function returns.
#[repr(C)]
#[derive(Clone, Copy)]
pub struct quark_message_t {
    /// The actor's type.
    pub actor_type: *const c_char,
    /// The actor's id.
    pub actor_id: *const c_char,
    /// The method to call.
    pub method_name: *const c_char,
    /// The arguments.
    pub payload: quark_bytes_view_t,
    /// Passed to the callback together with the outcome.
    pub user_data: *mut c_void,
}

impl quark_message_t {
    fn arguments(&self) -> CallArguments {
        let Self { actor_type, actor_id, method_name, payload, .. } = *self;
        CallArguments { actor_type, actor_id, method_name, payload }
    }
}

/// # Safety
/// `messages` is NULL or points to `count` elements that outlive `'a` and are not written meanwhile.
unsafe fn borrow<'a>(messages: *const quark_message_t, count: usize) -> Result<&'a [quark_message_t]> {
    if count == 0 {
        return Ok(&[]);
    }
    if messages.is_null() {
        let message = format!("messages=NULL: must not be NULL when count={count}");
        return Err(Error::new(ErrorKind::InvalidArgument, message));
    }
    if count > isize::MAX as usize / size_of::<quark_message_t>() {
        return Err(Error::invalid("count", count, "is more than there can be"));
    }
    // SAFETY: neither NULL nor too long; the rest is required of the caller.
    Ok(unsafe { std::slice::from_raw_parts(messages, count) })
}

impl CallOperations {
    /// # Safety
    /// As quark.h requires.
    unsafe fn call_many(
        &self,
        messages: *const quark_message_t,
        count: usize,
        timeout_ms: u64,
        callback: quark_reply_fn,
    ) -> Result<()> {
        host::check_fork()?;
        // SAFETY: required of the caller.
        let messages = unsafe { borrow(messages, count) }?;
        let (completions, timeout) = (self.host.batch_completion(callback)?, timeout(timeout_ms));
        let calls = messages.iter().filter_map(|message| {
            let key = message.user_data.expose_provenance();
            // SAFETY: required of the caller.
            match unsafe { message.arguments().to_message(timeout) } {
                Ok(message) => Some((key, message)),
                Err(error) => {
                    // Reported through the callback, like every other failure.
                    completions.clone().ended(key, Err(error));
                    None
                }
            }
        });
        self.caller.call_many(calls, completions.clone());
        Ok(())
    }
}

/// Makes `count` calls at once, which costs less than separate calls. Each behaves like
/// `quark_silo_call_async` with this timeout and callback, but cannot be cancelled. Calls to one actor keep
/// their order. Never blocks.
///
/// The outcome of each call is reported separately, even if its message is invalid.
///
/// Errors, after which no call was made: `QUARK_INVALID_ARGUMENT` if `silo` is NULL, `messages` is NULL and
/// `count` is not 0, `count` is impossibly large, or there is no callback; `QUARK_NOT_RUNNING` in a forked
/// child.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_silo_call_many(
    silo: *const quark_silo_t,
    messages: *const quark_message_t,
    count: usize,
    timeout_ms: u64,
    callback: quark_reply_fn,
) -> quark_status_t {
    boundary::status(|| {
        // SAFETY: quark.h requires NULL or valid pointers, and a function that may be called with such data.
        unsafe { pointer::borrow(silo, "silo")?.calls.call_many(messages, count, timeout_ms, callback) }
    })
}

/// As `quark_silo_call_many`; the callback runs on one of the client's callback threads.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_client_call_many(
    client: *const quark_client_t,
    messages: *const quark_message_t,
    count: usize,
    timeout_ms: u64,
    callback: quark_reply_fn,
) -> quark_status_t {
    boundary::status(|| {
        // SAFETY: as for `quark_silo_call_many`.
        unsafe { pointer::borrow(client, "client")?.calls.call_many(messages, count, timeout_ms, callback) }
    })
}
