//! The calls of [remote turns](super::remote_turns), in protobuf.

use std::time::Duration;

use bytes::Bytes;
use prost::Message;
use quark_core::{Error, ErrorKind, Request, Result};

use super::wire_job::WireJob;
use crate::persist::StoredState;
use crate::persist::rows::Rows;
use crate::persist::turn_changes::{Then, Timer, TurnChanges};
use crate::rules::actors::{Claim, Failure, Success};
use crate::storage::commit::RowChange;
use crate::storage::queues::{Queue, StoredMessage};
use crate::storage::{ActorKey, from_millis, to_millis};
use crate::values::collection_rows::{Index, ItemChanges};
use crate::values::reminder::RemoteReminder;

pub(crate) const LEND: &str = "quark.lend";
pub(crate) const RUN: &str = "quark.loan.run";
pub(crate) const SAVE: &str = "quark.loan.save";

/// Returns what a [`LEND`] says about the life of its method.
pub(crate) fn claim_of(request: &Request) -> Claim {
    let WireWish { origin, has_state, .. } = WireWish::decode(request.payload().clone()).unwrap_or_default();
    Claim { origin, has_state }
}

#[derive(Clone, PartialEq, Message)]
pub(crate) struct WireWish {
    #[prost(fixed64, tag = "1")]
    pub(crate) loan: u64,
    #[prost(fixed64, tag = "2")]
    pub(crate) origin: u64,
    #[prost(bool, tag = "3")]
    pub(crate) has_state: bool,
}

#[derive(Clone, PartialEq, Message)]
pub(crate) struct WireLent {
    #[prost(fixed64, tag = "1")]
    pub(crate) loan: u64,
    #[prost(fixed64, tag = "2")]
    pub(crate) assignment: u64,
    #[prost(bytes = "bytes", optional, tag = "3")]
    pub(crate) state: Option<Bytes>,
    #[prost(uint32, tag = "4")]
    pub(crate) schema: u32,
    #[prost(message, optional, tag = "5")]
    pub(crate) index: Option<Index>,
}

#[derive(Clone, PartialEq, Message)]
pub(crate) struct WireChanges {
    #[prost(fixed64, tag = "1")]
    assignment: u64,
    #[prost(bytes = "bytes", optional, tag = "2")]
    state: Option<Bytes>,
    /// The borrower's schema, which may differ from the owner's during an update.
    #[prost(uint32, optional, tag = "3")]
    schema: Option<u32>,
    #[prost(bool, tag = "4")]
    deactivates: bool,
    #[prost(bool, tag = "5")]
    deletes: bool,
    #[prost(message, repeated, tag = "6")]
    timers: Vec<WireTimer>,
    #[prost(message, repeated, tag = "7")]
    reminders: Vec<WireReminder>,
    /// The reason why the turn has not succeeded.
    #[prost(string, optional, tag = "8")]
    problem: Option<String>,
    #[prost(bool, tag = "9")]
    is_refusal: bool,
    #[prost(message, repeated, tag = "10")]
    messages: Vec<WireMessage>,
    #[prost(bytes = "bytes", optional, tag = "11")]
    items: Option<Bytes>,
    #[prost(message, optional, tag = "12")]
    job: Option<WireJob>,
    #[prost(bool, tag = "13")]
    forgets: bool,
}

#[derive(Clone, PartialEq, Message)]
struct WireMessage {
    #[prost(string, tag = "1")]
    actor_type: String,
    #[prost(string, tag = "2")]
    actor_id: String,
    #[prost(string, tag = "3")]
    queue: String,
    #[prost(string, tag = "4")]
    sender: String,
    /// Absent if the actor's jobs are cancelled instead.
    #[prost(bytes = "bytes", optional, tag = "5")]
    body: Option<Bytes>,
    /// Only for a row that is no message.
    #[prost(string, tag = "6")]
    id: String,
}

impl WireMessage {
    /// Returns the messages of a turn, with its last cancellation in its place among them.
    fn all_of(rows: &Rows) -> Vec<Self> {
        let (before, after) = rows.changes().split_at(rows.last_cancellation().unwrap_or_default());
        let cancellation = rows.cancels_jobs().then(Self::default);
        before
            .iter()
            .filter_map(Self::of)
            .chain(cancellation)
            .chain(after.iter().filter_map(Self::of))
            .collect()
    }

    fn of(change: &RowChange) -> Option<Self> {
        let RowChange::Append { to, queue, message } = change else { return None };
        Some(Self {
            actor_type: to.actor_type.to_string(),
            actor_id: to.actor_id.to_string(),
            queue: queue.name().to_owned(),
            sender: message.sender.name().to_owned(),
            body: Some(message.body.clone()),
            id: if queue.has_messages() { String::new() } else { message.id.to_string() },
        })
    }

    fn add_to(self, rows: &mut Rows) {
        let Some(body) = self.body else { return rows.cancel_jobs() };
        let (to, queue) = (ActorKey::new(self.actor_type, self.actor_id), Queue::named(self.queue));
        let message = StoredMessage::new(Queue::named(self.sender), body);
        rows.push(RowChange::Append {
            to,
            queue,
            message: StoredMessage { id: self.id.parse().unwrap_or(message.id), ..message },
        });
    }
}

