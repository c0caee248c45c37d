//! The silos that would own an actor next, and the silos that should hold its replicas.

use std::ffi::c_char;
use std::ptr;

use quark_core::{Caller, Result, SiloId, host};

use crate::base::boundary;
use crate::base::pointer::{self, Out};
use crate::base::status::{quark_error_t, quark_status_t};
use crate::calls::calls_and_queries::CallOperations;
use crate::calls::client::quark_client_t;
use crate::calls::silo::quark_silo_t;
use crate::cluster::ring::quark_ring_t;
use crate::values::silo_info::quark_silo_list_t;

/// A method of `Caller` that returns an ordered list of silos for an actor.
type OwnerQuery = fn(&Caller, &str, &str, usize) -> Result<Vec<SiloId>>;

impl CallOperations {
    /// # Safety
    /// As quark.h requires.
    unsafe fn query_owners(
        &self,
        query: OwnerQuery,
        actor_type: *const c_char,
        actor_id: *const c_char,
        most: usize,
        silos: *mut *mut quark_silo_list_t,
    ) -> Result<()> {
        host::check_fork()?;
        // SAFETY: required of the caller.
        let (actor_type, actor_id, silos) = unsafe {
            (
                pointer::text(actor_type, "actor_type")?,
                pointer::text(actor_id, "actor_id")?,
                Out::new(silos, "silos")?,
            )
        };
        self.check_running()?;
        let found = query(&self.caller, actor_type, actor_id, most)?;
        silos.give(quark_silo_list_t::ranked(&self.caller.view(), &found));
        Ok(())
    }
}

/// Gets the silos that would own an actor if its owners left one after another: at most `most`, in ring order
/// and regardless of zones. The current owner is not included. Draining silos come last, except those that keep this
/// actor. Free the list with `quark_silo_list_free`. Never blocks.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_silo_next_owners(
    silo: *const quark_silo_t,
    actor_type: *const c_char,
    actor_id: *const c_char,
    most: usize,
    silos: *mut *mut quark_silo_list_t,
    error: *mut *mut quark_error_t,
) -> quark_status_t {
    // SAFETY: quark.h requires NULL or valid pointers.
    unsafe {
        boundary::status_and_error(error, || {
            let silo = pointer::borrow(silo, "silo")?;
            silo.calls.query_owners(Caller::next_owners, actor_type, actor_id, most, silos)
        })
    }
}

/// Gets the silos for replicas of an actor's state: its owner, then its successors on the ring, at most
/// `most`, spread over zones. Silos from zones that are not represented yet come first (silos without a zone
/// count as one zone), then the others, both in ring order. Of the draining silos only the owner is included.
/// For the silos that take over from the owner, see `quark_silo_next_owners`. Free the list with
/// `quark_silo_list_free`. Never blocks.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_silo_successors(
    silo: *const quark_silo_t,
    actor_type: *const c_char,
    actor_id: *const c_char,
    most: usize,
    silos: *mut *mut quark_silo_list_t,
    error: *mut *mut quark_error_t,
) -> quark_status_t {
    // SAFETY: quark.h requires NULL or valid pointers.
    unsafe {
        boundary::status_and_error(error, || {
            let silo = pointer::borrow(silo, "silo")?;
            silo.calls.query_owners(Caller::successors, actor_type, actor_id, most, silos)
        })
    }
}

/// As `quark_silo_next_owners`.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_client_next_owners(
    client: *const quark_client_t,
    actor_type: *const c_char,
    actor_id: *const c_char,
    most: usize,
    silos: *mut *mut quark_silo_list_t,
    error: *mut *mut quark_error_t,
) -> quark_status_t {
    // SAFETY: quark.h requires NULL or valid pointers.
    unsafe {
        boundary::status_and_error(error, || {
            let client = pointer::borrow(client, "client")?;
            client.calls.query_owners(Caller::next_owners, actor_type, actor_id, most, silos)
        })
    }
}

/// As `quark_silo_successors`.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_client_successors(
    client: *const quark_client_t,
    actor_type: *const c_char,
    actor_id: *const c_char,
    most: usize,
    silos: *mut *mut quark_silo_list_t,
    error: *mut *mut quark_error_t,
) -> quark_status_t {
    // SAFETY: quark.h requires NULL or valid pointers.
    unsafe {
        boundary::status_and_error(error, || {
            let client = pointer::borrow(client, "client")?;
            client.calls.query_owners(Caller::successors, actor_type, actor_id, most, silos)
        })
    }
}

/// Gets the silos that would own a key such as `"Counter:42"` if its owners left one after another. Writes
/// `count` pointers to `owners`, with NULL after the last silo. Each id is valid until its silo is removed or
/// the ring is freed.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_ring_next_owners(
    ring: *const quark_ring_t,
    key: *const c_char,
    owners: *mut *const c_char,
    count: usize,
    error: *mut *mut quark_error_t,
) -> quark_status_t {
    // SAFETY: quark.h requires NULL or valid pointers, to `count` elements.
    unsafe {
        boundary::status_and_error(error, || {
            let (ring, key) = (pointer::borrow(ring, "ring")?, pointer::text(key, "key")?);
            if count == 0 {
                return Ok(());
            }
            Out::new(owners, "owners")?;
            if count > isize::MAX.unsigned_abs() / size_of::<*const c_char>() {
                return Err(quark_core::Error::invalid("count", count, "is more than there can be"));
            }
            let next = ring.ids_of(|ring| ring.next_owners(key, count).into_iter().cloned().collect());
            for index in 0..count {
                owners.add(index).write(next.get(index).copied().unwrap_or(ptr::null()));
            }
            Ok(())
        })
    }
}
