//! A message or a job in its queue, and the rows for each way in which it can go on. No I/O or clocks.
//!
//! The rows of a run require that the message is still the first of its queue, and has the version that was read.

use std::time::{Duration, SystemTime};

use bytes::Bytes;
use prost::Message;
use quark_core::{Error, host};

use super::history::History;
use super::job::{JobEvent, JobId, children_cancelled};
use super::journal::{Entries, JournalRows, NEVER, WATCHING, due_at, job_in_head};
use super::run::Ending;
use super::{Operation, OperationKind};
use crate::letter::{Body, StoredError};
use crate::reminder::DueCall;
use crate::rows::Rows;
use crate::storage::commit::{Condition, RowChange};
use crate::storage::queues::{MessageId, Progress, Queue, StoredMessage};
use crate::storage::{ActorKey, from_millis};

/// The longest pause of Quark 0.1.0, which does not store when a pause has begun.
const RELEASED_PAUSE: Duration = Duration::from_secs(60);

#[derive(Clone)]
pub(crate) struct QueuedMessage {
    actor: ActorKey,
    queue: Queue,
    stored: StoredMessage,
    /// `None` if it cannot be read.
    body: Option<Body>,
    history: History,
}

impl QueuedMessage {
    pub(crate) fn new(actor: ActorKey, queue: Queue, stored: StoredMessage) -> Self {
        let body = Body::decode(stored.body.clone()).ok().filter(|body| !body.method.is_empty());
        let history = History::decode(stored.progress.note.clone()).unwrap_or_default();
        Self { actor, queue, stored, body, history }
    }

    /// Returns the job that was dropped, from the head of its journal.
    pub(crate) fn of_head(actor: ActorKey, id: MessageId, head: StoredMessage) -> Self {
        let stored =
            StoredMessage { id, body: job_in_head(head.body), progress: Progress::default(), ..head };
        let history = History { has_journal: true, was_dropped: true, ..History::default() };
        Self { history, ..Self::new(actor, Queue::JOBS, stored) }
    }

    pub(crate) fn job_id(&self) -> JobId {
        JobId::new(self.actor.clone(), self.id())
    }

    pub(crate) fn sender_queue(&self) -> &Queue {
        &self.stored.sender
    }

    pub(crate) fn actor(&self) -> &ActorKey {
        &self.actor
    }

    pub(crate) fn queue(&self) -> &Queue {
        &self.queue
    }

    pub(crate) fn id(&self) -> MessageId {
        self.stored.id
    }

    /// Returns its sender; `None` if it came from outside of actors, or is an `on_error`.
    pub(crate) fn sender(&self) -> Option<ActorKey> {
        self.stored.sender.sender()
    }

    pub(crate) fn sent(&self) -> SystemTime {
        self.stored.sent
    }

    pub(crate) fn due(&self) -> SystemTime {
        self.stored.progress.due
    }

    pub(crate) fn body(&self) -> Option<&Body> {
        self.body.as_ref()
    }

    pub(crate) fn method(&self) -> &str {
        self.body.as_ref().map_or("(message)", |body| &body.method)
    }

    /// Returns the reminder that has started this job.
    pub(crate) fn due_call(&self) -> Option<DueCall> {
        self.body.as_ref()?.due_call.as_deref().map(DueCall::from)
    }

    pub(crate) fn kind(&self) -> OperationKind {
        if self.queue == Queue::JOBS { OperationKind::Job } else { OperationKind::Message }
    }

    pub(crate) fn history(&self) -> &History {
        &self.history
    }

    pub(crate) fn journal(&self) -> JournalRows {
        JournalRows::new(self.actor.clone(), self.id(), self.stored.sender.clone())
    }

    /// Returns true for a job that is due when its journal is.
    pub(crate) fn follows_journal(&self) -> bool {
        self.due() >= *NEVER
    }

    /// Returns true for a message that has not been tried, and can be read.
    pub(crate) fn is_fresh(&self) -> bool {
        self.body.is_some() && self.stored.progress.note.is_empty()
    }

    pub(crate) fn operation(&self, attempts: u32) -> Operation {
        Operation {
            id: self.id().to_string().into(),
            kind: self.kind(),
            attempt: attempts.saturating_add(1),
            cause: self.body.as_ref().and_then(|body| body.cause.clone()).map(Error::from),
            is_own: self.body.as_ref().is_some_and(|body| body.is_own),
        }
    }

    // ---- The rows of a run ---------------------------------------------------------------------------------------

