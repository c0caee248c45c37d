//! What a suspended job notes when it only waits for the children of one group. It is stored, so its form is frozen.
//!
//! 1. **The end of each child wakes the job, but needs no replay** while others are open and all have succeeded. It is only counted.
//! 2. **Any other news has the job replayed**, as has a silo that does not know this note. A count that is too high does the same.

use prost::Message;

use crate::rules::workflows::{Entry, EntryKind, News, Rest};

#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub(crate) struct Gathering {
    /// The children that have not ended by the position below.
    #[prost(uint32, tag = "1")]
    open_children: u32,
    /// The position of the last entry that was looked at.
    #[prost(uint64, tag = "2")]
    position: u64,
}

impl Gathering {
    /// Returns `None` unless the run waits for several children of one group, and for nothing else.
    pub(super) fn of(rest: &Rest, read: News) -> Option<Self> {
        let open_children = rest.children_of_group;
        read.position.filter(|_| open_children > 1).map(|position| Self { open_children, position })
    }

    pub(crate) fn position(self) -> u64 {
        self.position
    }

    /// Takes the next entry of the journal. Returns `None` if the job must run.
    pub(crate) fn after(self, position: u64, entry: &Entry) -> Option<Self> {
        let ended = match entry.kind() {
            EntryKind::Delivered if entry.number().is_multiple_of(2) && entry.outcome().is_ok() => 1,
            kind if kind.is_news() => return None,
            _ => 0,
        };
        (self.open_children > ended).then(|| Self { open_children: self.open_children - ended, position })
    }
}
