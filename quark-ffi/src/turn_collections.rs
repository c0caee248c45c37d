//! What the functions for logs and for maps share.

use std::ffi::{c_char, c_void};
use std::ptr;

use quark_actors::host::Collections;
use quark_core::{Result, host};

use crate::items::{Reading, pass_items_to, quark_items_fn, quark_items_t, wait_for_items};
use crate::status::{quark_error_t, quark_status_t};
use crate::turn::quark_turn_t;
use crate::turn_changes::change;
use crate::{boundary, pointer};

impl quark_turn_t {
    pub(crate) fn collections(&self) -> Collections {
        self.job.collections(&self.changes)
    }
}

/// Changes the collection with this name.
///
/// # Safety
/// As quark.h requires of the arguments.
pub(crate) unsafe fn write(
    function: &str,
    turn: *mut quark_turn_t,
    name: *const c_char,
    error: *mut *mut quark_error_t,
    work: impl FnOnce(&Collections, &str) -> Result<()>,
) -> quark_status_t {
    // SAFETY: required of the caller.
    unsafe {
        change(turn, error, |turn| {
            turn.pending_changes(function)?;
            work(&turn.collections(), pointer::text(name, "name")?)
        })
    }
}

/// Where the outcome of a read goes.
#[derive(Clone, Copy)]
pub(crate) enum Receiver {
    /// To these outputs, for which the function blocks.
    Outputs(*mut *mut quark_items_t, *mut *mut quark_error_t),
    Callback(quark_items_fn, *mut c_void),
}

/// Reads from the collection with this name.
///
/// # Safety
/// As quark.h requires of the arguments.
pub(crate) unsafe fn read(
    turn: *const quark_turn_t,
    name: *const c_char,
    receiver: Receiver,
    prepare: impl FnOnce(&Collections, &str) -> Result<Reading>,
) -> quark_status_t {
    let error = if let Receiver::Outputs(_, error) = receiver { error } else { ptr::null_mut() };
    // SAFETY: required of the caller.
    unsafe {
        boundary::status_and_error(error, || {
            host::check_fork()?;
            let turn = pointer::borrow(turn, "turn")?;
            let reading = pointer::text(name, "name").and_then(|name| prepare(&turn.collections(), name));
            match receiver {
                Receiver::Outputs(items, _) => wait_for_items(reading?, items),
                Receiver::Callback(callback, user_data) => {
                    // Cloned, because the callback may end the turn on another thread.
                    let callbacks = turn.job.host().callbacks().clone();
                    pass_items_to(reading, &callbacks, callback, user_data)
                }
            }
        })
    }
}