    /// Returns the rows that store a history with a claim, and the message as they leave it.
    pub(crate) fn claimed(&self, history: &History) -> (Rows, Self) {
        let progress = progress(history, self.due());
        let stored = StoredMessage { progress: progress.clone(), ..self.stored.clone() };
        (
            self.rows(self.goes_on(history, progress, SystemTime::UNIX_EPOCH)),
            Self { stored, history: history.clone(), ..self.clone() },
        )
    }

    /// Returns the rows for a turn of a job that goes on. A new history keeps the version, so that the claim stays.
    pub(crate) fn held(&self, history: Option<&History>) -> Rows {
        let same_version =
            |history| Progress { version: self.stored.progress.version, ..progress(history, self.due()) };
        let changes =
            history.map(|history| self.goes_on(history, same_version(history), SystemTime::UNIX_EPOCH));
        self.rows(changes.unwrap_or_default())
    }

    /// Returns the changes that store a new progress. `due` is for the journal, if there is one.
    fn goes_on(&self, history: &History, progress: Progress, due: SystemTime) -> Vec<RowChange> {
        let mut changes = vec![self.update(progress)];
        if history.has_journal {
            let body = if self.history.has_journal { Bytes::new() } else { self.stored.body.clone() };
            changes.push(self.journal().opened(body));
            // A head that this run has made is due at once.
            let is_new = !self.history.has_journal && self.history.attempts == 0;
            changes.extend((!is_new || due != SystemTime::UNIX_EPOCH).then(|| due_at(self.id(), due)));
        }
        changes
    }

    /// Returns the changes that put a job which is in no queue behind the others of its actor.
    pub(crate) fn appended(&self, history: &History) -> Vec<RowChange> {
        let message =
            StoredMessage { progress: progress(history, SystemTime::UNIX_EPOCH), ..self.stored.clone() };
        let job = RowChange::Append { to: self.actor.clone(), queue: Queue::JOBS, message };
        [job]
            .into_iter()
            .chain(history.has_journal.then(|| due_at(self.id(), SystemTime::UNIX_EPOCH)))
            .collect()
    }

    /// Returns the changes that add a new job with its claim. Behind other jobs it is as if it had never had one.
    pub(crate) fn appended_with_claim(&self) -> [RowChange; 2] {
        let (to, message) = (self.actor.clone(), self.stored.clone());
        [
            RowChange::Append { to, queue: Queue::JOBS, message },
            RowChange::UpdateIfBehind { queue: Queue::JOBS, id: self.id(), progress: Progress::default() },
        ]
    }

    /// Returns the rows that store an ending. `remark` follows the error of a message that is set aside.
    pub(crate) fn ended(&self, ending: &Ending, history: &History, remark: &str) -> Rows {
        self.rows(match ending {
            Ending::Done => vec![self.removal()],
            // It must hold up no other message from outside. Those of transactions keep their order, unless they cannot be read.
            Ending::Repeat(due)
                if self.queue == Queue::OUTSIDE || self.queue == Queue::TRANSACTIONS && history.is_misfit =>
            {
                self.moves(Queue::alone(self.id()), progress(history, *due))
            }
            Ending::Repeat(due) | Ending::Suspended(due) => {
                self.goes_on(history, progress(history, *due), *due)
            }
            Ending::GivenUp(error) => self.given_up(error, history.clone(), remark),
            Ending::Released => self.goes_on(history, progress(history, self.due()), SystemTime::UNIX_EPOCH),
            Ending::Superseded => Vec::new(),
        })
    }

    fn given_up(&self, error: &Error, mut history: History, remark: &str) -> Vec<RowChange> {
        if let Some(instead) = self.on_error(error) {
            return vec![self.removal(), instead];
        }
        history.add_attempt(error);
        history.problem.push_str(remark);
        self.moves(Queue::ASIDE, at_once(&history))
    }

    /// Returns the change that sends its `on_error`.
    pub(crate) fn on_error(&self, error: &Error) -> Option<RowChange> {
        let instead = self.body.as_ref()?.on_error.as_ref()?;
        let body = Body { cause: Some(StoredError::from(error)), ..*instead.body.clone() };
        let message = StoredMessage::new(Queue::OUTSIDE, body.encode_to_vec().into());
        // It is in no order with other messages, and must not wait behind one that fails.
        Some(RowChange::Append { to: instead.to(), queue: Queue::OUTSIDE, message })
    }

