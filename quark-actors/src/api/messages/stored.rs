//! Lists, retries and drops the messages in a store, also while silos run.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::SystemTime;

use bytes::Bytes;
use futures_util::future::{join_all, try_join_all};
use quark_core::{Caller, Result, Text};

use crate::engine::jobs::reads;
use crate::engine::wakeup::Wakeup;
use crate::persist::rows::Rows;
use crate::persist::{JobPages, StoreLink};
use crate::rules::runs::{QueuedMessage, StoredWork};
use crate::storage::jobs::{JobCursor, JobId, JobQuery, Stage};
use crate::storage::queues::{MessageId, Queue, QueueSummary};
use crate::storage::{ActorKey, PARTITIONS, Store};

/// The number of queues, and of messages, that are read at a time.
const PAGE: usize = 500;
/// The same for jobs, whose arguments no store limits in a page.
const JOBS: usize = 100;

/// The messages and jobs in a store. Listing them neither creates nor changes it.
///
/// ```
/// # async fn example() -> quark_actors::Result<()> {
/// use quark_actors::messages::{Selection, StoredMessages};
///
/// let stored = StoredMessages::of(&quark_actors::storage::open(&"sqlite:bank.db".parse()?, "quark")?);
/// let mut listing = stored.list(Selection::all().of_type("Account").set_aside());
/// while let Some(page) = listing.next_page().await? {
///     stored.retry(&page, false).await?;
/// }
/// # Ok(())
/// # }
/// ```
#[derive(Clone)]
pub struct StoredMessages(StoreLink);

/// What [`StoredMessages::retry`] has done.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Retried {
    /// The number of messages that are due again.
    pub retried: usize,
    /// The number of jobs that were left alone, because they are older than their keys.
    pub too_old: usize,
}

impl StoredMessages {
    /// Uses a store. If it keeps no messages, each operation says so.
    #[must_use]
    pub fn of(store: &Arc<dyn Store>) -> Self {
        Self(StoreLink::for_tool(store))
    }

    /// Lists messages queue by queue, each in its order, and then the jobs that have not ended. It is no snapshot.
    #[must_use]
    pub fn list(&self, selection: Selection) -> Listing {
        let (queues, store) = (VecDeque::new(), self.0.clone());
        let jobs = (!selection.only_aside).then(JobPlace::default);
        Listing {
            store,
            selection,
            queues,
            last: None,
            has_more_queues: true,
            cursor: None,
            jobs,
            left_out: 0,
        }
    }

    /// Makes messages due that have failed, and gives them their whole time again. One that was set aside goes to the end of its sender's
    /// queue. Leaves alone those that have not failed, are known to run, or have changed since they were listed.
    ///
    /// A job that is older than its keys needs `force`, because the calls that it repeats can take effect again. With it, a message that
    /// is held loses the arguments and fields that its method does not know.
    ///
    /// # Errors
    /// Those of the store. Some of the messages may have been retried.
    pub async fn retry(&self, messages: &[ListedMessage], force: bool) -> Result<Retried> {
        let (now, mut too_old) = (self.0.now().await?.shown, 0);
        let changes = messages.iter().filter_map(|ListedMessage { work, .. }| {
            let rows = match work {
                StoredWork::Message(message) if force => message.forced().retried(now)?,
                StoredWork::Message(message) => message.retried(now)?,
                StoredWork::Job(job) if job.history().attempts > 0 && job.history().claim.is_none() => {
                    job.hurried(now)
                }
                StoredWork::Job(_) => return None,
            };
            let is_too_old = !force && work.history().has_outlived_keys(now);
            too_old += usize::from(is_too_old);
            (!is_too_old).then_some((work.actor(), rows))
        });
        let changes = changes.collect();
        Ok(Retried { retried: self.commit(changes).await?, too_old })
    }

