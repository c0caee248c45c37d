//! Turns commits into the arguments of `quark.commit_batch` or `quark.commit_with_jobs`, and the verdicts into outcomes.
//! `schema.sql` declares the types whose fields are listed here. No I/O.

use std::collections::BTreeMap;

use foldhash::{HashSet, HashSetExt as _};
use quark_core::Result;
use quark_core::postgres::{Parameter, PostgresError, Records, Row};

use super::job_batch::{JobBatch, JobPart};
use super::rows::{field, reminder_body};
use crate::storage::commit::{Commit, Condition, Findings, Head, Outcome, RowChange, StateChange, expired};
use crate::storage::items::{Generation, ItemWrite};
use crate::storage::queues::{Queue, StoredKey};
use crate::storage::{ActorKey, ReminderChange, Tag, to_millis};

const COMMIT_WITH_JOBS: &str =
    "quark.commit_with_jobs($1, $2, $3, $4, $5, $6, $7, $8, $9, $10, $11, $12, $13, $14, $15, $16)";
const COMMIT_WITH_KEYS: &str = "quark.commit_with_keys($1, $2, $3, $4, $5, $6, $7, $8, $9, $10, $11, $12, $13, $14, $15, $16, $17, $18, $19, $20)";
const COMMIT: &str = "quark.commit_batch($1, $2, $3, $4, $5, $6, $7, $8, $9, $10, $11, $12)";

/// What of an actor a commit compares or changes.
#[derive(Clone, PartialEq, Eq, Hash)]
enum Part<'a> {
    /// With its reminders and items.
    Record,
    Key(&'a str),
    Queue(&'a Queue),
    Jobs(JobPart<'a>),
}

/// Returns the number of leading commits that one call can decide. The function checks all of them before it changes anything, so
/// one that depends on an earlier one needs another call.
pub(super) fn decidable(commits: &[&Commit]) -> usize {
    // Usually each commit is about an actor of its own, which takes one look to see.
    let mut actors = HashSet::with_capacity(commits.len());
    let stays_home = |commit: &Commit| {
        let is_foreign =
            |row: &RowChange| matches!(row, RowChange::Job(job, _) if *job.actor() != commit.actor);
        !commit.rows.iter().any(is_foreign)
    };
    if commits.iter().all(|commit| stays_home(commit) && actors.insert(&commit.actor)) {
        return commits.len();
    }
    let mut changed = HashSet::with_capacity(2 * commits.len());
    for (at, commit) in commits.iter().enumerate() {
        let compared = commit.conditions.iter().filter_map(|condition| match condition {
            Condition::ReminderDue { .. } => Some(Part::Record),
            Condition::KeyIsFree { name, .. } => Some(Part::Key(name)),
            Condition::Message { queue, .. } => Some(Part::Queue(queue)),
            Condition::Before(_) | Condition::Job(_) => None,
        });
        let compared = compared.chain(JobPart::compared_by(commit).map(Part::Jobs));
        // Another actor's messages are concurrent with the receiver's commits.
        let changes = commit.rows.iter().filter_map(|row| match (row, queue_of(commit, row)) {
            (_, Some((to, queue))) => (*to == commit.actor).then_some(Part::Queue(queue)),
            (RowChange::Key(key), _) => Some(Part::Key(&key.name)),
            (RowChange::Job(..), _) => None,
            _ => Some(Part::Record),
        });
        let changes = changes.chain(commit.record.as_ref().map(|_| Part::Record));
        // Only the changes of a queue are applied one after another.
        let mut needed = compared.chain(changes.clone().filter(|part| !matches!(part, Part::Queue(_))));
        if needed.any(|part| changed.contains(&(&commit.actor, part))) {
            return at;
        }
        changed.extend(changes.map(|part| (&commit.actor, part)));
        changed.extend(JobPart::changed_by(commit).map(|(actor, part)| (actor, Part::Jobs(part))));
    }
    commits.len()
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

fn only_sends(commit: &Commit) -> bool {
    commit.record.is_none()
        && commit.conditions.is_empty()
        && commit.rows.iter().all(|row| matches!(row, RowChange::Append { .. }))
}

/// Returns true for a condition that the server usually need not look up: a time, or that a key which the commit adds is free.
fn is_implied(commit: &Commit, condition: &Condition) -> bool {
    match condition {
        Condition::Before(_) => true,
        Condition::KeyIsFree { name, .. } => {
            commit.rows.iter().any(|row| matches!(row, RowChange::Key(key) if key.name == *name))
        }
        Condition::ReminderDue { .. } | Condition::Message { .. } | Condition::Job(_) => false,
    }
}

/// The groups of a batch's keys, in the order in which the server takes them.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum KeyGroup {
    /// A new key of a start, which the transaction of an application may have taken too.
    Lock,
    /// It must be free, and so is usually new.
    New,
    Other,
}

impl KeyGroup {
    fn of(commit: &Commit, key: &StoredKey) -> Self {
        let requires_it =
            |it: &Condition| matches!(it, Condition::KeyIsFree { name, .. } if *name == key.name);
        match commit.conditions.iter().any(requires_it) {
            true if key.is_of_start() && key.body[0] == StoredKey::GIVEN_TO_START => Self::Lock,
            true => Self::New,
            false => Self::Other,
        }
    }
}

/// An actor that a batch locks. Of commits that are [`decidable`] together, one at most changes its record or its generation.
#[derive(Default)]
struct Locked<'a> {
    /// The place of the commit that changes its record.
    commit: Option<usize>,
    generation: Option<&'a Generation>,
}

/// What a batch does to one queue.
#[derive(Default)]
struct QueueChanges<'a> {
    rows: Vec<&'a RowChange>,
    /// The places of the commits that append.
    senders: Vec<usize>,
}

