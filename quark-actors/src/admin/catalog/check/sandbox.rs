//! The store of a dry run.
//!
//! 1. **All writes stay in memory.** States, logs, maps, keys and other jobs are read from the real store when they are needed.
//! 2. **Nothing causes further work.** Starts, signals, messages and reminders are accepted, and dropped.
//! 3. **Each job runs once.** What its run stores is its forecast.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Instant, SystemTime};

use quark_core::{BoxFuture, Result, Text};

use crate::base::dry_run::{DryRun, Forecast, StoredSteps};
use crate::persist::type_context::SYSTEM;
use crate::rules::jobs::{JobProgress, PortableJob};
use crate::rules::workflows::{Entry, EntryKind};
use crate::storage::commit::{
    Commit, CommitStore, Condition, Found, Outcome, RecordChange, RowChange, StateChange,
};
use crate::storage::items::{ItemPage, ItemStore, ItemWrite, Span};
use crate::storage::jobs::{
    ExpiringJob, JobChange, JobCount, JobCursor, JobId, JobQuery, JobRow, JobState, JobStatus, JobStore,
    ReadyCount, StoredEntry, WholeJob,
};
use crate::storage::queues::{
    DueMessages, MessageId, PageSize, Queue, QueueStore, QueueSummary, StoredKey, StoredMessage,
};
use crate::storage::{
    ActorKey, MemoryStore, NEVER, Record, ReminderStore, Store, Tag, forward, no_items, no_queues,
};

#[derive(Clone)]
pub(super) struct Sandbox {
    memory: MemoryStore,
    real: Arc<dyn CommitStore>,
    dry_run: Arc<DryRun>,
}

impl Sandbox {
    /// `now` is the time of the real store.
    pub(super) fn new(real: &Arc<dyn Store>, now: SystemTime, dry_run: Arc<DryRun>) -> Result<Self> {
        let began = Instant::now();
        let memory = MemoryStore::with_clock(move || now + began.elapsed()).without_size_limit();
        Ok(Self { memory, real: real.commits().ok_or_else(no_queues)?, dry_run })
    }

    /// Adds a job that is to be replayed.
    pub(super) async fn add(&self, id: &JobId, job: &PortableJob, steps: Option<StoredSteps>) -> Result<()> {
        for rows in job.commits(id) {
            let (conditions, rows) = rows.into_commit(SystemTime::UNIX_EPOCH);
            self.write(Commit { actor: id.actor().clone(), record: None, conditions, rows }).await?;
        }
        self.dry_run.add(id.to_string(), steps);
        Ok(())
    }

    async fn write(&self, commit: Commit) -> Result<()> {
        self.memory.commit(vec![commit], *NEVER).await.into_iter().try_for_each(|outcome| outcome.map(drop))
    }

    async fn copy_record(&self, actor: ActorKey) -> Result<()> {
        let Found::Record(record, generation) = self.real.read(actor.clone()).await? else { return Ok(()) };
        let Record { tag, encoding, schema, written, silo, data } = record;
        let state = StateChange::Set { encoding, schema, data };
        let record = Some(RecordChange { expects: None, tag, silo, written, state });
        let index = generation.map(|generation| ItemWrite {
            generation,
            items: BTreeMap::new(),
            discards: Vec::new(),
        });
        let rows = index.into_iter().map(RowChange::Items).collect();
        self.write(Commit { actor, record, conditions: Vec::new(), rows }).await
    }

    /// Returns whether a change is to be stored.
    fn admit(&self, row: &mut RowChange) -> bool {
        let RowChange::Job(id, change) = row else {
            return matches!(row, RowChange::Key(_) | RowChange::Items(_));
        };
        let id = id.to_string();
        match &mut **change {
            JobChange::Update { state, .. } => {
                forecast_of_state(state).into_iter().for_each(|forecast| self.dry_run.record(&id, forecast));
                if state.status != JobStatus::Running && self.dry_run.forecast(&id).is_some() {
                    (state.wakes, state.retry_at) = (None, Some(*NEVER));
                }
            }
            JobChange::Add { entry, .. } => {
                forecast_of_entry(entry).into_iter().for_each(|forecast| self.dry_run.record(&id, forecast));
            }
            JobChange::Forget => self.dry_run.record(&id, Forecast::Ends(String::new())),
            JobChange::Remove(_) => {}
            _ => return false,
        }
        self.dry_run.has(&id)
    }
}

fn forecast_of_state(state: &JobState) -> Option<Forecast> {
    let error = state.error.to_string();
    match state.status {
        JobStatus::Waiting if JobProgress::of(state).is_held() => Some(Forecast::Held(error)),
        JobStatus::Waiting if state.retry_at.is_some() => Some(Forecast::Fails(error)),
        JobStatus::Waiting => Some(Forecast::Waits),
        status => status.has_ended().then_some(Forecast::Ends(error)),
    }
}

fn forecast_of_entry(entry: &StoredEntry) -> Option<Forecast> {
    match Entry::of_stored(entry.clone()).ok()?.kind() {
        EntryKind::Attempt => Some(Forecast::Fails(entry.error.to_string())),
        EntryKind::Verdict => Some(Forecast::Ends(entry.error.to_string())),
        _ => None,
    }
}

impl Store for Sandbox {
    forward!(|this| this.memory => id, save, delete, list);

