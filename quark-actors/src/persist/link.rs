//! Carries out the reads and commits of one actor type's writers.

use std::ops::Range;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use quark_core::hints::Listener;
use quark_core::{Delivered, Result, Text};
use tokio::sync::{Mutex, MutexGuard, OnceCell};
use tokio::time::Instant;

use super::writer::Draft;
use crate::base::clock::Clock;
use crate::persist::rows::Rows;
use crate::storage::commit::{
    Commit, Condition, Found, FoundWithKeys, Outcome, RecordChange, RowChange, StateChange, TransactionStore,
};
use crate::storage::jobs::{
    ExpiringJob, FoundTask, JobChange, JobCount, JobCursor, JobId, JobQuery, JobRow, JobStatus, JobStore,
    KeyCount, MinuteCounts, ReadyCount, ReadyQuery, StoredEntry, WholeJob,
};
use crate::storage::new_starts::NewStarts;
use crate::storage::queues::{
    DueMessages, MessageId, PageSize, Queue, QueueSummary, StoredKey, StoredMessage,
};
use crate::storage::{ActorKey, Committer, Reminder, ReminderChange, Store, Tag, whole_millis};
use crate::values::reminder::ReminderOp;

/// The most by which the estimate of the store's time differs from it, unless its clock was set.
pub(crate) const MAX_DRIFT: Duration = Duration::from_secs(1);

const TURNSTILES: usize = 32;

/// A reading of the store's clock.
#[derive(Clone, Copy)]
pub(crate) struct Moment {
    pub(crate) real: SystemTime,
    /// With the advances of a test clock.
    pub(crate) shown: SystemTime,
}

/// What has become of a commit.
pub(crate) struct Decision {
    pub(crate) outcome: Outcome,
    /// The time of its new messages.
    pub(crate) sent: SystemTime,
    /// The time until the first reminder that it has set.
    pub(crate) first_due: Option<Duration>,
}

/// The way from the writers of a type to its store.
#[derive(Clone)]
pub(crate) struct StoreLink {
    committer: Committer,
    store: Arc<dyn Store>,
    clock: Clock,
    encoding: Text,
    turnstiles: Arc<[Mutex<()>; TURNSTILES]>,
    has_jobs_as_keys: Arc<OnceCell<bool>>,
}

impl StoreLink {
    pub(crate) fn new(committer: Committer, store: Arc<dyn Store>, clock: Clock, encoding: Text) -> Self {
        Self {
            committer,
            store,
            clock,
            encoding,
            turnstiles: Arc::default(),
            has_jobs_as_keys: Arc::default(),
        }
    }

    /// For a program that runs no actors.
    pub(crate) fn for_tool(store: &Arc<dyn Store>) -> Self {
        let committer = Committer::new(store, Arc::default(), Arc::default());
        Self::new(committer, store.clone(), Clock::default(), Text::default())
    }

    /// Returns it with the clock of a test.
    pub(crate) fn on_clock(self, clock: Clock) -> Self {
        Self { clock, ..self }
    }

    pub(crate) fn clock(&self) -> &Clock {
        &self.clock
    }