    /// Deletes messages, without sending their `on_error`. Returns their number, without those that have changed since they were
    /// listed. A turn that one of them has begun is not stored.
    ///
    /// # Errors
    /// Those of the store. Some of the messages may have been deleted.
    pub async fn delete(&self, messages: &[ListedMessage]) -> Result<usize> {
        let now = self.0.now().await?.shown;
        let dropped = |work: &StoredWork| match work {
            StoredWork::Message(message) => message.rows_at(false, vec![message.removal()]),
            StoredWork::Job(job) => job.dropped(now),
        };
        self.commit(messages.iter().map(|listed| (listed.actor(), dropped(&listed.work))).collect()).await
    }

    /// Has the receivers of these messages read their queues now. Otherwise they notice a change within 10 s.
    pub async fn wake(caller: &Caller, messages: &[ListedMessage]) {
        let wakeup = |listed: &ListedMessage| {
            if listed.work.job().is_some() { Wakeup::Verdicts } else { Wakeup::Messages }
        };
        let mut receivers: Vec<_> = messages.iter().map(|listed| (listed.actor(), wakeup(listed))).collect();
        receivers.dedup();
        let calls = receivers.into_iter().filter_map(|(actor, wakeup)| wakeup.call(caller, actor.clone()));
        join_all(calls.map(IntoFuture::into_future).collect::<Vec<_>>()).await;
    }

    /// Stores the changes in order, and returns the number of those whose conditions held.
    async fn commit(&self, changes: Vec<(&ActorKey, Rows)>) -> Result<usize> {
        let mut stored = 0;
        for of_actor in changes.chunk_by(|one, other| one.0 == other.0) {
            let (actor, mut all) = (of_actor[0].0, Rows::default());
            for (_, rows) in of_actor {
                all.append(rows.clone());
            }
            if self.0.commit_rows(actor.clone(), all).await? {
                stored += of_actor.len();
                continue;
            }
            for (_, rows) in of_actor {
                stored += usize::from(self.0.commit_rows(actor.clone(), rows.clone()).await?);
            }
        }
        Ok(stored)
    }
}

/// The messages that a [`Listing`] has.
#[derive(Clone, Debug)]
#[must_use]
pub struct Selection {
    actor_type: Option<Text>,
    actor_id: Option<Text>,
    id: Option<MessageId>,
    only_aside: bool,
    most_waiting: u64,
    most_aside: u64,
}

impl Selection {
    /// Selects all messages and jobs.
    pub fn all() -> Self {
        Self {
            actor_type: None,
            actor_id: None,
            id: None,
            only_aside: false,
            most_waiting: u64::MAX,
            most_aside: u64::MAX,
        }
    }

    /// Only those for actors of this type.
    pub fn of_type(self, actor_type: impl Into<Text>) -> Self {
        Self { actor_type: Some(actor_type.into()), ..self }
    }

    /// Only those for this actor.
    pub fn of_actor(self, actor: ActorKey) -> Self {
        Self { actor_type: Some(actor.actor_type), actor_id: Some(actor.actor_id), ..self }
    }

    /// Only the one with this id.
    pub fn with_id(self, id: MessageId) -> Self {
        Self { id: Some(id), ..self }
    }

    /// Only those that were set aside.
    pub fn set_aside(self) -> Self {
        Self { only_aside: true, ..self }
    }

    /// Only the first ones: `waiting` of each queue, and `aside` of those that an actor has set aside.
    pub fn first(self, waiting: u64, aside: u64) -> Self {
        Self { most_waiting: waiting, most_aside: aside, ..self }
    }

    fn partitions(&self) -> Vec<u16> {
        match self.actor_type.clone().zip(self.actor_id.clone()) {
            Some((actor_type, actor_id)) => vec![ActorKey { actor_type, actor_id }.partition()],
            None => (0..PARTITIONS).collect(),
        }
    }

    fn has(&self, QueueSummary { actor, queue, .. }: &QueueSummary) -> bool {
        self.actor_type.as_ref().is_none_or(|wanted| *wanted == actor.actor_type)
            && self.actor_id.as_ref().is_none_or(|wanted| *wanted == actor.actor_id)
            && queue.has_messages()
            && (!self.only_aside || *queue == Queue::ASIDE)
    }
}

