//! Commits as Lua scripts, and their results. All keys of an actor are in one slot of a Redis Cluster.
//!
//! A deletion begins with `DEL`, so that a full Redis accepts it, and a new state with `HSET`, so that it does not. What
//! [works off the backlog](works_off_backlog) begins with a deletion too.

use std::collections::HashSet;
use std::time::SystemTime;

use bytes::Bytes;
use quark_core::{RedisCommand, RedisValue, Result};

use super::job_steps::{self, JobStep};
use super::script::{Part, Script, Table, flag, text};
use super::{format, items, mail_format};
use crate::storage::commit::{
    Commit, Condition, Head, Outcome, RecordChange, RowChange, StateChange, TOMBSTONE_LIFETIME, expired,
};
use crate::storage::items::ItemWrite;
use crate::storage::jobs::{JobChange, JobCondition};
use crate::storage::queues::{MessageId, Progress, Queue, StoredMessage};
use crate::storage::{ActorKey, ReminderChange, to_millis};

/// The commit of most turns, which replaces a record and nothing else. Returns 0 if [`in_full`] must decide. It is short, because
/// Redis hashes a script on each call, and has one key, so that it works while its slot is moved.
const REPLACE: &str = "
if redis.call('TIME')[1] * 1000 > ARGV[1] + 0 or string.match(redis.call('HGET', KEYS[1], 'meta') or '', '^%d*') ~= ARGV[2] then return 0 end
redis.call('HSET', KEYS[1], 'meta', ARGV[3], 'data', ARGV[4])
return 1";

/// The result of [`replace`] if the commit needs [`in_full`].
pub(super) const UNDECIDED: RedisValue = RedisValue::Integer(0);

/// Returns the short command for a commit, if it has one.
pub(super) fn replace(cluster: &str, commit: &Commit, expires: SystemTime) -> Option<RedisCommand> {
    let change = commit.record.as_ref().filter(|_| commit.conditions.is_empty() && commit.rows.is_empty())?;
    let (expects, record) = (change.expects?, change.applied_to(None)?);
    let command =
        RedisCommand::new("EVAL").arg(REPLACE).arg("1").arg(format::record_key(cluster, &commit.actor));
    let command = command.arg(to_millis(expires).to_string()).arg(expects.0.to_string());
    Some(command.arg(format::meta(&record)).arg(&record.data))
}

/// What the script of a commit depends on.
#[derive(Clone, Copy)]
pub(super) struct Setup<'a> {
    pub(super) cluster: &'a str,
    /// Messages and changes of jobs for other partitions go to outboxes.
    pub(super) has_outboxes: bool,
    /// A `WAIT` follows.
    pub(super) has_replicas: bool,
}

/// Returns the command that decides about any commit.
pub(super) fn in_full(setup: Setup<'_>, commit: &Commit, expires: SystemTime) -> RedisCommand {
    let (cluster, actor, partition) = (setup.cluster, &commit.actor, commit.actor.partition());
    let keys = vec![format::record_key(cluster, actor), format::mark_key(cluster, actor)];
    let mut steps = Steps { script: Script::new(cluster, Part::Commit, keys), actor, partition };
    let change = commit.record.as_ref();
    let [expects, tag] = [change.and_then(|change| change.expects), change.map(|change| change.tag)]
        .map(|tag| tag.map_or_else(Bytes::new, |tag| text(tag.0)));
    steps.script.arguments([millis(expires), expects, tag, lifetime(), text(commit.conditions.len())]);
    for condition in &commit.conditions {
        steps.condition(condition);
    }
    if works_off_backlog(commit) {
        steps.script.step(Part::PassLimit, "pass_limit", []);
    }
    if let Some(change) = change {
        steps.record(change);
    }
    for row in &commit.rows {
        steps.row(row, setup.has_outboxes);
    }
    // The commit may repeat one that the replicas do not have yet, and so change nothing.
    let always_writes =
        |row: &RowChange| matches!(row, RowChange::Key(_) | RowChange::Reminder(ReminderChange::Set(_)));
    if setup.has_replicas && change.is_none() && !commit.rows.iter().any(always_writes) {
        let mail = steps.table(Table::Mail);
        steps.script.step(Part::Confirm, "confirm", [mail]);
    }
    steps.script.command()
}

