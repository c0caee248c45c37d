//! Starts jobs and asks about them in the store itself, for a program that is no member of the cluster, or must not depend on one.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use quark_core::host::{self, CallKey};
use quark_core::{Caller, Delivered, Error, ErrorKind, Result, TransportConfig, View};
use tokio::sync::OnceCell;
use tokio::time::{Instant, sleep};

use super::book::{self, Answer, Question, Topic};
use crate::clock::WorkGuard;
use crate::letter::{Letter, OutgoingMessage};
use crate::operation::job::{JobId, StoredJob};
use crate::persist::StoreLink;
use crate::schedule::jobs::{conversion, lines, reads};
use crate::schedule::messages::intake::{self, Incoming};
use crate::schedule::runs::cancelled_jobs;
use crate::schedule::runs::journal_store::STORE_PAUSES;
use crate::schedule::wakeup::Wakeup;
use crate::settings::OperationOptions;
use crate::storage::ActorKey;
use crate::storage::queues::{MessageId, Queue};
use crate::terms::IfExists;
use crate::type_context::TypeContext;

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

    pub(crate) async fn ask(&self, actor: &ActorKey, question: &Question) -> Result<Answer> {
        self.check_format().await?;
        let answer = book::answer(&self.link, actor, question, &|to, wakeup| self.wake(to, wakeup)).await?;
        match (question.topic(), answer.jobs.first()) {
            (Topic::Cancel, Some(job)) => self.end_cancelled(&job.id.parse()?).await?,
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
        let (id, end) = (
            JobId::new(letter.to(), MessageId::ascending()),
            Instant::now() + timeout.unwrap_or(defaults.default_timeout),
        );
        let (mut pause, mut may_be_stored) = (STORE_PAUSES.0, false);
        loop {
            match self.attempt(&letter, &id, key.as_ref(), end).await {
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

    /// Stores what a transaction on another database has sent. It has told others the `id` of a job, which a repeated key gets again.
    pub(crate) async fn store_as(
        &self,
        letter: Letter,
        id: MessageId,
        is_job: bool,
        key: Option<CallKey>,
    ) -> Result<()> {
        self.check_format().await?;
        let defaults = TransportConfig::default();
        let (mut letter, link) =
            (letter.seal_within(None, &View::default(), defaults.max_payload)?, &self.link);
        let (id, wake) = (JobId::new(letter.to(), id), &|to, wakeup| self.wake(to, wakeup));
        if !is_job {
            let (key, is_job) =
                (key.unwrap_or_else(CallKey::made), letter.body.terms.is_some().then_some(true));
            let incoming = Incoming {
                to: letter.to(),
                body: *letter.body,
                key,
                is_job,
                time_left: defaults.default_timeout,
            };
            return incoming
                .store(link, &OperationOptions::default(), |_, _| (), |_| (), wake)
                .await
                .map(drop);
        }
        letter.body.is_tracked = true;
        let job = StoredJob::new(id.clone(), Queue::OUTSIDE, link.now().await?.shown, *letter.body);
        loop {
            if let Some(first) = reads::load(link, &id).await? {
                // A later start may have replaced the arguments.
                let differs = first.body().arguments != job.body().arguments
                    && first.body().if_exists() != IfExists::Replace;
                return match key.filter(|_| differs) {
                    Some(key) => {
                        let problem = format!("was used for {} with other arguments", job.body().method);
                        Err(Error::invalid("idempotency_key", key.text(), &problem))
                    }
                    None => Ok(()),
                };
            }
            let (rows, _) = lines::plan(link, &job, true, wake).await?;
            if lines::commit(link, id.actor(), rows, None, wake).await? {
                return Ok(());
            }
        }
    }

    /// Returns the arguments of a job, and its priority.
    pub(crate) async fn start_values(&self, id: &JobId) -> Result<(Bytes, i16)> {
        let job = book::find(&self.link, id).await?.into_job();
        Ok((job.body().arguments.clone(), job.row().start.priority))
    }

    async fn attempt(
        &self,
        letter: &OutgoingMessage,
        id: &JobId,
        key: Option<&CallKey>,
        end: Instant,
    ) -> Result<JobId> {
        self.check_format().await?;
        let (link, body, wake) = (&self.link, (*letter.body).clone(), &|to, wakeup| self.wake(to, wakeup));
        if let Some(key) = key {
            let time_left = end.saturating_duration_since(Instant::now());
            let incoming =
                Incoming { to: letter.to(), body, key: key.clone(), is_job: Some(true), time_left };
            let reply = incoming.store(link, &OperationOptions::default(), |_, _| (), |_| (), wake).await?;
            return intake::job_in(&reply, letter, key);
        }
        let job = StoredJob::new(id.clone(), Queue::OUTSIDE, link.now().await?.shown, body);
        let (rows, _) = lines::plan(link, &job, false, wake).await?;
        lines::commit(link, id.actor(), rows, None, wake).await.map(|_| id.clone())
    }

    /// Ends a task that was cancelled before its first run, since no worker may be there to. Any other job is left to its silo.
    pub(crate) async fn end_cancelled(&self, id: &JobId) -> Result<()> {
        let (actor, wake) = (id.actor(), &|to, wakeup| self.wake(to, wakeup));
        let job = reads::load(&self.link, id)
            .await?
            .filter(|job| job.body().is_task() && StoredJob::ends_at_once(job.row()));
        let context = TypeContext::stand_in(actor.actor_type.clone(), self.link.clone());
        if let Some(job) = job
            && let Some((rows, _)) = cancelled_jobs::ending(&context, &job).await?
        {
            lines::commit(&self.link, actor, rows, None, wake).await?;
        }
        wake(actor.clone(), Wakeup::Verdicts);
        Ok(())
    }

    async fn check_format(&self) -> Result<()> {
        self.is_converted.get_or_try_init(|| conversion::check_is_done(&self.link)).await.copied()
    }

    fn wake(&self, to: ActorKey, wakeup: Wakeup) {
        if let Some(caller) = self.caller.clone() {
            // In a task of its own, so that it does not count as a call of the job that starts this one.
            tokio::spawn(async move { wakeup.send(&caller, to, WorkGuard::default()) });
        }
    }
}
