//! Answers the requests about the jobs of one type: questions, and plain calls of a job.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use prost::Message as _;
use quark_core::host::{CallKey, RequestScope};
use quark_core::{Error, ErrorKind, Request, Result};

use super::dispatcher::Dispatcher;
use super::handles::book::{self, Answer, Question, Topic};
use super::handles::client::{HOLD, JobClient};
use super::job_census;
use super::messages::intake;
use super::wakeup::Wakeup;
use crate::base::long_poll::hold_time;
use crate::persist::type_context::{TypeContext, silo_ended};
use crate::rules::jobs::{JobId, JobRecord, JobStatus};
use crate::values::letter::Letter;
use crate::values::refusal::respond;

/// A call of a job is told this long before its deadline that the job goes on.
const ANSWER_TIME: Duration = Duration::from_millis(300);

/// Handles [`ASK`](book::ASK).
pub(crate) async fn answer(dispatcher: Arc<Dispatcher>, request: Request) {
    let answered = tokio::select! {
        biased;
        answered = answer_question(&dispatcher, &request) => answered,
        () = request.abandoned() => Err(Error::new(ErrorKind::Cancelled, "the caller has given up")),
    };
    respond(request, answered.map(|answer| answer.encode_to_vec().into()));
}

async fn answer_question(dispatcher: &Arc<Dispatcher>, request: &Request) -> Result<Answer> {
    let unreadable = |_| Error::new(ErrorKind::Protocol, "the question about a job cannot be read");
    let (context, question) =
        (dispatcher.context(), Question::decode(request.payload().clone()).map_err(unreadable)?);
    context.check_queues()?;
    let (link, actor, job) =
        (context.link()?, context.key(&request.envelope().actor_id), question.subject.parse().ok());
    let mut waiter = job
        .filter(|_| question.topic() == Topic::Outcome)
        .map(|job| dispatcher.executor().waiters().add((actor.actor_id.clone(), job)));
    let caller = context.caller().ok_or_else(silo_ended)?;
    let wake = |to, wakeup: Wakeup| wakeup.send(caller, to, dispatcher.work());
    let mut answer = match &waiter {
        Some(waiter) if waiter.is_open() => Answer::default(),
        _ => book::answer(link, &actor, &question, &wake).await?,
    };
    let status = answer.jobs.first().map(JobRecord::status);
    // It may be another one, which runs in its place.
    let found = answer.jobs.first().and_then(|job| job.id.parse().ok()).map(|id: JobId| id.message());
    if let Some(waiter) = &mut waiter
        && !status.is_some_and(JobStatus::has_ended)
        && found.is_none_or(|found| Some(found) == job)
    {
        if !context.is_serving() {
            return Err(silo_ended());
        }
        if let Ok(record) = tokio::time::timeout(hold_time(request, HOLD), waiter.wait()).await {
            answer = match record {
                Some(record) => Answer { jobs: vec![record.shortened(true)], ..Answer::default() },
                None => book::answer(link, &actor, &Question { is_known: false, ..question }, &wake).await?,
            };
        }
    } else if let Some(job) = found.filter(|_| question.topic() == Topic::Cancel) {
        dispatcher.has_cancelled(&actor.actor_id, job);
    } else if question.topic() == Topic::Retry {
        dispatcher.wake(actor.actor_id.clone(), Wakeup::Jobs);
        job_census::announce(caller);
    }
    // A run that waits in memory still has its claim.
    for job in answer.jobs.iter_mut().filter(|job| job.status() == JobStatus::Running) {
        if let Some(rest) = dispatcher.rest_of(&actor.actor_id, &job.id) {
            job.show_rest(&rest);
        }
    }
    Ok(answer)
}

/// Handles a plain call of a job: starts it, and answers with its outcome.
pub(crate) async fn call(context: Arc<TypeContext>, request: Request) {
    let called = async {
        let (caller, envelope) = (context.caller().ok_or_else(silo_ended)?, request.envelope());
        let (encoding, key) =
            CallKey::split(&envelope.encoding).unwrap_or_else(|| (&envelope.encoding, CallKey::made()));
        context.check_encoding(encoding)?;
        let to = (envelope.actor_type.clone(), envelope.actor_id.clone());
        let letter = Letter::encoded(
            to,
            envelope.method_name.clone(),
            envelope.payload.clone(),
            context.options().encoding.clone(),
        );
        let mut letter = context.addressed(letter).in_scope(RequestScope::of(&request)).seal(None, caller)?;
        letter.body.is_called = !request.is_one_way();
        // The first silo that has had this call may have started the job.
        let is_new = key.is_made();
        let job = intake::start(caller, letter, key, Some(request.time_left())).await?;
        if request.is_one_way() {
            return Ok(Bytes::new());
        }
        let (client, left) = (JobClient::of(caller), request.time_left());
        tokio::select! {
            biased;
            ended = client.outcome(&job, is_new, Some(left - (left / 4).min(ANSWER_TIME))) => ended?.outcome(),
            () = request.abandoned() => Err(Error::new(ErrorKind::Cancelled, "the caller has given up")),
            () = context.stop_begins() => Err(Error::new(ErrorKind::ConnectionLost, format!("the silo stops, and the job {job} goes on"))),
        }
    };
    let result = called.await;
    respond(request, result);
}
