//! Analysis of rings: the share and ranges of each silo, and the moves between silos when a ring changes.

use std::ffi::{CString, c_char};
use std::ptr;

use quark_core::SiloId;

use crate::base::boundary;
use crate::base::pointer::{self, Out};
use crate::base::status::{quark_error_t, quark_status_t};
use crate::base::strings::c_string;
use crate::cluster::ring::quark_ring_t;
use crate::values::ranges::quark_hash_ranges_t;

/// The parts of the ring that move between silos when one ring is replaced by another. Immutable; free it
/// with `quark_ring_moves_free`.
pub struct quark_ring_moves_t(Vec<RingMove>);

struct RingMove {
    from: Option<CString>,
    to: Option<CString>,
    share: f64,
}

/// Returns the fraction of all keys that a silo owns, 0 to 1. The sum over all silos is exactly 1. 0 if the
/// silo is not on the ring.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_ring_share(ring: *const quark_ring_t, silo_id: *const c_char) -> f64 {
    // SAFETY: quark.h requires NULL or a live ring, and NULL or a string.
    boundary::value_or(0.0, || match unsafe { (ring.as_ref(), pointer::text(silo_id, "silo_id")) } {
        (Some(ring), Ok(id)) => ring.snapshot().ranges(id).share(),
        _ => 0.0,
    })
}

/// Gets the positions that a silo owns, none if it is not on the ring. Free them with
/// `quark_hash_ranges_free`.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_ring_ranges(
    ring: *const quark_ring_t,
    silo_id: *const c_char,
    ranges: *mut *mut quark_hash_ranges_t,
    error: *mut *mut quark_error_t,
) -> quark_status_t {
    // SAFETY: quark.h requires NULL or valid pointers.
    unsafe {
        boundary::status_and_error(error, || {
            let (ring, id) = (pointer::borrow(ring, "ring")?, pointer::text(silo_id, "silo_id")?);
            Out::new(ranges, "ranges")?.give(quark_hash_ranges_t::new(ring.snapshot().ranges(id)));
            Ok(())
        })
    }
}

/// Gets the parts of the ring that move between silos when `before` is replaced by `after`, for example
/// because a silo joins, leaves or changes its number of virtual nodes. Free them with
/// `quark_ring_moves_free`.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_ring_moves(
    before: *const quark_ring_t,
    after: *const quark_ring_t,
    moves: *mut *mut quark_ring_moves_t,
    error: *mut *mut quark_error_t,
) -> quark_status_t {
    // SAFETY: quark.h requires NULL or valid pointers.
    unsafe {
        boundary::status_and_error(error, || {
            let (before, after) = (pointer::borrow(before, "before")?, pointer::borrow(after, "after")?);
            let moves = Out::new(moves, "moves")?;
            let named = |id: Option<SiloId>| id.map(|id| c_string(id.as_str()));
            let found = before.snapshot().moves(&after.snapshot());
            let found = found.into_iter().map(|((from, to), share)| RingMove {
                from: named(from),
                to: named(to),
                share,
            });
            moves.give(quark_ring_moves_t(found.collect()));
            Ok(())
        })
    }
}

/// Returns the number of moves, one for each pair of silos between which something moves; 0 for NULL.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_ring_moves_len(moves: *const quark_ring_moves_t) -> usize {
    // SAFETY: quark.h requires NULL or live moves.
    boundary::value_or(0, || unsafe { moves.as_ref() }.map_or(0, |moves| moves.0.len()))
}

/// Reads a field of one move; `otherwise` for NULL and beyond the end.
///
/// # Safety
/// `moves` is NULL or points to live moves.
unsafe fn read<R: Copy>(
    moves: *const quark_ring_moves_t,
    index: usize,
    otherwise: R,
    field: impl FnOnce(&RingMove) -> R,
) -> R {
    boundary::value_or(otherwise, || {
        // SAFETY: required of the caller.
        unsafe { moves.as_ref() }.and_then(|moves| moves.0.get(index)).map_or(otherwise, field)
    })
}

/// Returns the previous owner of the move at `index`, from 0. NULL if there was none, and beyond the end.
/// Valid until `quark_ring_moves_free`.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_ring_moves_from(
    moves: *const quark_ring_moves_t,
    index: usize,
) -> *const c_char {
    // SAFETY: quark.h requires NULL or live moves.
    unsafe { read(moves, index, ptr::null(), |it| it.from.as_ref().map_or(ptr::null(), |id| id.as_ptr())) }
}

/// Returns the new owner of a move. NULL if there is none, and beyond the end. Valid until
/// `quark_ring_moves_free`.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_ring_moves_to(
    moves: *const quark_ring_moves_t,
    index: usize,
) -> *const c_char {
    // SAFETY: quark.h requires NULL or live moves.
    unsafe { read(moves, index, ptr::null(), |it| it.to.as_ref().map_or(ptr::null(), |id| id.as_ptr())) }
}

/// Returns the fraction of all keys that the move at `index` transfers, 0 to 1; 0 beyond the end.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_ring_moves_share(moves: *const quark_ring_moves_t, index: usize) -> f64 {
    // SAFETY: quark.h requires NULL or live moves.
    unsafe { read(moves, index, 0.0, |it| it.share) }
}

/// Frees moves. NULL is allowed.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_ring_moves_free(moves: *mut quark_ring_moves_t) {
    // SAFETY: quark.h requires NULL or moves that are not used again.
    boundary::value_or((), || drop(unsafe { pointer::take(moves) }));
}
