//! Turns commits into the arguments of `quark.commit_3`, and its result into outcomes. `commit.sql` explains the numbers. No I/O.

use std::collections::{BTreeMap, HashSet};
use std::sync::LazyLock;
use std::time::SystemTime;

use quark_core::Result;
use quark_core::postgres::{Parameter, Row};

use super::rows::{field, reminder_body, text};
use crate::storage::commit::{Commit, Condition, Head, Outcome, RowChange, StateChange, expired};
use crate::storage::queues::{MessageId, Progress, Queue};
use crate::storage::{ActorKey, ReminderChange, Tag, to_millis};

pub(super) static COMMIT: LazyLock<String> = LazyLock::new(|| {
    let places: Vec<_> =
        (1..=Arguments::default().values(&"", &0).len()).map(|at| format!("${at}")).collect();
    format!("SELECT * FROM quark.commit_3({})", places.join(","))
});

/// What of an actor a commit compares or changes.
#[derive(Clone, PartialEq, Eq, Hash)]
enum Part<'a> {
    /// With its reminders and items.
    Record,
    Key(&'a str),
    Queue(&'a Queue),
}

/// Returns the number of leading commits that one call can decide. The function checks all of them before it changes anything, so
/// one that depends on an earlier one needs another call.
pub(super) fn decidable(commits: &[Commit]) -> usize {
    let mut changed = HashSet::new();
    for (at, commit) in commits.iter().enumerate() {
        let compared = commit.conditions.iter().filter_map(|condition| match condition {
            Condition::ReminderDue { .. } => Some(Part::Record),
            Condition::KeyIsFree { name, .. } => Some(Part::Key(name)),
            Condition::Message { queue, .. } => Some(Part::Queue(queue)),
            Condition::Before(_) => None,
        });
        // Another actor's messages are concurrent with the receiver's commits.
        let changes = commit.rows.iter().filter_map(|row| match (row, queue_of(commit, row)) {
            (_, Some((to, queue))) => (*to == commit.actor).then_some(Part::Queue(queue)),
            (RowChange::Key(key), _) => Some(Part::Key(&key.name)),
            _ => Some(Part::Record),
        });
        let changes = changes.chain(commit.record.as_ref().map(|_| Part::Record));
        // Only the changes of a queue are applied one after another.
        let mut needed = compared.chain(changes.clone().filter(|part| !matches!(part, Part::Queue(_))));
        if needed.any(|part| changed.contains(&(&commit.actor, part))) {
            return at;
        }
        changed.extend(changes.map(|part| (&commit.actor, part)));
    }
    commits.len()
}

/// Returns the time up to which the changes of a commit can check its conditions themselves; `None` if they cannot.
fn hasty_until(commit: &Commit) -> Option<i64> {
    commit.record.as_ref().filter(|change| change.state != StateChange::Delete)?.expects?;
    let (mut keys, mut removed, mut appended) = (Vec::new(), Vec::new(), Vec::new());
    for row in &commit.rows {
        match row {
            RowChange::Key(key) => keys.push(&key.name),
            RowChange::Remove { queue, id } => removed.push((queue, id)),
            RowChange::Append { to, message, .. } if *to == commit.actor => appended.push(&message.id),
            RowChange::Update { .. } | RowChange::Clear { .. } | RowChange::Items(_) => return None,
            RowChange::Append { .. } | RowChange::Reminder(_) => {}
        }
    }
    let mut until = i64::MAX;
    for condition in &commit.conditions {
        // Each row checks one condition.
        match condition {
            Condition::Before(end) => until = until.min(to_millis(*end)),
            Condition::KeyIsFree { name, .. } => _ = keys.remove(keys.iter().position(|key| *key == name)?),
            Condition::Message { queue, id, .. } if !appended.contains(&id) => {
                removed.remove(removed.iter().position(|row| *row == (queue, id))?);
            }
            Condition::Message { .. } | Condition::ReminderDue { .. } => return None,
        }
    }
    // A key without a condition is expected to be there.
    (keys.is_empty() && removed.is_empty()).then_some(until)
}

fn queue_of<'a>(commit: &'a Commit, row: &'a RowChange) -> Option<(&'a ActorKey, &'a Queue)> {
    match row {
        RowChange::Append { to, queue, .. } => Some((to, queue)),
        RowChange::Update { queue, .. }
        | RowChange::Remove { queue, .. }
        | RowChange::Clear { queue, .. } => Some((&commit.actor, queue)),
        _ => None,
    }
}

/// Declares the arrays, in the order of the function's arguments.
macro_rules! arguments {
    ($($name:ident: $element:ty,)+) => {
        #[derive(Default)]
        pub(super) struct Arguments<'a> {
            /// The place in the batch of each commit of the call.
            order: Vec<usize>,
            hasty_until: Option<i64>,
            $($name: Vec<$element>,)+
        }

        impl Arguments<'_> {
            pub(super) fn values<'b>(&'b self, cluster: &'b &str, expires: &'b i64) -> Vec<&'b dyn Parameter> {
                vec![cluster, expires, &self.hasty_until, $(&self.$name,)+]
            }
        }
    };
}

