//! The callbacks that provide the user and password for Redis and PostgreSQL.

use std::ffi::{CStr, c_char, c_void};

use quark_core::host::SignalMask;
use quark_core::{Error, ErrorKind, PostgresCredentials, RedisCredentials, Result};

use crate::base::status::quark_status_t;
use crate::callbacks::callback_types::{Callback, quark_finalizer_fn};
use crate::callbacks::callbacks_and_finalizers::UserData;
use crate::settings::config::{apply_setting, quark_config_t};

/// Size of each of the two buffers filled by a `quark_credentials_fn`, in bytes.
pub const QUARK_CREDENTIAL_BYTES: usize = 4096;

/// Provides credentials for a server. Writes a user name and a password, each NUL-terminated, into buffers of
/// `QUARK_CREDENTIAL_BYTES` bytes. Both are empty initially; an empty user means the default user. Returns
/// false if there are no credentials; the connection is then retried later.
pub type quark_credentials_fn =
    Option<unsafe extern "C" fn(user_data: *mut c_void, user: *mut c_char, password: *mut c_char) -> bool>;

type CredentialsFn = unsafe extern "C" fn(*mut c_void, *mut c_char, *mut c_char) -> bool;

impl Callback<CredentialsFn> {
    /// Calls the callback and returns the user (`None` for the default one) and the password.
    ///
    /// # Errors
    /// `MEMBERSHIP_UNAVAILABLE` if the callback returned false or unusable strings.
    fn credentials(&self) -> Result<(Option<String>, String)> {
        let failed = |problem: &str| Err(Error::new(ErrorKind::MembershipUnavailable, problem));
        let mut texts = [vec![0u8; QUARK_CREDENTIAL_BYTES], vec![0u8; QUARK_CREDENTIAL_BYTES]];
        let [user, password] = &mut texts;
        // SAFETY: quark.h requires a function that may be called with this data; both buffers have the
        // documented size.
        let provided = unsafe {
            (self.function)(self.data().pointer(), user.as_mut_ptr().cast(), password.as_mut_ptr().cast())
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

/// Sets the callback that provides the user and password before each connection to Redis, if the URL has no
/// credentials. The callback never runs concurrently with itself. It may block, because its thread runs
/// neither handlers nor the runtime; after 3 s without an answer the connection attempt fails.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_config_set_redis_credentials(
    config: *mut quark_config_t,
    callback: quark_credentials_fn,
    user_data: *mut c_void,
    finalizer: quark_finalizer_fn,
) -> quark_status_t {
    let data = UserData::new(user_data, finalizer);
    // SAFETY: quark.h requires NULL or a live config, and a function that may be called with this data.
    unsafe {
        apply_setting(config, "redis_credentials", |config| {
            let callback: Callback<CredentialsFn> = Callback::new(callback, data, "callback")?;
            let signals = SignalMask::of_current_thread();
            let credentials = RedisCredentials::new(move || signals.run(|| callback.credentials()));
            config.settings.timing.redis_credentials = Some(credentials);
            Ok(())
        })
    }
}

/// Same as `quark_config_set_redis_credentials`, for PostgreSQL. An empty user means that of the URL.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_config_set_postgres_credentials(
    config: *mut quark_config_t,
    callback: quark_credentials_fn,
    user_data: *mut c_void,
    finalizer: quark_finalizer_fn,
) -> quark_status_t {
    let data = UserData::new(user_data, finalizer);
    // SAFETY: quark.h requires NULL or a live config, and a function that may be called with this data.
    unsafe {
        apply_setting(config, "postgres_credentials", |config| {
            let callback: Callback<CredentialsFn> = Callback::new(callback, data, "callback")?;
            let signals = SignalMask::of_current_thread();
            let credentials = PostgresCredentials::new(move || signals.run(|| callback.credentials()));
            config.settings.timing.postgres_credentials = Some(credentials);
            Ok(())
        })
    }
}
