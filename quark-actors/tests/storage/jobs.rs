//! Makes the rows of jobs for the tests of stores.

use std::time::{Duration, SystemTime};

use quark_actors::storage::ActorKey;
use quark_actors::storage::commit::{Commit, Condition, RowChange};
use quark_actors::storage::jobs::{
    EntryKey, JobChange, JobCondition, JobId, JobStart, JobState, JobStatus, NewJob, StoredEntry,
};
use quark_actors::storage::queues::{MessageId, Queue};

pub(crate) fn at(millis: u64) -> SystemTime {
    SystemTime::UNIX_EPOCH + Duration::from_millis(millis)
}

pub(crate) fn job_of(actor: &ActorKey) -> JobId {
    format!(
        "{}:{}:{}",
        actor.actor_type.replace('%', "%25").replace(':', "%3A"),
        actor.actor_id,
        MessageId::random()
    )
    .parse()
    .unwrap()
}

pub(crate) fn new_job(sent: u64) -> NewJob {
    let start = JobStart {
        sender: Queue::OUTSIDE,
        sent: at(sent),
        method: "fulfil".into(),
        encoding: "json".into(),
        parent: "".into(),
        priority: 0,
        is_task: false,
        queue: "".into(),
        fairness_key: "".into(),
    };
    NewJob { start, arguments: "[7]".into(), body: "trace".into(), delayed_until: None, expiry: None }
}

pub(crate) fn start() -> JobChange {
    JobChange::Start(new_job(1_000))
}

pub(crate) fn key(kind: &str, name: &str) -> EntryKey {
    EntryKey { kind: kind.into(), name: name.into() }
}

pub(crate) fn entry(key: EntryKey, number: u32) -> StoredEntry {
    let value = format!("{} {number}", key.name).into();
    StoredEntry { key, number, sent: at(2_000), due: None, value, error: "".into(), note: "".into() }
}

pub(crate) fn tell(key: EntryKey) -> JobChange {
    JobChange::Tell { entry: entry(key, 0), retries: None }
}

pub(crate) fn add(key: EntryKey) -> JobChange {
    JobChange::Add { entry: entry(key, 0), news_read: 0 }
}

pub(crate) fn update(state: JobState) -> JobChange {
    JobChange::Update { state, result: None }
}

pub(crate) fn running(version: u64) -> JobState {
    JobState {
        version,
        status: JobStatus::Running,
        holder: "web 1".into(),
        was_claimed: true,
        ..JobState::default()
    }
}

/// Returns the state of a job that only news can wake.
pub(crate) fn waiting(news_read: u64) -> JobState {
    JobState { status: JobStatus::Waiting, was_claimed: true, news_read, wakes: None, ..JobState::default() }
}

pub(crate) fn ended(status: JobStatus, time: u64) -> JobState {
    JobState { status, ended: Some(at(time)), wakes: Some(at(time + 500_000)), ..waiting(0) }
}

pub(crate) fn row(job: &JobId, change: JobChange) -> RowChange {
    RowChange::Job(job.clone(), Box::new(change))
}

/// Returns a commit of the job's actor.
pub(crate) fn changes(job: &JobId, all: impl IntoIterator<Item = JobChange>) -> Commit {
    let rows = all.into_iter().map(|change| row(job, change)).collect();
    Commit { actor: job.actor().clone(), record: None, conditions: Vec::new(), rows }
}

/// The same under a condition.
pub(crate) fn requiring(condition: JobCondition, job: &JobId, change: JobChange) -> Commit {
    Commit { conditions: vec![Condition::Job(condition)], ..changes(job, [change]) }
}

/// The same as the commit of a run.
pub(crate) fn claiming(version: u64, job: &JobId, change: JobChange) -> Commit {
    requiring(JobCondition::Version(job.message(), version), job, change)
}