/// Returns true if a commit brings a job or a message that is stored already nearer to its end. Only that frees a full Redis.
fn works_off_backlog(commit: &Commit) -> bool {
    let is_start = |change: &JobChange| match change {
        JobChange::Replace(arguments) => !arguments.is_empty(),
        change => matches!(change, JobChange::Start(_)),
    };
    let jobs = commit.rows.iter().filter_map(RowChange::as_job);
    let started: HashSet<_> = jobs.filter(|(_, change)| is_start(change)).map(|(id, _)| id).collect();
    let advances = |row: &RowChange| match row {
        RowChange::Job(id, _) => !started.contains(id),
        RowChange::Update { .. } | RowChange::Remove { .. } | RowChange::Clear { .. } => true,
        RowChange::Append { .. } | RowChange::Reminder(_) | RowChange::Key(_) | RowChange::Items(_) => false,
    };
    let is_claim = |condition: &Condition| {
        matches!(condition, Condition::Message { .. } | Condition::Job(JobCondition::Version(..)))
    };
    commit.rows.iter().any(advances) || started.is_empty() && commit.conditions.iter().any(is_claim)
}

/// Adds the steps of a commit to its script.
struct Steps<'a> {
    script: Script<'a>,
    actor: &'a ActorKey,
    partition: u16,
}

impl Steps<'_> {
    fn table(&mut self, table: Table) -> Bytes {
        self.script.table(self.partition, table)
    }

    /// Adds a step for a named row of the actor.
    fn on_entry(&mut self, table: Table, part: Part, step: &'static str, name: &str, more: &[Bytes]) {
        let row = [self.table(table), format::row_entry(self.actor, name).into()];
        self.script.step(part, step, [&row, more].concat());
    }

    fn on_queue(&mut self, part: Part, step: &'static str, queue: &Queue, more: &[Bytes]) {
        let queue = [self.table(Table::Mail), format::row_entry(self.actor, "").into(), text(queue.name())];
        self.script.step(part, step, [&queue, more].concat());
    }

    fn condition(&mut self, condition: &Condition) {
        match condition {
            Condition::ReminderDue { name, due } => {
                self.on_entry(Table::Reminders, Part::Reminders, "is_due", name, &[millis(*due)]);
            }
            Condition::Message { queue, id, version, is_first } => {
                self.on_queue(Part::Message, "is_there", queue, &[text(id), text(version), flag(*is_first)]);
            }
            Condition::KeyIsFree { name, now } => {
                self.on_entry(Table::Answers, Part::Keys, "is_free", name, &[millis(*now)]);
            }
            Condition::Before(end) => self.script.step(Part::Before, "is_before", [millis(*end)]),
            Condition::Job(condition) => job_steps::add_condition(&mut self.script, self.actor, condition),
        }
    }

    fn record(&mut self, change: &RecordChange) {
        let name = format::index_entry(self.actor).into();
        let mark = || format::mark(change.tag, &change.silo).into();
        if let Some(record) = change.applied_to(None) {
            let arguments = [self.table(Table::Actors), name, format::meta(&record).into(), record.data];
            self.script.step(Part::Set, "set", arguments);
        } else if change.state == StateChange::Delete {
            let arguments = [self.table(Table::Actors), name, mark(), lifetime()];
            self.script.step(Part::Tombstone, "delete", arguments);
            self.on_entry(Table::Reminders, Part::Reminders, "cancel_all", "", &[]);
            let actor = [self.table(Table::Items), format::index_entry(self.actor).into()];
            self.script.step(Part::Generation, "begin_life", actor);
        } else {
            let rest = format!("{} {}", to_millis(change.written), change.silo);
            self.script.step(Part::Tombstone, "keep", [text(change.tag.0), rest.into(), mark(), lifetime()]);
        }
    }

    fn row(&mut self, row: &RowChange, has_outboxes: bool) {
        match row {
            RowChange::Reminder(ReminderChange::Cancel(name)) => {
                self.on_entry(
                    Table::Reminders,
                    Part::Reminders,
                    "reminder",
                    name,
                    &[Bytes::new(), Bytes::new()],
                );
            }
            RowChange::Reminder(ReminderChange::Set(reminder)) => {
                let row = [format::score(reminder).into(), format::reminder_value(reminder).into()];
                self.on_entry(Table::Reminders, Part::Reminders, "reminder", &reminder.name, &row);
            }
            RowChange::Append { to, queue, message } if has_outboxes && to.partition() != self.partition => {
                self.post(to, mail_format::parcel(to, queue, message).into());
            }
            RowChange::Append { to, queue, message } => append(&mut self.script, to, queue, message),
            RowChange::Update { queue, id, progress } => {
                self.on_queue(Part::Update, "update", queue, &updated(*id, progress));
            }
            RowChange::Remove { queue, id } => self.on_queue(Part::Message, "remove", queue, &[text(id)]),
            RowChange::Clear { queue, sender } => {
                let sender = sender.as_ref().map(|sender| text(mail_format::sender(queue, sender)));
                self.on_queue(Part::Clear, "clear", queue, sender.as_slice());
            }
            RowChange::Key(key) => {
                let row = [millis(key.until), mail_format::answer(key).into()];
                self.on_entry(Table::Answers, Part::Keys, "key", &key.name, &row);
                // More than it adds, so that the sweep keeps up.
                let answers = self.table(Table::Answers);
                self.script.step(Part::Keys, "sweep", [answers, text(2)]);
            }
            RowChange::Items(write) => self.items(write),
            RowChange::Job(id, change) if has_outboxes && id.actor().partition() != self.partition => {
                self.post(id.actor(), JobStep::new(id, change).parcel());
            }
            RowChange::Job(id, change) => {
                JobStep::new(id, change).add_to(&mut self.script).expect("a new step is known");
            }
        }
    }

    /// Adds the step that puts something into the outbox for an actor.
    fn post(&mut self, to: &ActorKey, parcel: Bytes) {
        let arguments = [self.table(Table::Mail), mail_format::hex(to.partition()).into(), parcel];
        self.script.step(Part::Post, "post", arguments);
    }

    fn items(&mut self, write: &ItemWrite) {
        let (table, generation) = (self.table(Table::Items), items::generation_id(&write.generation));
        self.script.step(Part::Items, "life", [items::generation(&write.generation)]);
        self.script.step(
            Part::Generation,
            "begin_life",
            [table.clone(), format::index_entry(self.actor).into(), generation.clone()],
        );
        for (key, value) in &write.items {
            let item = [table.clone(), items::item_entry(&generation, key)];
            self.script.step(Part::Items, "item", [&item, value.as_slice()].concat());
        }
        for keys in &write.discards {
            self.script.step(
                Part::Items,
                "discard",
                [table.clone(), items::discard_entry(&generation, keys)],
            );
        }
    }
}

