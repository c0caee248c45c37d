//! Starts jobs and asks about them in the store itself, for a program that is no member of the cluster, or must not depend on one.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::join_all;
use quark_core::hints::Listener;
use quark_core::host::{self, CallKey};
use quark_core::{Caller, Delivered, Error, ErrorKind, Result, TransportConfig, View};
use tokio::sync::OnceCell;
use tokio::time::{Instant, sleep};

use super::book::{self, Answer, Question, Topic};
use crate::base::clock::WorkGuard;
use crate::engine::jobs::{conversion, endings, lines, reads, signals};
use crate::engine::messages::intake::{self, Incoming};
use crate::engine::reminders::task_schedules::{self, TaskSchedule};
use crate::engine::runs::journal_store::STORE_PAUSES;
use crate::engine::scanner;
use crate::engine::wakeup::Wakeup;
use crate::persist::StoreLink;
use crate::persist::rows::Rows;
use crate::persist::settings::OperationOptions;
use crate::rules::jobs::{JobId, StoredJob};
use crate::storage::ActorKey;
use crate::storage::jobs::JobChange;
use crate::storage::queues::{MessageId, Queue};
use crate::values::letter::{Body, Letter, OutgoingMessage};
use crate::values::start_options::{IfExists, id_made_of};

/// The most requests in one commit, and the size after which it takes no further one.
pub(super) const BATCH: (usize, usize) = (10_000, 8 << 20);
const LINES_AT_ONCE: usize = 64;

/// A message or a start from a transaction on another database. Not a stable interface.
pub struct Request {
    letter: Letter,
    id: MessageId,
    has_handle: bool,
    key: Option<CallKey>,
}

impl Request {
    /// With `has_handle`, the transaction has given out `id` as that of the job. A repeated key must have the same one.
    #[must_use]
    pub fn new(letter: Letter, id: MessageId, has_handle: bool, key: Option<String>) -> Self {
        Self { letter, id, has_handle, key: key.map(CallKey::given) }
    }

    /// Returns the id that the job of such a request gets. `actor_id` is empty for a task without one.
    #[must_use]
    pub fn job_id(actor_type: &str, actor_id: &str, id: MessageId) -> JobId {
        JobId::new(
            ActorKey::new(actor_type, if actor_id.is_empty() { id_made_of(id) } else { actor_id.into() }),
            id,
        )
    }
}

/// The requests of one commit.
#[derive(Default)]
struct Batch {
    rows: Rows,
    bytes: usize,
    /// The actor of the first, to which the commit belongs.
    first: Option<ActorKey>,
    /// Those that get arrivals.
    lines: BTreeSet<ActorKey>,
    keyed: BTreeMap<JobId, Body>,
}

impl Batch {
    fn add(&mut self, id: &JobId, body: &Body, is_job: bool) {
        let change = match is_job {
            true => body.requested(id, Queue::OUTSIDE),
            false => body.posted(id.actor().clone(), id.message(), Queue::OUTSIDE),
        };
        if matches!(change.as_job(), Some((_, JobChange::Start(job))) if job.delayed_until.is_some()) {
            self.lines.insert(id.actor().clone());
        }
        self.first.get_or_insert_with(|| id.actor().clone());
        self.bytes += change.bytes();
        self.rows.push(change);
    }

    fn is_full(&self) -> bool {
        self.rows.changes().len() >= BATCH.0 || self.bytes >= BATCH.1
    }
}

#[derive(Clone)]
pub(crate) struct StoreClient {
    link: StoreLink,
    /// Set once all jobs are known to be rows.
    is_converted: Arc<OnceCell<()>>,
    /// Tells the cluster of changes at once.
    caller: Option<Caller>,
}

impl StoreClient {
    pub(crate) fn new(link: StoreLink, caller: Option<Caller>) -> Self {
        Self { link, is_converted: Arc::default(), caller }
    }

    /// Returns it with a silo or a client that tells the cluster of changes.
    pub(crate) fn telling(&self, caller: &Caller) -> Self {
        Self { caller: Some(caller.clone()), ..self.clone() }
    }

    pub(super) fn link(&self) -> &StoreLink {
        &self.link
    }

    pub(super) fn listener(&self) -> Listener {
        self.link.listener()
    }

    pub(crate) async fn ask(&self, actor: &ActorKey, question: &Question) -> Result<Answer> {
        self.check_format().await?;
        let answer = book::answer(&self.link, actor, question, &|to, wakeup| self.wake(to, wakeup)).await?;
        match (question.topic(), answer.jobs.first()) {
            (Topic::Cancel, Some(job)) => {
                endings::end_cancelled(&self.link, &job.id.parse()?, &|to, wakeup| self.wake(to, wakeup))
                    .await?;
                self.wake(actor.clone(), Wakeup::Verdicts);
            }
            (Topic::Retry, _) => self.wake(actor.clone(), Wakeup::Jobs),
            _ => {}
        }
        Ok(answer)
    }

