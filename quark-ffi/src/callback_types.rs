//! C callbacks: their function types, and the lifetime of their `user_data`. See
//! [`callbacks_and_finalizers`](crate::callbacks_and_finalizers) for the threads on which they run.

use std::ffi::{CStr, c_char, c_void};
use std::sync::Arc;

use quark_core::{Error, ErrorKind, Result};

use crate::byte_buffers::quark_bytes_t;
use crate::request::quark_request_t;
use crate::silo_info::quark_silo_info_t;
use crate::status::quark_error_t;

/// Releases the `user_data` of a callback. Runs exactly once for each call to which it was passed, even a
/// failed one, and never before the last callback with this `user_data` has returned. May be NULL.
pub type quark_finalizer_fn = Option<unsafe extern "C" fn(user_data: *mut c_void)>;

/// Handles a request. The callback owns the request and must end it with `quark_request_reply`,
/// `quark_request_fail` or `quark_request_free`, now or later, from any thread.
pub type quark_request_fn =
    Option<unsafe extern "C" fn(user_data: *mut c_void, request: *mut quark_request_t)>;

/// Receives the outcome of an asynchronous call: either `reply` or `error`; the other is NULL. The callback
/// owns both and must free them.
pub type quark_reply_fn = Option<
    unsafe extern "C" fn(user_data: *mut c_void, reply: *mut quark_bytes_t, error: *mut quark_error_t),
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
/// the one given to `quark_config_set_ending_batch_callback`. The array is valid until the callback returns.
pub type quark_ending_batch_fn =
    Option<unsafe extern "C" fn(user_data: *mut c_void, endings: *const quark_ending_t, count: usize)>;

/// Maximum number of requests or outcomes passed to one batch callback.
pub const QUARK_MAX_BATCH: usize = 256;

/// Called when a silo joined, left or changed; `kind` is a `QUARK_SILO_...` constant such as
/// `QUARK_SILO_JOINED`. `silo` is valid until the callback returns.
pub type quark_membership_fn =
    Option<unsafe extern "C" fn(user_data: *mut c_void, kind: i32, silo: *const quark_silo_info_t)>;

/// A silo was added to the view.
pub const QUARK_SILO_JOINED: i32 = 1;
/// A silo was removed from the view.
pub const QUARK_SILO_LEFT: i32 = 2;
/// A silo in the view changed: its incarnation, endpoint, status, weight, set of actor types, or whether it
/// drains.
pub const QUARK_SILO_UPDATED: i32 = 3;

/// Size of each of the two buffers filled by a `quark_credentials_fn`, in bytes.
pub const QUARK_CREDENTIAL_BYTES: usize = 4096;

/// Provides credentials for Redis. Writes a user name and a password, each NUL-terminated, into buffers of
/// `QUARK_CREDENTIAL_BYTES` bytes. Both are empty initially; an empty user means the default user. Returns
/// false if there are no credentials; the connection is then retried later.
pub type quark_credentials_fn =
    Option<unsafe extern "C" fn(user_data: *mut c_void, user: *mut c_char, password: *mut c_char) -> bool>;

/// The `user_data` of a callback or call.
#[derive(Clone, Copy)]
pub(crate) struct UserDataPointer(pub(crate) *mut c_void);

// SAFETY: Quark never dereferences it. The header documents the threads on which callbacks run.
unsafe impl Send for UserDataPointer {}
// SAFETY: as above.
unsafe impl Sync for UserDataPointer {}

/// A callback's `user_data` and its finalizer, which runs on drop.
pub(crate) struct UserData {
    pointer: UserDataPointer,
    finalizer: quark_finalizer_fn,
}

impl UserData {
    /// Takes ownership: the finalizer will run even if the caller fails later.
    pub(crate) fn new(pointer: *mut c_void, finalizer: quark_finalizer_fn) -> Arc<Self> {
        Arc::new(Self { pointer: UserDataPointer(pointer), finalizer })
    }

    pub(crate) fn pointer(&self) -> *mut c_void {
        self.pointer.0
    }
}

impl Drop for UserData {
    fn drop(&mut self) {
        if let Some(finalizer) = self.finalizer {
            // SAFETY: quark.h requires a function that may be called once with this data, from any thread.
            unsafe { finalizer(self.pointer.0) };
        }
    }
}

/// A C function with its `user_data`. `F` is one of the function types above without its `Option`.
#[derive(Clone)]
pub(crate) struct Callback<F> {
    function: F,
    data: Arc<UserData>,
}

impl<F: Copy> Callback<F> {
    /// # Errors
    /// `INVALID_ARGUMENT` for a NULL function.
    pub(crate) fn new(function: Option<F>, data: Arc<UserData>, name: &str) -> Result<Self> {
        Ok(Self { function: function.ok_or_else(|| crate::pointer::null_error(name))?, data })
    }

    /// A copy that does not own the `user_data`. Call it only while holding a `CallbackToken`.
    pub(crate) fn to_ref(&self) -> CallbackRef<F> {
        CallbackRef { function: self.function, data: self.data.pointer }
    }

    pub(crate) fn data(&self) -> Arc<UserData> {
        self.data.clone()
    }
}

impl Callback<CredentialsFn> {
    /// Calls the callback and returns the user (`None` for the default one) and the password.
    ///
    /// # Errors
    /// `MEMBERSHIP_UNAVAILABLE` if the callback returned false or unusable strings.
    pub(crate) fn credentials(&self) -> Result<(Option<String>, String)> {
        let failed = |problem: &str| Err(Error::new(ErrorKind::MembershipUnavailable, problem));
        let mut texts = [vec![0u8; QUARK_CREDENTIAL_BYTES], vec![0u8; QUARK_CREDENTIAL_BYTES]];
        let [user, password] = &mut texts;
        // SAFETY: quark.h requires a function that may be called with this data; both buffers have the
        // documented size.
        let provided = unsafe {
            (self.function)(self.data.pointer(), user.as_mut_ptr().cast(), password.as_mut_ptr().cast())
        };
        if !provided {
            return failed("the callback gave none");
        }
        let [user, password] = texts.map(|text| {
            let text = CStr::from_bytes_until_nul(&text).ok().and_then(|text| text.to_str().ok());
            text.map(str::to_owned)
        });
        match (user, password) {
            (Some(user), Some(password)) if !password.is_empty() => {
                Ok((Some(user).filter(|user| !user.is_empty()), password))
            }
            _ => failed("the callback gave a text that is empty, too long or not UTF-8"),
        }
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
pub(crate) type ReplyFn = unsafe extern "C" fn(*mut c_void, *mut quark_bytes_t, *mut quark_error_t);
pub(crate) type CredentialsFn = unsafe extern "C" fn(*mut c_void, *mut c_char, *mut c_char) -> bool;
pub(crate) type MembershipFn = unsafe extern "C" fn(*mut c_void, i32, *const quark_silo_info_t);
