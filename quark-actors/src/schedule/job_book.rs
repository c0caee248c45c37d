//! Answers questions about jobs from the store, for silos and for tools. It needs no actor.

use std::time::SystemTime;

use bytes::Bytes;
use futures_util::future::{join_all, try_join_all};
use prost::Message;
use quark_core::{Error, ErrorKind, Result};

use super::journals::{all_jobs, read_entries, read_record, retried_jobs};
use crate::operation::QueuedMessage;
use crate::operation::job::{JobEvent, JobId, JobRecord, JobStatus, cancel_key, marked};
use crate::persist::StoreLink;
use crate::rows::Rows;
use crate::storage::queues::{MessageId, Queue, QueueSummary};
use crate::storage::{ActorKey, PARTITIONS, to_millis};

/// The method of a [`Question`].
pub(crate) const ASK: &str = "quark.job";
/// The number of queues that one page of a list looks through, the most jobs that it has, and the size at which it ends.
const PAGE: (usize, usize, usize) = (1_000, 100, 1 << 20);

#[derive(Clone, Copy, Debug, PartialEq, Eq, prost::Enumeration)]
#[repr(i32)]
pub(crate) enum Topic {
    Status = 0,
    /// The same with the result. A silo holds the answer back for a while if the job has not ended.
    Outcome = 1,
    Steps = 2,
    Cancel = 3,
    Retry = 4,
    /// The newest job of a method.
    Last = 5,
    /// The jobs of the actor's type; of all types if that is empty.
    List = 6,
}

#[derive(Clone, PartialEq, Message)]
pub(crate) struct Question {
    #[prost(enumeration = "Topic", tag = "1")]
    pub(crate) topic: i32,
    /// The id of the job's message, or the name of the method.
    #[prost(string, tag = "2")]
    pub(crate) subject: String,
    /// From the answer before.
    #[prost(message, optional, tag = "3")]
    pub(crate) after: Option<Cursor>,
    #[prost(enumeration = "JobStatus", optional, tag = "4")]
    pub(crate) status: Option<i32>,
    /// For an outcome: the job need not be looked for, because it was there a moment ago.
    #[prost(bool, tag = "5")]
    pub(crate) is_known: bool,
    /// For a retry: also if the job is older than its keys.
    #[prost(bool, tag = "6")]
    pub(crate) is_forced: bool,
}

#[derive(Clone, PartialEq, Message)]
pub(crate) struct Cursor {
    #[prost(string, tag = "1")]
    actor_type: String,
    #[prost(string, tag = "2")]
    actor_id: String,
    #[prost(string, tag = "3")]
    queue: String,
    /// The place within that queue, if it has more.
    #[prost(uint64, optional, tag = "4")]
    position: Option<u64>,
}

#[derive(Clone, PartialEq, Message)]
pub(crate) struct Answer {
    #[prost(message, repeated, tag = "1")]
    pub(crate) jobs: Vec<JobRecord>,
    #[prost(message, repeated, tag = "2")]
    pub(crate) rows: Vec<JournalRow>,
    /// Absent after the last page.
    #[prost(message, optional, tag = "3")]
    pub(crate) next: Option<Cursor>,
}

#[derive(Clone, PartialEq, Message)]
pub(crate) struct JournalRow {
    /// In Unix milliseconds.
    #[prost(int64, tag = "1")]
    pub(crate) stored: i64,
    #[prost(bytes = "bytes", tag = "2")]
    pub(crate) entry: Bytes,
}

