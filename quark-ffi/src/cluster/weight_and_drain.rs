//! Functions that change which part of the ring a running silo owns: its weight, and draining.

use quark_core::host;

use crate::base::boundary;
use crate::base::pointer;
use crate::base::status::{quark_error_t, quark_status_t};
use crate::calls::silo::quark_silo_t;

/// Changes the weight of a running silo: 1 to 100,000 points on the ring. When this returns, the change is
/// stored, and the silo's own view and calls follow it; other silos follow shortly after. Blocks.
///
/// Errors: `QUARK_INVALID_ARGUMENT`; `QUARK_INCOMPATIBLE` for a number other than 150 if there are silos of
/// the original Quark or of a `static://` list; `QUARK_MEMBERSHIP_UNAVAILABLE` if Redis is unreachable (it
/// gets the change later); `QUARK_NOT_RUNNING`.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_silo_set_virtual_nodes(
    silo: *mut quark_silo_t,
    virtual_nodes: u32,
    error: *mut *mut quark_error_t,
) -> quark_status_t {
    // SAFETY: quark.h requires NULL or valid pointers.
    unsafe {
        boundary::status_and_error(error, || {
            let core = pointer::borrow(silo, "silo")?.handle()?.core()?;
            host::run(async move { core.set_virtual_nodes(virtual_nodes).await })
        })
    }
}

/// Drains the silo: it keeps the hash ranges that it owns now and gets no new ones, until `quark_silo_resume`
/// or its stop. Ranges that it would take over from leaving silos go to the next silo on the ring that is not
/// draining; a joining silo takes its part as usual. Other placement policies do not choose a draining silo
/// as long as there are others; placement callbacks see it (`quark_silo_info_is_draining`) and decide.
///
/// Draining twice has no effect. When this returns, the change is stored, and the silo's own view and calls
/// follow it; other silos follow shortly after. Blocks.
///
/// Errors: `QUARK_INVALID_ARGUMENT` if there are more ranges than gossip can carry;
/// `QUARK_MEMBERSHIP_UNAVAILABLE` if Redis is unreachable (it gets the change later); `QUARK_NOT_RUNNING`.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_silo_drain(
    silo: *mut quark_silo_t,
    error: *mut *mut quark_error_t,
) -> quark_status_t {
    // SAFETY: quark.h requires NULL or valid pointers.
    unsafe {
        boundary::status_and_error(error, || {
            let core = pointer::borrow(silo, "silo")?.handle()?.core()?;
            host::run(async move { core.drain().await })
        })
    }
}

/// Ends `quark_silo_drain`: the silo gets its full part of the ring again. No effect if it is not draining.
/// Blocks as `quark_silo_drain` does.
///
/// Errors: `QUARK_MEMBERSHIP_UNAVAILABLE`, `QUARK_NOT_RUNNING`.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_silo_resume(
    silo: *mut quark_silo_t,
    error: *mut *mut quark_error_t,
) -> quark_status_t {
    // SAFETY: quark.h requires NULL or valid pointers.
    unsafe {
        boundary::status_and_error(error, || {
            let core = pointer::borrow(silo, "silo")?.handle()?.core()?;
            host::run(async move { core.resume().await })
        })
    }
}
