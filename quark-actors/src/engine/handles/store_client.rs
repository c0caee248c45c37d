//! Starts jobs and asks about them in the store itself, for a program that is no member of the cluster, or must not depend on one.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use quark_core::hints::Listener;
use quark_core::host;
use quark_core::{Caller, Delivered, ErrorKind, Result, TransportConfig};
use tokio::sync::OnceCell;
use tokio::time::{Instant, sleep};

use super::book::{self, Answer, Question, Topic};
use crate::base::clock::WorkGuard;
use crate::engine::jobs::start_writer::{KeyWas, StartWriter};
use crate::engine::jobs::{endings, lines, signals};
use crate::engine::messages::intake;
use crate::engine::reminders::task_schedules::{self, TaskSchedule};
use crate::engine::runs::scope::STORE_PAUSES;
use crate::engine::scanner;
use crate::engine::wakeup::Wakeup;
use crate::persist::StoreLink;
use crate::rules::jobs::{JobId, Start};
use crate::storage::ActorKey;

#[derive(Clone)]
pub(crate) struct StoreClient {
    link: StoreLink,
    /// Set once all jobs are known to be rows.
    has_answered: Arc<OnceCell<()>>,
    /// Tells the cluster of changes at once.
    caller: Option<Caller>,
}

impl StoreClient {
    pub(crate) fn new(link: StoreLink, caller: Option<Caller>) -> Self {
        Self { link, has_answered: Arc::default(), caller }
    }

    /// Returns it with a silo or a client that tells the cluster of changes.
    pub(crate) fn telling(&self, caller: &Caller) -> Self {
        Self { caller: Some(caller.clone()), ..self.clone() }
    }

    pub(super) fn caller(&self) -> Option<&Caller> {
        self.caller.as_ref()
    }

    pub(super) fn link(&self) -> &StoreLink {
        &self.link
    }

    pub(super) fn listener(&self) -> Listener {
        self.link.listener()
    }

    pub(crate) async fn ask(&self, actor: &ActorKey, question: &Question) -> Result<Answer> {
        self.reach().await?;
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

    /// Same as [`store`](Self::store) for a start with a handle.
    pub(super) async fn start(&self, start: &Start, timeout: Option<Duration>) -> Result<JobId> {
        match (self.store(start, timeout).await?, start.key()) {
            (None, Some(key)) => Err(intake::without_handle(start.body(), key)),
            (job, _) => Ok(job.unwrap_or_else(|| start.id().clone())),
        }
    }

    /// Stores a start or a message once, also through an outage of the store that ends within the timeout.
    pub(super) async fn store(&self, start: &Start, timeout: Option<Duration>) -> Result<Option<JobId>> {
        if start.key().is_some_and(|key| !key.is_made()) {
            host::note_stored_key();
        }
        let wake = &|to, wakeup| self.wake(to, wakeup);
        let writer = StartWriter::new(&self.link, wake, None);
        let write = |end: Instant| {
            writer.store(start, end.saturating_duration_since(Instant::now()), KeyWas::Unknown)
        };
        self.through_outage(timeout, write).await
    }

    /// Changes the schedule of a task and an id.
    pub(crate) async fn schedule(&self, schedule: &TaskSchedule) -> Result<()> {
        let due = self.through_outage(None, |_| schedule.store(&self.link)).await?;
        self.announce_schedule(schedule, due);
        Ok(())
    }

    /// The same for a change that a committed transaction has handed in.
    pub(crate) async fn take_in_schedule(&self, schedule: &TaskSchedule) -> Result<()> {
        let take_in = |_| task_schedules::take_in(&self.link, schedule.actor());
        self.announce_schedule(schedule, self.through_outage(Some(Duration::ZERO), take_in).await?);
        Ok(())
    }

    fn announce_schedule(&self, schedule: &TaskSchedule, due: Option<Duration>) {
        let Some(due) = due else { return };
        let (clock, partition) = (self.link.clock(), schedule.actor().partition());
        match &self.caller {
            Some(caller) => scanner::announce_reminder(caller, clock, partition, due),
            None => _ = clock.wake_pollers(Some(partition)),
        }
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
            let written = match self.reach().await {
                Ok(()) => write(end).await,
                Err(error) => Err(error),
            };
            match written {
                Err(error) if error.kind() == ErrorKind::StorageUnavailable => {
                    may_be_stored |= error.delivered() != Delivered::No;
                    // A store that has never answered is more likely to be the wrong one than to be away.
                    if Instant::now() + pause >= end || !self.has_answered.initialized() {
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

    /// Stores the signals that committed transactions have sent to the jobs of an actor.
    pub(crate) async fn take_in_signals(&self, actor: &ActorKey) -> Result<()> {
        signals::take_in(&self.link, Some(actor), &|to, wakeup| self.wake(to, wakeup)).await
    }

    /// Returns the arguments of a job, and its priority.
    pub(crate) async fn start_values(&self, id: &JobId) -> Result<(Bytes, i16)> {
        let job = lines::find(&self.link, id).await?.into_job();
        Ok((job.body().arguments.clone(), job.row().start.priority))
    }

    async fn reach(&self) -> Result<()> {
        self.has_answered
            .get_or_try_init(|| async { self.link.job_store()?.conversion().await.map(drop) })
            .await
            .copied()
    }

    pub(super) fn wake(&self, to: ActorKey, wakeup: Wakeup) {
        if let Some(caller) = self.caller.clone() {
            // In a task of its own, so that it does not count as a call of the job that starts this one.
            tokio::spawn(async move { wakeup.send(&caller, to, WorkGuard::default()) });
        }
    }
}