    fn load(&self, actor: ActorKey) -> BoxFuture<'static, Result<Option<Record>>> {
        let found = self.read(actor);
        Box::pin(async move { Ok(found.await?.into_record()) })
    }

    fn reminders(&self) -> Option<&dyn ReminderStore> {
        Some(&self.memory)
    }

    fn commits(&self) -> Option<Arc<dyn CommitStore>> {
        Some(Arc::new(self.clone()))
    }
}

impl CommitStore for Sandbox {
    fn read(&self, actor: ActorKey) -> BoxFuture<'static, Result<Found>> {
        let this = self.clone();
        Box::pin(async move {
            // Quark's own records have the pauses of types, which would keep their jobs from the replay.
            if !actor.actor_type.starts_with(SYSTEM)
                && this.memory.read(actor.clone()).await? == Found::Nothing
            {
                this.copy_record(actor.clone()).await?;
            }
            this.memory.read(actor).await
        })
    }

    fn commit(
        &self,
        mut batch: Vec<Commit>,
        expires: SystemTime,
    ) -> BoxFuture<'static, Vec<Result<Outcome>>> {
        for commit in &mut batch {
            commit.rows.retain_mut(|row| self.admit(row));
            if commit.rows.iter().all(|row| row.as_job().is_none()) {
                // They may name a job that only the real store has.
                commit.conditions.retain(|condition| !matches!(condition, Condition::Job(_)));
            }
        }
        self.memory.commit(batch, expires)
    }

    fn batches_at_once(&self) -> Option<usize> {
        None
    }

    fn queues(&self) -> Option<&dyn QueueStore> {
        Some(self)
    }

    fn items(&self) -> Option<&dyn ItemStore> {
        Some(self)
    }

    fn jobs(&self) -> Option<&dyn JobStore> {
        Some(self)
    }
}

impl ItemStore for Sandbox {
    /// Lays the items that the replay has written over the real ones.
    fn read_items(&self, actor: ActorKey, span: Span) -> BoxFuture<'static, Result<ItemPage>> {
        let this = self.clone();
        Box::pin(async move {
            this.read(actor.clone()).await?;
            let own = this.memory.read_items(actor.clone(), span.clone()).await?;
            let real = this.real.items().ok_or_else(no_items)?.read_items(actor, span.clone()).await?;
            // Beyond the length of a page that has more, the merged one could have gaps.
            let cut =
                [&own, &real].into_iter().filter(|page| page.has_more).map(|page| page.items.len()).min();
            let merged: BTreeMap<_, _> = real.items.into_iter().chain(own.items).collect();
            let mut items = Vec::from_iter(merged);
            if span.is_reversed {
                items.reverse();
            }
            let has_more = cut.is_some() || items.len() > span.most;
            items.truncate(cut.unwrap_or(span.most));
            Ok(ItemPage { generation: own.generation, items, has_more })
        })
    }
}

impl JobStore for Sandbox {
    fn load_job(
        &self,
        actor: ActorKey,
        id: Option<MessageId>,
    ) -> BoxFuture<'static, Result<Option<WholeJob>>> {
        let is_other = id.is_some_and(|id| !self.dry_run.has(&JobId::new(actor.clone(), id).to_string()));
        match self.real.jobs().filter(|_| is_other) {
            Some(real) => real.load_job(actor, id),
            None => self.memory.load_job(actor, id),
        }
    }

    forward!(@method find_jobs (this, this.memory)
        (query: JobQuery, after: Option<JobCursor>, most: usize) -> Vec<JobRow>);
    forward!(@method read_entries (this, this.memory) (job: JobId, after: u64, most: usize) -> Vec<(u64, StoredEntry)>);
    forward!(@method count_jobs (this, this.memory) (with_ended: bool) -> Vec<JobCount>);
    forward!(@method count_ready (this, this.memory) (now: SystemTime) -> Vec<ReadyCount>);

    /// A check replays each of its jobs.
    fn expiring_jobs(
        &self,
        _: Vec<u16>,
        _: SystemTime,
        _: usize,
    ) -> BoxFuture<'static, Result<Vec<ExpiringJob>>> {
        Box::pin(std::future::ready(Ok(Vec::new())))
    }
}

impl QueueStore for Sandbox {
    fn load_key(&self, actor: ActorKey, name: Text) -> BoxFuture<'static, Result<Option<StoredKey>>> {
        let this = self.clone();
        Box::pin(async move {
            match this.memory.load_key(actor.clone(), name.clone()).await? {
                None => this.real.queues().ok_or_else(no_queues)?.load_key(actor, name).await,
                own => Ok(own),
            }
        })
    }

    forward!(@method list_keys (this, this.memory)
        (after: Option<(ActorKey, StoredKey)>, most: usize) -> Vec<(ActorKey, StoredKey)>);
    forward!(@method due_messages (this, this.memory) (actor: ActorKey, now: SystemTime, size: PageSize) -> DueMessages);
    forward!(@method read_queue (this, this.memory)
        (actor: ActorKey, queue: Queue, after: Option<u64>, most: usize) -> Vec<(u64, StoredMessage)>);
    forward!(@method due_queues (this, this.memory)
        (partitions: Vec<u16>, until: SystemTime, after: Option<QueueSummary>, most: usize) -> Vec<QueueSummary>);
    forward!(@method list_queues (this, this.memory)
        (partitions: Vec<u16>, after: Option<(ActorKey, Queue)>, most: usize) -> Vec<QueueSummary>);
}