    /// Stores a job once, also through an outage of the store that ends within the timeout.
    pub(crate) async fn start(
        &self,
        letter: Letter,
        key: Option<CallKey>,
        timeout: Option<Duration>,
    ) -> Result<JobId> {
        key.iter().try_for_each(CallKey::check)?;
        if key.as_ref().is_some_and(|key| !key.is_made()) {
            host::note_stored_key();
        }
        let (letter, defaults) = (letter.for_key(key.as_ref()), TransportConfig::default());
        let mut letter = match &self.caller {
            Some(caller) => letter.seal(None, caller)?,
            None => letter.seal_within(None, &View::default(), defaults.max_payload)?,
        };
        letter.body.is_tracked = true;
        // A start that may lead to another job needs a key to be repeated. Any other is known by its id.
        let key = key.or_else(|| (letter.body.if_exists() != IfExists::Queue).then(CallKey::made));
        let id = JobId::new(letter.to(), MessageId::ascending());
        self.through_outage(timeout, |end| self.attempt(&letter, &id, key.as_ref(), end)).await
    }

    /// Stores a message once for its key, as a silo does that does not run its type.
    pub(super) async fn enqueue(
        &self,
        letter: &OutgoingMessage,
        key: &CallKey,
        timeout: Option<Duration>,
    ) -> Result<()> {
        key.check()?;
        if !key.is_made() {
            host::note_stored_key();
        }
        let write = |end: Instant| async move {
            let (body, time_left) = ((*letter.body).clone(), end.saturating_duration_since(Instant::now()));
            let is_job = body.terms.is_some().then_some(true);
            let incoming = Incoming { to: letter.to(), body, key: key.clone(), is_job, time_left };
            let wake = &|to, wakeup| self.wake(to, wakeup);
            incoming.store(&self.link, &OperationOptions::default(), |_, _| (), |_| (), wake).await.map(drop)
        };
        self.through_outage(timeout, write).await
    }

    /// Gives a task and an id a schedule.
    pub(crate) async fn schedule(&self, schedule: &TaskSchedule) -> Result<()> {
        let Some(due) = self.through_outage(None, |_| schedule.store(&self.link)).await? else {
            return Ok(());
        };
        let (clock, partition) = (self.link.clock(), schedule.actor().partition());
        match &self.caller {
            Some(caller) => scanner::announce_reminder(caller, clock, partition, due),
            None => _ = clock.wake_pollers(Some(partition)),
        }
        Ok(())
    }

    pub(crate) async fn unschedule(&self, actor: &ActorKey) -> Result<()> {
        self.through_outage(None, |_| task_schedules::remove(&self.link, actor)).await
    }

    /// Repeats a write that may be repeated, while the store is away and the timeout has not passed. `write` gets the end of that.
    pub(super) async fn through_outage<T, F: Future<Output = Result<T>>>(
        &self,
        timeout: Option<Duration>,
        write: impl Fn(Instant) -> F,
    ) -> Result<T> {
        let end = Instant::now() + timeout.unwrap_or_else(|| TransportConfig::default().default_timeout);
        let (mut pause, mut may_be_stored) = (STORE_PAUSES.0, false);
        loop {
            let written = match self.check_format().await {
                Ok(()) => write(end).await,
                Err(error) => Err(error),
            };
            match written {
                Err(error) if error.kind() == ErrorKind::StorageUnavailable => {
                    may_be_stored |= error.delivered() != Delivered::No;
                    // A store that has never answered is more likely to be the wrong one than to be away.
                    if Instant::now() + pause >= end || !self.is_converted.initialized() {
                        return Err(if may_be_stored {
                            error.with_delivered(Delivered::Unknown)
                        } else {
                            error
                        });
                    }
                }
                result => return result,
            }
            sleep(pause).await;
            pause = STORE_PAUSES.1.min(2 * pause);
        }
    }

    /// Stores what a transaction on another database has sent, in one commit. Only a message with a key needs one of its own.
    ///
    /// # Errors
    /// `INVALID_ARGUMENT` for a request that is refused, after the others are stored; those of the store.
    pub(crate) async fn store_all(&self, requests: Vec<Request>) -> Result<()> {
        self.check_format().await?;
        let (mut batch, mut refusal) = (Batch::default(), None);
        for request in requests {
            match self.add(&mut batch, request).await {
                Err(error) if error.kind() == ErrorKind::StorageUnavailable => return Err(error),
                added => refusal = refusal.or(added.err()),
            }
            if batch.is_full() {
                self.commit(std::mem::take(&mut batch)).await?;
            }
        }
        self.commit(batch).await?;
        refusal.map_or(Ok(()), Err)
    }

