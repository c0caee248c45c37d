//! The forms of jobs and their entries in Redis. The scripts in `lua` know them too.
//!
//! `<job>` stands for `Cart:ann:` and the id, which has 32 hexadecimal digits. `<class>` is a status, or `problem`.
//!
//! ```text
//! <cluster>:{1a3}:job-rows, a hash
//!   last                  the last number given to a job
//!   h:<job>               the head, which has what scripts read: "<number> <is first> <news> <verdict> <sent ms> <version> <status>
//!                         <is delayed> <was claimed> <has undos> <is problem> <news read> <wakes ms> <retry at ms> <ended ms> <retries>".
//!                         A flag is 0 or 1, and what is missing is "-". That of a task ends with " <lane>"
//!   b:<job>, s:<job>      the rest of its start and of its state, in Protocol Buffers
//!   c:<class>:Cart        the number of such jobs
//!   x:<job>               when a task expires, in ms
//! <cluster>:{1a3}:job-index, a sorted set with the score 0
//!   a:Cart:ann:<stage>:<number>:<job>    the jobs of an actor
//!   d:Cart:ann:<due ms>:<number>:<job>   its delayed jobs
//!   t:<due ms>:<job>                     by due time
//!   r:Cart:<lane>:<due ms>:<sent ms>:<job>   the tasks that wait for a worker
//!   n:<class>:Cart:<since ms>:<job>      for lists
//!   u:<job>                              the jobs that have undos, and have not ended
//!   x:<expires ms>:<job>                 one for each field `x:`. Both stay until that time, or until the job is forgotten
//!   c:<class>:Cart                       the numbers that are not 0
//! <cluster>:{1a3}:job:<job>, a hash
//!   arguments, body, result
//!   last                  the last position given to an entry
//!   k:<kind> <name>       "<position> <number>" of an entry
//!   e:<position>          the entry, in Protocol Buffers
//! <cluster>:{1a3}:job-entries:<job>, a sorted set with the score 0: the positions
//! ```
//!
//! In sorted sets, numbers, times and positions have 19 digits.
//!
//! `<lane>` is `<rank>:<queue>:<fairness key>`. The rank is 50000 less the priority. The other two may be empty, and have `:`, `%` and
//! spaces percent-encoded.

use std::time::SystemTime;

use bytes::Bytes;
use prost::Message;
use quark_core::Text;

use super::format;
use super::mail_format::parse;
use crate::storage::jobs::{
    EntryKey, ExpiringJob, JobClass, JobCursor, JobId, JobRow, JobStart, JobState, NewJob, Stage, StoredEntry,
};
use crate::storage::names::{escape, unescape};
use crate::storage::queues::Queue;
use crate::storage::{ActorKey, from_millis, to_millis};

pub(super) const JOBS: &str = "job-rows";
pub(super) const JOB_INDEX: &str = "job-index";
/// That of the priority 0. Each priority has five digits.
const MIDDLE_RANK: i64 = 50_000;

/// Returns `<job>`.
pub(super) fn name(id: &JobId) -> String {
    format::row_entry(id.actor(), &id.message().to_string())
}

pub(super) fn parse_name(name: &str) -> Option<JobId> {
    let (actor, id) = format::parse_row_entry(name.as_bytes())?;
    Some(JobId::new(actor, id.parse().ok()?))
}

/// Returns the two keys of a job's own.
pub(super) fn own_keys(cluster: &str, id: &JobId) -> [String; 2] {
    ["job", "job-entries"]
        .map(|key| format::partition_key(cluster, id.actor().partition(), &format!("{key}:{}", name(id))))
}

// ---- The index -------------------------------------------------------------------------------------------------------

/// Returns what the entries `a:` of an actor's jobs at a stage begin with.
pub(super) fn stage_prefix(actor: &ActorKey, stage: Stage) -> String {
    format!("a:{}:", format::row_entry(actor, stage.as_str()))
}

pub(super) fn stage_entry(job: &JobCursor) -> String {
    format!("{}{:019}:{}", stage_prefix(job.id.actor(), job.stage), job.number, name(&job.id))
}

/// Returns what the entries `d:` of an actor's delayed jobs begin with.
pub(super) fn delay_prefix(actor: &ActorKey) -> String {
    format!("d:{}", format::row_entry(actor, ""))
}

pub(super) fn delay_entry(job: &JobCursor) -> Option<String> {
    let due = to_millis(job.due.filter(|_| job.stage == Stage::Delayed)?);
    Some(format!("{}{due:019}:{:019}:{}", delay_prefix(job.id.actor()), job.number, name(&job.id)))
}

pub(super) fn due_entry(job: &JobCursor) -> Option<String> {
    Some(format!("t:{:019}:{}", to_millis(job.due?), name(&job.id)))
}