/// Adds the step that puts a message into its queue.
pub(super) fn append(script: &mut Script<'_>, to: &ActorKey, queue: &Queue, message: &StoredMessage) {
    let arguments = [
        script.table(to.partition(), Table::Mail),
        format::row_entry(to, "").into(),
        text(queue.name()),
        flag(queue.is_for_turns()),
        text(message.id),
        millis(message.sent),
        text(mail_format::sender(queue, &message.sender)),
        millis(message.progress.due),
        mail_format::progress(&message.progress).into(),
        message.body.clone(),
    ];
    script.step(Part::Append, "append", arguments);
}

fn updated(id: MessageId, progress: &Progress) -> [Bytes; 3] {
    [text(id), millis(progress.due), mail_format::progress(progress).into()]
}

fn millis(time: SystemTime) -> Bytes {
    text(to_millis(time))
}

fn lifetime() -> Bytes {
    text(TOMBSTONE_LIFETIME.as_millis())
}

/// Why the result of a script tells no outcome.
pub(super) enum Unknown {
    /// The commit is refused, and what is stored instead cannot be read.
    Record,
    /// No script gives this answer, so the commit may be stored.
    Answer,
}

/// Reads the result of a commit's script.
pub(super) fn outcome(commit: &Commit, value: &RedisValue) -> Result<Result<Outcome>, Unknown> {
    let parts = match value {
        RedisValue::Integer(1) => return Ok(Ok(Outcome::Stored)),
        RedisValue::Integer(2) => return Ok(Ok(Outcome::StoredAtFront)),
        RedisValue::Integer(3) => return Ok(Ok(Outcome::StoredWithNews)),
        RedisValue::List(parts) => parts,
        _ => return Err(Unknown::Answer),
    };
    let [RedisValue::Bytes(kind), details @ ..] = &parts[..] else { return Err(Unknown::Answer) };
    Ok(Ok(match (&kind[..], details) {
        (b"expired", []) => return Ok(Err(expired())),
        (b"unmet", [RedisValue::Integer(index)]) => {
            let index = usize::try_from(*index).ok().filter(|index| *index < commit.conditions.len());
            Outcome::Unmet(index.ok_or(Unknown::Answer)?)
        }
        (b"mark", [RedisValue::Bytes(mark)]) if mark.is_empty() => Outcome::OtherTag(None),
        (b"mark", [RedisValue::Bytes(mark)]) => {
            let (tag, silo) = format::parse_mark(mark).ok_or(Unknown::Record)?;
            Outcome::OtherTag(Some(Head { tag, silo, has_state: false }))
        }
        (b"record", [RedisValue::Bytes(meta)]) => {
            let record = format::parse_record(meta, Bytes::new()).ok_or(Unknown::Record)?;
            Outcome::OtherTag(Some(Head { tag: record.tag, silo: record.silo, has_state: true }))
        }
        _ => return Err(Unknown::Answer),
    }))
}
