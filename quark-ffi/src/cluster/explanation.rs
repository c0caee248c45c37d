//! Explains which silo owns an actor and why.

use std::ffi::c_char;
use std::ptr;

use quark_core::{Explanation, Result, host};

use crate::base::boundary;
use crate::base::pointer::{self, Out};
use crate::base::status::{quark_error_t, quark_status_t};
use crate::calls::calls_and_queries::CallOperations;
use crate::calls::client::quark_client_t;
use crate::calls::silo::quark_silo_t;
use crate::values::silo_info::quark_silo_info_t;

/// The owner of an actor according to one view, and the silos that would take over. Immutable; free it with
/// `quark_explanation_free`.
pub struct quark_explanation_t {
    explanation: Explanation,
    owner: Option<quark_silo_info_t>,
    next_owners: Vec<quark_silo_info_t>,
}

impl quark_explanation_t {
    pub(crate) fn new(explanation: Explanation) -> Self {
        Self {
            owner: explanation.owner.clone().map(quark_silo_info_t::new),
            next_owners: explanation.next_owners.iter().cloned().map(quark_silo_info_t::new).collect(),
            explanation,
        }
    }
}

impl CallOperations {
    /// # Safety
    /// As quark.h requires.
    unsafe fn explain(
        &self,
        actor_type: *const c_char,
        actor_id: *const c_char,
        explanation: *mut *mut quark_explanation_t,
    ) -> Result<()> {
        host::check_fork()?;
        // SAFETY: required of the caller.
        let (actor_type, actor_id, explanation) = unsafe {
            (
                pointer::text(actor_type, "actor_type")?,
                pointer::text(actor_id, "actor_id")?,
                Out::new(explanation, "explanation")?,
            )
        };
        self.check_running()?;
        explanation.give(quark_explanation_t::new(self.caller.explain(actor_type, actor_id)?));
        Ok(())
    }
}

/// Explains which silo owns an actor according to the current view, and which silos would take over. Free the
/// explanation with `quark_explanation_free`. Never blocks.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_silo_explain(
    silo: *const quark_silo_t,
    actor_type: *const c_char,
    actor_id: *const c_char,
    explanation: *mut *mut quark_explanation_t,
    error: *mut *mut quark_error_t,
) -> quark_status_t {
    // SAFETY: quark.h requires NULL or valid pointers.
    unsafe {
        boundary::status_and_error(error, || {
            pointer::borrow(silo, "silo")?.calls().explain(actor_type, actor_id, explanation)
        })
    }
}

/// As `quark_silo_explain`.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_client_explain(
    client: *const quark_client_t,
    actor_type: *const c_char,
    actor_id: *const c_char,
    explanation: *mut *mut quark_explanation_t,
    error: *mut *mut quark_error_t,
) -> quark_status_t {
    // SAFETY: quark.h requires NULL or valid pointers.
    unsafe {
        boundary::status_and_error(error, || {
            pointer::borrow(client, "client")?.calls().explain(actor_type, actor_id, explanation)
        })
    }
}

/// Reads a field of an explanation; `otherwise` for NULL.
///
/// # Safety
/// `explanation` is NULL or points to a live explanation.
unsafe fn read<R: Copy>(
    explanation: *const quark_explanation_t,
    otherwise: R,
    field: impl FnOnce(&quark_explanation_t) -> R,
) -> R {
    // SAFETY: required of the caller.
    boundary::value_or(otherwise, || unsafe { explanation.as_ref() }.map_or(otherwise, field))
}

/// Returns the actor's position on the ring; 0 for NULL.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_explanation_position(explanation: *const quark_explanation_t) -> u32 {
    // SAFETY: quark.h requires NULL or a live explanation.
    unsafe { read(explanation, 0, |it| it.explanation.position) }
}

/// Returns the version of the view on which the explanation is based; 0 for NULL.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_explanation_view_version(explanation: *const quark_explanation_t) -> u64 {
    // SAFETY: quark.h requires NULL or a live explanation.
    unsafe { read(explanation, 0, |it| it.explanation.view_version) }
}

/// Returns the silo that owns the actor; NULL if no silo serves its type. Valid as long as the explanation.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_explanation_owner(
    explanation: *const quark_explanation_t,
) -> *const quark_silo_info_t {
    // SAFETY: quark.h requires NULL or a live explanation.
    unsafe { read(explanation, ptr::null(), |it| it.owner.as_ref().map_or(ptr::null(), ptr::from_ref)) }
}

/// Returns one of up to three silos that would take over the actor if its owners left one after another.
/// `index` 0 is the first to take over; NULL beyond the last. Valid as long as the explanation.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_explanation_next_owner(
    explanation: *const quark_explanation_t,
    index: usize,
) -> *const quark_silo_info_t {
    // SAFETY: quark.h requires NULL or a live explanation.
    unsafe {
        read(explanation, ptr::null(), |it| it.next_owners.get(index).map_or(ptr::null(), ptr::from_ref))
    }
}

/// Returns the number of silos that serve the actor's type; 0 for NULL.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_explanation_serving(explanation: *const quark_explanation_t) -> usize {
    // SAFETY: quark.h requires NULL or a live explanation.
    unsafe { read(explanation, 0, |it| it.explanation.serving) }
}

/// Returns whether the queried silo is the owner and serves the actor; false for NULL.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_explanation_is_owned_here(explanation: *const quark_explanation_t) -> bool {
    // SAFETY: quark.h requires NULL or a live explanation.
    unsafe { read(explanation, false, |it| it.explanation.is_owned_here) }
}

/// Returns whether calls from the queried silo or client go to the owner, because the type has the placement
/// `consistent-hash`. False for NULL.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_explanation_is_placed_by_ring(
    explanation: *const quark_explanation_t,
) -> bool {
    // SAFETY: quark.h requires NULL or a live explanation.
    unsafe { read(explanation, false, |it| it.explanation.is_placed_by_ring) }
}

/// Frees an explanation. NULL is allowed.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_explanation_free(explanation: *mut quark_explanation_t) {
    // SAFETY: quark.h requires NULL or an explanation that is not used again.
    boundary::value_or((), || drop(unsafe { pointer::take(explanation) }));
}