/// Reads an entry `x:`.
pub(super) fn parse_expiry_entry(entry: &str) -> Option<ExpiringJob> {
    let (time, job) = entry.strip_prefix("x:")?.split_once(':')?;
    Some(ExpiringJob { time: from_millis(time.parse().ok()?), id: parse_name(job)? })
}

/// What the beginning of an entry `r:` says: the task's name, and `<lane>`.
pub(super) struct Lane {
    pub(super) name: String,
    pub(super) priority: i16,
    pub(super) queue: Text,
    pub(super) fairness_key: Text,
}

impl Lane {
    /// Returns `<lane>`.
    fn text(start: &JobStart) -> String {
        let [queue, key] =
            [&start.queue, &start.fairness_key].map(|name| escape(name, ':').replace(' ', "%20"));
        format!("{}:{queue}:{key}", MIDDLE_RANK - i64::from(start.priority))
    }

    pub(super) fn parse(entry: &str) -> Option<Self> {
        let mut fields = entry.strip_prefix("r:")?.split(':');
        let (name, rank) = (unescape(fields.next()?, ':'), fields.next()?.parse::<i64>().ok()?);
        let [queue, key] =
            [(); 2].map(|()| fields.next().map(|name| unescape(&name.replace("%20", " "), ':').into()));
        Some(Self {
            name,
            priority: (MIDDLE_RANK - rank).try_into().ok()?,
            queue: queue?,
            fairness_key: key?,
        })
    }
}

/// Returns the lane, the due time and the time of the start in an entry `r:`.
pub(super) fn parse_ready_entry(entry: &str) -> Option<(Lane, SystemTime, SystemTime)> {
    let mut times = entry.split(':').skip(5);
    let [due, sent] = [(); 2].map(|()| times.next()?.parse().ok().map(from_millis));
    Some((Lane::parse(entry)?, due?, sent?))
}

/// Returns the end of its entries `n:`, by which jobs of all types are sorted.
pub(super) fn age(job: &JobCursor) -> String {
    format!("{:019}:{}", to_millis(job.since), name(&job.id))
}

/// Returns the job that an entry of the index ends with.
pub(super) fn job_of(entry: &str) -> Option<JobId> {
    parse_name(&entry[entry.rmatch_indices(':').nth(2)?.0 + 1..])
}

/// Returns `<class>:` and the type, if there is one.
pub(super) fn class_name(class: JobClass, actor_type: Option<&str>) -> String {
    format!("{}:{}", class.as_str(), escape(actor_type.unwrap_or_default(), ':'))
}

// ---- Rows ------------------------------------------------------------------------------------------------------------

/// A field `b:`.
#[derive(Message)]
struct StartBody {
    #[prost(string, tag = "1")]
    sender: String,
    #[prost(string, tag = "2")]
    method: String,
    #[prost(string, tag = "3")]
    encoding: String,
    #[prost(string, tag = "4")]
    parent: String,
    #[prost(sint32, tag = "5")]
    priority: i32,
    #[prost(bool, tag = "6")]
    is_task: bool,
    #[prost(string, tag = "7")]
    queue: String,
    #[prost(string, tag = "8")]
    fairness_key: String,
}

/// A field `s:`.
#[derive(Message)]
struct StateBody {
    #[prost(string, tag = "1")]
    holder: String,
    #[prost(bytes = "bytes", tag = "2")]
    watched: Bytes,
    #[prost(int64, optional, tag = "3")]
    began_ms: Option<i64>,
    #[prost(uint32, tag = "4")]
    attempts: u32,
    #[prost(string, tag = "5")]
    waits_for: String,
    #[prost(string, tag = "6")]
    error: String,
    #[prost(string, tag = "7")]
    replaced_by: String,
    #[prost(bytes = "bytes", tag = "8")]
    note: Bytes,
}

/// A field `e:`.
#[derive(Message)]
struct EntryBody {
    #[prost(string, tag = "1")]
    kind: String,
    #[prost(string, tag = "2")]
    name: String,
    #[prost(uint32, tag = "3")]
    number: u32,
    #[prost(int64, tag = "4")]
    sent_ms: i64,
    #[prost(int64, optional, tag = "5")]
    due_ms: Option<i64>,
    #[prost(bytes = "bytes", tag = "6")]
    value: Bytes,
    #[prost(string, tag = "7")]
    error: String,
    #[prost(bytes = "bytes", tag = "8")]
    note: Bytes,
}

pub(super) fn start(start: &JobStart) -> Bytes {
    let body = StartBody {
        sender: start.sender.name().to_owned(),
        method: start.method.to_string(),
        encoding: start.encoding.to_string(),
        parent: start.parent.to_string(),
        priority: start.priority.into(),
        is_task: start.is_task,
        queue: start.queue.to_string(),
        fairness_key: start.fairness_key.to_string(),
    };
    body.encode_to_vec().into()
}

