//! C callbacks: their function types, and wrappers that pair a function with its `user_data`. See
//! [`callbacks_and_finalizers`](crate::callbacks::callbacks_and_finalizers) for the threads on which they run.

use std::ffi::c_void;
use std::sync::Arc;

use quark_core::Result;

use crate::base::byte_buffers::quark_bytes_t;
use crate::base::status::quark_error_t;
use crate::callbacks::callbacks_and_finalizers::UserData;
use crate::values::envelope::quark_envelope_t;
use crate::values::request::quark_request_t;
use crate::values::silo_info::quark_silo_info_t;

/// Releases the `user_data` of a callback. Runs exactly once for each call to which it was passed, even a
/// failed one, and never before the last callback with this `user_data` has returned. May be NULL.
pub type quark_finalizer_fn = Option<unsafe extern "C" fn(user_data: *mut c_void)>;

/// Handles a request. The callback owns the request and must end it with `quark_request_reply`,
/// `quark_request_fail` or `quark_request_free`, now or later, from any thread.
pub type quark_request_fn =
    Option<unsafe extern "C" fn(user_data: *mut c_void, request: *mut quark_request_t)>;

/// Receives the outcome of an asynchronous call: either `reply` or `error`; the other is NULL. The callback
/// must free whichever it gets.
pub type quark_reply_fn = Option<
    unsafe extern "C" fn(user_data: *mut c_void, reply: *mut quark_bytes_t, error: *mut quark_error_t),
>;

/// Receives the outcome of `quark_silo_send_async`: either `response` or `error`, which the callback must free. Both are NULL
/// once a one-way envelope is queued.
pub type quark_response_fn = Option<
    unsafe extern "C" fn(user_data: *mut c_void, response: *mut quark_envelope_t, error: *mut quark_error_t),
>;

/// Handles 1 to `QUARK_MAX_BATCH` requests that were waiting, in order of arrival. The callback owns each of
/// them, as in `quark_request_fn`. The array is valid until the callback returns.
pub type quark_request_batch_fn =
    Option<unsafe extern "C" fn(user_data: *mut c_void, requests: *const *mut quark_request_t, count: usize)>;

/// The outcome of one asynchronous call.
#[repr(C)]
pub struct quark_ending_t {
    /// The `user_data` passed to the call.
    pub user_data: *mut c_void,
    /// The reply, or NULL. Owned by the callback, which must free it.
    pub reply: *mut quark_bytes_t,
    /// The error, or NULL. Owned by the callback, which must free it.
    pub error: *mut quark_error_t,
}

/// Receives the outcomes of 1 to `QUARK_MAX_BATCH` asynchronous calls, in order of completion. `user_data` is
/// the pointer given to `quark_config_set_ending_batch_callback`. The array is valid until the callback
/// returns.
pub type quark_ending_batch_fn =
    Option<unsafe extern "C" fn(user_data: *mut c_void, endings: *const quark_ending_t, count: usize)>;

/// Called when a silo joined, left or changed; `kind` is a `QUARK_SILO_...` constant such as
/// `QUARK_SILO_JOINED`. `silo` is valid until the callback returns.
pub type quark_membership_fn =
    Option<unsafe extern "C" fn(user_data: *mut c_void, kind: i32, silo: *const quark_silo_info_t)>;

/// A silo was added to the view.
pub const QUARK_SILO_JOINED: i32 = 1;
/// A silo was removed from the view.
pub const QUARK_SILO_LEFT: i32 = 2;
/// A silo in the view changed: its incarnation, endpoint, status, weight, set of actor types, or draining
/// state.
pub const QUARK_SILO_UPDATED: i32 = 3;

/// The `user_data` of a callback or call.
#[derive(Clone, Copy)]
pub(crate) struct UserDataPointer(pub(crate) *mut c_void);

// SAFETY: Quark never dereferences it. The header documents the threads on which callbacks run.
unsafe impl Send for UserDataPointer {}
// SAFETY: as above.
unsafe impl Sync for UserDataPointer {}

/// A C function with its `user_data`. `F` is a non-null function pointer, such as `ReplyFn`.
#[derive(Clone)]
pub(crate) struct Callback<F> {
    pub(crate) function: F,
    data: Arc<UserData>,
}

impl<F: Copy> Callback<F> {
    /// # Errors
    /// `INVALID_ARGUMENT` for a NULL function.
    pub(crate) fn new(function: Option<F>, data: Arc<UserData>, name: &str) -> Result<Self> {
        Ok(Self { function: function.ok_or_else(|| crate::base::pointer::null_error(name))?, data })
    }

    /// A copy that does not own the `user_data`. Call it only while holding a `CallbackToken`.
    pub(crate) fn to_ref(&self) -> CallbackRef<F> {
        CallbackRef { function: self.function, data: UserDataPointer(self.data.pointer()) }
    }

    pub(crate) fn data(&self) -> Arc<UserData> {
        self.data.clone()
    }
}

#[derive(Clone, Copy)]
pub(crate) struct CallbackRef<F> {
    pub(crate) function: F,
    pub(crate) data: UserDataPointer,
}

#[derive(Clone, Copy)]
pub(crate) enum RequestFn {
    Each(unsafe extern "C" fn(*mut c_void, *mut quark_request_t)),
    Batch(unsafe extern "C" fn(*mut c_void, *const *mut quark_request_t, usize)),
}

pub(crate) type EndingBatchFn = unsafe extern "C" fn(*mut c_void, *const quark_ending_t, usize);
pub(crate) type ResponseFn = unsafe extern "C" fn(*mut c_void, *mut quark_envelope_t, *mut quark_error_t);
pub(crate) type ReplyFn = unsafe extern "C" fn(*mut c_void, *mut quark_bytes_t, *mut quark_error_t);
pub(crate) type MembershipFn = unsafe extern "C" fn(*mut c_void, i32, *const quark_silo_info_t);