arguments! {
    c_op: i32, c_locks: bool, c_type: &'a str, c_id: &'a str, c_part: i32, c_old: Option<i64>, c_tag: i64, c_silo: &'a str,
    c_written: i64, c_encoding: Option<&'a str>, c_schema: Option<i64>, c_data: Option<&'a [u8]>, c_life: Option<i64>,
    c_collections: Option<&'a [u8]>,
    k_commit: i32, k_op: i32, k_name: &'a [u8], k_id: Option<Vec<u8>>, k_number: i64,
    a_commit: i32, a_name: &'a [u8], a_ends: i64, a_body: &'a [u8],
    r_commit: i32, r_op: i32, r_name: &'a [u8], r_time: i64, r_body: Vec<u8>,
    q_type: &'a str, q_id: &'a str, q_part: i32, q_name: &'a [u8], q_for_turns: bool, q_changes: i32, q_only: Option<i32>,
    m_commit: i32, m_op: i32, m_id: Option<Vec<u8>>, m_sender: Option<&'a [u8]>, m_sent: i64, m_version: i64, m_due: i64,
    m_note: &'a [u8], m_body: &'a [u8], m_is_first: Option<bool>,
}

impl<'a> Arguments<'a> {
    pub(super) fn new(commits: &'a [Commit]) -> Self {
        let mut order: Vec<_> = (0..commits.len()).collect();
        order.sort_by_key(|at| &commits[*at].actor);
        let (mut all, mut places) = (Self::default(), vec![0; commits.len()]);
        let mut locked = None;
        for at in &order {
            let commit = &commits[*at];
            all.add_commit(commit);
            let needs_lock = all.c_op.last() != Some(&0);
            all.c_locks.push(needs_lock && locked.replace(&commit.actor) != Some(&commit.actor));
            places[*at] = count(&all.c_op);
        }
        let mut queues = BTreeMap::<_, Vec<_>>::new();
        for (commit, place) in commits.iter().zip(places) {
            for row in &commit.rows {
                queue_of(commit, row)
                    .into_iter()
                    .for_each(|queue| queues.entry(queue).or_default().push((place, commit, row)));
            }
        }
        for ((actor, queue), changes) in queues {
            changes.iter().for_each(|(place, commit, row)| all.add_queue_change(*place, commit, row));
            all.q_only.push((changes.len() == 1).then(|| count(&all.m_op)));
            all.q_type.push(&actor.actor_type);
            all.q_id.push(&actor.actor_id);
            all.q_part.push(actor.partition().into());
            all.q_name.push(queue.name().as_bytes());
            all.q_for_turns.push(queue.is_for_turns());
            all.q_changes.push(count(&all.m_op));
        }
        let hasty_until = commits.iter().map(hasty_until).min().flatten();
        Self { order, hasty_until, ..all }
    }

    fn add_commit(&mut self, commit: &'a Commit) {
        let record = commit.record.as_ref();
        let only_sends = || {
            commit.conditions.is_empty()
                && commit.rows.iter().all(|row| matches!(row, RowChange::Append { .. }))
        };
        let (op, state) = match record.map(|change| &change.state) {
            None => (i32::from(!only_sends()), None),
            Some(StateChange::Keep) => (2, None),
            Some(StateChange::Set { encoding, schema, data }) => (3, Some((encoding, schema, data))),
            Some(StateChange::Delete) => (4, None),
        };
        self.c_op.push(op);
        self.c_type.push(&commit.actor.actor_type);
        self.c_id.push(&commit.actor.actor_id);
        self.c_part.push(commit.actor.partition().into());
        self.c_old.push(record.and_then(|change| change.expects).map(|tag| tag.0.cast_signed()));
        self.c_tag.push(record.map_or(0, |change| change.tag.0.cast_signed()));
        self.c_silo.push(record.map_or("", |change| &change.silo));
        self.c_written.push(record.map_or(0, |change| to_millis(change.written)));
        self.c_encoding.push(state.map(|(encoding, ..)| encoding.as_str()));
        self.c_schema.push(state.map(|(_, schema, _)| (*schema).into()));
        self.c_data.push(state.map(|(.., data)| &data[..]));
        commit.conditions.iter().for_each(|condition| self.add_condition(condition));
        commit.rows.iter().for_each(|row| self.add_row(row));
        self.add_keys(commit);
        let life = commit
            .rows
            .iter()
            .find_map(|row| if let RowChange::Items(write) = row { Some(&write.life) } else { None });
        self.c_life.push(life.map(|life| life.id.cast_signed()));
        self.c_collections.push(life.map(|life| &life.index[..]));
    }

    fn add_condition(&mut self, condition: &'a Condition) {
        let (op, name, id, number) = match condition {
            Condition::ReminderDue { name, due } => (0, name.as_str(), None, to_millis(*due)),
            Condition::KeyIsFree { name, now } => (1, name.as_str(), None, to_millis(*now)),
            Condition::Before(end) => (2, "", None, to_millis(*end)),
            Condition::Message { queue, id, version, is_first } => {
                (3 + i32::from(*is_first), queue.name(), Some(bytes_of(id)), version.cast_signed())
            }
        };
        self.k_commit.push(count(&self.c_op));
        self.k_op.push(op);
        self.k_name.push(name.as_bytes());
        self.k_id.push(id);
        self.k_number.push(number);
    }