/// Returns the end of the head, from the version on, and the field `s:`.
pub(super) fn state(state: &JobState) -> [Bytes; 2] {
    let JobState { version, status, news_read, retries, .. } = state;
    let [is_delayed, was_claimed, has_undos, is_problem] =
        [state.is_delayed, state.was_claimed, state.has_undos, state.is_problem].map(u8::from);
    let [wakes, retry_at, ended] = [state.wakes, state.retry_at, state.ended]
        .map(|time| time.map_or_else(|| "-".to_owned(), |time| to_millis(time).to_string()));
    let head = format!(
        "{version} {} {is_delayed} {was_claimed} {has_undos} {is_problem} {news_read} {wakes} {retry_at} {ended} {retries}",
        status.as_str()
    );
    let body = StateBody {
        holder: state.holder.to_string(),
        watched: state.watched.clone(),
        began_ms: state.began.map(to_millis),
        attempts: state.attempts,
        waits_for: state.waits_for.to_string(),
        error: state.error.to_string(),
        replaced_by: state.replaced_by.to_string(),
        note: state.note.clone(),
    };
    [head.into(), body.encode_to_vec().into()]
}

/// The same for a job that is started. Only then does the head of a task get its lane.
pub(super) fn first_state(job: &NewJob) -> [Bytes; 2] {
    let [head, body] = state(&job.state());
    let lane = job.start.is_task.then(|| format!(" {}", Lane::text(&job.start)));
    [[&head[..], lane.unwrap_or_default().as_bytes()].concat().into(), body]
}

/// Reads the fields `h:`, `b:` and `s:`.
pub(super) fn parse_row(id: JobId, head: &[u8], start: Bytes, state: Bytes) -> Option<JobRow> {
    let (start, state) = (StartBody::decode(start).ok()?, StateBody::decode(state).ok()?);
    let mut head = Head(std::str::from_utf8(head).ok()?.split(' '));
    // Fields are evaluated in the order in which they are written.
    Some(JobRow {
        id,
        number: head.next()?,
        is_first: head.flag()?,
        news: head.next()?,
        verdict: head.optional()?,
        start: JobStart {
            sent: head.time()??,
            sender: Queue::named(start.sender),
            method: start.method.into(),
            encoding: start.encoding.into(),
            parent: start.parent.into(),
            priority: start.priority.try_into().ok()?,
            is_task: start.is_task,
            queue: start.queue.into(),
            fairness_key: start.fairness_key.into(),
        },
        state: JobState {
            version: head.next()?,
            status: head.next()?,
            is_delayed: head.flag()?,
            was_claimed: head.flag()?,
            has_undos: head.flag()?,
            is_problem: head.flag()?,
            news_read: head.next()?,
            wakes: head.time()?,
            retry_at: head.time()?,
            ended: head.time()?,
            retries: head.next()?,
            holder: state.holder.into(),
            watched: state.watched,
            began: state.began_ms.map(from_millis),
            attempts: state.attempts,
            waits_for: state.waits_for.into(),
            error: state.error.into(),
            replaced_by: state.replaced_by.into(),
            note: state.note,
        },
    })
}

/// Reads the fields of a head from the front. Each method returns `None` if its field is unreadable.
struct Head<'a>(std::str::Split<'a, char>);

impl Head<'_> {
    fn optional<T: std::str::FromStr>(&mut self) -> Option<Option<T>> {
        match self.0.next()? {
            "-" => Some(None),
            field => parse(field.as_bytes()).map(Some),
        }
    }

    fn next<T: std::str::FromStr>(&mut self) -> Option<T> {
        self.optional()?
    }

    fn flag(&mut self) -> Option<bool> {
        self.next().map(|flag: u8| flag == 1)
    }

    fn time(&mut self) -> Option<Option<SystemTime>> {
        Some(self.optional()?.map(from_millis))
    }
}

pub(super) fn entry(entry: &StoredEntry) -> Bytes {
    let body = EntryBody {
        kind: entry.key.kind.to_string(),
        name: entry.key.name.to_string(),
        number: entry.number,
        sent_ms: to_millis(entry.sent),
        due_ms: entry.due.map(to_millis),
        value: entry.value.clone(),
        error: entry.error.to_string(),
        note: entry.note.clone(),
    };
    body.encode_to_vec().into()
}

pub(super) fn parse_entry(entry: Bytes) -> Option<StoredEntry> {
    let body = EntryBody::decode(entry).ok()?;
    Some(StoredEntry {
        key: EntryKey { kind: body.kind.into(), name: body.name.into() },
        number: body.number,
        sent: from_millis(body.sent_ms),
        due: body.due_ms.map(from_millis),
        value: body.value,
        error: body.error.into(),
        note: body.note,
    })
}
