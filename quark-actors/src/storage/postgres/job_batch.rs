//! The arguments of `quark.commit_with_jobs` that have to do with jobs. `schema.sql` declares the types whose fields are listed here. No I/O.

use std::borrow::Cow;

use bytes::Bytes;
use foldhash::{HashMap, HashMapExt as _};
use quark_core::postgres::{Parameter, Records};

use crate::storage::commit::{Commit, Condition, RowChange};
use crate::storage::jobs::{EntryKey, JobChange, JobCondition, JobId, JobState, NewJob, Stage, StoredEntry};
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
    shortened: ShortenedSets,
    /// For each condition, the place of its commit, and its own place there.
    origin_of_conditions: Vec<(usize, usize)>,
    /// For each change, the place of its commit.
    commit_of_change: Vec<usize>,
    /// The same for each of the shortened, in ascending order.
    commit_of_shortened: Vec<usize>,
}

impl JobBatch {
    pub(super) fn new(commits: &[&Commit], may_shorten: bool) -> Self {
        let all = || commits.iter().flat_map(|commit| changes(commit));
        let (mut of_job, mut of_actor) =
            (HashMap::<_, usize>::new(), HashMap::<_, usize>::with_capacity(commits.len()));
        all().for_each(|(id, _)| *of_actor.entry(id.actor()).or_default() += 1);
        let shares_actors = of_actor.len() < all().count();
        if shares_actors {
            all().for_each(|(id, _)| *of_job.entry(id).or_default() += 1);
        }
        // Shortened commits are stored after all else. So they must not have an order with other changes of the batch.
        let is_alone = |short: &Shortened<'_>| match short.way {
            _ if !shares_actors => true,
            Way::Step(_) => of_job[short.id] == 1,
            _ => of_actor[short.id.actor()] == 1,
        };
        let mut batch = Self::default();
        for (at, commit) in commits.iter().enumerate() {
            if let Some(short) = Shortened::of(commit).filter(|short| may_shorten && is_alone(short)) {
                batch.commit_of_shortened.push(at);
                batch.shortened.add(batch.commit_of_shortened.len(), &short);
                continue;
            }
            for (place, condition) in conditions(commit) {
                batch.origin_of_conditions.push((at, place));
                add_condition(&mut batch.conditions, &commit.actor, condition);
            }
            let mut changes = changes(commit).peekable();
            while let Some((id, change)) = changes.next() {
                let mut fields = Fields::of(id, change);
                if let JobChange::Start(job @ NewJob { delayed_until: None, .. }) = change {
                    match (of_actor[id.actor()], changes.peek()) {
                        (1, _) => add_state(&mut fields.states, &job.state(), None),
                        (2, Some((next, JobChange::UpdateIfFirst(state))))
                            if *next == id && state.stage() == Stage::Ordered =>
                        {
                            fields.action = "start and claim";
                            add_state(&mut fields.states, state, None);
                            changes.next();
                        }
                        _ => {}
                    }
                }
                batch.commit_of_change.push(at);
                fields.add_to(&mut batch.changes, id);
            }
        }
        batch
    }

    pub(super) fn is_empty(&self) -> bool {
        self.origin_of_conditions.is_empty()
            && self.commit_of_change.is_empty()
            && self.commit_of_shortened.is_empty()
    }

    pub(super) fn values(&self) -> [&dyn Parameter; 7] {
        let ShortenedSets { stepping, steps, updated, states, forgotten } = &self.shortened;
        [&self.conditions, &self.changes, stepping, steps, updated, states, forgotten]
    }

    /// Returns true if the commit at this place takes a shorter way.
    pub(super) fn is_shortened(&self, commit: usize) -> bool {
        self.commit_of_shortened.binary_search(&commit).is_ok()
    }

    pub(super) fn origin_of_conditions(&self) -> impl Iterator<Item = (usize, usize)> {
        self.origin_of_conditions.iter().copied()
    }

    pub(super) fn commit_of_change(&self, change: usize) -> Option<usize> {
        self.commit_of_change.get(change).copied()
    }

    pub(super) fn commit_of_shortened(&self, place: usize) -> Option<usize> {
        self.commit_of_shortened.get(place).copied()
    }
}

/// A commit with one change of a job that has a version. The server stores many of these in one statement, without locking their actors.
struct Shortened<'a> {
    id: &'a JobId,
    way: Way<'a>,
    version: u64,
    /// For a step, the news that its run has read. For an update, what it requires beside the version: a count of news, or that an entry
    /// with this key has a lower number.
    further: Option<(u64, Option<&'a EntryKey>)>,
}

enum Way<'a> {
    Step(&'a StoredEntry),
    /// With the new result, if any.
    Update(&'a JobState, Option<&'a Bytes>),
    Forget,
}

