//! A job in its [row](crate::storage::jobs), and the changes for each way in which it can go on. No I/O or clocks.
//!
//! 1. **Whatever replaces the state of a job names its version.** All but the commits of a running job also renew it.
//! 2. **Only a run ends a job that was ever claimed**, unless that expires or is [held](hold) before its code has begun. Others add a [verdict](verdicts), which the beginning of a step with an undo,
//!    and of a child, requires to be absent. Such a job ends when those steps have, and runs only up to them.
//! 3. **The ending commit holds all that the job owes**: its last undos, and what its parent, its children and its limits are told.
//! 4. **A job with a handle, a parent, a timeout or steps is remembered.** Any other is forgotten by its ending.
//! 5. **What appends to another actor and may be sent again requires that its entry is absent**, so that it is stored once.
//! 6. **[`Line`] owns all that happens to a job outside of its run, and [`JobEnd`] its end**, whoever asks for that.

mod cause;
mod command;
mod ending;
mod first_start;
mod gathering;
mod hold;
mod line;
mod loops;
pub(crate) mod migration;
mod place_event;
mod places;
mod portable;
mod progress;
mod record;
mod reported;
mod scheduled;
mod start_key;
mod stored;
pub(crate) mod verdicts;

pub(crate) use self::cause::cause_of;
pub(crate) use self::command::{Change, Command, KnownSignals, Skipped};
pub(crate) use self::ending::{JobEnd, ON_JOB_END, is_remembered, places_freed, undos_for_one_commit};
pub(crate) use self::first_start::FirstStart;
pub(crate) use self::line::Line;
pub(crate) use self::place_event::{PlaceEvent, PlaceEventKind, Standing};
pub(crate) use self::places::Places;
pub(crate) use self::portable::PortableJob;
pub(crate) use self::progress::JobProgress;
pub(crate) use self::record::JobRecord;
pub(crate) use self::reported::Reported;
pub(crate) use self::start_key::KeyedStart;
pub(crate) use self::stored::{Phase, StoredJob};
pub use crate::storage::jobs::{JobId, JobStatus};
pub(crate) use crate::values::start::{Start, Way};
