//! The store behind all faults: a `MemoryStore` on simulated time, which reports what each write leaves in it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, SystemTime};

use futures_util::FutureExt as _;
use quark_actors::storage::commit::{Commit, CommitStore, Found, Outcome, RowChange, TOMBSTONE_LIFETIME};
use quark_actors::storage::jobs::{
    JobChange, JobId, JobQuery, JobRow, JobStatus, JobStore as _, Stage, StoredEntry, WholeJob,
};
use quark_actors::storage::queues::{MessageId, Progress, Queue, QueueStore as _, QueueSummary};
use quark_actors::storage::{
    ActorKey, MemoryStore, Record, Reminder, ReminderChange, ReminderStore, Store, Tag,
};
use quark_actors::{BoxFuture, Result};
use tokio::time::Instant;

use crate::air::Air;
use crate::event::{Event, Moment, SiloId, Write};
use crate::journals::{self, Claim, JobRecord, StoredJournal};
use crate::ledger::{Mail, Queued, label};
use crate::plan::{Fault, Situation};
use crate::run::Run;
use crate::shelves::Shelves;
use crate::state::{Contents, State, StoredReminder};
use crate::{invoices, tasks, threads};

const TYPE: &str = "Journal";
/// The name of the limit that steps share.
pub(crate) const LIMIT: &str = "places";
/// The key of the limit that some steps need before that.
pub(crate) const FIRST_KEY: &str = "customer";

/// Who has sent a write, and when.
#[derive(Clone, Copy)]
pub(crate) struct Origin {
    pub(crate) silo: SiloId,
    pub(crate) sent: Moment,
    /// The silo no longer waits for the answer.
    pub(crate) is_late: bool,
}

/// A record with the actor's reminders.
type Copy = (Record, Vec<Reminder>);

#[derive(Clone)]
struct Clock {
    began: Instant,
    jumps: Arc<AtomicU32>,
}

impl Clock {
    fn now(&self) -> SystemTime {
        let ahead = (TOMBSTONE_LIFETIME + Duration::from_secs(1)) * self.jumps.load(Ordering::Relaxed);
        SystemTime::UNIX_EPOCH + Duration::from_secs(1_800_000_000) + self.began.elapsed() + ahead
    }
}

pub(crate) struct Database {
    run: Arc<Run>,
    memory: MemoryStore,
    air: Air,
    clock: Clock,
    /// For each actor, all that was stored since it was last deleted.
    copies: Mutex<Vec<Vec<Copy>>>,
    /// The tags of the commits that have expired on their way.
    expired: Mutex<Vec<Tag>>,
}

impl Database {
    pub(crate) fn new(run: Arc<Run>) -> Arc<Self> {
        let copies = Mutex::new(vec![Vec::new(); run.plan().actors]);
        let clock = Clock { began: Instant::now(), jumps: Arc::default() };
        let memory = MemoryStore::with_clock({
            let clock = clock.clone();
            move || clock.now()
        });
        Arc::new(Self { run, memory, air: Air::new(), clock, copies, expired: Mutex::default() })
    }

    /// Returns the store itself. Whoever writes to it calls [`decided`](Self::decided).
    pub(crate) fn memory(&self) -> &MemoryStore {
        &self.memory
    }

    pub(crate) fn air(&self) -> &Air {
        &self.air
    }

    /// Lets the lifetime of tombstones pass on the store's clock.
    pub(crate) fn jump_ahead(&self) {
        self.run.report(Event::ClockJumped);
        self.clock.jumps.fetch_add(1, Ordering::Relaxed);
        for actor in 0..self.run.plan().actors {
            if matches!(at_once(self.memory.read(key(actor))), Found::Tombstone { .. }) {
                self.run.count(Situation::SweptMark);
            }
        }
        // The store sweeps before each batch.
        self.memory.commit(Vec::new(), self.clock.now()).now_or_never();
    }

    pub(crate) fn commit(&self, commit: Commit, expires: SystemTime, origin: Origin) -> Result<Outcome> {
        let (key, tag) = (commit.actor.clone(), commit.record.as_ref().map(|record| record.tag));
        let removed = commit.rows.iter().filter_map(|row| match row {
            RowChange::Remove { queue, .. } => Some(queue.clone()),
            _ => None,
        });
        let removed: Vec<_> = removed.collect();
        let is_entry = |row: &RowChange| matches!(row, RowChange::Job(_, change) if matches!(**change, JobChange::Add { .. }));
        let has_entry = commit.rows.iter().any(is_entry);
        let is_start = |row: &RowChange| matches!(row, RowChange::Job(_, change) if matches!(**change, JobChange::Start(_)));
        let starts_invoice = key.actor_type == invoices::TYPE && commit.rows.iter().any(is_start);
        let told = commit.rows.iter().filter_map(|row| match row {
            RowChange::Job(job, _) if *job.actor() != key && job.actor().actor_type == TYPE => {
                Some(job.actor().clone())
            }
            _ => None,
        });
        let told: BTreeSet<_> = told.collect();
        let result =
            self.memory.commit(vec![commit], expires).now_or_never().expect("memory does not wait").remove(0);
        if let Some(tag) = tag.filter(|_| result.is_err()) {
            // A silo sends such a commit once more. If the clock has jumped again, the store has failed it.
            let mut expired = self.expired.lock().unwrap();
            if expired.contains(&tag) {
                self.run.report(Event::Troubled {
                    silo: origin.silo,
                    written: vec![number(&key)],
                    delay: Duration::ZERO,
                });
            }
            expired.push(tag);
        }
        let is_stored = result.as_ref().is_ok_and(Outcome::is_stored);
        if result == Ok(Outcome::StoredAtFront) {
            self.run.count(Situation::MessageAtFront);
        }
        if starts_invoice && is_stored && origin.is_late {
            invoices::note_late_start();
        }
        if has_entry && is_stored && origin.is_late {
            self.run.count(Situation::LateEntry);
        }
        if has_entry && result.is_ok() && !is_stored {
            self.run.count(Situation::RefusedEntry);
        }
        if is_stored && removed.windows(2).any(|two| two[0] == two[1]) {
            self.run.count(Situation::SharedCommitOfOneSender);
        }
        for other in told.iter().filter(|_| is_stored) {
            self.run.report(Event::Told { actor: number(other), journals: self.journals(other) });
        }
        self.decided(&key, origin, is_stored);
        result
    }

