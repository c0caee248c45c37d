//! The types of an actor's callbacks, and the reasons passed to `deactivate`.

use std::ffi::c_void;

use quark_actors::EndReason;

use crate::actors::turn::quark_turn_t;
use crate::callbacks::callback_types::quark_finalizer_fn;

/// Starts an actor whose first request has arrived: creates its data, from `quark_turn_state` if a state was
/// stored, and ends the turn with `quark_turn_activated`. `user_data` is the pointer given to
/// `quark_config_set_actor`.
pub type quark_activate_fn = Option<unsafe extern "C" fn(user_data: *mut c_void, turn: *mut quark_turn_t)>;

/// Handles a request, a timer or a reminder of an actor. The function owns the turn and must end it with
/// `quark_turn_reply`, `quark_turn_refuse` or `quark_turn_fail`, now or later, from any thread. `actor` is the
/// data given to `quark_turn_activated`.
pub type quark_turn_fn = Option<unsafe extern "C" fn(actor: *mut c_void, turn: *mut quark_turn_t)>;

/// Deactivates an actor after its last turn; `reason` is a `QUARK_END_...` constant. May set a final state.
/// Ends the turn with `quark_turn_reply`. The next request of the actor is handled afterwards, here or on
/// another silo.
pub type quark_deactivate_fn =
    Option<unsafe extern "C" fn(actor: *mut c_void, turn: *mut quark_turn_t, reason: i32)>;

/// The functions of an actor type. All but `request` may be NULL.
///
/// An actor has one turn at a time: each begins when the previous turn has ended and its state is stored.
/// Turns of different actors run at the same time, on different threads, unless the config has a loop. An
/// actor's own data therefore needs no lock; data shared between actors does.
#[repr(C)]
#[derive(Clone, Copy)]
pub struct quark_actor_functions_t {
    /// Activates an actor. Without it, the data of all actors is NULL.
    pub activate: quark_activate_fn,
    /// Handles requests, timers and reminders.
    pub request: quark_turn_fn,
    /// Deactivates an actor.
    pub deactivate: quark_deactivate_fn,
    /// Frees the data of an actor. Called once, when no open turn uses the data any more. The next activation of the
    /// actor may have begun by then, so use `deactivate` to release resources that the next activation needs.
    pub free: quark_finalizer_fn,
}

/// The actor reached its idle timeout, or deactivated itself.
pub const QUARK_END_IDLE: i32 = 1;

/// Another silo owns the actor.
pub const QUARK_END_MOVED: i32 = 2;

/// The silo is stopping.
pub const QUARK_END_STOPPED: i32 = 3;

/// A turn failed. The next activation begins with the stored state.
pub const QUARK_END_FAILED: i32 = 4;

/// The actor deleted itself.
pub const QUARK_END_DELETED: i32 = 5;

pub(crate) fn end_reason(reason: EndReason) -> i32 {
    match reason {
        EndReason::Idle => QUARK_END_IDLE,
        EndReason::Moved => QUARK_END_MOVED,
        EndReason::Stopped => QUARK_END_STOPPED,
        EndReason::Failed => QUARK_END_FAILED,
        EndReason::Deleted => QUARK_END_DELETED,
    }
}