    /// Logs that it was given up.
    pub(crate) fn report_given_up(&self, error: &Error) {
        let (ActorKey { actor_type, actor_id }, method, id) = (&self.actor, self.method(), self.id());
        if self.body.as_ref().is_some_and(|body| body.on_error.is_some()) {
            tracing::debug!(target: quark_core::HANDLER, %actor_type, %actor_id, method, %id, error = %host::one_line(error), "a message is replaced by its on_error");
        } else {
            tracing::error!(target: quark_core::HANDLER, %actor_type, %actor_id, method, %id, error = %host::one_line(error), "a message is set aside; see `quark messages list`");
        }
    }

    /// Returns the rows that pass the verdict of a job on to its children.
    pub(crate) fn cancels_children(&self, entries: &Entries) -> Rows {
        self.rows_at(false, children_cancelled(entries, "was cancelled with its parent"))
    }

    /// Returns the rows that put a job at the end of the actor's jobs.
    pub(crate) fn moved_to_jobs(&self) -> Rows {
        self.rows(self.moves(Queue::JOBS, at_once(&self.history)))
    }

    /// Returns the rows that end its pause, if that has begun after `time`: the store's clock was set back since.
    pub(crate) fn unpaused_after(&self, time: SystemTime) -> Option<Rows> {
        let paused_at = self.history.paused_at.map(from_millis).or(self.due().checked_sub(RELEASED_PAUSE))?;
        let history = History { first_failure: None, paused_at: None, ..self.history.clone() };
        (paused_at > time && history.claim.is_none())
            .then(|| self.rows(vec![self.update(progress(&history, SystemTime::UNIX_EPOCH))]))
    }

    // ---- An operator's changes, at any place in a queue ----------------------------------------------------------

    /// Returns the rows that make the message due, as if it had not failed yet; `None` if it has not failed, or is claimed.
    pub(crate) fn retried(&self, now: SystemTime) -> Option<Rows> {
        if self.queue != Queue::ASIDE && (self.history.attempts == 0 || self.history.claim.is_some()) {
            return None;
        }
        let keys_until = self.history.keys_until.filter(|_| !self.history.has_outlived_keys(now));
        let mut history = History { keys_until, ..self.history.clone() };
        history.forget_troubles();
        let changes = match () {
            () if self.queue == Queue::ASIDE => self.moves(self.stored.sender.clone(), at_once(&history)),
            () if self.follows_journal() => {
                self.goes_on(&history, progress(&history, self.due()), SystemTime::UNIX_EPOCH)
            }
            () => vec![self.update(at_once(&history))],
        };
        Some(self.rows_at(false, changes))
    }

    /// A job with a journal is then cancelled, like any whose journal is due without it. Another that is waited for is cancelled instead.
    pub(crate) fn dropped(&self) -> Rows {
        self.rows_at(
            false,
            match self.body.as_ref() {
                _ if self.history.has_journal => {
                    vec![self.removal(), due_at(self.id(), SystemTime::UNIX_EPOCH)]
                }
                Some(body) if body.is_tracked => vec![JobEvent::cancel(&self.job_id(), "was dropped")],
                _ => vec![self.removal()],
            },
        )
    }

    // ---- Rows ----------------------------------------------------------------------------------------------------

    fn update(&self, progress: Progress) -> RowChange {
        RowChange::Update { queue: self.queue.clone(), id: self.id(), progress }
    }

    fn moves(&self, queue: Queue, progress: Progress) -> Vec<RowChange> {
        let message = StoredMessage { progress, ..self.stored.clone() };
        vec![self.removal(), RowChange::Append { to: self.actor.clone(), queue, message }]
    }

    pub(crate) fn removal(&self) -> RowChange {
        RowChange::Remove { queue: self.queue.clone(), id: self.id() }
    }

    fn rows(&self, changes: Vec<RowChange>) -> Rows {
        self.rows_at(true, changes)
    }

    pub(crate) fn rows_at(&self, is_first: bool, changes: Vec<RowChange>) -> Rows {
        let (queue, version) = (self.queue.clone(), self.stored.progress.version);
        Rows::new(vec![Condition::Message { queue, id: self.id(), version, is_first }], changes)
    }
}

/// Returns the progress of a message that is due at this time, unless it follows its journal.
fn progress(history: &History, due: SystemTime) -> Progress {
    let never = if history.watched.is_some() { *WATCHING } else { *NEVER };
    Progress { due: if history.has_journal { never } else { due }, ..at_once(history) }
}

fn at_once(history: &History) -> Progress {
    let due = SystemTime::UNIX_EPOCH;
    Progress { version: fastrand::u64(1..1 << 63), due, note: history.encode_to_vec().into() }
}
