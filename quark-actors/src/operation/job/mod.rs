//! A job as others see it: its id, what is remembered of its end, and the events that it is sent. No I/O or clocks.
//!
//! 1. **A job with a handle, a parent, a timeout or a journal is remembered.** Its ending commit adds its [record](JobRecord), and
//!    holds its last undos and all that it owes to its parent, its children and its limits.
//! 2. **Nobody else ends such a job.** Others send an [event](JobEvent) to its actor's inbox, which stays due until it is taken. A job
//!    with a journal takes its events itself, under its claim.
//! 3. **A cancellation is also a key**, which the beginning of a step with an undo, and of a child, requires to be free.
//! 4. **A job that does not succeed ends when its steps with an undo have.** Until then it has a *verdict*, and runs only up to them.
//! 5. **What appends to another actor and may be sent again has a key of its own**, so that it is stored once.

mod ending;
mod event;
mod id;
mod record;

pub(crate) use self::ending::{JobEnd, children_cancelled, is_remembered, places_freed, released};
pub(crate) use self::event::{
    EventKind, JobEvent, PlaceEvent, PlaceEventKind, cancel_key, cancellation, marked,
};
pub use self::id::JobId;
pub(crate) use self::record::JobRecord;
pub use self::record::JobStatus;
