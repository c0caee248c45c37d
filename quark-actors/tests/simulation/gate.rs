//! The way of one silo to the store, with its faults. What has been sent arrives, even if the silo crashes or gives up.

use std::sync::{Arc, Mutex};
use std::time::{Duration, SystemTime};

use quark_actors::storage::commit::{Commit, CommitStore, Found, FoundWithKeys, Outcome, RowChange};
use quark_actors::storage::items::{ItemPage, ItemStore, Span};
use quark_actors::storage::jobs::{
    ExpiringJob, FoundTask, JobChange, JobCount, JobCursor, JobId, JobQuery, JobRow, JobStore, ReadyCount,
    ReadyQuery, StoredEntry, WholeJob,
};
use quark_actors::storage::queues::{
    DueMessages, MessageId, PageSize, Queue, QueueStore, QueueSummary, StoredKey, StoredMessage,
};
use quark_actors::storage::{
    ActorKey, DueReminder, Record, Reminder, ReminderChange, ReminderStore, Store, Tag,
};
use quark_actors::{BoxFuture, Delivered, Error, ErrorKind, Result, Text};
use quark_core::hints::Hints;
use tokio::sync::oneshot;
use tokio::time::{Instant, sleep};

use crate::database::{Database, Origin, at_once, number};
use crate::edges::Edges;
use crate::event::{Event, SiloId};
use crate::plan::{Fault, Feature, Situation, Storage, millis, one_in, pick, up_to};
use crate::run::Run;

/// No operation takes longer to arrive.
pub(crate) const LONGEST_DELAY: Duration = Duration::from_secs(4);

type Answer<T> = BoxFuture<'static, Result<T>>;

/// What an operation writes.
#[derive(Default)]
struct Writes {
    actors: Vec<usize>,
    /// The messages that it takes from their queues, and the jobs that it ends.
    removed: Vec<MessageId>,
}

#[derive(Clone)]
pub(crate) struct Gate {
    run: Arc<Run>,
    database: Arc<Database>,
    silo: SiloId,
    /// The current fault, and its end.
    trouble: Arc<Mutex<Option<(Fault, Instant)>>>,
    edges: Arc<Edges>,
    hints: Option<Hints>,
}

impl Gate {
    pub(crate) fn new(run: Arc<Run>, database: Arc<Database>, silo: SiloId) -> Self {
        let hints = (!one_in(4)).then(|| Hints::new(database.air().with_own_losses()));
        Self { edges: Arc::new(Edges::new(run.clone())), run, database, silo, hints, trouble: Arc::default() }
    }

    /// Lets a fault of stores hit the operations that are sent in the next `time`.
    pub(crate) fn suffer(&self, fault: Fault, time: Duration) {
        *self.trouble.lock().unwrap() = Some((fault, Instant::now() + time));
    }

    fn is_closed(&self) -> bool {
        self.run.ask(|model| model.silo(self.silo).is_gone)
    }

    fn next_fault(&self, writes: bool) -> Option<Fault> {
        let (fault, _) = self.trouble.lock().unwrap().filter(|(_, end)| Instant::now() < *end)?;
        let hits = match fault {
            Fault::StoreAway => true,
            Fault::ReadOnlyStore => writes,
            Fault::LateWrite => writes && !one_in(3),
            _ => fastrand::bool(),
        };
        hits.then_some(fault)
    }

