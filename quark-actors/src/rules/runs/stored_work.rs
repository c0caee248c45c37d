//! What messages and jobs have in common in the store. No I/O or clocks.

use std::time::SystemTime;

use super::history::History;
use super::message::{QueuedMessage, method_of};
use crate::rules::jobs::StoredJob;
use crate::storage::ActorKey;
use crate::storage::queues::MessageId;
use crate::values::letter::Body;
use crate::values::reminder::DueCall;

#[derive(Clone)]
pub(crate) enum StoredWork {
    Message(Box<QueuedMessage>),
    Job(StoredJob),
}

impl From<QueuedMessage> for StoredWork {
    fn from(message: QueuedMessage) -> Self {
        Self::Message(Box::new(message))
    }
}

impl From<StoredJob> for StoredWork {
    fn from(job: StoredJob) -> Self {
        Self::Job(job)
    }
}

/// Returns the job that a message is, as its start will store it.
impl From<&QueuedMessage> for StoredJob {
    fn from(message: &QueuedMessage) -> Self {
        Self::new(message.job_id(), message.sender_queue().clone(), message.sent(), message.body().clone())
    }
}

impl StoredWork {
    pub(crate) fn job(&self) -> Option<&StoredJob> {
        if let Self::Job(job) = self { Some(job) } else { None }
    }

    pub(crate) fn actor(&self) -> &ActorKey {
        match self {
            Self::Message(message) => message.actor(),
            Self::Job(job) => job.actor(),
        }
    }

    pub(crate) fn id(&self) -> MessageId {
        match self {
            Self::Message(message) => message.id(),
            Self::Job(job) => job.id().message(),
        }
    }

    /// Returns its sender; `None` if it came from outside of actors, or is an `on_error`.
    pub(crate) fn sender(&self) -> Option<ActorKey> {
        match self {
            Self::Message(message) => message.sender_queue().sender(),
            Self::Job(job) => job.row().start.sender.sender(),
        }
    }

    pub(crate) fn sent(&self) -> SystemTime {
        match self {
            Self::Message(message) => message.sent(),
            Self::Job(job) => job.row().start.sent,
        }
    }

    /// Returns the time of its next attempt; the epoch if it does not wait for a time.
    pub(crate) fn due(&self) -> SystemTime {
        match self {
            Self::Message(message) => message.due(),
            Self::Job(job) => job.row().due().unwrap_or(SystemTime::UNIX_EPOCH),
        }
    }

    /// It has no method if it cannot be read.
    pub(crate) fn body(&self) -> &Body {
        match self {
            Self::Message(message) => message.body(),
            Self::Job(job) => job.body(),
        }
    }

    pub(crate) fn method(&self) -> &str {
        method_of(self.body())
    }

    pub(crate) fn history(&self) -> &History {
        match self {
            Self::Message(message) => message.history(),
            Self::Job(job) => job.history(),
        }
    }

    /// Returns the reminder that has started this job.
    pub(crate) fn due_call(&self) -> Option<DueCall> {
        self.job().map_or_else(|| self.body().due_call.as_deref().map(DueCall::from), StoredJob::due_call)
    }
}
