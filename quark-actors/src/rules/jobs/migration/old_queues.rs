//! The jobs of one actor as releases up to 0.2.0 have stored them, and what becomes of them.
//!
//! | queue | its rows |
//! |---|---|
//! | `jobs` | the jobs that have not ended, as messages. The note is their [`History`] |
//! | `journal-ID` | a head, which has the job's message and is due when the job is; then the entries |
//! | `ended-ID` | a [`JobRecord`], due when it is to be forgotten. The milliseconds of that time are 100 or more for a problem |
//! | `events` | the entries that others have sent to the jobs, and retries |
//!
//! A journal with neither a job nor a record is that of a job which was dropped, and is yet to be cancelled.

use std::collections::BTreeMap;
use std::time::SystemTime;

use bytes::Bytes;
use prost::Message;
use quark_core::{Error, ErrorKind, Result};

use crate::persist::rows::Rows;
use crate::rules::jobs::portable::PortableJob;
use crate::rules::jobs::progress::JobProgress;
use crate::rules::jobs::record::JobRecord;
use crate::rules::jobs::stored::StoredJob;
use crate::rules::jobs::verdicts;
use crate::rules::runs::history::History;
use crate::rules::workflows::{Dismissal, Entries, Entry, EntryKind, JournalRows, StepPath};
use crate::storage::commit::{Condition, RowChange};
use crate::storage::jobs::{JobId, JobStatus};
use crate::storage::queues::{MessageId, Queue, StoredMessage};
use crate::storage::{ActorKey, NEVER, from_millis, to_millis};
use crate::values::letter::Body;
use crate::values::limit::LIMITS;

/// A row of `events`.
#[derive(Clone, PartialEq, Message)]
struct Event {
    #[prost(string, tag = "16")]
    job: String,
    #[prost(bool, tag = "17")]
    is_retry: bool,
    /// For the retry of a child: what its parent gets if the child is forgotten.
    #[prost(message, required, tag = "18")]
    entry: Entry,
    #[prost(string, tag = "19")]
    parent: String,
}

impl Event {
    /// Sends an entry in the old way, because its job may not have a row yet.
    fn sent(job: &JobId, entry: Entry) -> RowChange {
        let event = Self { job: job.message().to_string(), entry, ..Self::default() };
        let message = StoredMessage::new(Queue::EVENTS, event.encode_to_vec().into());
        RowChange::Append { to: job.actor().clone(), queue: Queue::EVENTS, message }
    }
}

/// One step of a conversion.
#[derive(Default)]
pub(crate) struct Move {
    pub(crate) job: Option<(JobId, PortableJob)>,
    /// Requires the old rows as they were read, and removes them.
    pub(crate) removal: Rows,
    /// What the old rows had yet to send.
    pub(crate) sends: Vec<RowChange>,
}

/// What a job has in the queues other than its own row.
#[derive(Default)]
struct Belongings {
    head: Option<StoredMessage>,
    entries: Vec<(SystemTime, Entry)>,
    is_retried: bool,
    verdict_after_retry: Option<(SystemTime, Entry)>,
    removal: Vec<RowChange>,
}

impl Belongings {
    /// Returns the job's message, if its journal has that.
    fn body(&self) -> Option<Body> {
        let head = Entry::decode(self.head.as_ref()?.body.clone()).ok()?;
        Body::decode(head.outcome().ok()?).ok().filter(|body| !body.method.is_empty())
    }
}

pub(crate) struct OldQueues {
    actor: ActorKey,
    queues: BTreeMap<Queue, Vec<StoredMessage>>,
    /// By their jobs.
    events: BTreeMap<Option<MessageId>, Vec<(StoredMessage, Event)>>,
}

impl OldQueues {
    /// Returns true for a queue that only those releases have.
    pub(crate) fn has(actor: &ActorKey, queue: &Queue) -> bool {
        let is_inbox = *queue == Queue::EVENTS && actor.actor_type != LIMITS;
        is_inbox || *queue == Queue::JOBS || queue.job().or(queue.ended_job()).is_some()
    }

    pub(crate) fn new(actor: ActorKey) -> Self {
        Self { actor, queues: BTreeMap::new(), events: BTreeMap::new() }
    }

    /// Adds the next row of a queue.
    pub(crate) fn add(&mut self, queue: Queue, row: StoredMessage) {
        if queue == Queue::EVENTS {
            let event = Event::decode(row.body.clone()).unwrap_or_default();
            self.events.entry(event.job.parse().ok()).or_default().push((row, event));
        } else {
            self.queues.entry(queue).or_default().push(row);
        }
    }