    /// Reports the result of a write that the store has just decided about.
    pub(crate) fn decided(&self, key: &ActorKey, origin: Origin, is_stored: bool) {
        let Origin { silo, sent, is_late } = origin;
        let actor = number(key);
        if is_outside_model(key) {
            return;
        }
        if key.actor_type == threads::TYPE {
            // The model follows only the runs of this type.
            if !is_stored {
                self.run.report(Event::TurnedDown { actor });
            }
            return;
        }
        if is_late && self.run.ask(|model| model.deletions(actor).any(|deletion| deletion.id > sent)) {
            self.run.count(Situation::LateWriteAfterDeletion);
        }
        if is_stored {
            let (record, reminders) = self.read(key);
            let after = contents(record.as_ref(), &reminders);
            if self.run.ask(|model| !model.defers() && model.new_turns(actor, &after) > 1) {
                self.run.count(Situation::SharedCommit);
            }
            let shelves = Shelves::stored(&self.memory, key);
            let copies = &mut self.copies.lock().unwrap()[actor];
            match record {
                Some(record) => copies.push((record, reminders)),
                None => copies.clear(),
            }
            let (mail, journals, records) = (self.mail(), self.journals(key), self.records(key));
            let write = Write { actor, silo, sent, is_late, after, mail, journals, records, shelves };
            for situation in self.run.ask(|model| journals::situations(model, &write)) {
                self.run.count(situation);
            }
            self.run.report(Event::Written(write));
        } else if is_late {
            self.run.count(Situation::RefusedLateWrite);
        } else {
            self.run.report(Event::TurnedDown { actor });
        }
    }

    /// Loses the last writes to an actor, as a failover does.
    pub(crate) fn set_back(&self, actor: usize) {
        let copies = &mut self.copies.lock().unwrap()[actor];
        let Some((newest, lost)) = copies.last().cloned().filter(|_| copies.len() > 1) else { return };
        copies.truncate(copies.len().saturating_sub(fastrand::usize(1..4)).max(1));
        let (record, reminders) = copies[copies.len() - 1].clone();
        let to = contents(Some(&record), &reminders);
        let cancelled = lost.into_iter().map(|reminder| ReminderChange::Cancel(reminder.name));
        let changes = cancelled.chain(reminders.into_iter().map(ReminderChange::Set)).collect();

        assert!(at_once(self.memory.save_with_reminders(key(actor), Some(newest.tag), record, changes)));
        self.run.count(Fault::SetBack);
        self.run.report(Event::SetBack { actor, to });
    }

    fn mail(&self) -> Mail {
        let queues = at_once(self.memory.list_queues(self.partitions(), None, 10_000));
        let is_mail = |it: &QueueSummary| it.actor.actor_type == TYPE && it.queue != Queue::ERASURES;
        let messages =
            queues.into_iter().filter(is_mail).flat_map(|QueueSummary { actor, queue, .. }| {
                let messages = at_once(self.memory.read_queue(actor.clone(), queue.clone(), None, 10_000));
                messages.into_iter().map(move |(_, message)| Queued {
                    is_untried: message.progress == Progress::default(),
                    claim: Claim::of_message(&message.progress),
                    ..Queued::new(number(&actor), queue.clone(), label::find(&message.body), message.id)
                })
            });
        let rows = (0..self.run.plan().actors).flat_map(|actor| self.rows(&key(actor), Stage::Ordered));
        let jobs = rows.map(|row| {
            let (id, entries) = (&row.id, self.entries(&row.id));
            let is_dismissed = entries.iter().any(|entry| entry.key.kind == "dismissed");
            Queued {
                claim: Claim::of_job(&row.state),
                is_pausing: row.state.retry_at.is_some(),
                is_suspended: row.state.status == JobStatus::Waiting && row.state.retry_at.is_none(),
                is_watching: !row.state.watched.is_empty(),
                has_journal: entries.iter().any(|entry| !entry.key.name.is_empty()),
                has_undos: row.state.has_undos,
                has_verdict: row.verdict.is_some(),
                is_cancelled: row.verdict > Some(0) || is_dismissed,
                is_dismissed,
                ..Queued::new(
                    number(id.actor()),
                    Queue::JOBS,
                    label::find(&self.job(id).arguments),
                    id.message(),
                )
            }
        });
        messages.chain(jobs).collect()
    }