/// # Errors
/// `INVALID_ARGUMENT` for a job that is not known, or cannot be retried; those of the store.
pub(crate) async fn answer(link: &StoreLink, actor: &ActorKey, question: &Question) -> Result<Answer> {
    let one = |job: Option<JobRecord>| Answer { jobs: job.into_iter().collect(), ..Answer::default() };
    let id = match question.topic() {
        Topic::Last => return Ok(one(last(link, actor, &question.subject).await?)),
        Topic::List => return list(link, &actor.actor_type, question).await,
        _ => JobId::new(actor.clone(), question.subject.parse()?),
    };
    let job = match question.topic() {
        Topic::Steps if question.after.is_some() => return steps(link, &id, question).await,
        Topic::Outcome if question.is_known => {
            let Some(job) = read_record(link, actor, id.message()).await? else { return Ok(one(None)) };
            return Ok(one(Some(after_retry(link, &id, job).await?.shortened(true))));
        }
        // Before the others, because a job passes from there to them.
        topic => match link.handed_in(actor.clone(), id.message()).await? {
            handed
                if topic == Topic::Cancel
                    && (handed.is_some() || behind_messages(link, &id).await?.is_some()) =>
            {
                let message =
                    format!("the job {id} has not reached its actor yet, so it cannot be cancelled");
                return Err(Error::new(ErrorKind::Overloaded, message));
            }
            Some(job) => describe(&QueuedMessage::new(actor.clone(), Queue::TRANSACTIONS, job)),
            // A retry may be repeated.
            None if topic == Topic::Retry => find(link, &id).await?,
            None => after_retry(link, &id, find(link, &id).await?).await?,
        },
    };
    let now = link.now().await?.shown;
    let changes = match question.topic() {
        Topic::Steps => {
            return Ok(Answer { jobs: vec![job.shortened(false)], ..steps(link, &id, question).await? });
        }
        Topic::Cancel if !job.status().has_ended() => {
            vec![marked(cancel_key(id.message()), now), JobEvent::cancel(&id, "was cancelled")]
        }
        Topic::Retry
            if job.history.has_outlived_keys(now)
                && !question.is_forced
                && job.check_retry(false).is_ok() =>
        {
            let problem = "is older than its keys, so the calls that it repeats could take effect again; --force retries it anyway";
            return Err(Error::invalid("id", id.to_string(), problem));
        }
        Topic::Retry => {
            job.check_retry(false)?;
            check_children_have_ended(link, &id, &job).await?;
            vec![JobEvent::retry(&id)]
        }
        _ => Vec::new(),
    };
    if !changes.is_empty() {
        link.commit_rows(actor.clone(), Rows::new(Vec::new(), changes)).await?;
    }
    Ok(one(Some(job.shortened(question.topic() == Topic::Outcome))))
}

/// A child that is still ending would miss the retry of its parent, and then fail that with its cancellation.
async fn check_children_have_ended(link: &StoreLink, id: &JobId, job: &JobRecord) -> Result<()> {
    let mut to_retry = vec![(id.clone(), job.clone())];
    while let Some((parent, record)) = to_retry.pop() {
        let Some(cause) = record.cause().filter(|_| record.history.has_journal) else { continue };
        let mut entries = read_entries(link, parent.actor(), parent.message()).await?;
        entries.forget_failure(&cause);
        let children: Vec<JobId> =
            entries.open_children().filter_map(|begun| begun.other().parse().ok()).collect();
        let look = async |child| after_retry(link, child, find(link, child).await?).await;
        let found = join_all(children.iter().map(look).collect::<Vec<_>>()).await;
        for (child, found) in children.into_iter().zip(found) {
            match found {
                Ok(record) if record.status().has_ended() => to_retry.push((child, record)),
                Ok(_) => {
                    let message = format!(
                        "the job {id} cannot be retried yet, because its child {child} is still ending"
                    );
                    return Err(Error::new(ErrorKind::Overloaded, message));
                }
                // Its parent is told that it is forgotten.
                Err(error) if error.kind() == ErrorKind::InvalidArgument => {}
                Err(error) => return Err(error),
            }
        }
    }
    Ok(())
}