impl<'a> Shortened<'a> {
    fn of(commit: &'a Commit) -> Option<Self> {
        let ([RowChange::Job(id, change)], None) = (&commit.rows[..], &commit.record) else { return None };
        let (Condition::Job(JobCondition::Version(job, version)), rest) = commit.conditions.split_first()?
        else {
            return None;
        };
        let further = match rest {
            [] => None,
            [Condition::Job(JobCondition::News(of, news))] if of == job => Some((*news, None)),
            [Condition::Job(JobCondition::NoEntry(of, key, number))] if of == job => {
                Some(((*number).into(), Some(key)))
            }
            _ => return None,
        };
        let (way, further) = match (&**change, further) {
            (JobChange::Add { entry, news_read }, None) if entry.key != EntryKey::VERDICT => {
                (Way::Step(entry), Some((*news_read, None)))
            }
            (JobChange::Update { state, result }, _) => (Way::Update(state, result.as_ref()), further),
            (JobChange::Forget, None) => (Way::Forget, None),
            _ => return None,
        };
        let is_own = id.message() == *job && *id.actor() == commit.actor;
        is_own.then_some(Self { id, way, version: *version, further })
    }
}

/// The [`Shortened`] commits of a batch. Jobs and their values are in arrays side by side, which the server reads faster than nested ones.
#[derive(Default)]
struct ShortenedSets {
    stepping: Records,
    steps: Records,
    updated: Records,
    states: Records,
    forgotten: Records,
}

impl ShortenedSets {
    fn add(&mut self, nth: usize, short: &Shortened<'_>) {
        let jobs = match short.way {
            Way::Step(entry) => {
                add_entry(&mut self.steps, entry);
                &mut self.stepping
            }
            Way::Update(state, result) => {
                add_state(&mut self.states, state, result);
                &mut self.updated
            }
            Way::Forget => &mut self.forgotten,
        };
        let (actor, (number, key)) = (short.id.actor(), short.further.unzip());
        jobs.push(&[
            &(nth as i32),
            &actor.actor_type.as_str(),
            &actor.actor_id.as_str(),
            &&short.id.message().0.to_be_bytes()[..],
            &short.version.cast_signed(),
            &number.map(u64::cast_signed),
            &key.flatten().map(EntryKey::joined).as_deref().map(str::as_bytes),
        ]);
    }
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

/// What a `quark.job_change` has beside the name of its job.
#[derive(Default)]
struct Fields {
    action: &'static str,
    number: Option<u64>,
    version: Option<u64>,
    key: Option<Bytes>,
    starts: Records,
    states: Records,
    entries: Records,
}

impl Fields {
    fn of(id: &JobId, change: &JobChange) -> Self {
        let mut this = Self::default();
        this.action = match change {
            JobChange::Start(job) => {
                add_start(&mut this.starts, id.actor(), job);
                "start"
            }
            JobChange::Tell { entry, retries } => {
                add_entry(&mut this.entries, entry);
                this.number = retries.map(u64::from);
                "tell"
            }
            JobChange::Retry { retries, version } => {
                (this.number, this.version) = (Some((*retries).into()), Some(*version));
                "retry"
            }
            JobChange::Update { state, result } => {
                add_state(&mut this.states, state, result.as_ref());
                "update"
            }
            JobChange::UpdateIfFirst(state) => {
                add_state(&mut this.states, state, None);
                "update if first"
            }
            JobChange::Wake => "wake",
            JobChange::Add { entry, news_read } => {
                add_entry(&mut this.entries, entry);
                this.number = Some(*news_read);
                "add"
            }
            JobChange::Remove(removed) => {
                this.key = Some(removed.joined().into());
                "remove"
            }
            JobChange::Replace(arguments) => {
                this.key = Some(arguments.clone());
                "replace"
            }
            JobChange::SetExpiry(time) => {
                this.number = time.map(|time| to_millis(time).cast_unsigned());
                "set expiry"
            }
            JobChange::Forget => "forget",
        };
        this
    }

    fn add_to(&self, all: &mut Records, id: &JobId) {
        all.push(&[
            &id.actor().actor_type.as_str(),
            &id.actor().actor_id.as_str(),
            &&id.message().0.to_be_bytes()[..],
            &self.action,
            &self.number.map(u64::cast_signed),
            &self.version.map(u64::cast_signed),
            &self.key.as_deref(),
            &self.starts,
            &self.states,
            &self.entries,
        ]);
    }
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
        &text_or_null(&start.queue).as_deref(),
        &text_or_null(&start.fairness_key).as_deref(),
        &job.expires().map(to_millis),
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
fn text_or_null(text: &str) -> Option<Cow<'_, str>> {
    let storable = if text.contains('\0') { text.replace('\0', "\u{fffd}").into() } else { text.into() };
    (!text.is_empty()).then_some(storable)
}

fn bytes_or_null(bytes: &[u8]) -> Option<&[u8]> {
    (!bytes.is_empty()).then_some(bytes)
}
