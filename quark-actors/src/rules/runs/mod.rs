//! Work that takes effect once: calls with [`keys`], messages, jobs and due reminders. A [`Run`] decides about each attempt at the
//! last three.

pub(crate) mod code;
mod delivery;
pub(super) mod history;
mod interruption;
mod job_run;
pub(crate) mod keys;
pub(super) mod message;
mod msgpack;
mod purpose;
mod recorder;
mod reports;
pub(super) mod run;
mod spelling;
mod stored_work;
mod surroundings;
pub(super) mod watched;

use std::collections::BTreeMap;
use std::time::SystemTime;

use md5::{Digest as _, Md5};
use quark_core::{Error, Text};

pub(crate) use self::delivery::Delivery;
pub(crate) use self::history::{History, Holder};
pub(crate) use self::interruption::Interruption;
pub(crate) use self::job_run::JobRun;
pub(crate) use self::message::QueuedMessage;
pub(crate) use self::purpose::Purpose;
use self::recorder::RunRecorder;
pub(crate) use self::recorder::recall;
pub(crate) use self::run::{
    Context as RunContext, Ending, Event, Halt, MAX_CRASHES, Run, State, UNFIT_CALL, is_crash,
};
pub(crate) use self::stored_work::StoredWork;
pub(crate) use self::surroundings::{Reading, run_context};
use crate::storage::ActorKey;
use crate::storage::queues::MessageId;
use crate::values::letter::Body;

/// A call with a key, a message, a job or a due reminder. Its method may run several times, but it takes effect once.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Operation {
    /// Unique in the cluster, and the same in each run. Methods make keys for nested calls and other services from it.
    pub id: Text,
    /// What it is.
    pub kind: OperationKind,
    /// 1, plus the earlier attempts that have failed, crashed or asked to run later.
    pub attempt: u32,
    /// For a message that [`on_error`](crate::messages::Letter::on_error) has sent: why the first one did not succeed.
    pub cause: Option<Error>,
    /// The actor has asked for it itself, so the name of the method may begin with `_`.
    pub is_own: bool,
    /// For a job and its steps: a crash, a stop or `attempt_timeout` has cut off an earlier run of the job.
    pub was_interrupted: bool,
    /// For a job and its steps: the [context](crate::messages::Letter::context) of its start, with what it has inherited.
    pub context: BTreeMap<String, String>,
}

/// The kind of an [`Operation`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum OperationKind {
    /// A call with a key.
    KeyedCall,
    /// A message.
    Message,
    /// A job.
    Job,
    /// A due reminder.
    Reminder,
    /// A [step](crate::steps) of a job.
    Step,
}

impl Operation {
    /// Returns an id for work that is no operation, because it is never repeated.
    #[must_use]
    pub fn new_id() -> Text {
        format!("{:032x}", fastrand::u128(..)).into()
    }

    pub(crate) fn keyed_call(actor: &ActorKey, method: &str, key: &str) -> Self {
        Self::named(OperationKind::KeyedCall, &["key", &actor.actor_type, &actor.actor_id, method, key])
    }

    pub(crate) fn reminder(actor: &ActorKey, name: &str, due: SystemTime, attempts: u32) -> Self {
        let due = due.duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default().as_millis().to_string();
        let names = ["reminder", &actor.actor_type, &actor.actor_id, name, &due];
        Self { attempt: attempts.saturating_add(1), ..Self::named(OperationKind::Reminder, &names) }
    }

    /// Returns the operation of a message or a job.
    fn stored(kind: OperationKind, id: MessageId, body: &Body, history: &History) -> Self {
        Self {
            id: id.to_string().into(),
            kind,
            attempt: history.attempts.saturating_add(1),
            cause: body.cause.clone().map(Error::from),
            is_own: body.is_own,
            was_interrupted: history.was_interrupted,
            context: body.context().clone(),
        }
    }

    /// Returns the operation of one of this job's steps.
    pub(crate) fn of_step(&self, id: Text, attempts: u32) -> Self {
        Self {
            id,
            kind: OperationKind::Step,
            attempt: attempts.saturating_add(1),
            cause: None,
            is_own: true,
            was_interrupted: self.was_interrupted,
            context: self.context.clone(),
        }
    }

    /// Frozen: other services remember these ids across an update. No name has a line break.
    fn named(kind: OperationKind, names: &[&str]) -> Self {
        let id = format!("{:032x}", digest(names.join("\n").as_bytes())).into();
        Self {
            id,
            kind,
            attempt: 1,
            cause: None,
            is_own: kind == OperationKind::Reminder,
            was_interrupted: false,
            context: BTreeMap::new(),
        }
    }

    /// Returns true if nobody gets the result of the method, so that a host must not encode it.
    #[must_use]
    pub fn drops_result(&self) -> bool {
        !matches!(self.kind, OperationKind::KeyedCall | OperationKind::Step)
    }

    /// Returns true if only an error that the program has made on purpose is a refusal, and all others are failures.
    #[must_use]
    pub fn needs_explicit_refusal(&self) -> bool {
        self.kind != OperationKind::Reminder
    }
}

pub(crate) fn digest(bytes: &[u8]) -> u128 {
    u128::from_be_bytes(Md5::digest(bytes).into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_ids_of_operations_never_change() {
        let id = Operation::keyed_call(&ActorKey::new("Cart", "ann"), "add", "17").id;
        assert_eq!(id, "e1fa61fbf4f17bb29ed069ad27d7d416");
    }
}