/// A job counts as queued from its retry on, although its record stays until its silo takes that event.
pub(crate) async fn after_retry(link: &StoreLink, id: &JobId, job: JobRecord) -> Result<JobRecord> {
    if !job.status().has_ended() || job.check_retry(true).is_err() {
        return Ok(job);
    }
    if retried_jobs(link, id.actor()).await?.contains(&id.message()) {
        return Ok(job.queued_again());
    }
    // The event may have been taken since the record was read.
    find(link, id).await
}

pub(crate) async fn find(link: &StoreLink, id: &JobId) -> Result<JobRecord> {
    let (actor, wanted) = (id.actor(), id.message());
    // Twice, because a job may end, or be retried, between two reads.
    for _ in 0..2 {
        if let Some(record) = read_record(link, actor, wanted).await? {
            return Ok(record);
        }
        let jobs = all_jobs(link, actor, |jobs| jobs.iter().any(|job| job.id() == wanted)).await?;
        if let Some(job) = jobs.iter().find(|job| job.id() == wanted) {
            return Ok(describe(job));
        }
        if let Some(job) = dropped(link, actor, wanted).await? {
            return Ok(JobRecord::of(&job, job.history(), JobStatus::Queued));
        }
        if let Some(job) = behind_messages(link, id).await? {
            return Ok(describe(&job));
        }
    }
    let problem = "no such job is known: it has ended more than keep_jobs ago, had neither a handle nor steps, was forgotten, or was never committed";
    Err(Error::invalid("id", id.to_string(), problem))
}

/// Returns the first of the messages that an actor has sent to itself. Its jobs wait among them until the earlier ones are handled.
async fn own_messages(link: &StoreLink, actor: &ActorKey) -> Result<Vec<QueuedMessage>> {
    let page = link.read_queue(actor.clone(), Queue::of(actor), None, PAGE.0).await?;
    Ok(page.into_iter().map(|(_, row)| QueuedMessage::new(actor.clone(), Queue::of(actor), row)).collect())
}

async fn behind_messages(link: &StoreLink, id: &JobId) -> Result<Option<QueuedMessage>> {
    Ok(own_messages(link, id.actor()).await?.into_iter().find(|job| job.id() == id.message()))
}

/// Returns a job that was dropped, and is yet to be cancelled.
async fn dropped(link: &StoreLink, actor: &ActorKey, id: MessageId) -> Result<Option<QueuedMessage>> {
    let head = link.first_message(actor.clone(), Queue::journal(id)).await?;
    let now = link.now().await?.shown;
    Ok(head
        .filter(|head| head.progress.due <= now)
        .map(|head| QueuedMessage::of_head(actor.clone(), id, head)))
}

pub(crate) fn describe(job: &QueuedMessage) -> JobRecord {
    let status = match job.history() {
        history if history.claim.is_some() => JobStatus::Running,
        _ if job.due() > SystemTime::UNIX_EPOCH => JobStatus::Waiting,
        _ => JobStatus::Queued,
    };
    JobRecord::of(job, job.history(), status)
}

async fn steps(link: &StoreLink, id: &JobId, question: &Question) -> Result<Answer> {
    let after = question.after.as_ref().and_then(|after| after.position);
    let (mut answer, mut size) = (Answer::default(), 0);
    for (position, row) in
        link.read_queue(id.actor().clone(), Queue::journal(id.message()), after, PAGE.0).await?
    {
        size += row.body.len();
        if size > PAGE.2 && answer.next.is_some() {
            break;
        }
        answer.next = Some(Cursor { position: Some(position), ..Cursor::default() });
        // The head has the job's arguments.
        let is_head = after.is_none() && size == row.body.len() && answer.rows.is_empty();
        answer.rows.push(JournalRow {
            stored: to_millis(row.sent),
            entry: if is_head { Bytes::new() } else { row.body },
        });
    }
    Ok(answer)
}

