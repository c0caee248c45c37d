//! The logs of a turn's actor.

use std::ffi::{c_char, c_void};
use std::ops::Range;

use quark_actors::host::{Command, Item};
use quark_core::host;

use crate::actors::turn::quark_turn_t;
use crate::actors::turn_changes::{ask, change};
use crate::actors::turn_collections::{Receiver, read};
use crate::base::boundary;
use crate::base::byte_buffers::quark_bytes_view_t;
use crate::base::pointer::{self, Out};
use crate::base::status::{quark_error_t, quark_status_t};
use crate::callbacks::items::{quark_items_fn, quark_items_t};

/// Adds an entry to the actor's log `name`, as a part of this turn, activation or deactivation: it is stored with it,
/// or not at all. `value` is copied, and `schema`, the version of its structure, is stored with it; use 1 at first.
/// `position` gets the entry's position, from 0, and may be NULL. Never blocks. See docs/actors/collections.md.
///
/// Errors: `QUARK_INVALID_ARGUMENT` in an interleaved method or a job (see `quark_turn_ask`), without a store that
/// keeps logs and maps, and for the name of a map; `QUARK_PAYLOAD_TOO_LARGE` for a value beyond `max_state`, and after
/// 10,000 items or 8 MiB in one turn. The turn goes on without the entry, so end it with `quark_turn_pass_on`.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_turn_log_append(
    turn: *mut quark_turn_t,
    name: *const c_char,
    value: quark_bytes_view_t,
    schema: u32,
    position: *mut u64,
    error: *mut *mut quark_error_t,
) -> quark_status_t {
    // SAFETY: quark.h requires NULL or valid pointers, and a valid view.
    unsafe {
        change(turn, error, |turn| {
            let (name, data) = (pointer::text(name, "name")?, value.copy("value")?);
            let appended = u64::from(turn.door.ask(Command::Append(name, Item { schema, data })).now()?);
            Out::optional(position).into_iter().for_each(|position| position.set(appended));
            Ok(())
        })
    }
}

/// Drops the entries before a position, as a part of this turn. The others keep their positions. Never blocks.
///
/// Errors: `QUARK_INVALID_ARGUMENT` as for `quark_turn_log_append`, and if `before` is beyond the end.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_turn_log_trim(
    turn: *mut quark_turn_t,
    name: *const c_char,
    before: u64,
    error: *mut *mut quark_error_t,
) -> quark_status_t {
    // SAFETY: quark.h requires NULL or valid pointers.
    unsafe { ask(turn, error, || Ok(Command::Trim(pointer::text(name, "name")?, before))) }
}

/// Gives the position of a log's first entry in `start`, and that of the next one in `end`. Both may be NULL. Never
/// blocks.
///
/// Errors: `QUARK_INVALID_ARGUMENT` without a store that keeps logs and maps, and for the name of a map.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_turn_log_positions(
    turn: *const quark_turn_t,
    name: *const c_char,
    start: *mut u64,
    end: *mut u64,
    error: *mut *mut quark_error_t,
) -> quark_status_t {
    // SAFETY: quark.h requires NULL or valid pointers.
    unsafe {
        boundary::status_and_error(error, || {
            host::check_fork()?;
            let (turn, name) = (pointer::borrow(turn, "turn")?, pointer::text(name, "name")?);
            let positions = Range::from(turn.door.ask(Command::Positions(name)).now()?);
            Out::optional(start).into_iter().for_each(|start| start.set(positions.start));
            Out::optional(end).into_iter().for_each(|end| end.set(positions.end));
            Ok(())
        })
    }
}

/// Reads up to `limit` entries, at most 10,000, from the position `start` on. You own `items`. A turn reads its own
/// writes; an interleaved method or a job reads what is stored. Blocks.
///
/// Errors: `QUARK_REENTRANT` in a callback of an event loop; `QUARK_INVALID_ARGUMENT` as for
/// `quark_turn_log_positions`, and if `start` is trimmed or beyond the end (see `quark_error_log_begins`);
/// `QUARK_PAYLOAD_TOO_LARGE` beyond 64 MiB; `QUARK_STORAGE_UNAVAILABLE`; `QUARK_CONFLICT` if another activation has
/// written. End the turn with `quark_turn_pass_on`, so that a call with a key is repeated after the last two.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_turn_log_read(
    turn: *const quark_turn_t,
    name: *const c_char,
    start: u64,
    limit: usize,
    items: *mut *mut quark_items_t,
    error: *mut *mut quark_error_t,
) -> quark_status_t {
    // SAFETY: quark.h requires NULL or valid pointers.
    unsafe {
        read(turn, name, Receiver::Outputs(items, error), |log| Ok(Command::Read(log, Some(start), limit)))
    }
}

/// The same as `quark_turn_log_read`, without waiting. The read sees the turn's writes up to now. If this returns
/// `QUARK_OK`, `callback` is called exactly once, where those of calls are, and may go on with the turn and end it.
/// It also gets the errors about other arguments than `turn` and `callback`.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_turn_log_read_async(
    turn: *const quark_turn_t,
    name: *const c_char,
    start: u64,
    limit: usize,
    callback: quark_items_fn,
    user_data: *mut c_void,
) -> quark_status_t {
    // SAFETY: quark.h requires NULL or valid pointers, and a function that may be called with this data.
    unsafe {
        read(turn, name, Receiver::Callback(callback, user_data), |log| {
            Ok(Command::Read(log, Some(start), limit))
        })
    }
}

/// Reads the last `limit` entries, the oldest first. `quark_turn_log_read` describes the rest.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_turn_log_last(
    turn: *const quark_turn_t,
    name: *const c_char,
    limit: usize,
    items: *mut *mut quark_items_t,
    error: *mut *mut quark_error_t,
) -> quark_status_t {
    // SAFETY: quark.h requires NULL or valid pointers.
    unsafe { read(turn, name, Receiver::Outputs(items, error), |log| Ok(Command::Last(log, limit))) }
}

/// The same as `quark_turn_log_last`, without waiting. `quark_turn_log_read_async` describes `callback`.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_turn_log_last_async(
    turn: *const quark_turn_t,
    name: *const c_char,
    limit: usize,
    callback: quark_items_fn,
    user_data: *mut c_void,
) -> quark_status_t {
    // SAFETY: quark.h requires NULL or valid pointers, and a function that may be called with this data.
    unsafe { read(turn, name, Receiver::Callback(callback, user_data), |log| Ok(Command::Last(log, limit))) }
}