    fn rows(&self, actor: &ActorKey, stage: Stage) -> Vec<JobRow> {
        at_once(self.memory.find_jobs(JobQuery::OfActor(actor.clone(), stage), None, 10_000))
    }

    fn job(&self, id: &JobId) -> WholeJob {
        at_once(self.memory.load_job(id.actor().clone(), Some(id.message()))).expect("it has a row")
    }

    fn entries(&self, id: &JobId) -> Vec<StoredEntry> {
        at_once(self.memory.read_entries(id.clone(), 0, 10_000)).into_iter().map(|(_, entry)| entry).collect()
    }

    /// Describes an erasure that is not carried out, a request for a place, or a place that is taken.
    pub(crate) fn leftover(&self) -> Option<String> {
        let partitions =
            BTreeSet::from_iter(self.partitions().into_iter().chain(limits().map(|it| it.partition())));
        let queues = at_once(self.memory.list_queues(partitions.into_iter().collect(), None, 10_000));
        if let Some(left) =
            queues.iter().find(|it| limits().contains(&it.actor) || it.queue == Queue::ERASURES)
        {
            return Some(format!("{left:?}"));
        }
        limits().into_iter().find_map(|limit| {
            let places: serde_json::Value =
                serde_json::from_slice(&at_once(self.memory.load(limit))?.data).expect("JSON");
            (!places["taken"].as_object().expect("the places").is_empty()).then(|| places.to_string())
        })
    }

    fn records(&self, key: &ActorKey) -> BTreeMap<MessageId, JobRecord> {
        let record = |row: JobRow| (row.id.message(), JobRecord::of(&self.job(&row.id)));
        self.rows(key, Stage::Ended).into_iter().map(record).collect()
    }

    fn journals(&self, key: &ActorKey) -> Vec<StoredJournal> {
        let rows = [Stage::Ordered, Stage::Ended].into_iter().flat_map(|stage| self.rows(key, stage));
        rows.map(|row| StoredJournal::new(&row, self.entries(&row.id))).collect()
    }

    /// Returns the partitions that have actors. Looking into a thousand empty ones would be most of a run's time.
    pub(crate) fn partitions(&self) -> Vec<u16> {
        let with_reminders = (0..self.run.plan().actors).map(key).chain([tasks::scheduled_line()]);
        BTreeSet::from_iter(with_reminders.map(|key| key.partition())).into_iter().collect()
    }

    fn read(&self, key: &ActorKey) -> (Option<Record>, Vec<Reminder>) {
        let all = at_once(self.memory.list_reminders(None, None, 1_000));
        let reminders = all.into_iter().filter(|(of, _)| of == key).map(|(_, reminder)| reminder);
        (at_once(self.memory.load(key.clone())), reminders.collect())
    }
}

pub(crate) fn key(actor: usize) -> ActorKey {
    ActorKey::new(TYPE, actor.to_string())
}

fn limits() -> [ActorKey; 4] {
    let [families, offers] = tasks::LIMIT_KEYS;
    ["", FIRST_KEY, families, offers].map(|key| ActorKey::new("quark.limit", format!("{LIMIT}/{key}")))
}

fn is_outside_model(key: &ActorKey) -> bool {
    // A silo takes a job that has ended off the list of paused ones.
    key.actor_type == "quark.control"
        || limits().contains(key)
        || key.actor_type == invoices::TYPE
        || tasks::TYPES.contains(&&*key.actor_type)
}

/// Those outside of the model have a number that no actor has.
pub(crate) fn number(key: &ActorKey) -> usize {
    if is_outside_model(key) {
        usize::MAX
    } else {
        key.actor_id.parse().unwrap_or_else(|_| panic!("{key:?} has no number"))
    }
}

/// Returns the result of an operation of the `MemoryStore`, with no other task running in between.
pub(crate) fn at_once<T>(operation: BoxFuture<'static, Result<T>>) -> T {
    operation.now_or_never().expect("memory does not wait").expect("memory does not fail")
}

fn contents(record: Option<&Record>, reminders: &[Reminder]) -> Contents {
    let state = |record: &Record| {
        quark_actors::decode::<State>(&record.data).expect("a state").converted(record.schema, 1)
    };
    let reminder = |it: &Reminder| {
        let (set_by,) = serde_json::from_slice(&it.arguments).expect("the arguments of `_ring`");
        let (repeats, is_set_aside) = (it.every.is_some(), !it.problem.is_empty());
        (it.name.to_string(), StoredReminder { set_by, due: it.due, repeats, is_set_aside })
    };
    Contents {
        state: record.map(state),
        schema: record.map_or(0, |record| record.schema),
        reminders: reminders.iter().map(reminder).collect(),
    }
}
