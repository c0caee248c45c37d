//! Answers questions about jobs from the store, for silos and for tools. It needs no actor.

use bytes::Bytes;
use prost::Message;
use quark_core::{Error, Result};

use crate::engine::jobs::lines::{self, Applied};
use crate::engine::jobs::{endings, reads, retries, signals};
use crate::engine::wakeup::Wake;
use crate::persist::{JobPages, StoreLink};
use crate::rules::jobs::{Change, JobId, JobRecord, JobStatus, StoredJob};
use crate::rules::workflows::{Entry, EntryKind, Signal};
use crate::storage::jobs::{JobClass, JobCursor, JobQuery, Stage};
use crate::storage::{ActorKey, from_millis, to_millis};

/// The method of a [`Question`].
pub(crate) const ASK: &str = "quark.job";
/// The most jobs in an answer, the most entries that are read for one, and the size at which it ends.
const PAGE: (usize, usize, usize) = (100, 1_000, 1 << 20);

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
    Signal = 7,
    /// The oldest job that has not ended, and has no verdict; and whether any job of its line has got the signal.
    Oldest = 8,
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
    /// The actor, for a silo that stands in for its own.
    #[prost(string, tag = "7")]
    pub(crate) actor_type: String,
    #[prost(string, tag = "8")]
    pub(crate) actor_id: String,
    #[prost(message, optional, tag = "9")]
    pub(crate) signal: Option<Signal>,
    /// For a status: the answer includes the job's arguments.
    #[prost(bool, tag = "40")]
    pub(crate) wants_arguments: bool,
}

/// The end of a page. A client sends it back unchanged to get the next page.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct Cursor {
    /// The id of the last job.
    #[prost(string, tag = "1")]
    job: String,
    /// Its stage, and its time in Unix milliseconds.
    #[prost(string, tag = "2")]
    stage: String,
    #[prost(int64, tag = "3")]
    since: i64,
    /// Its number, or the position of the last entry.
    #[prost(uint64, optional, tag = "4")]
    position: Option<u64>,
}

impl Question {
    /// Returns a question about one job.
    pub(crate) fn about(job: &JobId, topic: Topic) -> Self {
        Self { topic: topic as i32, subject: job.message().to_string(), ..Self::default() }
    }
}

impl Cursor {
    fn of(job: &JobCursor) -> Self {
        let (stage, since) = (job.stage.as_str().to_owned(), to_millis(job.since));
        Self { job: job.id.to_string(), stage, since, position: Some(job.number) }
    }

