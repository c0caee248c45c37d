//! A message or a job in its queue, and the rows for each way in which it can go on. No I/O or clocks.
//!
//! The rows of a run require that the message is still the first of its queue, and has the version that was read.

use std::time::{Duration, SystemTime};

use prost::Message;
use quark_core::{Error, host};

use super::history::History;
use super::run::Ending;
use super::{Operation, OperationKind};
use crate::letter::{Body, StoredError};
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

    pub(crate) fn kind(&self) -> OperationKind {
        if self.queue == Queue::JOBS { OperationKind::Job } else { OperationKind::Message }
    }

    pub(crate) fn history(&self) -> &History {
        &self.history
    }

    /// Returns true for a message that has not been tried, and can be read.
    pub(crate) fn is_fresh(&self) -> bool {
        self.body.is_some() && self.stored.progress.note.is_empty()
    }

    /// Returns true if a repetition could make calls whose keys are gone.
    pub(crate) fn has_outlived_keys(&self, now: SystemTime) -> bool {
        self.history.keys_until.is_some_and(|until| from_millis(until) < now)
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
        (self.rows(vec![self.update(progress)]), Self { stored, history: history.clone(), ..self.clone() })
    }

    /// Returns the rows for a turn of a job that goes on. A new history keeps the version, so that the claim stays.
    pub(crate) fn held(&self, history: Option<&History>) -> Rows {
        let same_version =
            |history| Progress { version: self.stored.progress.version, ..progress(history, self.due()) };
        self.rows(history.map(|history| self.update(same_version(history))).into_iter().collect())
    }

    /// Returns the rows that store an ending. `remark` follows the error of a message that is set aside.
    pub(crate) fn ended(&self, ending: &Ending, history: &History, remark: &str) -> Rows {
        self.rows(match ending {
            Ending::Done => vec![self.removal()],
            // It must hold up no other message from outside.
            Ending::Repeat(due) if self.queue == Queue::OUTSIDE => {
                self.moves(Queue::alone(self.id()), progress(history, *due))
            }
            Ending::Repeat(due) => vec![self.update(progress(history, *due))],
            Ending::GivenUp(error) => self.given_up(error, history.clone(), remark),
            Ending::Released => vec![self.update(progress(history, self.due()))],
            Ending::Superseded => Vec::new(),
        })
    }

    fn given_up(&self, error: &Error, mut history: History, remark: &str) -> Vec<RowChange> {
        let Some(instead) = self.body.as_ref().and_then(|body| body.on_error.as_ref()) else {
            history.add_attempt(error);
            history.problem.push_str(remark);
            return self.moves(Queue::ASIDE, progress(&history, SystemTime::UNIX_EPOCH));
        };
        let body = Body { cause: Some(StoredError::from(error)), ..*instead.body.clone() };
        let message = StoredMessage::new(Queue::OUTSIDE, body.encode_to_vec().into());
        // It is in no order with other messages, and must not wait behind one that fails.
        vec![self.removal(), RowChange::Append { to: instead.to(), queue: Queue::OUTSIDE, message }]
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

    /// Returns the rows that put a job at the end of the actor's jobs.
    pub(crate) fn moved_to_jobs(&self) -> Rows {
        self.rows(self.moves(Queue::JOBS, progress(&self.history, SystemTime::UNIX_EPOCH)))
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
        let keys_until = self.history.keys_until.filter(|_| !self.has_outlived_keys(now));
        let mut history = History { keys_until, ..self.history.clone() };
        history.forget_troubles();
        let progress = progress(&history, SystemTime::UNIX_EPOCH);
        let changes = match self.queue == Queue::ASIDE {
            true => self.moves(self.stored.sender.clone(), progress),
            false => vec![self.update(progress)],
        };
        Some(self.rows_at(false, changes))
    }

    pub(crate) fn dropped(&self) -> Rows {
        self.rows_at(false, vec![self.removal()])
    }

    // ---- Rows ----------------------------------------------------------------------------------------------------

    fn update(&self, progress: Progress) -> RowChange {
        RowChange::Update { queue: self.queue.clone(), id: self.id(), progress }
    }

    fn moves(&self, queue: Queue, progress: Progress) -> Vec<RowChange> {
        let message = StoredMessage { progress, ..self.stored.clone() };
        vec![self.removal(), RowChange::Append { to: self.actor.clone(), queue, message }]
    }

    fn removal(&self) -> RowChange {
        RowChange::Remove { queue: self.queue.clone(), id: self.id() }
    }

    fn rows(&self, changes: Vec<RowChange>) -> Rows {
        self.rows_at(true, changes)
    }

    fn rows_at(&self, is_first: bool, changes: Vec<RowChange>) -> Rows {
        let (queue, version) = (self.queue.clone(), self.stored.progress.version);
        Rows::new(vec![Condition::Message { queue, id: self.id(), version, is_first }], changes)
    }
}

fn progress(history: &History, due: SystemTime) -> Progress {
    Progress { version: fastrand::u64(1..1 << 63), due, note: history.encode_to_vec().into() }
}