/// Reads selected messages in pages. Its memory does not depend on their number.
pub struct Listing {
    store: StoreLink,
    selection: Selection,
    /// The selected queues that were found, and are yet to be read.
    queues: VecDeque<QueueSummary>,
    last: Option<(ActorKey, Queue)>,
    has_more_queues: bool,
    cursor: Option<Cursor>,
    /// `None` if no further job is selected.
    jobs: Option<JobPlace>,
    left_out: u64,
}

/// A place among the jobs.
#[derive(Default)]
struct JobPlace {
    after: Option<JobCursor>,
    /// The actor of the last job that has not ended, and the number of its jobs so far.
    counted: Option<(ActorKey, u64)>,
}

/// A place in a queue.
struct Cursor {
    actor: ActorKey,
    queue: Queue,
    after: Option<u64>,
    /// At most the length that the queue had. Otherwise a message that is retried, and set aside again, would come for ever.
    left: u64,
}

impl Listing {
    /// Returns the next messages; `None` at the end. A page may be empty, so that no call takes long.
    ///
    /// # Errors
    /// Those of the store.
    pub async fn next_page(&mut self) -> Result<Option<Vec<ListedMessage>>> {
        while self.cursor.is_none() {
            let Some(QueueSummary { actor, queue, length, .. }) = self.queues.pop_front() else {
                return if self.find_queues().await? { Ok(Some(Vec::new())) } else { self.read_jobs().await };
            };
            let Selection { most_waiting, most_aside, .. } = self.selection;
            let left = length.min(if queue == Queue::ASIDE { most_aside } else { most_waiting });
            self.left_out += length - left;
            self.cursor = (left > 0).then_some(Cursor { actor, queue, after: None, left });
        }
        self.read().await.map(Some)
    }

    /// Returns the number of messages that [`Selection::first`] has left out so far.
    #[must_use]
    pub fn left_out(&self) -> u64 {
        self.left_out
    }

    /// Returns false if there are no further queues.
    async fn find_queues(&mut self) -> Result<bool> {
        if !self.has_more_queues {
            return Ok(false);
        }
        let (partitions, after) = (self.selection.partitions(), self.last.clone());
        let page = self.store.list_queues(partitions, after, PAGE).await?;
        self.has_more_queues = page.len() == PAGE;
        self.last = page.last().map(|last| (last.actor.clone(), last.queue.clone()));
        self.queues.extend(page.into_iter().filter(|queue| self.selection.has(queue)));
        Ok(true)
    }

    async fn read(&mut self) -> Result<Vec<ListedMessage>> {
        let Some(cursor) = &mut self.cursor else { return Ok(Vec::new()) };
        let (actor, queue, after) = (cursor.actor.clone(), cursor.queue.clone(), cursor.after);
        let most = usize::try_from(cursor.left).map_or(PAGE, |left| left.min(PAGE));
        let page = self.store.read_queue(actor, queue, after, most).await?;
        cursor.after = page.last().map(|(position, _)| *position);
        cursor.left = if page.is_empty() { 0 } else { cursor.left.saturating_sub(page.len() as u64) };
        let wanted =
            page.into_iter().filter(|(_, message)| self.selection.id.is_none_or(|id| id == message.id));
        let listed: Vec<_> = wanted
            .map(|(_, message)| {
                ListedMessage::new(
                    QueuedMessage::new(cursor.actor.clone(), cursor.queue.clone(), message).into(),
                )
            })
            .collect();
        if cursor.left == 0 {
            self.cursor = None;
        }
        if self.selection.id.is_some() && !listed.is_empty() {
            (self.cursor, self.has_more_queues, self.jobs) = (None, false, None);
            self.queues.clear();
        }
        Ok(listed)
    }