    /// Sends an operation when the future is first polled.
    fn send<T: Send + 'static>(
        &self,
        writes: Writes,
        operation: impl FnOnce(&Database, Origin) -> T + Send + 'static,
    ) -> Answer<T> {
        let this = self.clone();
        Box::pin(async move {
            if this.is_closed() {
                return std::future::pending().await;
            }
            let (answer, answered) = oneshot::channel();
            let fault = this.next_fault(!writes.actors.is_empty());
            tokio::spawn(this.clone().carry(this.run.now(), writes, fault, operation, answer));
            match answered.await {
                Ok(result) if !this.is_closed() => result,
                _ => std::future::pending().await,
            }
        })
    }

    async fn carry<T>(
        self,
        sent: usize,
        writes: Writes,
        fault: Option<Fault>,
        operation: impl FnOnce(&Database, Origin) -> T,
        answer: oneshot::Sender<Result<T>>,
    ) {
        let travel = || self.edges.travel();
        let troubled = |delay| {
            self.run.report(Event::Troubled { silo: self.silo, written: writes.actors.clone(), delay });
        };
        let delay = || {
            let delay = up_to(pick(&[millis(100), millis(1_000), LONGEST_DELAY]));
            troubled(delay);
            sleep(delay)
        };
        let failure =
            |delivered| Error::new(ErrorKind::StorageUnavailable, "simulated").with_delivered(delivered);
        let apply = |is_late| operation(&self.database, Origin { silo: self.silo, sent, is_late });
        if let Some(fault) = fault {
            self.run.count(fault);
            troubled(Duration::ZERO);
        }
        travel().await;
        match fault {
            Some(Fault::StoreAway | Fault::ReadOnlyStore) => {
                let mail = self.run.ask(|model| model.ledger().mail.clone());
                for queued in mail.iter().filter(|queued| writes.removed.contains(&queued.id)) {
                    self.run.report(Event::SaveFailed { letter: queued.letter });
                }
                let is_certain = fault == Some(Fault::ReadOnlyStore) || fastrand::bool();
                return drop(answer.send(Err(failure(if is_certain {
                    Delivered::No
                } else {
                    Delivered::Unknown
                }))));
            }
            Some(Fault::LateWrite) => {
                drop(answer.send(Err(failure(Delivered::Unknown))));
                delay().await;
                return drop(apply(true));
            }
            Some(Fault::SlowStore) if fastrand::bool() => delay().await,
            _ => {}
        }
        let result = apply(answer.is_closed() || self.is_closed());
        match fault {
            Some(Fault::SlowStore) => delay().await,
            _ => travel().await,
        }
        if fault.is_some() {
            troubled(Duration::ZERO);
        }
        self.edges.note_answer(&writes.actors);
        drop(answer.send(if fault == Some(Fault::LostAnswer) {
            Err(failure(Delivered::Unknown))
        } else {
            Ok(result)
        }));
    }

    fn ask<T: Send + 'static>(
        &self,
        read: impl FnOnce(&Database) -> Answer<T> + Send + 'static,
    ) -> Answer<T> {
        self.send(Writes::default(), |database, _| at_once(read(database)))
    }

    /// The same for a read whose answer may be held back until the actor's job is suspended.
    fn ask_for_news<T: Send + 'static>(
        &self,
        actor: usize,
        has_news: impl FnOnce(&T) -> bool + Send + 'static,
        read: impl FnOnce(&Database) -> Answer<T> + Send + 'static,
    ) -> Answer<T> {
        let (edges, answer) = (self.edges.clone(), self.ask(read));
        Box::pin(async move {
            let answer = answer.await?;
            if has_news(&answer) {
                edges.hold_news(actor).await;
            }
            Ok(answer)
        })
    }

    fn write(
        &self,
        actor: ActorKey,
        write: impl FnOnce(&Database) -> Answer<bool> + Send + 'static,
    ) -> Answer<bool> {
        self.send(Writes { actors: vec![number(&actor)], removed: Vec::new() }, move |database, origin| {
            let is_stored = at_once(write(database));
            database.decided(&actor, origin, is_stored);
            is_stored
        })
    }
}

impl Store for Gate {
    fn id(&self) -> Answer<String> {
        self.database.memory().id()
    }

    fn load(&self, actor: ActorKey) -> Answer<Option<Record>> {
        self.ask(|database| database.memory().load(actor))
    }

    fn save(&self, actor: ActorKey, over: Option<Tag>, record: Record) -> Answer<bool> {
        self.write(actor.clone(), move |database| database.memory().save(actor, over, record))
    }

    fn delete(&self, actor: ActorKey, over: Tag) -> Answer<bool> {
        self.write(actor.clone(), move |database| database.memory().delete(actor, over))
    }

    fn list(
        &self,
        of: Option<Text>,
        after: Option<ActorKey>,
        most: usize,
    ) -> Answer<Vec<(ActorKey, Record)>> {
        self.ask(move |database| database.memory().list(of, after, most))
    }

    fn reminders(&self) -> Option<&dyn ReminderStore> {
        Some(self)
    }

