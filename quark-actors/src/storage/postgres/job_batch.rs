//! The arguments of `quark.commit_with_jobs_10` that have to do with jobs. `schema.sql` declares the types whose fields are listed here. No I/O.

use std::collections::HashMap;

use bytes::Bytes;
use quark_core::postgres::{Parameter, Records};

use crate::storage::commit::{Commit, Condition, RowChange};
use crate::storage::jobs::{EntryKey, JobChange, JobCondition, JobId, JobState, NewJob, StoredEntry};
use crate::storage::queues::MessageId;
use crate::storage::{ActorKey, to_millis};

/// Iterates over the conditions on jobs, each with its place among all.
fn conditions(commit: &Commit) -> impl Iterator<Item = (usize, &JobCondition)> {
    commit.conditions.iter().enumerate().filter_map(|(place, condition)| match condition {
        Condition::Job(condition) => Some((place, condition)),
        _ => None,
    })
}

fn changes(commit: &Commit) -> impl Iterator<Item = (&JobId, &JobChange)> {
    commit.rows.iter().filter_map(|row| match row {
        RowChange::Job(id, change) => Some((id, &**change)),
        _ => None,
    })
}

/// What of an actor's jobs a commit compares or changes.
#[derive(Clone, PartialEq, Eq, Hash)]
pub(super) enum JobPart<'a> {
    /// All of a job.
    Job(MessageId),
    News(MessageId),
    Entry(MessageId, &'a EntryKey),
    /// Which of them have not ended, and which of those have undos.
    Open,
}

impl<'a> JobPart<'a> {
    pub(super) fn compared_by(commit: &'a Commit) -> impl Iterator<Item = Self> {
        let parts = conditions(commit).flat_map(|(_, condition)| match condition {
            JobCondition::IsAbsent(id) | JobCondition::Version(id, _) => [Some(Self::Job(*id)), None],
            JobCondition::News(id, _) => [Some(Self::Job(*id)), Some(Self::News(*id))],
            JobCondition::NoEntry(id, key, _) => [Some(Self::Job(*id)), Some(Self::Entry(*id, key))],
            JobCondition::NoUndos | JobCondition::NoneAfter(_) => [Some(Self::Open), None],
        });
        parts.flatten()
    }

    pub(super) fn changed_by(commit: &'a Commit) -> impl Iterator<Item = (&'a ActorKey, Self)> {
        changes(commit).flat_map(|(job, change)| {
            let id = job.message();
            let parts = match change {
                JobChange::Tell { entry, .. } => [Some(Self::News(id)), Some(Self::Entry(id, &entry.key))],
                JobChange::Wake => [Some(Self::News(id)), None],
                JobChange::Add { entry: StoredEntry { key, .. }, .. } | JobChange::Remove(key) => {
                    [Some(Self::Entry(id, key)), None]
                }
                _ => [Some(Self::Job(id)), Some(Self::Open)],
            };
            parts.into_iter().flatten().map(|part| (job.actor(), part))
        })
    }
}

#[derive(Default)]
pub(super) struct JobBatch {
    conditions: Records,
    changes: Records,
    /// The commits that take the shorter way of `quark.add_entries_10`.
    entries: Records,
    /// For each condition, the place of its commit, and its own place there.
    origin_of_conditions: Vec<(usize, usize)>,
    /// For each change, the place of its commit.
    commit_of_change: Vec<usize>,
    /// The same for each entry, in ascending order.
    commit_of_entry: Vec<usize>,
}

impl JobBatch {
    pub(super) fn new(commits: &[&Commit], may_shorten: bool) -> Self {
        // Entries are stored after all else. So a job that has several changes in the batch has none, to keep their order.
        let mut counts = HashMap::<_, usize>::new();
        for (id, _) in commits.iter().flat_map(|commit| changes(commit)) {
            *counts.entry(id).or_default() += 1;
        }
        let mut batch = Self::default();
        for (at, commit) in commits.iter().enumerate() {
            if let Some((id, change, version)) =
                only_entry(commit).filter(|(id, ..)| may_shorten && counts[id] == 1)
            {
                batch.commit_of_entry.push(at);
                add_change(&mut batch.entries, id, change, Some(version));
                continue;
            }
            for (place, condition) in conditions(commit) {
                batch.origin_of_conditions.push((at, place));
                add_condition(&mut batch.conditions, &commit.actor, condition);
            }
            for (id, change) in changes(commit) {
                batch.commit_of_change.push(at);
                add_change(&mut batch.changes, id, change, None);
            }
        }
        batch
    }

    pub(super) fn is_empty(&self) -> bool {
        self.origin_of_conditions.is_empty()
            && self.commit_of_change.is_empty()
            && self.commit_of_entry.is_empty()
    }

    pub(super) fn values(&self) -> [&dyn Parameter; 3] {
        [&self.conditions, &self.changes, &self.entries]
    }

    /// Returns true if the commit at this place takes the shorter way.
    pub(super) fn is_shortened(&self, commit: usize) -> bool {
        self.commit_of_entry.binary_search(&commit).is_ok()
    }

    pub(super) fn origin_of_conditions(&self) -> impl Iterator<Item = (usize, usize)> {
        self.origin_of_conditions.iter().copied()
    }

    pub(super) fn commit_of_change(&self, change: usize) -> Option<usize> {
        self.commit_of_change.get(change).copied()
    }

    pub(super) fn commit_of_entry(&self, entry: usize) -> Option<usize> {
        self.commit_of_entry.get(entry).copied()
    }
}