#[derive(Clone, PartialEq, Message)]
struct WireTimer {
    #[prost(string, tag = "1")]
    method: String,
    /// Absent if the timer is cancelled.
    #[prost(uint64, optional, tag = "2")]
    every_ns: Option<u64>,
    #[prost(bool, tag = "3")]
    keeps_alive: bool,
}

#[derive(Clone, PartialEq, Message)]
struct WireReminder {
    #[prost(string, tag = "1")]
    name: String,
    /// Absent if the reminder is cancelled.
    #[prost(string, optional, tag = "2")]
    method: Option<String>,
    #[prost(bytes = "bytes", tag = "3")]
    arguments: Bytes,
    #[prost(uint64, tag = "4")]
    after_us: u64,
    #[prost(uint64, optional, tag = "5")]
    every_us: Option<u64>,
    /// In Unix milliseconds. It replaces `after_us`.
    #[prost(int64, optional, tag = "6")]
    at_ms: Option<i64>,
}

impl WireChanges {
    pub(super) fn of_failure(failure: &Failure) -> Self {
        Self {
            problem: Some(failure.error.message().to_owned()),
            is_refusal: failure.is_refusal,
            ..Self::default()
        }
    }

    /// For a [`SAVE`]: names the owner's assignment.
    pub(super) fn in_assignment(self, assignment: u64) -> Self {
        Self { assignment, ..self }
    }

    pub(crate) fn assignment_of(message: Bytes) -> u64 {
        Self::decode(message).unwrap_or_default().assignment
    }

    pub(super) fn of(success: Success) -> Self {
        let (then, timers, reminders, rows) = success.changes.into_parts();
        let micros = |time: Duration| u64::try_from(time.as_micros()).unwrap_or(u64::MAX);
        let timers = timers.into_iter().map(|(method, timer)| WireTimer {
            method: method.into(),
            every_ns: timer.map(|timer| u64::try_from(timer.interval().as_nanos()).unwrap_or(u64::MAX)),
            keeps_alive: timer.is_some_and(Timer::keeps_alive),
        });
        let reminders = reminders.into_iter().map(|op| {
            let name = op.name().to_string();
            let Some(RemoteReminder { method, arguments, after, at, every }) = op.into_remote() else {
                return WireReminder { name, ..WireReminder::default() };
            };
            WireReminder {
                name,
                method: Some(method.into()),
                arguments,
                after_us: micros(after),
                every_us: every.map(micros),
                at_ms: at.map(to_millis),
            }
        });
        let (state, schema) = success.state.map(|state| (state.data, state.schema)).unzip();
        Self {
            state,
            schema,
            deactivates: then == Some(Then::Deactivate),
            deletes: then == Some(Then::Delete),
            timers: timers.collect(),
            reminders: reminders.collect(),
            messages: WireMessage::all_of(&rows),
            job: WireJob::of(&rows),
            forgets: rows.forgets(),
            items: rows.items().map(|items| items.to_wire()),
            ..Self::default()
        }
    }

    /// Returns the outcome of the borrower's turn.
    ///
    /// # Errors
    /// `PROTOCOL` or `INVALID_ARGUMENT` if the message cannot be used.
    pub(crate) fn read(message: Bytes) -> Result<Result<Success, Failure>> {
        let unreadable = || Error::new(ErrorKind::Protocol, "a loan's changes cannot be read");
        let this = Self::decode(message).map_err(|_| unreadable())?;
        if let Some(problem) = this.problem {
            let error = Error::new(ErrorKind::HandlerFailed, problem);
            return Ok(Err(Failure { error, changed: false, is_refusal: this.is_refusal }));
        }
        let mut changes = TurnChanges::default();
        let then = [(this.deactivates, Then::Deactivate), (this.deletes, Then::Delete)];
        then.into_iter().filter(|(is_asked, _)| *is_asked).for_each(|(_, then)| changes.end(then));
        for WireTimer { method, every_ns, keeps_alive } in this.timers {
            match every_ns.map(|every| Timer::every(Duration::from_nanos(every))) {
                Some(timer) => {
                    changes.set_timer(method, if keeps_alive { timer.keep_alive() } else { timer })?;
                }
                None => changes.cancel_timer(method),
            }
        }
        for WireReminder { name, method, arguments, after_us, every_us, at_ms } in this.reminders {
            let Some(method) = method.map(Into::into) else {
                changes.cancel_reminder(name);
                continue;
            };
            let (after, every) = (Duration::from_micros(after_us), every_us.map(Duration::from_micros));
            let remote = RemoteReminder { method, arguments, after, at: at_ms.map(from_millis), every };
            let (method, schedule) = remote.into_parts()?;
            changes.remind(method, schedule.name(name))?;
        }
        this.messages.into_iter().for_each(|message| message.add_to(changes.rows()));
        if this.forgets {
            changes.forget();
        }
        if let Some(job) = this.job {
            changes.rows().append(job.into_rows()?);
        }
        if let Some(items) = this.items {
            changes.rows().add_items(ItemChanges::from_wire(items).ok_or_else(unreadable)?);
        }
        let state = this.state.map(|data| StoredState { data, schema: this.schema.unwrap_or_default() });
        Ok(Ok(Success { state, changes }))
    }
}