    fn job(&self) -> Option<JobCursor> {
        let (stage, since) = (Stage::named(&self.stage)?, from_millis(self.since));
        Some(JobCursor { id: self.job.parse().ok()?, stage, number: self.position?, since, due: None })
    }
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
    /// False for a job that has ended without the signal.
    #[prost(bool, tag = "4")]
    pub(crate) has_signal: bool,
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
pub(crate) async fn answer(
    link: &StoreLink,
    actor: &ActorKey,
    question: &Question,
    wake: Wake<'_>,
) -> Result<Answer> {
    let (topic, has_result) = (question.topic(), question.topic() == Topic::Outcome);
    let one = |job: Option<StoredJob>| {
        let record = |job: StoredJob| match question.wants_arguments && !job.may_lack_arguments() {
            true => job.record().with_arguments(),
            false => job.record().shortened(has_result),
        };
        Answer { jobs: job.map(record).into_iter().collect(), ..Answer::default() }
    };
    let id = match topic {
        Topic::Last => return Ok(one(last(link, actor, &question.subject).await?)),
        Topic::Oldest => {
            let (job, signal) =
                (signals::oldest(link, actor, wake).await?, question.signal.clone().unwrap_or_default());
            let first = signals::first_receiver(link, actor, &signal, signal.key_of_line()).await?;
            return Ok(Answer { has_signal: first.is_some(), ..one(job) });
        }
        Topic::List => return list(link, actor, question).await,
        _ => JobId::new(actor.clone(), question.subject.parse()?),
    };
    Ok(match topic {
        Topic::Outcome if question.is_known => match reads::load_known(link, &id).await? {
            Some(job) => one(Some(endings::unless_expired(link, job, wake).await?)),
            None => one(None),
        },
        Topic::Steps => {
            let job = lines::find(link, &id).await?.into_job();
            let steps = steps(link, job.id(), question).await?;
            Answer { jobs: one(Some(job)).jobs, ..steps }
        }
        Topic::Signal => {
            let (job, has_signal) =
                signals::send(link, &id, question.signal.clone().unwrap_or_default(), wake).await?;
            Answer { has_signal, ..one(Some(job)) }
        }
        Topic::Cancel => loop {
            let job = lines::load(link, &id, wake).await?.ok_or_else(|| lines::unknown(&id))?.into_row()?;
            // Whoever has asked tells the job's silo.
            if lines::apply(link, &job, Change::Cancel { is_forced: true }, &|_, _| ()).await?
                != Applied::Outdated
            {
                Box::pin(endings::end_loop(link, &job, wake)).await?;
                break one(Some(job));
            }
        },
        Topic::Retry => one(Some(retry(link, &id, question.is_forced, wake).await?)),
        _ => one(Some(endings::unless_expired(link, lines::find(link, &id).await?.into_job(), wake).await?)),
    })
}

/// Returns the job as it was before.
async fn retry(link: &StoreLink, id: &JobId, is_forced: bool, wake: Wake<'_>) -> Result<StoredJob> {
    let mut tried = None;
    loop {
        let job = lines::load(link, id, wake).await?.ok_or_else(|| lines::unknown(id))?.into_job();
        let (count, now) = (job.row().state.retries, link.now().await?.shown);
        // The request may be a repetition, or somebody else has retried it meanwhile.
        if job.retried_after().is_some() || *tried.get_or_insert(count) != count {
            return Ok(job);
        }
        if job.is_held() && (is_forced || !job.history().has_outlived_keys(now)) {
            let entries = &reads::entries(link, id).await?;
            match lines::apply(link, &job, Change::Resume { entries, is_forced }, &|_, _| ()).await? {
                Applied::Outdated => continue,
                _ => return Ok(job),
            }
        }
        if job.status() == JobStatus::Waiting && (is_forced || !job.history().has_outlived_keys(now)) {
            // If the job has changed meanwhile, it has just looked again.
            return link.commit_rows(job.actor().clone(), job.hurried(now)).await.map(|_| job);
        }
        retries::check(link, &job, is_forced).await?;
        match lines::apply(link, &job, Change::Retry { is_forced }, &|_, _| ()).await? {
            Applied::Outdated => {}
            Applied::Stored => return Ok(job),
            Applied::Skipped(skipped) => return Err(Error::invalid("id", id.to_string(), skipped.words())),
        }
    }
}

async fn steps(link: &StoreLink, id: &JobId, question: &Question) -> Result<Answer> {
    let after = question.after.as_ref().and_then(|after| after.position).unwrap_or_default();
    let (mut answer, mut size) = (Answer::default(), 0);
    for (position, stored) in link.read_entries(id.clone(), after, PAGE.1).await? {
        let (sent, entry) = (stored.sent, Entry::of_stored(stored)?);
        if entry.kind() == EntryKind::Requests {
            answer.next = Some(Cursor { position: Some(position), ..Cursor::default() });
            continue;
        }
        let row = JournalRow { stored: to_millis(sent), entry: entry.encode_to_vec().into() };
        size += row.entry.len();
        if size > PAGE.2 && answer.next.is_some() {
            break;
        }
        answer.next = Some(Cursor { position: Some(position), ..Cursor::default() });
        answer.rows.push(row);
    }
    Ok(answer)
}

async fn last(link: &StoreLink, actor: &ActorKey, method: &str) -> Result<Option<StoredJob>> {
    // In the order in which a job passes them.
    if let Some(message) =
        lines::own_messages(link, actor).await?.iter().rfind(|message| message.method() == method)
    {
        return Ok(Some(message.into()));
    }
    let now = link.now().await?.shown;
    let fits = |job: &StoredJob| job.method() == method && job.is_known(now);
    let last_ones = |stage| {
        let mut newest = None;
        reads::rows_until(link, JobQuery::LastOfActor(actor.clone(), stage), move |row| {
            let job = StoredJob::listed(row.clone());
            newest = newest.max(fits(&job).then_some(row.start.sent));
            job.numbered_by().zip(newest).is_some_and(|(time, newest)| time <= newest)
        })
    };
    for stages in [&Stage::OPEN[..], &[Stage::Ended]] {
        let jobs = reads::by_stages(stages, last_ones).await?.into_iter().map(StoredJob::listed).filter(fits);
        if let Some(job) = jobs.max_by_key(|job| (job.row().start.sent, job.row().number)) {
            return Ok(Some(job));
        }
    }
    Ok(None)
}

async fn list(link: &StoreLink, any: &ActorKey, question: &Question) -> Result<Answer> {
    let actor_type = any.actor_type.clone();
    let query = match question.status.map(|_| JobClass::Status(question.status())) {
        Some(class) => {
            JobQuery::Newest { class, actor_type: Some(actor_type).filter(|name| !name.is_empty()) }
        }
        None => JobQuery::OfActors { actor_type, id_prefix: "".into() },
    };
    let after = question.after.as_ref().and_then(Cursor::job);
    let page = JobPages::of(link, query).after(after).next(PAGE.0).await?.unwrap_or_default();
    let (next, now) = (page.get(PAGE.0 - 1).map(|last| Cursor::of(&last.into())), link.now().await?.shown);
    let known = page.into_iter().map(StoredJob::listed).filter(|job| job.is_known(now));
    Ok(Answer { jobs: known.map(|job| job.record()).collect(), next, ..Answer::default() })
}