    /// # Errors
    /// `INVALID_ARGUMENT` if a job lacks its journal, so that it would repeat its steps. Only a part of an export can.
    pub(crate) fn check_is_whole(&self) -> Result<()> {
        let has_steps = |job: &&StoredMessage| {
            History::decode(job.progress.note.clone()).is_ok_and(|history| history.has_steps)
        };
        let mut jobs = self.queues.get(&Queue::JOBS).into_iter().flatten().filter(has_steps);
        let Some(job) = jobs.find(|job| !self.queues.contains_key(&Queue::journal(job.id))) else {
            return Ok(());
        };
        let message = format!(
            "the job {} lacks the lines of its journal; import all lines of an actor together",
            self.id(job.id)
        );
        Err(Error::new(ErrorKind::InvalidArgument, message))
    }

    /// Returns the steps in their order, which is also that of the jobs.
    pub(crate) fn into_moves(mut self) -> Vec<Move> {
        let jobs = self.queues.remove(&Queue::JOBS).unwrap_or_default();
        let mut moves: Vec<_> = jobs.into_iter().map(|job| self.open_job(job)).collect();
        let ended: Vec<_> = self.queues.keys().filter_map(Queue::ended_job).collect();
        moves.extend(ended.into_iter().map(|id| self.ended_job(id)));
        let dropped: Vec<_> = self.queues.keys().filter_map(Queue::job).collect();
        moves.extend(dropped.into_iter().map(|id| self.dropped_job(id)));
        moves.extend(self.events.values().flatten().map(|(row, event)| self.left_event(row, event)));
        moves
    }

    fn open_job(&mut self, row: StoredMessage) -> Move {
        let (mut removal, mut own) = (removed(&Queue::JOBS, &row, true), self.belongings(row.id));
        removal.extend(std::mem::take(&mut own.removal));
        let Some(body) = Body::decode(row.body.clone()).ok().filter(|body| !body.method.is_empty()) else {
            let aside = RowChange::Append { to: self.actor.clone(), queue: Queue::ASIDE, message: row };
            return Move { job: None, removal, sends: vec![aside] };
        };
        let mut history = History::decode(row.progress.note.clone()).unwrap_or_default();
        if own.head.is_some() && !std::mem::replace(&mut history.has_steps, true) {
            history.keys_until = None;
        }
        if history.was_dropped {
            own.entries.extend(verdicts::dismissal(Dismissal::Dropped).map(|entry| (row.sent, entry)));
        }
        let due = own.head.as_ref().map_or(row.progress.due, |head| head.progress.due);
        let status = match history.claim {
            Some(_) => JobStatus::Running,
            None if due > SystemTime::UNIX_EPOCH => JobStatus::Waiting,
            None => JobStatus::Queued,
        };
        let is_pausing = due < *NEVER && (history.first_failure.is_some() || own.head.is_none());
        let progress = JobProgress {
            status: status as i32,
            retry_at: is_pausing.then(|| to_millis(due)),
            was_claimed: history.has_steps || history.claim.is_some() || history.began.is_some(),
            history,
            ..JobProgress::default()
        };
        let job = StoredJob::new(self.id(row.id), row.sender, row.sent, body);
        moved(&job.with(progress, 0, Bytes::new()), own.entries, removal, Vec::new())
    }

    fn ended_job(&mut self, id: MessageId) -> Move {
        let (queue, mut own) = (Queue::record(id), self.belongings(id));
        let row = self.queues.remove(&queue).and_then(|mut rows| rows.pop()).expect("no queue is empty");
        let mut removal = removed(&queue, &row, false);
        removal.extend(std::mem::take(&mut own.removal));
        let Ok(record) = JobRecord::decode(row.body) else { return Move { removal, ..Move::default() } };
        let kept_until = Some(to_millis(row.progress.due));
        let mut progress = JobProgress {
            history: History {
                claim: None,
                watched: None,
                has_steps: own.head.is_some(),
                ..record.history.clone()
            },
            status: record.status() as i32,
            wakes: kept_until,
            kept_until,
            ended: record.ended,
            was_claimed: own.head.is_some() || record.history.began.is_some(),
            is_problem: to_millis(row.progress.due) % 1_000 >= 100,
            error: record.error.clone(),
            doubts: record.doubts.clone(),
            has_sent_undos: record.has_sent_undos,
            is_told: record.is_told,
            ..JobProgress::default()
        };
        let mut sends = Vec::new();
        if own.head.as_ref().is_some_and(|head| head.progress.due < *NEVER) {
            sends = released(&self.id(id), &own.entries);
        }
        if own.is_retried && record.check_retry(true).is_ok() {
            own.entries.retain(|(_, entry)| entry.kind() != EntryKind::Verdict);
            own.entries.extend(own.verdict_after_retry.take());
            progress = JobProgress {
                status: JobStatus::Queued as i32,
                retries: 1,
                ended: None,
                is_problem: false,
                ..progress
            };
        } else if let Some(parent) = record.body.parent.as_ref().filter(|_| own.is_retried) {
            let outcome = Entry::of_child(
                &StepPath::stored(parent.path.clone()),
                record.outcome(),
                &record.body.encoding,
                0,
            );
            sends.extend(parent.job.parse().map(|parent| Event::sent(&parent, outcome)));
        }
        // Most records have lost their arguments.
        progress.may_lack_arguments = own.body().is_none() && record.body.arguments.is_empty();
        let body = own.body().unwrap_or(record.body);
        let job = StoredJob::new(self.id(id), Queue::named(record.sender), from_millis(record.sent), body);
        moved(&job.with(progress, 0, record.result), own.entries, removal, sends)
    }

