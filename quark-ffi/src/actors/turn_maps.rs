//! The maps of a turn's actor.

use std::ffi::{c_char, c_void};

use quark_actors::host::{Command, Item, MapRange};
use quark_core::Result;

use crate::actors::turn::quark_turn_t;
use crate::actors::turn_changes::ask;
use crate::actors::turn_collections::{Receiver, read};
use crate::base::byte_buffers::quark_bytes_view_t;
use crate::base::pointer;
use crate::base::status::{quark_error_t, quark_status_t};
use crate::callbacks::items::{quark_items_fn, quark_items_t};
use crate::values::map_keys::quark_key_t;

/// The pairs of a map to read. With all fields 0, these are all.
#[repr(C)]
#[derive(Clone, Copy)]
pub struct quark_key_range_t {
    /// The lowest key, unless it has no parts.
    pub start: quark_key_t,
    /// The first key that is left out, unless it has no parts.
    pub stop: quark_key_t,
    /// `limit` counts even if it is 0.
    pub has_limit: bool,
    /// The maximum number of pairs, up to 10,000. With 0, a range that has more is `QUARK_PAYLOAD_TOO_LARGE`.
    pub limit: usize,
    /// The highest key comes first.
    pub is_reversed: bool,
}

impl quark_key_range_t {
    /// # Safety
    /// The keys are valid.
    unsafe fn copy(&self) -> Result<MapRange> {
        // SAFETY: required of the caller.
        let (start, stop) =
            unsafe { (self.start.optional("range.start")?, self.stop.optional("range.stop")?) };
        let limit = (self.has_limit || self.limit > 0).then_some(self.limit);
        Ok(MapRange { start, stop, limit, is_reversed: self.is_reversed })
    }
}

/// Sets a value of the actor's map `name`, as a part of this turn, activation or deactivation. Never blocks.
/// `quark_turn_log_append` describes `value`, `schema` and the errors.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_turn_map_set(
    turn: *mut quark_turn_t,
    name: *const c_char,
    key: quark_key_t,
    value: quark_bytes_view_t,
    schema: u32,
    error: *mut *mut quark_error_t,
) -> quark_status_t {
    // SAFETY: quark.h requires NULL or valid pointers, and a valid key and view.
    unsafe {
        ask(turn, error, || {
            let (name, key) = (pointer::text(name, "name")?, key.copy("key")?);
            Ok(Command::Set(name, key, Item { schema, data: value.copy("value")? }))
        })
    }
}

/// Removes a key, if it is there, like `quark_turn_map_set`.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_turn_map_remove(
    turn: *mut quark_turn_t,
    name: *const c_char,
    key: quark_key_t,
    error: *mut *mut quark_error_t,
) -> quark_status_t {
    // SAFETY: quark.h requires NULL or valid pointers, and a valid key.
    unsafe { ask(turn, error, || Ok(Command::Remove(pointer::text(name, "name")?, key.copy("key")?))) }
}

/// Removes all keys, like `quark_turn_map_set`. The cost does not depend on their number.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_turn_map_clear(
    turn: *mut quark_turn_t,
    name: *const c_char,
    error: *mut *mut quark_error_t,
) -> quark_status_t {
    // SAFETY: quark.h requires NULL or valid pointers.
    unsafe { ask(turn, error, || pointer::text(name, "name").map(Command::Clear)) }
}

/// Reads the value of a key: `items` has one item, or none. `quark_turn_log_read` describes the rest.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_turn_map_get(
    turn: *const quark_turn_t,
    name: *const c_char,
    key: quark_key_t,
    items: *mut *mut quark_items_t,
    error: *mut *mut quark_error_t,
) -> quark_status_t {
    // SAFETY: quark.h requires NULL or valid pointers, and a valid key.
    unsafe {
        read(turn, name, Receiver::Outputs(items, error), |map| Ok(Command::Get(map, key.copy("key")?)))
    }
}

/// The same as `quark_turn_map_get`, without waiting. `quark_turn_log_read_async` describes `callback`.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_turn_map_get_async(
    turn: *const quark_turn_t,
    name: *const c_char,
    key: quark_key_t,
    callback: quark_items_fn,
    user_data: *mut c_void,
) -> quark_status_t {
    // SAFETY: quark.h requires NULL or valid pointers, a valid key, and a function that may be called with this data.
    unsafe {
        read(turn, name, Receiver::Callback(callback, user_data), |map| {
            Ok(Command::Get(map, key.copy("key")?))
        })
    }
}

/// Reads pairs in the order of their keys. `quark_turn_log_read` describes the rest.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_turn_map_items(
    turn: *const quark_turn_t,
    name: *const c_char,
    range: quark_key_range_t,
    items: *mut *mut quark_items_t,
    error: *mut *mut quark_error_t,
) -> quark_status_t {
    // SAFETY: quark.h requires NULL or valid pointers, and valid keys.
    unsafe { read(turn, name, Receiver::Outputs(items, error), |map| Ok(Command::Pairs(map, range.copy()?))) }
}

/// The same as `quark_turn_map_items`, without waiting. `quark_turn_log_read_async` describes `callback`.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_turn_map_items_async(
    turn: *const quark_turn_t,
    name: *const c_char,
    range: quark_key_range_t,
    callback: quark_items_fn,
    user_data: *mut c_void,
) -> quark_status_t {
    // SAFETY: quark.h requires NULL or valid pointers, valid keys, and a function that may be called with this data.
    unsafe {
        read(turn, name, Receiver::Callback(callback, user_data), |map| {
            Ok(Command::Pairs(map, range.copy()?))
        })
    }
}
