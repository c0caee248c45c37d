//! Methods that run beside the turns of their actor, and the turns that they take: also after their actor has moved.

mod remote_turns;
mod run;
pub(crate) mod wire;
mod wire_job;

pub(crate) use self::remote_turns::{PATIENCE, RemoteTurn, RemoteTurns};
pub(crate) use self::run::{InterleavedRun, InterleavedRuns, Interleaves, TurnHold, TurnRequest, gone_error};
