//! Batched wake-ups of other threads, and the watchdog that delivers them if a batch takes too long.

mod batches;
mod watchdog;

pub use batches::{DeferredWakeups, run, run_foreign};
pub(crate) use batches::{
    PendingWakeups, Wake, collect_foreign, current_batch_id, flush, is_driving, outside_batch, set_driving,
    wake,
};
pub(crate) use watchdog::{alert_watchdog, set_driver_check, wake_at_next_check};