async fn last(link: &StoreLink, actor: &ActorKey, method: &str) -> Result<Option<JobRecord>> {
    // In the order in which a job passes them: the queue of its own actor's messages, that of the jobs, the records.
    let own = own_messages(link, actor).await?;
    let jobs = all_jobs(link, actor, |_| false).await?;
    if let Some(job) = jobs.into_iter().chain(own).rfind(|job| job.method() == method) {
        return Ok(Some(describe(&job).shortened(false)));
    }
    let mut ended = link.queues_of(actor, usize::MAX).await?;
    ended.sort_by_key(|queue| std::cmp::Reverse(queue.sent));
    for id in ended.iter().filter_map(|listed| listed.queue.ended_job()) {
        if let Some(record) =
            read_record(link, actor, id).await?.filter(|record| record.body.method == method)
        {
            return Ok(Some(record.shortened(false)));
        }
    }
    Ok(None)
}

async fn list(link: &StoreLink, actor_type: &str, question: &Question) -> Result<Answer> {
    let wanted = question.status.map(|_| question.status());
    let mut after = None;
    if let Some(cursor) = &question.after {
        let actor = ActorKey::new(&*cursor.actor_type, &*cursor.actor_id);
        if cursor.position.is_some() {
            return jobs_of(link, &actor, cursor.position, wanted).await;
        }
        after = Some((actor, Queue::named(&*cursor.queue)));
    }
    let queues = link.list_queues((0..PARTITIONS).collect(), after, PAGE.0).await?;
    let is_wanted = |QueueSummary { actor, queue, due, .. }: &&QueueSummary| {
        let may_fit = match queue.ended_job() {
            Some(_) => wanted.is_none_or(|wanted| wanted == JobRecord::status_at(*due).0),
            None => *queue == Queue::JOBS && wanted.is_none_or(|wanted| !wanted.has_ended()),
        };
        may_fit && (actor_type.is_empty() || actor.actor_type == actor_type)
    };
    let chosen: Vec<_> = queues.iter().filter(is_wanted).take(PAGE.1).collect();
    let last = if chosen.len() == PAGE.1 { chosen.last().copied() } else { queues.get(PAGE.0 - 1) };
    let mut answer =
        Answer { next: last.map(|last| cursor(&last.actor, &last.queue, None)), ..Answer::default() };
    let read = async |listed: &QueueSummary| match listed.queue.ended_job() {
        Some(id) => {
            let jobs = read_record(link, &listed.actor, id)
                .await?
                .map(|job| job.shortened(false))
                .into_iter()
                .collect();
            Ok(Answer { jobs, ..Answer::default() })
        }
        None => jobs_of(link, &listed.actor, None, wanted)
            .await
            .map(|page| Answer { next: page.next.filter(|_| listed.length > 1), ..page }),
    };
    for page in try_join_all(chosen.into_iter().map(read).collect::<Vec<_>>()).await? {
        answer.jobs.extend(page.jobs);
        if page.next.is_some() {
            return Ok(Answer { next: page.next, ..answer });
        }
    }
    Ok(answer)
}

/// Returns a page of the jobs of one actor that have not ended.
async fn jobs_of(
    link: &StoreLink,
    actor: &ActorKey,
    after: Option<u64>,
    wanted: Option<JobStatus>,
) -> Result<Answer> {
    let page = link.read_queue(actor.clone(), Queue::JOBS, after, PAGE.1).await?;
    let next = Some(cursor(actor, &Queue::JOBS, page.last().map(|(position, _)| *position)));
    let jobs = page
        .into_iter()
        .map(|(_, job)| describe(&QueuedMessage::new(actor.clone(), Queue::JOBS, job)).shortened(false));
    Ok(Answer {
        jobs: jobs.filter(|job| wanted.is_none_or(|wanted| wanted == job.status())).collect(),
        next,
        rows: Vec::new(),
    })
}

fn cursor(actor: &ActorKey, queue: &Queue, position: Option<u64>) -> Cursor {
    let (actor_type, actor_id) = (actor.actor_type.to_string(), actor.actor_id.to_string());
    Cursor { actor_type, actor_id, queue: queue.name().to_owned(), position }
}
