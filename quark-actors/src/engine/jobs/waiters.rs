//! The questions about jobs whose answers are held back.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard};

use quark_core::Text;
use tokio::sync::watch;

use crate::rules::jobs::JobRecord;
use crate::storage::queues::MessageId;

/// The id of an actor, and that of its job.
type JobKey = (Text, MessageId);

/// The questions that wait for the end of a job. An entry lasts as long as one of them does.
#[derive(Default)]
pub(crate) struct Waiters(Mutex<BTreeMap<JobKey, Awaited>>);

#[derive(Default)]
struct Awaited {
    record: watch::Sender<Option<JobRecord>>,
    is_open: bool,
}

pub(crate) struct Waiter<'a> {
    all: &'a Waiters,
    job: JobKey,
    record: Option<watch::Receiver<Option<JobRecord>>>,
    is_witness: bool,
}

impl Waiters {
    fn lock(&self) -> MutexGuard<'_, BTreeMap<JobKey, Awaited>> {
        self.0.lock().expect("no panic while locked")
    }

    pub(crate) fn add(&self, job: JobKey) -> Waiter<'_> {
        let record = Some(self.lock().entry(job.clone()).or_default().record.subscribe());
        Waiter { all: self, job, record, is_witness: false }
    }

    /// Adds the run of a job that has just been stored. While that lasts, questions need not look for the job in the store.
    pub(crate) fn add_witness(&self, job: JobKey) -> Waiter<'_> {
        let mut waiter = self.add(job);
        waiter.is_witness = true;
        self.lock().entry(waiter.job.clone()).and_modify(|awaited| awaited.is_open = true);
        waiter
    }

    /// Returns true if a question or a witness waits for the job.
    pub(crate) fn has(&self, job: &JobKey) -> bool {
        self.lock().contains_key(job)
    }

    /// Without the record, they read it.
    pub(crate) fn ended(&self, actor_id: Text, job: MessageId, record: Option<JobRecord>) {
        if let Some(awaited) = self.lock().remove(&(actor_id, job)) {
            awaited.record.send_replace(record);
        }
    }

    /// Has those of the actors that match answered, so that they ask the next owner.
    pub(crate) fn dismiss(&self, matches: &dyn Fn(&str) -> bool) {
        self.lock().retain(|(actor_id, _), _| !matches(actor_id));
    }
}

impl Waiter<'_> {
    /// Returns true if a witness knows that the job has not ended.
    pub(crate) fn is_open(&self) -> bool {
        self.all.lock().get(&self.job).is_some_and(|awaited| awaited.is_open)
    }

    /// Waits until its job has ended, or it is dismissed. Returns the record, if that has come along.
    pub(crate) async fn wait(&mut self) -> Option<JobRecord> {
        let record = self.record.as_mut()?;
        record.changed().await.ok()?;
        record.borrow().clone()
    }
}

impl Drop for Waiter<'_> {
    fn drop(&mut self) {
        self.record = None;
        let mut all = self.all.lock();
        // A witness may have been wrong, so those who have relied on it ask the store.
        if self.is_witness || all.get(&self.job).is_some_and(|awaited| awaited.record.is_closed()) {
            all.remove(&self.job);
        }
    }
}
