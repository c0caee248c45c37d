//! Starts jobs, sends messages and asks about jobs from anywhere. [`Route`] decides between a silo and the store.

use std::time::Duration;

use bytes::Bytes;
use prost::Message as _;
use quark_core::host::{CallKey, Reason};
use quark_core::{Actor, Caller, Error, ErrorKind, MAX_TIMEOUT, Result};
use tokio::time::Instant;

use super::book::{ASK, Answer, Question, Topic};
use super::route::{self, Route};
use super::store_client::StoreClient;
use crate::engine::messages::intake;
use crate::rules::jobs::{JobId, JobRecord, Start};
use crate::rules::workflows::Signal;
use crate::storage::queues::MessageId;
use crate::storage::{ActorKey, hints};
use crate::values::letter::Letter;

/// The time for which a silo holds back the answer about an outcome.
pub(crate) const HOLD: Duration = Duration::from_secs(10);
/// The first pause between two looks at the store for an outcome, and the longest. A hint ends it.
const PAUSES: (Duration, Duration) = (Duration::from_millis(2), Duration::from_millis(250));
/// Every so many questions about an outcome make sure that the job is still there.
const CHECK_EVERY: u32 = 6;

#[derive(Clone)]
pub(crate) struct JobClient(Route);

impl JobClient {
    pub(crate) fn of(caller: &Caller) -> Self {
        Self(Route::of(caller))
    }

    pub(crate) fn in_store(store: StoreClient) -> Self {
        Self(Route::Store(store))
    }

    /// Uses only the store of a silo or a client that runs, if that has one.
    pub(crate) fn in_store_of(caller: &Caller) -> Option<Self> {
        route::own_store(caller).map(Self::in_store)
    }

    /// Gives one that goes through a silo or a client the store of `other`.
    pub(crate) fn or_in_store(self, other: &Self) -> Self {
        match self.0 {
            Route::Cluster { caller, .. } => {
                Self(Route::Cluster { caller, store: other.store_only().cloned() })
            }
            Route::Store(_) => self,
        }
    }

    /// Returns the store of one that uses nothing else.
    pub(crate) fn store_only(&self) -> Option<&StoreClient> {
        match &self.0 {
            Route::Store(store) => Some(store),
            Route::Cluster { .. } => None,
        }
    }

    /// Stores a job. Returns its id, and the client for its handle: if the store has taken the start, that outlives the caller.
    pub(crate) async fn start(
        self,
        letter: Letter,
        key: Option<CallKey>,
        timeout: Option<Duration>,
    ) -> Result<(JobId, Self)> {
        let start = self.checked(letter, key)?.with_handle();
        if let Route::Store(store) = &self.0 {
            return Ok((store.start(&start.repeatable(), timeout).await?, self));
        }
        // With one id and one key, both ways lead to the same job.
        let ((start, key), this) = (&start.with_key(), self.clone());
        let through_silo = |caller| async move {
            Ok((intake::start(&caller, start.letter(), key.clone(), timeout).await?, this))
        };
        let in_store = |store: StoreClient, left| async move {
            Ok((store.start(start, left).await?, Self::in_store(store)))
        };
        self.0.send(start.actor(), timeout, through_silo, in_store).await
    }

    /// Stores a message.
    pub(crate) async fn enqueue(
        &self,
        letter: Letter,
        key: Option<CallKey>,
        timeout: Option<Duration>,
    ) -> Result<()> {
        let (start, key) = &self.checked(letter, key)?.with_key();
        let through_silo =
            |caller| async move { intake::hand_in(&caller, start.letter(), key.clone(), timeout).await };
        let in_store = |store: StoreClient, left| async move { store.store(start, left).await.map(drop) };
        self.0.send(start.actor(), timeout, through_silo, in_store).await
    }

    /// Checks a letter within the limits of the silo or client, if there is one.
    fn checked(&self, letter: Letter, key: Option<CallKey>) -> Result<Start> {
        let caller = self.0.caller().or_else(|| self.store_only()?.caller());
        Start::new(letter, key, MessageId::ascending(), caller)
    }

    /// Repeats the question through crashes, moves and updates, until the timeout.
    pub(crate) async fn ask(
        &self,
        actor: &ActorKey,
        question: &Question,
        timeout: Option<Duration>,
    ) -> Result<Answer> {
        Ok(self.answer_and_source(actor, question, timeout).await?.0)
    }

    /// Also returns the store, if that has answered.
    async fn answer_and_source(
        &self,
        actor: &ActorKey,
        question: &Question,
        timeout: Option<Duration>,
    ) -> Result<(Answer, Option<StoreClient>)> {
        let through_silo =
            |caller| async move { Ok((Self::ask_silo(&caller, actor, question, timeout).await?, None)) };
        let in_store =
            |store: StoreClient, _| async move { Ok((store.ask(actor, question).await?, Some(store))) };
        self.0.send(actor, timeout, through_silo, in_store).await
    }

    async fn ask_silo(
        caller: &Caller,
        actor: &ActorKey,
        question: &Question,
        timeout: Option<Duration>,
    ) -> Result<Answer> {
        let (actor_type, actor_id) = (actor.actor_type.to_string(), actor.actor_id.to_string());
        let request = Bytes::from(Question { actor_type, actor_id, ..question.clone() }.encode_to_vec());
        let attempt = |_: &CallKey, left| {
            let (view, of) = (caller.view(), &actor.actor_type);
            let has_handler = view.has_handler(of);
            let has_stand_in = !view.has_actors(of) && view.has_actors(intake::MESSAGES);
            let receiver = if has_stand_in {
                intake::stand_in(actor)
            } else {
                Actor::from((of.clone(), actor.actor_id.clone()))
            };
            let call = caller.call(receiver, ASK, request.clone()).timeout(left);
            async move {
                if has_handler {
                    return Err(Error::invalid("actor_type", of, "has a handler, and only actors have jobs"));
                }
                if question.topic() == Topic::Outcome { call.long_poll().await } else { call.await }
            }
        };
        let answer = caller.repeat(CallKey::made(), timeout, attempt).await?;
        Answer::decode(answer)
            .map_err(|_| Error::new(ErrorKind::Protocol, "the answer about a job cannot be read"))
    }