    fn commits(&self) -> Option<Arc<dyn CommitStore>> {
        matches!(self.run.plan().storage, Storage::Commits { .. }).then(|| Arc::new(self.clone()) as _)
    }
}

impl CommitStore for Gate {
    fn read(&self, actor: ActorKey) -> Answer<Found> {
        self.ask(|database| database.memory().read(actor))
    }

    fn read_with_keys(&self, actor: ActorKey, most: usize) -> Answer<FoundWithKeys> {
        let has_names = one_in(2);
        self.ask(move |database| {
            let (found, names) =
                (database.memory().read(actor.clone()), database.memory().key_names(actor, most));
            Box::pin(async move { Ok((found.await?, names.await?.filter(|_| has_names))) })
        })
    }

    fn commit(&self, batch: Vec<Commit>, expires: SystemTime) -> BoxFuture<'static, Vec<Result<Outcome>>> {
        let size = batch.len();
        if size > 1 {
            self.run.count(Situation::Batch);
        }
        let removed = batch.iter().flat_map(|commit| &commit.rows).filter_map(|row| match row {
            RowChange::Remove { id, .. } => Some(*id),
            RowChange::Job(id, change) => match &**change {
                JobChange::Update { state, .. } => state.status.has_ended().then(|| id.message()),
                change => (*change == JobChange::Forget).then(|| id.message()),
            },
            _ => None,
        });
        let actors = batch.iter().map(|commit| number(&commit.actor)).collect();
        let results = self.send(Writes { actors, removed: removed.collect() }, move |database, origin| {
            batch.into_iter().map(|commit| database.commit(commit, expires, origin)).collect()
        });
        Box::pin(async move { results.await.unwrap_or_else(|error| vec![Err(error); size]) })
    }

    fn batches_at_once(&self) -> Option<usize> {
        let Storage::Commits { batches_at_once } = self.run.plan().storage else { return None };
        batches_at_once
    }

    fn items(&self) -> Option<&dyn ItemStore> {
        Some(self)
    }

    fn queues(&self) -> Option<&dyn QueueStore> {
        Some(self)
    }

    fn jobs(&self) -> Option<&dyn JobStore> {
        Some(self)
    }

    fn hints(&self) -> Option<&Hints> {
        self.hints.as_ref()
    }
}

impl JobStore for Gate {
    fn load_job(&self, actor: ActorKey, id: Option<MessageId>) -> Answer<Option<WholeJob>> {
        let has_news =
            |job: &Option<WholeJob>| job.as_ref().is_some_and(|it| it.row.news > it.row.state.news_read);
        self.ask_for_news(number(&actor), has_news, move |database| database.memory().load_job(actor, id))
    }

    fn find_jobs(&self, query: JobQuery, after: Option<JobCursor>, most: usize) -> Answer<Vec<JobRow>> {
        self.ask(move |database| database.memory().find_jobs(query, after, most))
    }

    fn find_tasks(&self, query: ReadyQuery) -> Answer<Vec<FoundTask>> {
        let is_whole = one_in(2);
        self.ask(move |database| {
            let memory = database.memory().clone();
            Box::pin(async move {
                let mut found = Vec::new();
                for row in memory.find_jobs(JobQuery::Ready(query), None, usize::MAX).await? {
                    let task = memory.load_job(row.id.actor().clone(), Some(row.id.message())).await?;
                    found.push(task.filter(|_| is_whole).map_or(FoundTask::Listed(row), FoundTask::Whole));
                }
                Ok(found)
            })
        })
    }

    fn read_entries(&self, job: JobId, after: u64, most: usize) -> Answer<Vec<(u64, StoredEntry)>> {
        // Small pages, so that they end within the few entries of a job.
        let most = pick(&[most, most, most.min(3)]);
        let has_news = move |page: &Vec<_>| after > 0 && !page.is_empty();
        self.ask_for_news(number(job.actor()), has_news, move |database| {
            database.memory().read_entries(job, after, most)
        })
    }

    fn count_jobs(&self, with_ended: bool) -> Answer<Vec<JobCount>> {
        self.ask(move |database| database.memory().count_jobs(with_ended))
    }

