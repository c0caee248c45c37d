//! Decides what is written of an actor, and when, and holds the settings of its type. This floor may use `values` and the floors below.
//!
//! Each actor has a [`RecordWriter`], a state machine without I/O, and before that a [`Pipeline`] of the turns that have
//! ended ahead of their commit. Its type has a [`StoreLink`], which carries out the reads and commits that the writers ask for.

mod link;
pub(crate) mod options;
mod pages;
mod pipeline;
mod policy;
pub(crate) mod rows;
pub(crate) mod settings;
mod tags;
pub(crate) mod task_settings;
pub(crate) mod turn_changes;
pub(crate) mod type_context;
mod writer;

pub(crate) use self::link::{Decision, MAX_DRIFT, Moment, StoreLink};
pub(crate) use self::pages::{JobPages, Pages};
pub(crate) use self::pipeline::Pipeline;
pub(crate) use self::policy::{Context, Policy};
pub(crate) use self::tags::Signature;
pub use self::writer::StoredState;
pub(crate) use self::writer::{Action, Change, Draft, Finding, NewState, RecordWriter, WriterCommand};
