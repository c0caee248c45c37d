//! Calling each silo that serves a type.

use std::ffi::{CString, c_char};
use std::future::IntoFuture as _;
use std::ptr;

use bytes::Bytes;
use quark_core::{Broadcast, Error, Result};

use crate::base::boundary;
use crate::base::byte_buffers::{quark_bytes_t, quark_bytes_view_t};
use crate::base::pointer::{self, Out};
use crate::base::status::{quark_error_t, quark_status_t};
use crate::base::strings::c_string;
use crate::calls::calls_and_queries::{CallOperations, poll_then_block, timeout};
use crate::calls::client::quark_client_t;
use crate::calls::silo::quark_silo_t;

/// The reply or the error of each silo of a broadcast, sorted by their ids. Immutable.
pub struct quark_replies_t(Vec<(CString, Result<Bytes>)>);

impl CallOperations {
    /// # Safety
    /// As quark.h requires.
    unsafe fn broadcast(
        &self,
        [actor_type, method_name]: [*const c_char; 2],
        payload: quark_bytes_view_t,
        timeout_ms: u64,
        replies: *mut *mut quark_replies_t,
    ) -> Result<()> {
        // SAFETY: required of the caller.
        let (actor_type, method, payload, replies) = unsafe {
            (
                pointer::text(actor_type, "actor_type")?,
                pointer::text(method_name, "method_name")?,
                payload.copy("payload")?,
                Out::new(replies, "replies")?,
            )
        };
        quark_core::host::check_may_block()?;
        let broadcast = self.caller.broadcast(actor_type, method, payload);
        let ended = poll_then_block(
            timeout(timeout_ms).into_iter().fold(broadcast, Broadcast::timeout).into_future(),
        )?;
        replies
            .give(quark_replies_t(ended.into_iter().map(|(id, it)| (c_string(id.as_str()), it)).collect()));
        Ok(())
    }
}

/// Calls the handler of a type on each active silo that serves it, this one included. The actor id of each request is the id of
/// its silo. Blocks until all calls have ended, for at most `timeout_ms` (0: the default timeout). It succeeds even if they fail.
///
/// Errors: `QUARK_NO_SILO` if no silo serves the type; `QUARK_INVALID_ARGUMENT`, also for a type of actors;
/// `QUARK_PAYLOAD_TOO_LARGE`, `QUARK_NOT_RUNNING`, `QUARK_REENTRANT`; `QUARK_TIMEOUT` if an inherited deadline has passed.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_silo_broadcast(
    silo: *const quark_silo_t,
    actor_type: *const c_char,
    method_name: *const c_char,
    payload: quark_bytes_view_t,
    timeout_ms: u64,
    replies: *mut *mut quark_replies_t,
    error: *mut *mut quark_error_t,
) -> quark_status_t {
    // SAFETY: quark.h requires NULL or valid pointers.
    unsafe {
        boundary::status_and_error(error, || {
            CallOperations::of_silo(silo)?.broadcast([actor_type, method_name], payload, timeout_ms, replies)
        })
    }
}

/// As `quark_silo_broadcast`.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_client_broadcast(
    client: *const quark_client_t,
    actor_type: *const c_char,
    method_name: *const c_char,
    payload: quark_bytes_view_t,
    timeout_ms: u64,
    replies: *mut *mut quark_replies_t,
    error: *mut *mut quark_error_t,
) -> quark_status_t {
    // SAFETY: quark.h requires NULL or valid pointers.
    unsafe {
        boundary::status_and_error(error, || {
            CallOperations::of_client(client)?.broadcast(
                [actor_type, method_name],
                payload,
                timeout_ms,
                replies,
            )
        })
    }
}

/// Returns the number of silos that were called; 0 for NULL.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_replies_count(replies: *const quark_replies_t) -> usize {
    // SAFETY: quark.h requires NULL or live replies.
    boundary::value_or(0, || unsafe { replies.as_ref() }.map_or(0, |replies| replies.0.len()))
}

/// Returns the id of a silo that was called, valid until `quark_replies_free`; NULL beyond the last one, and for NULL.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_replies_silo_id(
    replies: *const quark_replies_t,
    index: usize,
) -> *const c_char {
    boundary::value_or(ptr::null(), || {
        // SAFETY: quark.h requires NULL or live replies.
        let found = unsafe { replies.as_ref() }.and_then(|replies| replies.0.get(index));
        found.map_or(ptr::null(), |(id, _)| id.as_ptr())
    })
}

/// Returns the outcome of the call to that silo, as `quark_silo_call` would. Never blocks.
///
/// Errors: that of the call; `QUARK_INVALID_ARGUMENT` beyond the last silo.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_replies_get(
    replies: *const quark_replies_t,
    index: usize,
    reply: *mut *mut quark_bytes_t,
    error: *mut *mut quark_error_t,
) -> quark_status_t {
    // SAFETY: quark.h requires NULL or valid pointers.
    unsafe {
        boundary::status_and_error(error, || {
            let (replies, reply) = (pointer::borrow(replies, "replies")?, Out::new(reply, "reply")?);
            let beyond = || Error::invalid("index", index, &format!("must be less than {}", replies.0.len()));
            reply.give(quark_bytes_t(replies.0.get(index).ok_or_else(beyond)?.1.clone()?));
            Ok(())
        })
    }
}

/// Frees replies. NULL is allowed.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_replies_free(replies: *mut quark_replies_t) {
    // SAFETY: quark.h requires NULL or replies that are not used again.
    boundary::value_or((), || drop(unsafe { pointer::take(replies) }));
}
