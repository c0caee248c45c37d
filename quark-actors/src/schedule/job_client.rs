//! Asks about jobs from anywhere: through the silos of their type, or in the store itself.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use prost::Message as _;
use quark_core::host::CallKey;
use quark_core::{Actor, Caller, Error, ErrorKind, MAX_TIMEOUT, Result};
use tokio::sync::OnceCell;
use tokio::time::Instant;

use super::job_book::{self, ASK, Answer, Question, Topic};
use super::wakeup::is_unknown;
use super::{conversion, intake};
use crate::operation::job::{JobId, JobRecord};
use crate::persist::StoreLink;
use crate::storage::ActorKey;

/// The time for which a silo holds back the answer about an outcome.
pub(super) const HOLD: Duration = Duration::from_secs(10);
/// Every so many questions about an outcome make sure that the job is still there.
const CHECK_EVERY: u32 = 6;

#[derive(Clone)]
pub(crate) enum JobClient {
    Silos(Caller),
    /// The cell is set once all jobs are known to be rows.
    Store(StoreLink, Arc<OnceCell<()>>),
}

impl JobClient {
    /// Repeats the question through crashes, moves and updates, until the timeout.
    pub(crate) async fn ask(
        &self,
        actor: &ActorKey,
        question: &Question,
        timeout: Option<Duration>,
    ) -> Result<Answer> {
        let caller = match self {
            Self::Silos(caller) => caller,
            Self::Store(link, is_converted) => {
                is_converted.get_or_try_init(|| conversion::check_is_done(link)).await?;
                return job_book::answer(link, actor, question).await;
            }
        };
        let (actor_type, actor_id) = (actor.actor_type.to_string(), actor.actor_id.to_string());
        let request = Bytes::from(Question { actor_type, actor_id, ..question.clone() }.encode_to_vec());
        let attempt = |_: &CallKey, left| {
            let (view, of) = (caller.view(), &actor.actor_type);
            let has_handler = !view.has_actors(of) && !view.ring(of).is_empty();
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
                let answer =
                    if question.topic() == Topic::Outcome { call.long_poll().await } else { call.await };
                answer.map_err(|error| match is_unknown(ASK, &error) {
                    true if has_stand_in => {
                        Error::new(ErrorKind::NoSilo, format!("no silo runs the type {of}"))
                    }
                    true => too_old(of),
                    false => error,
                })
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
        let question =
            Question { topic: topic as i32, subject: job.message().to_string(), ..Question::default() };
        Ok(self.ask(job.actor(), &question, timeout).await?.jobs.pop().unwrap_or_default())
    }

    /// Waits until a job has ended. `is_known` if it was there a moment ago.
    pub(crate) async fn outcome(
        &self,
        job: &JobId,
        is_known: bool,
        timeout: Option<Duration>,
    ) -> Result<JobRecord> {
        let end = timeout.map(|timeout| Instant::now() + timeout.min(MAX_TIMEOUT));
        let mut polls = if is_known { CHECK_EVERY - 1 } else { 0 };
        let late = || {
            let message = format!(
                "the job {job} has not ended within {} s; it goes on",
                timeout.unwrap_or_default().as_secs_f64()
            );
            Error::new(ErrorKind::Timeout, message)
        };
        loop {
            let is_known = polls % CHECK_EVERY != 0;
            let question = Question {
                topic: Topic::Outcome as i32,
                subject: job.message().to_string(),
                is_known,
                ..Question::default()
            };
            let asked = self.ask(job.actor(), &question, Some(3 * HOLD));
            let answer = match end {
                Some(end) => tokio::time::timeout_at(end, asked).await.map_err(|_| late())?,
                None => asked.await,
            };
            match answer.map(|mut answer| answer.jobs.pop()) {
                Ok(Some(job)) if job.status().has_ended() => return Ok(job),
                // The id may have a wrong type, or the store an earlier format.
                Err(error)
                    if polls == 0 && matches!(error.kind(), ErrorKind::NoSilo | ErrorKind::Incompatible) =>
                {
                    return Err(error);
                }
                Err(error) if !self.may_pass(&error) => return Err(error),
                Ok(_) if matches!(self, Self::Silos(_)) => polls += 1,
                _ => tokio::time::sleep(HOLD / 20).await,
            }
        }
    }

    /// A job outlasts any time without its silos, and so does the wait for it.
    fn may_pass(&self, error: &Error) -> bool {
        use ErrorKind::{Cancelled, InvalidArgument, PayloadTooLarge, Protocol, Unauthenticated};
        let is_running = !matches!(self, Self::Silos(caller) if !caller.is_running());
        let is_out_of_time = error.kind() == ErrorKind::Timeout
            && error.delivered() == quark_core::Delivered::No
            && error.message().contains("has no time left");
        is_running
            && !is_out_of_time
            && !matches!(
                error.kind(),
                Cancelled | InvalidArgument | PayloadTooLarge | Protocol | Unauthenticated
            )
    }
}

fn too_old(actor_type: &str) -> Error {
    Error::new(
        ErrorKind::Incompatible,
        format!("a silo of {actor_type} runs a version of Quark whose jobs have no results; update it"),
    )
}