    pub(crate) async fn about(
        &self,
        job: &JobId,
        topic: Topic,
        timeout: Option<Duration>,
    ) -> Result<JobRecord> {
        Ok(self.ask(job.actor(), &Question::about(job, topic), timeout).await?.jobs.pop().unwrap_or_default())
    }

    /// Stores a signal with a job. Returns the job instead if that has ended.
    pub(crate) async fn signal(
        &self,
        job: &JobId,
        signal: Signal,
        timeout: Option<Duration>,
    ) -> Result<Option<JobRecord>> {
        let question = Question { signal: Some(signal), ..Question::about(job, Topic::Signal) };
        let mut answer = self.ask(job.actor(), &question, timeout).await?;
        Ok((!answer.has_signal).then(|| answer.jobs.pop().unwrap_or_default()))
    }

    /// Waits until a job has ended. `is_known` if it was there a moment ago.
    pub(crate) async fn outcome(
        &self,
        job: &JobId,
        is_known: bool,
        timeout: Option<Duration>,
    ) -> Result<JobRecord> {
        let end = timeout.map(|timeout| Instant::now() + timeout.min(MAX_TIMEOUT));
        let (mut polls, mut pause) = (if is_known { CHECK_EVERY - 1 } else { 0 }, PAUSES.0);
        let (mut job, mut problem, mut has_asked) = (job.clone(), String::new(), false);
        let mut listener = self.store_only().map(StoreClient::listener);
        loop {
            listener.iter_mut().for_each(|listener| listener.follow(hints::end(&job)));
            let is_known = polls % CHECK_EVERY != 0;
            let question = Question { is_known, ..Question::about(&job, Topic::Outcome) };
            let asked = unless_cancelled(self.answer_and_source(job.actor(), &question, Some(3 * HOLD)));
            let late = || {
                let seconds = timeout.unwrap_or_default().as_secs_f64();
                let message = match self.0.caller() {
                    Some(caller) if !has_asked && caller.view().silos().next().is_none() => {
                        format!(
                            "no silo has come within {seconds} s that could say whether the job {job} has ended"
                        )
                    }
                    _ => format!("the job {job} has not ended within {seconds} s; it goes on{problem}"),
                };
                Error::new(ErrorKind::Timeout, message)
            };
            let answer = match end {
                // A store in memory answers without a wait, which no timeout would interrupt.
                Some(end) if has_asked && Instant::now() >= end => return Err(late()),
                Some(end) => tokio::time::timeout_at(end, asked).await.map_err(|_| late())?,
                None => asked.await,
            };
            has_asked = true;
            let (answer, store) = match answer {
                Ok((mut answer, store)) => (Ok(answer.jobs.pop()), store),
                Err(error) => (Err(error), None),
            };
            if let Ok(Some(found)) = &answer {
                // Another job may run in its place.
                job = found.id.parse().unwrap_or(job);
                problem = why_not_ended(found, store.is_some());
            }
            match answer {
                Ok(Some(job)) if job.status().has_ended() => return Ok(job),
                // The id may have a wrong type, or the store an earlier format.
                Err(error)
                    if polls == 0 && matches!(error.kind(), ErrorKind::NoSilo | ErrorKind::Incompatible) =>
                {
                    return Err(error);
                }
                Err(error) if !self.may_pass(&error) => return Err(error),
                Ok(_) => match store {
                    Some(store) => {
                        let listener = listener.get_or_insert_with(|| store.listener());
                        drop(tokio::time::timeout(pause, listener.next()).await);
                        pause = PAUSES.1.min(pause + pause / 2);
                    }
                    None => polls += 1,
                },
                Err(_) => tokio::time::sleep(HOLD / 20).await,
            }
        }
    }

    /// A job outlasts any time without its silos, and so does the wait for it.
    fn may_pass(&self, error: &Error) -> bool {
        use ErrorKind::{Cancelled, InvalidArgument, PayloadTooLarge, Protocol, Unauthenticated};
        let is_running = self.0.caller().is_none_or(Caller::is_running);
        is_running
            && error.reason() != Some(Reason::NoTimeLeft)
            && !matches!(
                error.kind(),
                Cancelled | InvalidArgument | PayloadTooLarge | Protocol | Unauthenticated
            )
    }
}

/// Ends a long poll of a job that was cancelled. Its host may be unable to interrupt it.
async fn unless_cancelled<T>(poll: impl Future<Output = Result<T>>) -> Result<T> {
    let Some(scope) = quark_core::host::RequestScope::current() else { return poll.await };
    let cancellation = async {
        loop {
            tokio::time::sleep(Duration::from_millis(100)).await;
            if let Some(error) = scope.cancellation() {
                return Err(error);
            }
        }
    };
    tokio::select! {
        biased;
        answer = poll => answer,
        error = cancellation => error,
    }
}

/// Returns the end of the message about a job that has not ended in time. Only the store shows a job as it is at that moment.
fn why_not_ended(job: &JobRecord, is_fresh: bool) -> String {
    match &job.history.problem {
        problem if !problem.is_empty() => format!("; its last error: {problem}"),
        _ if is_fresh && job.body.is_task() && job.history.began.is_none() => {
            ", and no worker has begun it yet".to_owned()
        }
        _ => String::new(),
    }
}