    fn dropped_job(&mut self, id: MessageId) -> Move {
        let mut own = self.belongings(id);
        let (body, head) = (own.body().unwrap_or_default(), own.head.take().expect("no queue is empty"));
        let mut removal = removed(&Queue::journal(id), &head, false);
        removal.extend(own.removal);
        own.entries.extend(verdicts::dismissal(Dismissal::Dropped).map(|entry| (head.sent, entry)));
        let has_undos = own.entries.iter().any(|(_, entry)| entry.promises_undo());
        let history = History { has_steps: true, has_undos, ..History::default() };
        let progress = JobProgress { history, was_claimed: true, ..JobProgress::default() };
        let job = StoredJob::new(self.id(id), head.sender, head.sent, body);
        moved(&job.with(progress, 0, Bytes::new()), own.entries, removal, Vec::new())
    }

    /// Its job is gone, or has a row already.
    fn left_event(&self, row: &StoredMessage, event: &Event) -> Move {
        let send = match event.job.parse() {
            Ok(_) if event.is_retry => {
                event.parent.parse().ok().map(|parent| Event::sent(&parent, event.entry.clone()))
            }
            Ok(job) => Some(JournalRows::of(&self.id(job)).news(&event.entry)),
            Err(_) => None,
        };
        Move { job: None, removal: removed(&Queue::EVENTS, row, false), sends: send.into_iter().collect() }
    }

    fn belongings(&mut self, id: MessageId) -> Belongings {
        let (queue, mut own) = (Queue::journal(id), Belongings::default());
        let mut rows = self.queues.remove(&queue).unwrap_or_default().into_iter();
        own.head = rows.next();
        own.removal.extend(own.head.as_ref().map(|_| RowChange::Clear { queue, sender: None }));
        for row in rows {
            let Some(entry) = Entry::decode(row.body).ok().filter(|entry| entry.kind() != EntryKind::Head)
            else {
                continue;
            };
            // Nobody knows whether the job has gone on from it. A retry then forgets it only if it has ended the job.
            let handled = entry.is_failure().then(|| Entry::new(&entry.path(), EntryKind::Handled, None));
            own.entries.extend([entry].into_iter().chain(handled).map(|entry| (row.sent, entry)));
        }
        for (row, event) in self.events.remove(&Some(id)).unwrap_or_default() {
            own.removal.push(RowChange::Remove { queue: Queue::EVENTS, id: row.id });
            if event.is_retry {
                own.is_retried = true;
            } else {
                if own.is_retried && event.entry.kind() == EntryKind::Verdict {
                    own.verdict_after_retry = Some((row.sent, event.entry.clone()));
                }
                own.entries.push((row.sent, event.entry));
            }
        }
        own
    }

    fn id(&self, job: MessageId) -> JobId {
        JobId::new(self.actor.clone(), job)
    }
}

fn moved(job: &StoredJob, entries: Vec<(SystemTime, Entry)>, removal: Rows, sends: Vec<RowChange>) -> Move {
    Move { job: Some((job.id().clone(), PortableJob::new(job, entries))), removal, sends }
}

fn removed(queue: &Queue, row: &StoredMessage, is_first: bool) -> Rows {
    let is_there =
        Condition::Message { queue: queue.clone(), id: row.id, version: row.progress.version, is_first };
    Rows::new(vec![is_there], vec![RowChange::Remove { queue: queue.clone(), id: row.id }])
}

/// Returns what a job still owes that has ended in a turn beside other steps.
fn released(job: &JobId, timed: &[(SystemTime, Entry)]) -> Vec<RowChange> {
    let mut entries = Entries::default();
    timed.iter().for_each(|(_, entry)| entries.add(entry.clone()));
    let verdict = Entry::of_verdict(verdicts::cancellation("was cancelled, because its parent has ended"));
    let children = entries.open_children().map(|child| Event::sent(&child, verdict.clone()));
    let places =
        entries.places().map(|(asked, is_granted)| JournalRows::of(job).freed(asked, is_granted, None).1);
    children.chain(places).collect()
}