    /// Returns the next jobs that have not ended; `None` at the end.
    async fn read_jobs(&mut self) -> Result<Option<Vec<ListedMessage>>> {
        let (Some(mut place), Selection { actor_type, actor_id, id, most_waiting, .. }) =
            (self.jobs.take(), &self.selection)
        else {
            return Ok(None);
        };
        let query = match actor_type.clone().zip(actor_id.clone()) {
            Some((actor_type, actor_id)) => {
                JobQuery::OfActor(ActorKey { actor_type, actor_id }, Stage::Ordered)
            }
            None => JobQuery::OfActors {
                actor_type: actor_type.clone().unwrap_or_default(),
                id_prefix: Text::default(),
            },
        };
        let Some(page) = JobPages::of(&self.store, query).after(place.after.take()).next(JOBS).await? else {
            return Ok(None);
        };
        let mut wanted = Vec::<&JobId>::new();
        for row in page
            .iter()
            .filter(|row| row.state.stage() == Stage::Ordered && id.is_none_or(|id| id == row.id.message()))
        {
            let before = place
                .counted
                .take()
                .filter(|(actor, _)| actor == row.id.actor())
                .map_or(0, |(_, count)| count);
            place.counted = Some((row.id.actor().clone(), before + 1));
            if before < *most_waiting { wanted.push(&row.id) } else { self.left_out += 1 }
        }
        let jobs =
            try_join_all(wanted.into_iter().map(|id| reads::load(&self.store, id)).collect::<Vec<_>>())
                .await?;
        self.jobs = page.get(JOBS - 1).map(|last| JobPlace { after: Some(last.into()), ..place });
        let open = jobs.into_iter().flatten().filter(|job| !job.status().has_ended());
        Ok(Some(open.map(|job| ListedMessage::new(job.into())).collect()))
    }
}

/// A message or a job, as it was when it was listed.
#[derive(Clone)]
pub struct ListedMessage {
    work: StoredWork,
    sender: Option<ActorKey>,
    /// Without their shape.
    arguments: Bytes,
}

impl ListedMessage {
    pub(crate) fn new(work: StoredWork) -> Self {
        let arguments =
            quark_core::shaped::into_data_in(&work.body().encoding, work.body().arguments.clone());
        Self { sender: work.sender(), arguments, work }
    }

    /// Returns its id, which is also its operation id.
    #[must_use]
    pub fn id(&self) -> MessageId {
        self.work.id()
    }

    /// Returns its receiver.
    #[must_use]
    pub fn actor(&self) -> &ActorKey {
        self.work.actor()
    }

    /// Returns the method of the receiver.
    #[must_use]
    pub fn method(&self) -> &str {
        self.work.method()
    }

    /// Returns the encoding and the bytes of its arguments; `None` if it cannot be read.
    #[must_use]
    pub fn arguments(&self) -> Option<(&str, &Bytes)> {
        Some(self.work.body())
            .filter(|body| !body.method.is_empty())
            .map(|body| (body.encoding.as_str(), &self.arguments))
    }

    /// Returns its sender; `None` if it came from outside of actors, or is an `on_error`.
    #[must_use]
    pub fn sender(&self) -> Option<&ActorKey> {
        self.sender.as_ref()
    }

    /// Returns the time at which it was sent, on the store's clock.
    #[must_use]
    pub fn sent(&self) -> SystemTime {
        self.work.sent()
    }

    /// Returns the time of its next attempt. Any time in the past stands for "now".
    #[must_use]
    pub fn due(&self) -> SystemTime {
        self.work.due()
    }

    /// Returns true if it was set aside.
    #[must_use]
    pub fn is_set_aside(&self) -> bool {
        matches!(&self.work, StoredWork::Message(message) if *message.queue() == Queue::ASIDE)
    }

    /// Returns true if a silo has noted that it runs it. Jobs always do so, messages only after a crash or a delay.
    #[must_use]
    pub fn is_running(&self) -> bool {
        self.work.history().claim.is_some()
    }

    /// Returns the number of its attempts that have failed or crashed.
    #[must_use]
    pub fn attempts(&self) -> u32 {
        self.work.history().attempts
    }

    /// Returns its last error; empty if there was none.
    #[must_use]
    pub fn error(&self) -> &str {
        &self.work.history().problem
    }
}