    async fn add(&self, batch: &mut Batch, Request { letter, id, has_handle, key }: Request) -> Result<()> {
        let (defaults, wake) = (TransportConfig::default(), &|to, wakeup| self.wake(to, wakeup));
        let letter = letter.for_job(id).seal_within(None, &View::default(), defaults.max_payload)?;
        let (id, mut body) = (JobId::new(letter.to(), id), *letter.body);
        let is_job = has_handle || body.terms.is_some();
        if let Some(key) = key {
            key.check()?;
            if !has_handle {
                self.commit(std::mem::take(batch)).await?;
                let (to, time_left) = (id.actor().clone(), defaults.default_timeout);
                let incoming = Incoming { to, body, key, is_job: is_job.then_some(true), time_left };
                return incoming
                    .store(&self.link, &OperationOptions::default(), |_, _| (), |_| (), wake)
                    .await
                    .map(drop);
            }
            // A repeated key has the id of its first job, whose arguments a later start may have replaced.
            let stored = reads::load(&self.link, &id).await?;
            let first = stored.as_ref().map(StoredJob::body).or(batch.keyed.get(&id));
            if let Some(first) = first {
                let is_alias = stored.as_ref().is_some_and(|job| job.replaced_by().is_some());
                if first.arguments == body.arguments || first.if_exists() == IfExists::Replace || is_alias {
                    return Ok(());
                }
                let problem = format!("was used for {} with other arguments", body.method);
                return Err(Error::invalid("idempotency_key", key.text(), &problem));
            }
            body.terms.get_or_insert_default().is_own_key = true;
            batch.keyed.insert(id.clone(), body.clone());
        }
        body.is_tracked |= has_handle;
        batch.add(&id, &body, is_job);
        Ok(())
    }

    /// No silo may be there to take the arrivals in, and operators should see what they have come to.
    async fn commit(&self, Batch { rows, first, lines, .. }: Batch) -> Result<()> {
        let (Some(actor), wake) = (first, &|to, wakeup| self.wake(to, wakeup)) else { return Ok(()) };
        lines::commit(&self.link, &actor, rows, None, wake).await?;
        for some in Vec::from_iter(lines).chunks(LINES_AT_ONCE) {
            // Silos make up for what fails here.
            join_all(some.iter().map(|line| lines::take_in(&self.link, line, wake)).collect::<Vec<_>>())
                .await;
        }
        Ok(())
    }

    /// Stores the signals that committed transactions have sent to the jobs of an actor.
    pub(crate) async fn take_in_signals(&self, actor: &ActorKey) -> Result<()> {
        signals::take_in(&self.link, Some(actor), &|to, wakeup| self.wake(to, wakeup)).await
    }

    /// Returns the arguments of a job, and its priority.
    pub(crate) async fn start_values(&self, id: &JobId) -> Result<(Bytes, i16)> {
        let job = lines::find(&self.link, id).await?.into_job();
        Ok((job.body().arguments.clone(), job.row().start.priority))
    }

    pub(super) async fn attempt(
        &self,
        letter: &OutgoingMessage,
        id: &JobId,
        key: Option<&CallKey>,
        end: Instant,
    ) -> Result<JobId> {
        let (link, body, wake) = (&self.link, (*letter.body).clone(), &|to, wakeup| self.wake(to, wakeup));
        if let Some(key) = key {
            let time_left = end.saturating_duration_since(Instant::now());
            let incoming =
                Incoming { to: letter.to(), body, key: key.clone(), is_job: Some(true), time_left };
            let reply = incoming.store(link, &OperationOptions::default(), |_, _| (), |_| (), wake).await?;
            return intake::job_in(&reply, letter, key);
        }
        let job = StoredJob::new(id.clone(), Queue::OUTSIDE, link.now().await?.shown, body);
        let (rows, _) = lines::plan_start(link, &job, false, wake).await?;
        lines::commit(link, id.actor(), rows, None, wake).await.map(|_| id.clone())
    }

    async fn check_format(&self) -> Result<()> {
        self.is_converted.get_or_try_init(|| conversion::check_is_done(&self.link)).await.copied()
    }

    pub(super) fn wake(&self, to: ActorKey, wakeup: Wakeup) {
        if let Some(caller) = self.caller.clone() {
            // In a task of its own, so that it does not count as a call of the job that starts this one.
            tokio::spawn(async move { wakeup.send(&caller, to, WorkGuard::default()) });
        }
    }
}
