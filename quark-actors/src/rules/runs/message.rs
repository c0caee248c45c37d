//! A message in its queue, and the rows for each way in which it can go on. No I/O or clocks.
//!
//! The rows of a run require that the message is still the first of its queue, and has the version that was read.

use std::time::{Duration, SystemTime};

use prost::Message;
use quark_core::{Error, host};

use super::history::History;
use super::run::Ending;
use crate::persist::rows::Rows;
use crate::storage::commit::{Condition, RowChange};
use crate::storage::jobs::JobId;
use crate::storage::queues::{MessageId, Progress, Queue, StoredMessage};
use crate::storage::{ActorKey, from_millis};
use crate::values::forcing::forced_arguments;
use crate::values::letter::{Body, MAX_FAILURE, StoredError, without_middle};
use crate::values::start::Start;

/// The longest pause of a stored message whose history lacks `paused_at`.
const UNDATED_PAUSE: Duration = Duration::from_secs(60);

/// It may be a job, which is a message until the earlier ones of its sender are handled, and again once it is set aside.
#[derive(Clone)]
pub(crate) struct QueuedMessage {
    actor: ActorKey,
    queue: Queue,
    stored: StoredMessage,
    /// Without a method if it cannot be read.
    body: Body,
    history: History,
}

impl QueuedMessage {
    pub(crate) fn new(actor: ActorKey, queue: Queue, stored: StoredMessage) -> Self {
        let body = Body::decode(stored.body.clone()).unwrap_or_default();
        let history = History::decode(stored.progress.note.clone()).unwrap_or_default();
        Self { actor, queue, stored, body, history }
    }

    /// Returns the id that it has if it is a job.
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

    pub(crate) fn sent(&self) -> SystemTime {
        self.stored.sent
    }

    pub(crate) fn due(&self) -> SystemTime {
        self.stored.progress.due
    }

    pub(crate) fn body(&self) -> &Body {
        &self.body
    }

    pub(crate) fn method(&self) -> &str {
        method_of(&self.body)
    }

    pub(crate) fn history(&self) -> &History {
        &self.history
    }

    /// Returns true for a message that has not been tried, and can be read.
    pub(crate) fn is_fresh(&self) -> bool {
        !self.body.method.is_empty() && self.stored.progress.note.is_empty()
    }

    // ---- The rows of a run ---------------------------------------------------------------------------------------

    /// Returns the rows that store a history with a claim, and the message as they leave it.
    pub(crate) fn claimed(&self, history: &History) -> (Rows, Self) {
        let progress = progress(history, self.due());
        let stored = StoredMessage { progress: progress.clone(), ..self.stored.clone() };
        (self.rows(vec![self.update(progress)]), Self { stored, history: history.clone(), ..self.clone() })
    }

    /// Returns the rows that store an ending. `remark` follows the error of a message that is set aside.
    pub(crate) fn ended(&self, ending: &Ending, history: &History, remark: &str) -> Rows {
        self.rows(match ending {
            Ending::Done => vec![self.removal()],
            // It must hold up no other message from outside.
            Ending::Repeat(due) if self.queue == Queue::OUTSIDE => {
                self.moves(Queue::alone(self.id()), progress(history, *due))
            }
            Ending::Repeat(due) | Ending::Suspended(due) => vec![self.update(progress(history, *due))],
            Ending::Held => self.moves(Queue::ASIDE, at_once(history)),
            Ending::GivenUp(error) => {
                let aside = || set_aside(&self.actor, self.stored.clone(), history.clone(), error, remark);
                vec![self.removal(), on_error(&self.body, error).unwrap_or_else(aside)]
            }
            Ending::Released => vec![self.update(progress(history, self.due()))],
            Ending::Superseded => Vec::new(),
        })
    }

    /// Returns the rows that end its pause, if that has begun after `time`: the store's clock was set back since.
    pub(crate) fn unpaused_after(&self, time: SystemTime) -> Option<Rows> {
        let paused_at = self.history.paused_at.map(from_millis).or(self.due().checked_sub(UNDATED_PAUSE))?;
        let history = History { first_failure: None, paused_at: None, ..self.history.clone() };
        (paused_at > time && history.claim.is_none()).then(|| self.rows(vec![self.update(at_once(&history))]))
    }

    // ---- An operator's changes, at any place in a queue ----------------------------------------------------------

    /// Returns the rows that make the message due, as if it had not failed yet; `None` if it has not failed, or is claimed.
    pub(crate) fn retried(&self, now: SystemTime) -> Option<Rows> {
        let progress = at_once(&self.history.without_troubles(now));
        if self.queue == Queue::ASIDE {
            return Some(self.rows_at(false, self.moves(self.stored.sender.clone(), progress)));
        }
        (self.history.attempts > 0 && self.history.claim.is_none())
            .then(|| self.rows_at(false, vec![self.update(progress)]))
    }

    /// Returns it with arguments whose reader drops what it does not know, if it is held.
    pub(crate) fn forced(&self) -> Self {
        let mut forced = self.clone();
        if let Some(arguments) = forced_arguments(&self.body).filter(|_| self.history.is_held) {
            forced.body.arguments = arguments;
            forced.stored.body = forced.body.encode_to_vec().into();
        }
        forced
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

pub(super) fn method_of(body: &Body) -> &str {
    if body.method.is_empty() { "(message)" } else { &body.method }
}

/// Returns the change that sends the `on_error` of a message or a job.
pub(in crate::rules) fn on_error(body: &Body, error: &Error) -> Option<RowChange> {
    let instead = body.on_error.as_ref()?;
    let body = Body { cause: Some(StoredError::from(error)), ..*instead.body.clone() };
    // It is in no order with other messages, and must not wait behind one that fails.
    Some(Start::posted(&body, instead.to(), MessageId::random(), Queue::OUTSIDE))
}

/// Returns the change that keeps a message or a job for an operator.
pub(in crate::rules) fn set_aside(
    actor: &ActorKey,
    message: StoredMessage,
    mut history: History,
    error: &Error,
    remark: &str,
) -> RowChange {
    history.add_attempt(error);
    history.problem.push_str(remark);
    RowChange::Append {
        to: actor.clone(),
        queue: Queue::ASIDE,
        message: StoredMessage { progress: at_once(&history), ..message },
    }
}

/// Logs that a message, or a job that is not remembered, was given up.
pub(in crate::rules) fn report_given_up(id: &JobId, body: &Body, error: &Error, traceback: Option<&str>) {
    let (ActorKey { actor_type, actor_id }, method, id) = (id.actor(), method_of(body), id.message());
    let error = without_middle(host::one_line(error), MAX_FAILURE);
    if body.on_error.is_some() {
        tracing::debug!(target: quark_core::HANDLER, %actor_type, %actor_id, method, %id, %error, "a message is replaced by its on_error");
    } else {
        tracing::error!(target: quark_core::HANDLER, %actor_type, %actor_id, method, %id, %error, traceback, "a message is set aside; see `quark messages list`");
    }
}

fn progress(history: &History, due: SystemTime) -> Progress {
    Progress { version: fastrand::u64(1..1 << 63), due, note: history.encode_to_vec().into() }
}

fn at_once(history: &History) -> Progress {
    progress(history, SystemTime::UNIX_EPOCH)
}