    fn expiring_jobs(
        &self,
        partitions: Vec<u16>,
        until: SystemTime,
        most: usize,
    ) -> Answer<Vec<ExpiringJob>> {
        let most = pick(&[most, 1]);
        self.ask(move |database| database.memory().expiring_jobs(partitions, until, most))
    }

    fn count_ready(&self, now: SystemTime) -> Answer<Vec<ReadyCount>> {
        self.ask(move |database| database.memory().count_ready(now))
    }
}

impl ItemStore for Gate {
    fn read_items(&self, actor: ActorKey, span: Span) -> Answer<ItemPage> {
        // Small pages, so that they end within the few items of a run.
        let span = Span { most: pick(&[span.most, span.most.min(2)]), ..span };
        self.ask(move |database| database.memory().read_items(actor, span))
    }
}

impl QueueStore for Gate {
    fn load_key(&self, actor: ActorKey, name: Text) -> Answer<Option<StoredKey>> {
        self.ask(|database| database.memory().load_key(actor, name))
    }

    fn key_names(&self, actor: ActorKey, most: usize) -> Answer<Option<Vec<Text>>> {
        // As in a store that cannot list them.
        if one_in(3) {
            return Box::pin(std::future::ready(Ok(None)));
        }
        self.run.count(Situation::KnownKeys);
        self.ask(move |database| database.memory().key_names(actor, most))
    }

    fn list_keys(
        &self,
        after: Option<(ActorKey, StoredKey)>,
        most: usize,
    ) -> Answer<Vec<(ActorKey, StoredKey)>> {
        self.ask(move |database| database.memory().list_keys(after, most))
    }

    fn due_messages(&self, actor: ActorKey, now: SystemTime, size: PageSize) -> Answer<DueMessages> {
        // Small pages, so that they end within the few messages of a run.
        let small = PageSize { queues: 2, each: 2, ..size };
        let size = if self.run.plan().has(Feature::Flood) { small } else { pick(&[size, small]) };
        self.ask(move |database| database.memory().due_messages(actor, now, size))
    }

    fn read_queue(
        &self,
        actor: ActorKey,
        queue: Queue,
        after: Option<u64>,
        most: usize,
    ) -> Answer<Vec<(u64, StoredMessage)>> {
        self.ask(move |database| database.memory().read_queue(actor, queue, after, most))
    }

    fn due_queues(
        &self,
        partitions: Vec<u16>,
        until: SystemTime,
        after: Option<QueueSummary>,
        most: usize,
    ) -> Answer<Vec<QueueSummary>> {
        self.ask(move |database| database.memory().due_queues(partitions, until, after, most))
    }

    fn list_queues(
        &self,
        partitions: Vec<u16>,
        after: Option<(ActorKey, Queue)>,
        most: usize,
    ) -> Answer<Vec<QueueSummary>> {
        self.ask(move |database| database.memory().list_queues(partitions, after, most))
    }
}

impl ReminderStore for Gate {
    fn now(&self) -> Answer<SystemTime> {
        self.ask(|database| database.memory().now())
    }

    fn save_with_reminders(
        &self,
        actor: ActorKey,
        over: Option<Tag>,
        record: Record,
        changes: Vec<ReminderChange>,
    ) -> Answer<bool> {
        self.write(actor.clone(), move |database| {
            database.memory().save_with_reminders(actor, over, record, changes)
        })
    }

    fn load_reminder(&self, actor: ActorKey, name: Text) -> Answer<Option<Reminder>> {
        self.ask(|database| database.memory().load_reminder(actor, name))
    }

    fn update_reminder(&self, actor: ActorKey, reminder: Reminder) -> Answer<bool> {
        self.write(actor.clone(), |database| database.memory().update_reminder(actor, reminder))
    }

    fn next_reminders(&self, mut partitions: Vec<u16>, most: usize) -> Answer<Vec<DueReminder>> {
        let used = self.database.partitions();
        partitions.retain(|partition| used.contains(partition));
        self.ask(move |database| database.memory().next_reminders(partitions, most))
    }

    fn list_reminders(
        &self,
        of: Option<Text>,
        after: Option<(ActorKey, Text)>,
        most: usize,
    ) -> Answer<Vec<(ActorKey, Reminder)>> {
        self.ask(move |database| database.memory().list_reminders(of, after, most))
    }
}
