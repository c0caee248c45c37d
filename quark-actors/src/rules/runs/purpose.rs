//! What a request in a mailbox is for.

use std::sync::Arc;

use quark_core::host::CallKey;

use super::delivery::Delivery;
use super::{Operation, OperationKind};

#[derive(Clone)]
pub(crate) enum Purpose {
    Call,
    /// A call with a key. An interleaved one may only read.
    Keyed(Arc<(CallKey, Operation)>),
    /// A message or a job.
    Stored(Arc<Delivery>),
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
            Self::Stored(delivery) => Some(delivery.operation()),
            _ => None,
        }
    }

    pub(crate) fn kind(&self) -> Option<OperationKind> {
        self.operation().map(|operation| operation.kind)
    }

    pub(crate) fn delivery(&self) -> Option<&Arc<Delivery>> {
        if let Self::Stored(delivery) = self { Some(delivery) } else { None }
    }

    /// Returns true if the request always finds room in the mailbox, and takes none from calls.
    pub(crate) fn is_guest(&self) -> bool {
        matches!(self, Self::Stored(_) | Self::RemoteTurn)
    }

    /// Returns true if its turn may begin before earlier ones are stored, and the next before itself.
    pub(crate) fn overlaps(&self, with_overlap_saves: bool) -> bool {
        match self {
            Self::Call | Self::Keyed(_) => with_overlap_saves,
            Self::Stored(_) => true,
            // The first reads its row, and the second shows the state to another silo.
            Self::Reminder | Self::RemoteTurn => false,
            Self::Declaration => false,
        }
    }
}