    /// Adds the last key of each name, because a statement can set a row only once.
    fn add_keys(&mut self, commit: &'a Commit) {
        let keys = commit.rows.iter().filter_map(|row| match row {
            RowChange::Key(key) => Some((&key.name, key)),
            _ => None,
        });
        for (name, key) in keys.collect::<BTreeMap<_, _>>() {
            self.a_commit.push(count(&self.c_op));
            self.a_name.push(name.as_bytes());
            self.a_ends.push(to_millis(key.until));
            self.a_body.push(&key.body);
        }
    }

    fn add_row(&mut self, row: &'a RowChange) {
        let mut add = |op, name: &'a [u8], time: Option<SystemTime>, body| {
            self.r_commit.push(count(&self.c_op));
            self.r_op.push(op);
            self.r_name.push(name);
            self.r_time.push(time.map_or(0, to_millis));
            self.r_body.push(body);
        };
        match row {
            RowChange::Reminder(ReminderChange::Set(reminder)) => {
                let is_aside = !reminder.problem.is_empty();
                add(
                    i32::from(is_aside),
                    reminder.name.as_bytes(),
                    Some(reminder.due),
                    reminder_body(reminder),
                );
            }
            RowChange::Reminder(ReminderChange::Cancel(name)) => add(2, name.as_bytes(), None, Vec::new()),
            RowChange::Items(write) => {
                for (key, value) in &write.items {
                    add(
                        if value.is_some() { 4 } else { 5 },
                        key,
                        None,
                        value.as_deref().unwrap_or_default().to_vec(),
                    );
                }
                write.discards.iter().for_each(|keys| add(6, &keys.start, None, keys.end.to_vec()));
            }
            RowChange::Key(_)
            | RowChange::Append { .. }
            | RowChange::Update { .. }
            | RowChange::Remove { .. }
            | RowChange::Clear { .. } => {}
        }
    }

    fn add_queue_change(&mut self, place: i32, commit: &Commit, row: &'a RowChange) {
        let (op, id, sender, progress, message): (_, _, _, Option<&Progress>, _) = match row {
            RowChange::Append { message, .. } => {
                (0, Some(&message.id), Some(&message.sender), Some(&message.progress), Some(message))
            }
            RowChange::Update { id, progress, .. } => (1, Some(id), None, Some(progress), None),
            RowChange::Remove { id, .. } => (2, Some(id), None, None, None),
            RowChange::Clear { sender, .. } => (3, None, sender.as_ref(), None, None),
            _ => return,
        };
        let needs = commit.conditions.iter().find_map(|condition| match (condition, row) {
            (
                Condition::Message { queue, id, version, is_first },
                RowChange::Remove { queue: of, id: removed },
            ) => (queue == of && id == removed).then_some((*version, *is_first)),
            _ => None,
        });
        let version = progress.map(|progress| progress.version).or(needs.map(|(version, _)| version));
        self.m_commit.push(place);
        self.m_is_first.push(needs.map(|(_, is_first)| is_first));
        self.m_op.push(op);
        self.m_id.push(id.map(bytes_of));
        self.m_sender.push(sender.map(|sender| sender.name().as_bytes()));
        self.m_sent.push(message.map_or(0, |message| to_millis(message.sent)));
        self.m_version.push(version.unwrap_or(0).cast_signed());
        self.m_due.push(progress.map_or(0, |progress| to_millis(progress.due)));
        self.m_note.push(progress.map_or(&[], |progress| &progress.note));
        self.m_body.push(message.map_or(&[], |message| &message.body));
    }

    /// Returns the outcomes in the order of the batch.
    pub(super) fn outcomes(&self, commits: &[Commit], verdicts: &[Row]) -> Result<Vec<Outcome>> {
        let mut outcomes: Vec<_> = commits.iter().map(|commit| commit.stored(false)).collect();
        for row in verdicts {
            let nth = field::<i32>(row, 0)?;
            let outcome = match field::<i32>(row, 1)? {
                -3 => return Err(expired()),
                -2 => Outcome::OtherTag(match field::<Option<i64>>(row, 2)? {
                    Some(tag) => Some(Head {
                        tag: Tag(tag.cast_unsigned()),
                        silo: text(row, 3)?,
                        has_state: field(row, 4)?,
                    }),
                    None => None,
                }),
                -4 | -1 => Outcome::Stored,
                condition => {
                    Outcome::Unmet(condition as usize - 1 - self.k_commit.partition_point(|of| *of < nth))
                }
            };
            if let Some(at) = self.order.get((nth as usize).wrapping_sub(1)) {
                outcomes[*at] = outcome;
            }
        }
        Ok(outcomes)
    }
}

fn count<T>(array: &[T]) -> i32 {
    array.len().try_into().unwrap_or(i32::MAX)
}

fn bytes_of(id: &MessageId) -> Vec<u8> {
    id.0.to_be_bytes().into()
}