impl<'a> QueueChanges<'a> {
    fn add(&mut self, commit: usize, row: &'a RowChange) {
        self.rows.push(row);
        self.senders.extend(matches!(row, RowChange::Append { .. }).then_some(commit));
    }
}

/// Commits for one call.
#[derive(Default)]
pub(super) struct Batch<'a> {
    commits: &'a [&'a Commit],
    may_be_new: bool,
    actors: Records,
    conditions: Records,
    keys: Records,
    reminders: Records,
    items: Records,
    queues: Records,
    jobs: JobBatch,
    /// The number of leading conditions that are not [implied](is_implied).
    to_look_up: i32,
    /// The number of leading keys that are such locks, and of those that are locks or [new](KeyGroup::New).
    locks: i32,
    new_keys: i32,
    /// The earliest time among the conditions.
    before: Option<i64>,
    /// For each actor, the place of the commit that changes its record.
    commit_of_actor: Vec<Option<usize>>,
    /// For each condition, the place of its commit, and its own place there.
    origin_of_condition: Vec<(usize, usize)>,
    /// For each queue, the places of the commits that append to it.
    senders_of_queue: Vec<Vec<usize>>,
}

impl<'a> Batch<'a> {
    /// The commits must be [`decidable`] together. With `may_shorten`, those that only change their own job take a shorter way.
    pub(super) fn new(commits: &'a [&'a Commit], may_shorten: bool) -> Self {
        let mut batch = Self { commits, jobs: JobBatch::new(commits, may_shorten), ..Self::default() };
        // Sorted, because the server locks actors and queues in their order.
        let mut actors = BTreeMap::<&ActorKey, Locked<'_>>::new();
        let mut queues = BTreeMap::<_, QueueChanges<'_>>::new();
        // A statement can set a row only once, so the last key of each name counts.
        let mut keys = BTreeMap::new();
        let mut implied = Vec::new();
        for (at, commit) in commits.iter().enumerate() {
            if batch.jobs.is_shortened(at) {
                continue;
            }
            let actor = &commit.actor;
            if !only_sends(commit) {
                let locked = actors.entry(actor).or_default();
                locked.commit = commit.record.as_ref().map(|_| at).or(locked.commit);
            }
            for (place, condition) in commit.conditions.iter().enumerate() {
                if is_implied(commit, condition) {
                    implied.push((at, place));
                } else {
                    batch.add_condition(at, place);
                }
            }
            for row in &commit.rows {
                match row {
                    RowChange::Key(key) => {
                        keys.insert((KeyGroup::of(commit, key), actor, &key.name), key);
                    }
                    RowChange::Reminder(change) => batch.add_reminder(actor, change),
                    RowChange::Items(write) => {
                        actors.entry(actor).or_default().generation = Some(&write.generation);
                        batch.add_items(actor, write);
                    }
                    RowChange::Job(job, _) => drop(actors.entry(job.actor()).or_default()),
                    _ => {}
                }
                if let Some(queue) = queue_of(commit, row) {
                    queues.entry(queue).or_default().add(at, row);
                }
            }
        }
        batch.to_look_up = batch.origin_of_condition.len() as i32;
        implied.into_iter().for_each(|(at, place)| batch.add_condition(at, place));
        batch.origin_of_condition.extend(batch.jobs.origin_of_conditions());
        actors.into_iter().for_each(|(actor, locked)| batch.add_actor(actor, &locked));
        [batch.locks, batch.new_keys] = [KeyGroup::Lock, KeyGroup::New]
            .map(|last| keys.keys().filter(|(group, ..)| *group <= last).count() as i32);
        keys.into_iter().for_each(|((_, actor, _), key)| batch.add_key(actor, key));
        queues.into_iter().for_each(|((actor, queue), changes)| batch.add_queue(actor, queue, changes));
        batch
    }

    /// Returns the call of the function that decides, and its values.
    pub(super) fn call<'b>(
        &'b self,
        cluster: &'b &str,
        expires: &'b i64,
    ) -> (&'static str, Vec<&'b dyn Parameter>) {
        let (jobs, of_keys): (_, [&dyn Parameter; 4]) =
            (self.jobs.values(), [&self.to_look_up, &self.new_keys, &self.before, &self.locks]);
        let (function, jobs, of_keys) = match (self.locks > 0, self.jobs.is_empty()) {
            (true, _) => (COMMIT_WITH_KEYS, &jobs[..], &of_keys[..]),
            (false, true) => (COMMIT, &[][..], &of_keys[..3]),
            (false, false) => (COMMIT_WITH_JOBS, &jobs[..], &[][..]),
        };
        (function, [&self.common_values(cluster, expires)[..], jobs, of_keys].concat())
    }

    /// Returns the columns of `quark.turn` after the first.
    pub(super) fn turn<'b>(&'b self, cluster: &'b &str, expires: &'b i64) -> Vec<&'b dyn Parameter> {
        [&self.common_values(cluster, expires)[..], &self.jobs.values()[..2]].concat()
    }

    /// Returns the values with which all commit functions begin.
    fn common_values<'b>(&'b self, cluster: &'b &str, expires: &'b i64) -> [&'b dyn Parameter; 9] {
        [
            cluster,
            expires,
            &self.may_be_new,
            &self.actors,
            &self.conditions,
            &self.keys,
            &self.reminders,
            &self.items,
            &self.queues,
        ]
    }

    fn add_actor(&mut self, actor: &ActorKey, locked: &Locked<'_>) {
        let record = locked.commit.and_then(|at| self.commits[at].record.as_ref());
        let (action, state) = match record.map(|change| &change.state) {
            None => ("lock", None),
            Some(StateChange::Keep) => ("keep", None),
            Some(StateChange::Set { encoding, schema, data }) => ("set", Some((encoding, schema, data))),
            Some(StateChange::Delete) => ("delete", None),
        };
        let expected = record.and_then(|change| change.expects);
        self.may_be_new |= expected.is_none();
        self.commit_of_actor.push(locked.commit);
        self.actors.push(&[
            &actor.actor_type.as_str(),
            &actor.actor_id.as_str(),
            &action,
            &expected.map(|tag| tag.0.cast_signed()),
            &record.map(|change| change.tag.0.cast_signed()),
            &record.map(|change| change.silo.as_str()),
            &record.map(|change| to_millis(change.written)),
            &state.map(|(encoding, ..)| encoding.as_str()),
            &state.map(|(_, schema, _)| i64::from(*schema)),
            &state.map(|(.., data)| &data[..]),
            &locked.generation.map(|generation| generation.id.cast_signed()),
            &locked.generation.map(|generation| &generation.index[..]),
        ]);
    }

    fn add_condition(&mut self, commit: usize, place: usize) {
        let (actor, condition) = (&self.commits[commit].actor, &self.commits[commit].conditions[place]);
        if let Condition::Before(end) = condition {
            self.before = self.before.into_iter().chain([to_millis(*end)]).min();
        }
        let (kind, name, at, message) = match condition {
            Condition::Job(_) => return,
            Condition::Before(end) => ("before", "", Some(*end), None),
            Condition::ReminderDue { name, due } => ("reminder is due", name.as_str(), Some(*due), None),
            Condition::KeyIsFree { name, now } => ("key is free", name.as_str(), Some(*now), None),
            Condition::Message { queue, id, version, is_first } => {
                let kind = if *is_first { "message is first" } else { "message is there" };
                (kind, queue.name(), None, Some((id.0.to_be_bytes(), version.cast_signed())))
            }
        };
        self.origin_of_condition.push((commit, place));
        self.conditions.push(&[
            &actor.actor_type.as_str(),
            &actor.actor_id.as_str(),
            &i32::from(actor.partition()),
            &kind,
            &name.as_bytes(),
            &at.map(to_millis),
            &message.as_ref().map(|(id, _)| &id[..]),
            &message.map(|(_, version)| version),
        ]);
    }

    fn add_key(&mut self, actor: &ActorKey, key: &StoredKey) {
        let (of, id) = (actor.actor_type.as_str(), actor.actor_id.as_str());
        self.keys.push(&[&of, &id, &key.name.as_bytes(), &to_millis(key.until), &&key.body[..]]);
    }

    fn add_reminder(&mut self, actor: &ActorKey, change: &ReminderChange) {
        let (name, reminder) = match change {
            ReminderChange::Set(reminder) => (&reminder.name, Some(reminder)),
            ReminderChange::Cancel(name) => (name, None),
        };
        self.reminders.push(&[
            &actor.actor_type.as_str(),
            &actor.actor_id.as_str(),
            &i32::from(actor.partition()),
            &name.as_bytes(),
            &reminder.map(|reminder| to_millis(reminder.due)),
            &reminder.map(|reminder| !reminder.problem.is_empty()),
            &reminder.map(reminder_body).as_deref(),
        ]);
    }

    fn add_items(&mut self, actor: &ActorKey, write: &ItemWrite) {
        let (of, id) = (actor.actor_type.as_str(), actor.actor_id.as_str());
        let mut add = |action: &str, key: &[u8], value: Option<&[u8]>, high: Option<&[u8]>| {
            self.items.push(&[&of, &id, &action, &key, &value, &high]);
        };
        for (key, value) in &write.items {
            add(if value.is_some() { "put" } else { "remove" }, key, value.as_deref(), None);
        }
        for keys in &write.discards {
            add("discard", &keys.start, None, Some(&keys.end));
        }
    }

    fn add_queue(&mut self, actor: &ActorKey, queue: &Queue, changes: QueueChanges<'_>) {
        self.senders_of_queue.push(changes.senders);
        let nth = self.senders_of_queue.len() as i32;
        let mut messages = Records::default();
        changes.rows.iter().for_each(|row| add_message_change(&mut messages, row));
        self.queues.push(&[
            &nth,
            &actor.actor_type.as_str(),
            &actor.actor_id.as_str(),
            &i32::from(actor.partition()),
            &queue.name().as_bytes(),
            &queue.is_for_turns(),
            &messages,
        ]);
    }

    /// Returns the outcomes in the order of the batch. Without shortened commits, one at least is there. A commit without one was left out, and
    /// must be sent again.
    pub(super) fn outcomes(&self, answer: &[Row]) -> Result<Vec<Option<Outcome>>> {
        let unreadable = || PostgresError::unreadable("verdict");
        let mut outcomes = vec![None; self.commits.len()];
        let mut findings = vec![Findings::default(); self.commits.len()];
        let (mut is_stored, mut left) = (false, Vec::new());
        for verdict in field::<Vec<&str>>(answer.first().ok_or_else(unreadable)?, 0)? {
            let mut fields = verdict.splitn(3, ',');
            let (verdict, nth, found) = (fields.next(), fields.next(), fields.next());
            let nth = nth.and_then(|nth| nth.parse().ok()).unwrap_or(0_usize).wrapping_sub(1);
            let of_actor = || self.commit_of_actor.get(nth).copied().flatten().ok_or_else(unreadable);
            let of_change = || self.jobs.commit_of_change(nth).ok_or_else(unreadable);
            let of_shortened = || self.jobs.commit_of_shortened(nth).ok_or_else(unreadable);
            match verdict.unwrap_or_default() {
                "stored" => is_stored = true,
                "behind" => {
                    let senders = self.senders_of_queue.get(nth).ok_or_else(unreadable)?;
                    senders.iter().for_each(|at| findings[*at].is_behind = true);
                }
                "job behind" => findings[of_change()?].is_behind = true,
                "job news" => findings[of_change()?].has_news = true,
                "entry news" => findings[of_shortened()?].has_news = true,
                "left" => left.push(of_shortened()?),
                "expired" => return Err(expired()),
                "stored before" => outcomes[of_actor()?] = Some(Outcome::Stored),
                "other tag" => {
                    let head = found.map(|found| head(found).ok_or_else(unreadable)).transpose()?;
                    outcomes[of_actor()?] = Some(Outcome::OtherTag(head));
                }
                // These come after the verdicts about tags, which count more. Of a commit's conditions, the first counts.
                "unmet" => {
                    let (at, place) = *self.origin_of_condition.get(nth).ok_or_else(unreadable)?;
                    if let Outcome::Unmet(first) = outcomes[at].get_or_insert(Outcome::Unmet(place)) {
                        *first = place.min(*first);
                    }
                }
                _ => return Err(unreadable().into()),
            }
        }
        match (is_stored, outcomes.iter().any(Option::is_some)) {
            (true, false) => {
                let outcome = |at| (!left.contains(&at)).then(|| self.commits[at].stored(findings[at]));
                Ok((0..self.commits.len()).map(outcome).collect())
            }
            (false, true) => Ok(outcomes),
            _ => Err(unreadable().into()),
        }
    }
}

