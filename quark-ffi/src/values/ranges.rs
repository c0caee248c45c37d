//! Sets of ring positions, as sorted ranges.

use std::ffi::c_char;
use std::ptr;

use quark_core::HashRanges;

use crate::base::{boundary, pointer};

/// A range of ring positions from `first` to `last`, both inclusive; `first <= last`.
#[repr(C)]
#[derive(Clone, Copy)]
pub struct quark_hash_range_t {
    /// The first position.
    pub first: u32,
    /// The last position.
    pub last: u32,
}

/// A set of ring positions: sorted ranges that neither overlap nor touch. Immutable; any thread may read it.
pub struct quark_hash_ranges_t {
    ranges: HashRanges,
    /// The same ranges in C layout.
    c_ranges: Vec<quark_hash_range_t>,
}

impl quark_hash_ranges_t {
    pub(crate) fn new(ranges: HashRanges) -> Self {
        let c_ranges = ranges.iter().map(|range| quark_hash_range_t { first: range.first, last: range.last });
        Self { c_ranges: c_ranges.collect(), ranges }
    }
}

/// Returns the ranges in order, `quark_hash_ranges_len` of them. Valid as long as `ranges`; NULL for NULL.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_hash_ranges_data(
    ranges: *const quark_hash_ranges_t,
) -> *const quark_hash_range_t {
    // SAFETY: quark.h requires NULL or live ranges.
    boundary::value_or(ptr::null(), || match unsafe { ranges.as_ref() } {
        Some(ranges) => ranges.c_ranges.as_ptr(),
        None => ptr::null(),
    })
}

/// Returns the number of ranges; 0 for NULL.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_hash_ranges_len(ranges: *const quark_hash_ranges_t) -> usize {
    // SAFETY: quark.h requires NULL or live ranges.
    boundary::value_or(0, || unsafe { ranges.as_ref() }.map_or(0, |ranges| ranges.c_ranges.len()))
}

/// Returns whether a position (see `quark_hash`) is in the set; false for NULL.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_hash_ranges_contain(
    ranges: *const quark_hash_ranges_t,
    position: u32,
) -> bool {
    boundary::value_or(false, || {
        // SAFETY: quark.h requires NULL or live ranges.
        unsafe { ranges.as_ref() }.is_some_and(|ranges| ranges.ranges.contains(position))
    })
}

/// Returns whether an actor's position is in the set; false if an argument is NULL or not UTF-8.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_hash_ranges_contain_actor(
    ranges: *const quark_hash_ranges_t,
    actor_type: *const c_char,
    actor_id: *const c_char,
) -> bool {
    boundary::value_or(false, || {
        // SAFETY: quark.h requires NULL or live ranges, and NULL or strings.
        let (ranges, actor_type, actor_id) = unsafe {
            (ranges.as_ref(), pointer::text(actor_type, "actor_type"), pointer::text(actor_id, "actor_id"))
        };
        match (ranges, actor_type, actor_id) {
            (Some(ranges), Ok(actor_type), Ok(actor_id)) => {
                ranges.ranges.contains_actor(actor_type, actor_id)
            }
            _ => false,
        }
    })
}

/// Returns the fraction of all keys that is in the set, 0 to 1; 0 for NULL.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_hash_ranges_share(ranges: *const quark_hash_ranges_t) -> f64 {
    // SAFETY: quark.h requires NULL or live ranges.
    boundary::value_or(0.0, || unsafe { ranges.as_ref() }.map_or(0.0, |ranges| ranges.ranges.share()))
}

/// Returns a copy, to be freed with `quark_hash_ranges_free`; NULL for NULL.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_hash_ranges_copy(
    ranges: *const quark_hash_ranges_t,
) -> *mut quark_hash_ranges_t {
    // SAFETY: quark.h requires NULL or live ranges.
    boundary::value_or(ptr::null_mut(), || match unsafe { ranges.as_ref() } {
        Some(ranges) => Box::into_raw(Box::new(quark_hash_ranges_t::new(ranges.ranges.clone()))),
        None => ptr::null_mut(),
    })
}

/// Frees ranges that you own, such as copies. NULL is allowed.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_hash_ranges_free(ranges: *mut quark_hash_ranges_t) {
    // SAFETY: quark.h requires NULL or ranges that are not used again.
    boundary::value_or((), || drop(unsafe { pointer::take(ranges) }));
}
