//! What a request in a mailbox is for.

use std::sync::Arc;

use quark_core::Request;
use quark_core::host::CallKey;

use super::code::StopReason;
use super::{Delivery, Event, JobRun, Operation, OperationKind, RunRecorder};

#[derive(Clone)]
pub(crate) enum Purpose {
    Call,
    /// A call with a key. An interleaved one may only read.
    Keyed(Arc<(CallKey, Operation)>),
    Message(Arc<Delivery>),
    Job(Arc<JobRun>),
    /// The notice of a reminder that may be due.
    Reminder,
    /// Quark stores the cron reminders that the type declares.
    Declaration,
    /// An interleaved method on another silo asks for a turn.
    RemoteTurn,
}

impl Purpose {
    pub(crate) fn operation(&self) -> Option<&Operation> {
        match self {
            Self::Keyed(keyed) => Some(&keyed.1),
            Self::Message(message) => Some(message.operation()),
            Self::Job(job) => Some(job.operation()),
            _ => None,
        }
    }

    pub(crate) fn kind(&self) -> Option<OperationKind> {
        self.operation().map(|operation| operation.kind)
    }

    pub(crate) fn job(&self) -> Option<&Arc<JobRun>> {
        if let Self::Job(job) = self { Some(job) } else { None }
    }

    pub(crate) fn is_stored(&self) -> bool {
        matches!(self, Self::Message(_) | Self::Job(_))
    }

    /// Returns true for stored work that must be read again.
    pub(crate) fn is_outdated(&self) -> bool {
        matches!(self, Self::Message(message) if message.is_outdated())
            || self.job().is_some_and(|job| job.is_outdated())
    }

    /// Precedes the method. Returns false if that must not begin.
    pub(crate) fn begin(&self, request: &Request) -> bool {
        match self {
            Self::Message(message) => message.begin(request),
            Self::Job(job) => {
                RunRecorder::install(job, request);
                job.begin(request)
            }
            _ => true,
        }
    }

    /// Ends the run of stored work that has not begun.
    pub(crate) fn give_back(&self) {
        match self {
            Self::Message(message) => message.report(Event::Cancelled),
            Self::Job(job) => job.cancel(StopReason::Left),
            _ => {}
        }
    }

    /// Returns true if the request always finds room in the mailbox, and takes none from calls.
    pub(crate) fn is_guest(&self) -> bool {
        self.is_stored() || matches!(self, Self::RemoteTurn)
    }

    /// Returns true if its turn may begin before earlier ones are stored, and the next before itself.
    pub(crate) fn overlaps(&self, with_overlap_saves: bool) -> bool {
        match self {
            Self::Call | Self::Keyed(_) => with_overlap_saves,
            Self::Message(_) | Self::Job(_) => true,
            // The first reads its row, and the second shows the state to another silo.
            Self::Reminder | Self::RemoteTurn => false,
            Self::Declaration => false,
        }
    }
}
