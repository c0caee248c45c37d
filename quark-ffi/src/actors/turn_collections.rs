//! The reads of logs and maps, with and without waiting.

use std::ffi::{c_char, c_void};
use std::ptr;

use quark_actors::host::{Command, Item, Reply};
use quark_core::{Result, host};

use crate::actors::turn::quark_turn_t;
use crate::base::status::{quark_error_t, quark_status_t};
use crate::base::{boundary, pointer};
use crate::callbacks::items::{Reading, pass_items_to, quark_items_fn, quark_items_t, wait_for_items};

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
pub(crate) unsafe fn read<'a>(
    turn: *const quark_turn_t,
    name: *const c_char,
    receiver: Receiver,
    command: impl FnOnce(&'a str) -> Result<Command<'a>>,
) -> quark_status_t {
    let error = if let Receiver::Outputs(_, error) = receiver { error } else { ptr::null_mut() };
    // SAFETY: required of the caller.
    unsafe {
        boundary::status_and_error(error, || {
            host::check_fork()?;
            let turn = pointer::borrow(turn, "turn")?;
            let reading = pointer::text(name, "name").and_then(command).map(|command| begin(turn, command));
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

fn begin(turn: &quark_turn_t, command: Command<'_>) -> Reading {
    let start = if let Command::Read(_, start, _) = command { start } else { None };
    let (reply, hides_shapes) = (turn.door.ask(command), turn.job.host().hides_shapes);
    Box::pin(async move {
        let items = match (reply.await?, start) {
            (Reply::Pairs(pairs), _) => quark_items_t::new(pairs),
            (entries, Some(start)) => quark_items_t::new((start..=u64::MAX).zip(Vec::<Item>::from(entries))),
            (values, None) => quark_items_t::of_values(Vec::<Item>::from(values)),
        };
        Ok(items.hiding_shapes(hides_shapes))
    })
}
