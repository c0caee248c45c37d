//! The health of silos and clients.

use std::ffi::c_char;

use quark_core::{Health, Result, host};

use crate::base::boundary;
use crate::base::pointer::{self, Out};
use crate::base::status::quark_status_t;
use crate::base::strings::c_string;
use crate::calls::calls_and_queries::CallOperations;
use crate::calls::client::quark_client_t;
use crate::calls::silo::quark_silo_t;

/// Everything works.
pub const QUARK_HEALTH_HEALTHY: i32 = 1;
/// The silo or client works with its last known state, because something that it depends on has failed.
pub const QUARK_HEALTH_DEGRADED: i32 = 2;
/// The silo is cut off or evicted, and owns nothing until that ends; requests for its actors fail with
/// `QUARK_ISOLATED`.
pub const QUARK_HEALTH_ISOLATED: i32 = 3;

impl CallOperations {
    /// # Safety
    /// As quark.h requires.
    unsafe fn health(&self, health: *mut i32, since_ms: *mut i64, reason: *mut *mut c_char) -> Result<()> {
        host::check_fork()?;
        // SAFETY: required of the caller.
        let health = unsafe { Out::new(health, "health") }?;
        self.check_running()?;
        let now = self.caller.health();
        let since = now.since().and_then(|since| since.duration_since(std::time::UNIX_EPOCH).ok());
        let since = since.map_or(0, |since| i64::try_from(since.as_millis()).unwrap_or(i64::MAX));
        health.set(match &now {
            Health::Healthy => QUARK_HEALTH_HEALTHY,
            Health::Isolated { .. } => QUARK_HEALTH_ISOLATED,
            _ => QUARK_HEALTH_DEGRADED,
        });
        // SAFETY: required of the caller; both pointers are optional.
        unsafe {
            if let Some(out) = Out::optional(since_ms) {
                out.set(since);
            }
            if let Some(out) = Out::optional(reason) {
                out.set(c_string(&now.to_string()).into_raw());
            }
        }
        Ok(())
    }
}

/// Gets the health of the silo. `health` is set to `QUARK_HEALTH_HEALTHY`, `QUARK_HEALTH_DEGRADED` or
/// `QUARK_HEALTH_ISOLATED`; `since_ms` to the start of that state in Unix milliseconds, 0 if healthy;
/// `reason` to a description, to be freed with `quark_string_free`. The last two may be NULL. Never blocks.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_silo_health(
    silo: *const quark_silo_t,
    health: *mut i32,
    since_ms: *mut i64,
    reason: *mut *mut c_char,
) -> quark_status_t {
    // SAFETY: quark.h requires NULL or a live silo, and writable pointers.
    boundary::status(|| unsafe { pointer::borrow(silo, "silo")?.calls.health(health, since_ms, reason) })
}

/// As `quark_silo_health`.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_client_health(
    client: *const quark_client_t,
    health: *mut i32,
    since_ms: *mut i64,
    reason: *mut *mut c_char,
) -> quark_status_t {
    // SAFETY: quark.h requires NULL or a live client, and writable pointers.
    boundary::status(|| unsafe { pointer::borrow(client, "client")?.calls.health(health, since_ms, reason) })
}