fn add_message_change(changes: &mut Records, row: &RowChange) {
    let (action, id, sender, progress, message) = match row {
        RowChange::Append { message, .. } => {
            ("append", Some(message.id), Some(&message.sender), Some(&message.progress), Some(message))
        }
        RowChange::Update { id, progress, .. } => ("update", Some(*id), None, Some(progress), None),
        RowChange::Remove { id, .. } => ("remove", Some(*id), None, None, None),
        RowChange::Clear { sender, .. } => ("clear", None, sender.as_ref(), None, None),
        RowChange::Key(_) | RowChange::Reminder(_) | RowChange::Items(_) | RowChange::Job(..) => return,
    };
    changes.push(&[
        &action,
        &id.map(|id| id.0.to_be_bytes()).as_ref().map(|id| &id[..]),
        &sender.map(|sender| sender.name().as_bytes()),
        &message.map(|message| to_millis(message.sent)),
        &progress.map(|progress| progress.version.cast_signed()),
        &progress.map(|progress| to_millis(progress.due)),
        &progress.map(|progress| &progress.note[..]),
        &message.map(|message| &message.body[..]),
    ]);
}

/// Reads `found_tag,has_state,found_silo` of a verdict.
fn head(found: &str) -> Option<Head> {
    let (tag, rest) = found.split_once(',')?;
    let (has_state, silo) = rest.split_once(',')?;
    Some(Head {
        tag: Tag(tag.parse::<i64>().ok()?.cast_unsigned()),
        silo: silo.into(),
        has_state: has_state == "t",
    })
}