    /// Lets those who read an actor's jobs in order to change them go one after another. Otherwise all but one would have to begin again.
    pub(crate) async fn take_turn(&self, actor: &ActorKey) -> MutexGuard<'_, ()> {
        self.turnstiles[usize::from(actor.partition()) % TURNSTILES].lock().await
    }

    pub(crate) async fn read(&self, actor: ActorKey) -> Result<Found> {
        self.committer.read(actor).await
    }

    pub(crate) async fn read_with_keys(&self, actor: ActorKey, most: usize) -> Result<FoundWithKeys> {
        self.committer.read_with_keys(actor, most).await
    }

    pub(crate) async fn commit(&self, actor: ActorKey, silo: Text, draft: Draft) -> Result<Decision> {
        let Draft { tags, state, reminders, amends, mut rows, .. } = draft;
        if state == StateChange::Delete && self.has_queues() {
            let own = Queue::of(&actor);
            rows.push(RowChange::Clear { queue: Queue::ASIDE, sender: Some(own.clone()) });
            rows.push(RowChange::Clear { queue: own, sender: None });
        }
        let (sent, transaction) = (self.date_for(&rows).await?, rows.transaction().cloned());
        let (mut conditions, mut rows) = rows.into_commit(sent);
        let (mut reminders, first_due) = match reminders.is_empty() {
            true => (Vec::new(), None),
            false => Box::pin(self.schedule(&actor, reminders)).await?,
        };
        if let Some(reminder) = amends {
            conditions.push(Condition::ReminderDue { name: reminder.name.clone(), due: reminder.due });
            reminders.push(ReminderChange::Set(*reminder));
        }
        let written = whole_millis(SystemTime::now());
        let record = tags.map(|(expects, tag)| RecordChange { expects, tag, silo, written, state });
        rows.extend(reminders.into_iter().map(RowChange::Reminder));
        let expiring = self.new_expiry_of_test(&rows);
        let commit = Commit { actor, record, conditions, rows };
        let outcome = match transaction {
            Some(transaction) => Box::pin(self.committer.commit_within(commit, transaction)).await?,
            None => self.committer.commit(commit).await?,
        };
        self.announce_expiry(expiring);
        let first_due = first_due.filter(|_| outcome.is_stored());
        Ok(Decision { outcome, sent, first_due })
    }

    /// Commits rows of messages or keys that depend on no state. Returns false if a condition does not hold.
    pub(crate) async fn commit_rows(&self, actor: ActorKey, rows: Rows) -> Result<bool> {
        Ok(self.decide_rows(actor, rows).await?.outcome.is_stored())
    }

    /// The same, with the whole decision.
    pub(crate) async fn decide_rows(&self, actor: ActorKey, rows: Rows) -> Result<Decision> {
        let sent = self.date_for(&rows).await?;
        let (conditions, rows) = rows.into_commit(sent);
        let expiring = self.new_expiry_of_test(&rows);
        let outcome = self.committer.commit(Commit { actor, record: None, conditions, rows }).await?;
        self.announce_expiry(expiring);
        Ok(Decision { outcome, sent, first_due: None })
    }

    /// Returns the partition of a job to which these rows give an expiry, if the clock is that of a test.
    fn new_expiry_of_test(&self, rows: &[RowChange]) -> Option<u16> {
        let has_expiry = |change: &JobChange| match change {
            JobChange::Start(job) => job.expiry.is_some(),
            change => matches!(change, JobChange::SetExpiry(Some(_))),
        };
        let rows = if self.clock.is_test_clock() { rows } else { &[] };
        rows.iter().find_map(|row| match row {
            RowChange::Job(id, change) if has_expiry(change) => Some(id.actor().partition()),
            _ => None,
        })
    }

    /// A test clock must know each expiry, to stop at its time.
    fn announce_expiry(&self, partition: Option<u16>) {
        if partition.is_some() {
            self.clock.wake_pollers(partition);
        }
    }

    /// Commits for an actor of Quark's own, which has no writer. Returns false if it has another tag.
    pub(crate) async fn commit_state(
        &self,
        actor: ActorKey,
        silo: Text,
        expects: Option<Tag>,
        state: StateChange,
        rows: Rows,
    ) -> Result<bool> {
        let tags = Some((expects, Tag::random()));
        let draft = Draft { tags, state, rows, ..Draft::default() };
        Ok(self.commit(actor, silo, draft).await?.outcome.is_stored())
    }

    async fn date_for(&self, rows: &Rows) -> Result<SystemTime> {
        Ok(if rows.changes().is_empty() { SystemTime::UNIX_EPOCH } else { self.now().await?.shown })
    }

    pub(crate) async fn now(&self) -> Result<Moment> {
        self.committer.now().await.map(|real| self.moment(real))
    }

    /// Same as [`now`](Self::now); `None` if the store has to be asked.
    pub(crate) fn known_time(&self) -> Option<Moment> {
        self.committer.known_time().map(|real| self.moment(real))
    }

    /// Same as [`Moment::shown`], however old the last reading is; `None` without one.
    pub(crate) fn estimated_time(&self) -> Option<SystemTime> {
        // In whole milliseconds, as there. Otherwise what follows a sleep could be dated before its end.
        let ahead = self.clock.ahead();
        let ahead = Duration::new(ahead.as_secs(), ahead.subsec_millis() * 1_000_000);
        self.committer.estimated_time().map(|time| time + ahead)
    }

    fn moment(&self, real: SystemTime) -> Moment {
        Moment { real, shown: whole_millis(real + self.clock.ahead()) }
    }

    pub(crate) fn has_reminders(&self) -> bool {
        self.store.reminders().is_some()
    }

    pub(crate) fn has_queues(&self) -> bool {
        self.committer.has_queues()
    }

    pub(crate) fn transactions(&self) -> Option<&dyn TransactionStore> {
        self.committer.transactions()
    }

    pub(crate) fn starts_at_once(&self) -> usize {
        self.committer.starts_at_once()
    }

    /// See [`Committer::start_tasks`].
    pub(crate) async fn start_tasks(&self, tasks: NewStarts, sent: SystemTime) -> Result<()> {
        self.committer.start_tasks(tasks, sent).await
    }

    /// Admits all that transactions have handed in for an actor. Returns true if there was something.
    pub(crate) async fn admit_for(&self, actor: &ActorKey) -> Result<bool> {
        let (Some(store), mut has_admitted) = (self.committer.transactions(), false) else {
            return Ok(false);
        };
        let not_stored = |error: quark_core::Error| error.with_delivered(Delivered::No);
        while store.has_intake().await?
            && !store.admit(Some(actor.clone())).await.map_err(not_stored)?.is_empty()
        {
            has_admitted = true;
        }
        Ok(has_admitted)
    }

    /// Returns a message from a transaction that its receiver has not taken yet.
    pub(crate) async fn handed_in(&self, actor: ActorKey, id: MessageId) -> Result<Option<StoredMessage>> {
        let Some(store) = self.committer.transactions() else { return Ok(None) };
        store.handed_in(actor, id).await
    }

    /// Returns the way to the items of collections, if the store keeps them.
    pub(crate) fn item_store(&self) -> Option<Committer> {
        self.committer.has_items().then(|| self.committer.clone())
    }

    pub(crate) fn lane(&self, partition: u16) -> u64 {
        self.committer.lane(partition)
    }

    /// Remembers whether a migration has left jobs whose rows stand for their keys.
    pub(crate) fn has_jobs_as_keys(&self) -> &OnceCell<bool> {
        &self.has_jobs_as_keys
    }

    pub(crate) async fn list_keys(
        &self,
        after: Option<(ActorKey, StoredKey)>,
        most: usize,
    ) -> Result<Vec<(ActorKey, StoredKey)>> {
        self.committer.read_rows("load_key", |store| store.list_keys(after, most)).await
    }

    pub(crate) async fn load_key(&self, actor: ActorKey, name: Text) -> Result<Option<StoredKey>> {
        self.committer.read_rows("load_key", |store| store.load_key(actor, name)).await
    }

    /// A store without reminders has none.
    pub(crate) async fn load_reminder(&self, actor: ActorKey, name: Text) -> Result<Option<Reminder>> {
        let Some(store) = self.store.reminders() else { return Ok(None) };
        store.load_reminder(actor, name).await.map_err(|error| error.with_delivered(Delivered::No))
    }

    /// Returns up to `most` reminders of an actor whose names follow this one.
    pub(crate) async fn reminders_after(
        &self,
        actor: &ActorKey,
        name: Text,
        most: usize,
    ) -> Result<Vec<Reminder>> {
        let Some(store) = self.store.reminders() else { return Ok(Vec::new()) };
        let (actor_type, after) = (Some(actor.actor_type.clone()), Some((actor.clone(), name)));
        let page = store.list_reminders(actor_type, after, most).await?;
        Ok(page.into_iter().filter(|(of, _)| of == actor).map(|(_, reminder)| reminder).collect())
    }

    pub(crate) async fn key_names(&self, actor: ActorKey, most: usize) -> Result<Option<Vec<Text>>> {
        self.committer.read_rows("load_key", |store| store.key_names(actor, most)).await
    }

    /// Returns the names of all keys of an actor. A store that does not find them by their actor lists them by partition.
    pub(crate) async fn all_key_names(&self, actor: &ActorKey) -> Result<Vec<Text>> {
        if let Some(names) = self.key_names(actor.clone(), i32::MAX as usize).await? {
            return Ok(names);
        }
        let (mut names, mut after) = (Vec::new(), Some((actor.clone(), StoredKey::removed(Text::default()))));
        while after.as_ref().is_some_and(|(last, _)| last.partition() == actor.partition()) {
            let mut page =
                self.committer.read_rows("load_key", |store| store.list_keys(after, 1_000)).await?;
            names.extend(page.iter().filter(|(of, _)| of == actor).map(|(_, key)| key.name.clone()));
            after = page.pop();
        }
        Ok(names)
    }

    pub(crate) async fn due_messages(
        &self,
        actor: ActorKey,
        now: SystemTime,
        size: PageSize,
    ) -> Result<DueMessages> {
        self.committer.read_rows("next_messages", |store| store.due_messages(actor, now, size)).await
    }

    pub(crate) async fn read_queue(
        &self,
        actor: ActorKey,
        queue: Queue,
        after: Option<u64>,
        most: usize,
    ) -> Result<Vec<(u64, StoredMessage)>> {
        self.committer.read_rows("next_messages", |store| store.read_queue(actor, queue, after, most)).await
    }

    pub(crate) async fn first_message(&self, actor: ActorKey, queue: Queue) -> Result<Option<StoredMessage>> {
        Ok(self.read_queue(actor, queue, None, 1).await?.pop().map(|(_, message)| message))
    }

    /// Returns the queues of an actor, in pages, until there are `enough`.
    pub(crate) async fn queues_of(&self, actor: &ActorKey, enough: usize) -> Result<Vec<QueueSummary>> {
        const PAGE: usize = 64;
        let mut own = Vec::<QueueSummary>::new();
        loop {
            let after = own.last().map_or_else(|| Queue::named(""), |last| last.queue.clone());
            let page = self.list_queues(vec![actor.partition()], Some((actor.clone(), after)), PAGE).await?;
            let before = own.len();
            own.extend(page.into_iter().take_while(|queue| queue.actor == *actor));
            if own.len() - before < PAGE || own.len() >= enough {
                return Ok(own);
            }
        }
    }

    pub(crate) async fn list_queues(
        &self,
        partitions: Vec<u16>,
        after: Option<(ActorKey, Queue)>,
        most: usize,
    ) -> Result<Vec<QueueSummary>> {
        self.committer.read_rows("list_queues", |store| store.list_queues(partitions, after, most)).await
    }

    pub(crate) async fn due_queues(
        &self,
        partitions: Vec<u16>,
        until: SystemTime,
        after: Option<QueueSummary>,
        most: usize,
    ) -> Result<Vec<QueueSummary>> {
        self.committer
            .read_rows("list_queues", |store| store.due_queues(partitions, until, after, most))
            .await
    }

    pub(crate) fn job_store(&self) -> Result<&dyn JobStore> {
        self.committer.jobs()
    }

    /// See [`JobStore::load_job`].
    pub(crate) async fn load_job(&self, actor: ActorKey, id: Option<MessageId>) -> Result<Option<WholeJob>> {
        self.committer.read_jobs("load_job", |store| store.load_job(actor, id)).await
    }

    /// See [`JobStore::expiring_jobs`].
    pub(crate) async fn expiring_jobs(
        &self,
        partitions: Vec<u16>,
        until: SystemTime,
        most: usize,
    ) -> Result<Vec<ExpiringJob>> {
        self.committer.read_jobs("list_jobs", |store| store.expiring_jobs(partitions, until, most)).await
    }

    pub(crate) async fn find_jobs(
        &self,
        query: JobQuery,
        after: Option<JobCursor>,
        most: usize,
    ) -> Result<Vec<JobRow>> {
        self.committer.read_jobs("list_jobs", |store| store.find_jobs(query, after, most)).await
    }

    pub(crate) async fn find_tasks(&self, query: ReadyQuery) -> Result<Vec<FoundTask>> {
        self.committer.read_jobs("list_jobs", |store| store.find_tasks(query)).await
    }

    /// See [`JobStore::has_dear_reads`](crate::storage::jobs::JobStore::has_dear_reads).
    pub(crate) fn has_dear_reads(&self) -> bool {
        self.committer.has_dear_reads()
    }

    pub(crate) async fn count_ready(&self, now: SystemTime) -> Result<Vec<ReadyCount>> {
        self.committer.read_jobs("list_jobs", |store| store.count_ready(now)).await
    }

    pub(crate) async fn count_keys(&self, now: SystemTime, most: usize) -> Result<Vec<KeyCount>> {
        self.committer.read_jobs("list_jobs", |store| store.count_keys(now, most)).await
    }

    /// Returns the next states of a type.
    pub(crate) async fn states(
        &self,
        actor_type: &str,
        after: Option<ActorKey>,
        most: usize,
    ) -> Result<Vec<(ActorKey, crate::storage::Record)>> {
        self.store.list(Some(actor_type.into()), after, most).await
    }

    /// Returns a listener for the store's [hints](crate::storage::hints).
    pub(crate) fn listener(&self) -> Listener {
        self.committer.listener()
    }

    pub(crate) async fn read_entries(
        &self,
        job: JobId,
        after: u64,
        most: usize,
    ) -> Result<Vec<(u64, StoredEntry)>> {
        self.committer.read_jobs("load_job", |store| store.read_entries(job, after, most)).await
    }

    pub(crate) async fn count_jobs(&self, with_ended: bool) -> Result<Vec<JobCount>> {
        self.committer.read_jobs("list_jobs", |store| store.count_jobs(with_ended)).await
    }

    /// See [`JobStore::count_by_minute`].
    pub(crate) async fn count_by_minute(
        &self,
        status: JobStatus,
        times: Range<i64>,
    ) -> Result<Option<MinuteCounts>> {
        self.committer.read_jobs("list_jobs", |store| store.count_by_minute(status, times)).await
    }

    pub(crate) async fn maintain(&self, partitions: Vec<u16>) {
        self.committer.maintain(partitions).await;
    }

    /// Returns true if silos of another cluster are known to use the store.
    pub(crate) fn has_strangers(&self) -> bool {
        self.committer.has_strangers()
    }

    /// Gives reminders their times on the store's clock.
    async fn schedule(
        &self,
        actor: &ActorKey,
        ops: Vec<ReminderOp>,
    ) -> Result<(Vec<ReminderChange>, Option<Duration>)> {
        let Some(reminders) = self.store.reminders() else {
            return Ok((Vec::new(), None));
        };
        // The store reads its clock after this moment, so a slow answer cannot make a reminder early.
        let asked = Instant::now();
        let now = reminders.now().await.map_err(|error| error.with_delivered(Delivered::No))?;
        let now = now + self.clock.ahead();
        // A delay that an actor has computed from its own idea of the time must not end before the date that it has meant.
        let own = self.estimated_time().map(|time| time - asked.elapsed());
        let now = own.filter(|own| *own < now + MAX_DRIFT).map_or(now, |own| own.max(now));
        let mut changes = Vec::<ReminderChange>::with_capacity(ops.len());
        for op in ops {
            let is_cancelled = || changes.contains(&ReminderChange::Cancel(op.name().clone()));
            let mut stored = None;
            if op.needs_stored() && !is_cancelled() {
                let read = reminders.load_reminder(actor.clone(), op.name().clone());
                stored = read.await.map_err(|error| error.with_delivered(Delivered::No))?;
            }
            changes.push(op.into_change(now, asked, &self.encoding, stored));
        }
        let waits = changes.iter().filter_map(|change| match change {
            ReminderChange::Set(reminder) => Some(reminder.due.duration_since(now).unwrap_or_default()),
            ReminderChange::Cancel(_) => None,
        });
        let first_due = waits.min();
        Ok((changes, first_due))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::storage::MemoryStore;

    #[tokio::test(start_paused = true)]
    async fn on_a_test_clock_a_commit_is_not_dated_before_the_time_that_a_job_has_seen() {
        let (store, clock): (Arc<dyn Store>, _) = (Arc::new(MemoryStore::default()), Clock::for_tests());
        let link = StoreLink::for_tool(&store).on_clock(clock.clone());
        link.now().await.unwrap();
        for _ in 0..100 {
            clock.advance(Duration::from_micros(370)).await;
            let seen = whole_millis(link.estimated_time().unwrap());
            assert!(seen <= link.now().await.unwrap().shown);
        }
    }
}