/// Returns the change and the version if a commit only adds an entry to a job that has this version, and leaves its row as it is.
fn only_entry(commit: &Commit) -> Option<(&JobId, &JobChange, u64)> {
    let [Condition::Job(JobCondition::Version(claimed, version))] = commit.conditions[..] else {
        return None;
    };
    let [RowChange::Job(id, change)] = &commit.rows[..] else { return None };
    let is_entry = matches!(&**change, JobChange::Add { entry, .. } if entry.key != EntryKey::VERDICT);
    (is_entry && commit.record.is_none() && id.message() == claimed).then_some((id, change, version))
}

fn add_condition(all: &mut Records, actor: &ActorKey, condition: &JobCondition) {
    let (kind, id, number, key) = match condition {
        JobCondition::IsAbsent(id) => ("is absent", Some(id), 0, None),
        JobCondition::Version(id, version) => ("version", Some(id), *version, None),
        JobCondition::News(id, news) => ("news", Some(id), *news, None),
        JobCondition::NoEntry(id, key, number) => {
            ("no entry", Some(id), (*number).into(), Some(key.joined()))
        }
        JobCondition::NoUndos => ("no undos", None, 0, None),
        JobCondition::NoneAfter(number) => ("none after", None, *number, None),
    };
    all.push(&[
        &actor.actor_type.as_str(),
        &actor.actor_id.as_str(),
        &kind,
        &id.map(|id| id.0.to_be_bytes()).as_ref().map(|id| &id[..]),
        &number.cast_signed(),
        &key.as_deref().map(str::as_bytes),
    ]);
}

fn add_change(all: &mut Records, id: &JobId, change: &JobChange, mut version: Option<u64>) {
    let [mut starts, mut states, mut entries]: [Records; 3] = Default::default();
    let (mut number, mut key) = (None, None);
    let action = match change {
        JobChange::Start(job) => {
            add_start(&mut starts, id.actor(), job);
            "start"
        }
        JobChange::Tell { entry, retries } => {
            add_entry(&mut entries, entry);
            number = retries.map(u64::from);
            "tell"
        }
        JobChange::Retry { retries, version: new } => {
            (number, version) = (Some((*retries).into()), Some(*new));
            "retry"
        }
        JobChange::Update { state, result } => {
            add_state(&mut states, state, result.as_ref());
            "update"
        }
        JobChange::UpdateIfFirst(state) => {
            add_state(&mut states, state, None);
            "update if first"
        }
        JobChange::Wake => "wake",
        JobChange::Add { entry, news_read } => {
            add_entry(&mut entries, entry);
            number = Some(*news_read);
            "add"
        }
        JobChange::Remove(removed) => {
            key = Some(Bytes::from(removed.joined()));
            "remove"
        }
        JobChange::Replace(arguments) => {
            key = Some(arguments.clone());
            "replace"
        }
        JobChange::Forget => "forget",
    };
    all.push(&[
        &id.actor().actor_type.as_str(),
        &id.actor().actor_id.as_str(),
        &&id.message().0.to_be_bytes()[..],
        &action,
        &number.map(u64::cast_signed),
        &version.map(u64::cast_signed),
        &key.as_deref(),
        &starts,
        &states,
        &entries,
    ]);
}

fn add_start(all: &mut Records, actor: &ActorKey, job: &NewJob) {
    let start = &job.start;
    all.push(&[
        &i32::from(actor.partition()),
        &start.sender.name(),
        &to_millis(start.sent),
        &start.method.as_str(),
        &start.encoding.as_str(),
        &text_or_null(&start.parent).as_deref(),
        &i32::from(start.priority),
        &start.is_task,
        &&job.arguments[..],
        &&job.body[..],
        &job.delayed_until.map(to_millis),
    ]);
}

fn add_state(all: &mut Records, state: &JobState, result: Option<&Bytes>) {
    all.push(&[
        &state.version.cast_signed(),
        &state.stage().as_str(),
        &state.status.as_str(),
        &text_or_null(&state.holder).as_deref(),
        &state.was_claimed,
        &state.is_delayed,
        &state.has_undos,
        &state.is_problem,
        &state.news_read.cast_signed(),
        &state.wakes.map(to_millis),
        &state.retry_at.map(to_millis),
        &bytes_or_null(&state.watched),
        &state.began.map(to_millis),
        &state.ended.map(to_millis),
        &i64::from(state.attempts),
        &i64::from(state.retries),
        &text_or_null(&state.waits_for).as_deref(),
        &text_or_null(&state.error).as_deref(),
        &text_or_null(&state.replaced_by).as_deref(),
        &bytes_or_null(&state.note),
        &result.map(|result| &result[..]),
    ]);
}

fn add_entry(all: &mut Records, entry: &StoredEntry) {
    all.push(&[
        &entry.key.joined().as_bytes(),
        &entry.key.kind.as_str(),
        &entry.key.name.as_str(),
        &i64::from(entry.number),
        &to_millis(entry.sent),
        &entry.due.map(to_millis),
        &text_or_null(&entry.error).as_deref(),
        &bytes_or_null(&entry.note),
        &bytes_or_null(&entry.value),
    ]);
}

/// A text of PostgreSQL cannot have the character NUL.
fn text_or_null(text: &str) -> Option<String> {
    (!text.is_empty()).then(|| text.replace('\0', "\u{fffd}"))
}

fn bytes_or_null(bytes: &[u8]) -> Option<&[u8]> {
    (!bytes.is_empty()).then_some(bytes)
}
