//! The rows that end a job which is remembered.

use std::time::SystemTime;

use bytes::Bytes;
use prost::Message as _;
use quark_core::{Error, Result, host};

use super::event::JobEvent;
use super::record::{JobRecord, JobStatus};
use crate::letter::{Body, StoredError};
use crate::operation::history::History;
use crate::operation::journal::{Entries, Entry, EntryKind, JournalRows, KEPT, StepPath, due_at};
use crate::operation::message::QueuedMessage;
use crate::rows::Rows;
use crate::storage::ActorKey;
use crate::storage::commit::RowChange;
use crate::storage::queues::{Queue, StoredMessage};
use crate::type_context::TypeContext;

/// The method that is told of the end, if the actor has it.
const ON_JOB_END: &str = "on_job_end";
/// The most undos in one commit, and the size after which it takes no further one.
const UNDOS: (usize, usize) = (1_000, 2 << 20);

fn has_hook(context: &TypeContext) -> bool {
    context.options().methods.iter().any(|(name, _)| name == ON_JOB_END)
}

/// Returns true if the job leaves a record, and only ends by [`JobEnd`].
pub(crate) fn is_remembered(context: &TypeContext, job: &QueuedMessage) -> bool {
    job.history().has_journal
        || job.body().is_some_and(|body| body.is_tracked)
        || context.operations().job_timeouts.contains_key(job.method())
        || has_hook(context)
}

/// Returns the changes that cancel the children which have not ended. `how` is that of a [`cancellation`](super::cancellation).
pub(crate) fn children_cancelled(entries: &Entries, how: &str) -> Vec<RowChange> {
    let children = entries.open_children().filter_map(|begun| begun.other().parse().ok());
    children.map(|child| JobEvent::cancel(&child, how)).collect()
}

/// Returns the changes that cancel the children of a job which has ended, and give up its places.
pub(crate) fn released(of_journal: &JournalRows, entries: &Entries) -> Vec<RowChange> {
    let children = children_cancelled(entries, "was cancelled, because its parent has ended");
    [children, places_freed(of_journal, entries)].concat()
}

/// Returns the changes that give up the places which a job has, or has asked for.
pub(crate) fn places_freed(of_journal: &JournalRows, entries: &Entries) -> Vec<RowChange> {
    let mut changes = Vec::new();
    for (asked, is_granted) in entries.places() {
        let (freed, told) = of_journal.freed(asked, is_granted, None);
        changes.push(told);
        changes.extend(of_journal.added(&freed));
    }
    changes
}

pub(crate) struct JobEnd<'a> {
    pub(crate) context: &'a TypeContext,
    pub(crate) job: &'a QueuedMessage,
    pub(crate) history: &'a History,
    pub(crate) entries: &'a Entries,
    pub(crate) outcome: &'a Result<Bytes>,
    /// The same commit deletes the actor, which the hook would start again.
    pub(crate) deletes: bool,
}

impl JobEnd<'_> {
    /// Returns the next undos, and the entry that counts them if they are not the last.
    pub(crate) fn next_undos(&self) -> (Vec<RowChange>, Option<Entry>) {
        let sent = self.entries.get(&StepPath::default(), EntryKind::Undone);
        let (commits, before) = sent.map_or((0, 0), |sent| (sent.number(), sent.count() as usize));
        let all = if self.outcome.is_ok() { Vec::new() } else { self.entries.undos() };
        let (mut changes, mut bytes) = (Vec::new(), 0);
        for undo in all.iter().skip(before).filter_map(|entry| entry.undo()).take(UNDOS.0) {
            changes.push(self.message(undo.to(), *undo.body.clone()));
            bytes += undo.body.arguments.len();
            if bytes > UNDOS.1 {
                break;
            }
        }
        let count = before + changes.len();
        (changes, (count < all.len()).then(|| Entry::of_sent_undos(commits + 1, count as u32)))
    }

    /// Returns the rows of the ending commit, except for the job's own.
    pub(crate) fn rows(&self) -> Rows {
        self.rows_with_journal_at(*KEPT)
    }

    /// The same if further entries may be stored before it. The journal stays due until somebody has [`released`] those.
    pub(crate) fn rows_beside_steps(&self) -> Rows {
        self.rows_with_journal_at(SystemTime::UNIX_EPOCH)
    }

    fn rows_with_journal_at(&self, due: SystemTime) -> Rows {
        let (id, of_journal, record) = (self.job.job_id(), self.job.journal(), self.record());
        let mut changes = self.next_undos().0;
        changes.push(record.row(&id, self.context.operations().keep_jobs));
        changes.extend(self.history.has_journal.then(|| due_at(id.message(), due)));
        changes.extend(released(&of_journal, self.entries));
        changes.extend(record.for_parent());
        if let (Err(error), false) = (self.outcome, record.status() == JobStatus::Cancelled) {
            changes.extend(self.job.on_error(error));
        }
        changes.extend(self.hook(record.status(), record.outcome().err()));
        Rows::new(Vec::new(), changes)
    }

    /// Logs an ending that needs an operator, and returns true for that.
    pub(crate) fn report(&self) -> bool {
        let (record, ActorKey { actor_type, actor_id }) = (self.record(), self.job.actor());
        let (method, id, error) =
            (self.job.method(), &record.id, record.cause().map(|error| host::one_line(&error)));
        if !record.doubts.is_empty() {
            tracing::error!(target: quark_core::HANDLER, %actor_type, %actor_id, method, %id, error, steps = ?record.doubts,
                "a job has ended, and nobody knows whether these steps with an undo have taken effect; see `quark jobs show`");
        } else if record.is_problem() {
            tracing::error!(target: quark_core::HANDLER, %actor_type, %actor_id, method, %id, error, "a job has failed; see `quark jobs show`");
        } else if self.outcome.is_err() {
            tracing::debug!(target: quark_core::HANDLER, %actor_type, %actor_id, method, %id, error, "a job has ended without success");
        }
        record.is_problem()
    }

    fn record(&self) -> JobRecord {
        let mut record = JobRecord::of(self.job, self.history, JobStatus::Done);
        record.doubts = self.entries.doubts(self.outcome.is_ok());
        record.has_sent_undos = self.outcome.is_err() && !self.entries.undos().is_empty();
        record.is_told = record.body.is_tracked || record.body.on_error.is_some() || has_hook(self.context);
        record.end(self.outcome, self.context.now());
        record
    }

    fn hook(&self, status: JobStatus, cause: Option<Error>) -> Option<RowChange> {
        let (options, status) = (self.context.options(), status.as_str());
        let arguments = match &*options.encoding {
            "msgpack" => [&[0x91, 0xa0 | status.len() as u8], status.as_bytes()].concat(),
            "raw" => status.into(),
            _ => format!("[\"{status}\"]").into(),
        };
        let body = Body {
            method: ON_JOB_END.to_owned(),
            arguments: arguments.into(),
            encoding: options.encoding.to_string(),
            cause: cause.as_ref().map(StoredError::from),
            ..self.job.body()?.in_same_trace()
        };
        (has_hook(self.context) && !self.deletes && !self.history.was_dropped)
            .then(|| self.message(self.job.actor().clone(), body))
    }

    /// The messages of an ending have a queue of their own, so that they keep their order, and outlive a deletion.
    fn message(&self, to: ActorKey, body: Body) -> RowChange {
        let queue = Queue::undos(self.job.id());
        RowChange::Append {
            to,
            message: StoredMessage::new(queue.clone(), body.encode_to_vec().into()),
            queue,
        }
    }
}
