//! The changes of one job's journal, and the ids that follow from its steps. Those are stored, so they are frozen. No I/O or clocks.

use quark_core::{Text, shaped};

use super::entries::{Entry, EntryKind};
use super::path::StepPath;
use super::signals::Signal;
use crate::rules::jobs::{PlaceEvent, PlaceEventKind, Standing};
use crate::rules::runs::digest;
use crate::storage::commit::{Condition, RowChange};
use crate::storage::jobs::{EntryKey, JobChange, JobCondition, JobId};
use crate::storage::queues::MessageId;
use crate::values::limit::Limit;

/// Returns what a suspended job remembers of the state that it has seen.
pub(crate) fn state_digest(state: &[u8]) -> Vec<u8> {
    digest(shaped::data(state)).to_be_bytes().into()
}

#[derive(Clone, Copy)]
pub(crate) struct JournalRows<'a>(&'a JobId);

impl<'a> JournalRows<'a> {
    pub(crate) fn of(job: &'a JobId) -> Self {
        Self(job)
    }

    /// Adds an entry of the job's own. Of those with a number, only the highest is kept.
    pub(crate) fn added(self, entry: &Entry) -> RowChange {
        self.added_after(entry, i64::MAX.unsigned_abs())
    }

    /// The same for a run that has read so much news, and wants to know whether there is more.
    pub(crate) fn added_after(self, entry: &Entry, news_read: u64) -> RowChange {
        RowChange::job(self.0, JobChange::Add { entry: entry.stored(), news_read })
    }

    /// Adds an entry from outside of the job, which wakes it.
    pub(crate) fn news(self, entry: &Entry) -> RowChange {
        RowChange::job(self.0, JobChange::Tell { entry: entry.stored(), retries: None })
    }

    pub(crate) fn signalled(self, signal: &Signal) -> RowChange {
        self.news(&Entry::of_signal(signal))
    }

    /// Adds a signal that the job's predecessor has left unread.
    pub(crate) fn passed_on(self, signal: &Signal) -> RowChange {
        self.news(&Entry::of_passed_signal(signal))
    }

    pub(crate) fn lacks_signal(self, signal: &Signal) -> Condition {
        self.lacks(EntryKind::Signal.key(&StepPath::stored(signal.id())), 0)
    }

    pub(crate) fn removed(self, key: EntryKey) -> RowChange {
        RowChange::job(self.0, JobChange::Remove(key))
    }

    /// Returns the condition that the journal has no such entry with at least this number.
    pub(crate) fn lacks(self, key: EntryKey, number: u32) -> Condition {
        Condition::Job(JobCondition::NoEntry(self.0.message(), key, number))
    }

    /// Returns the operation id of a step. Other services remember it across an update.
    pub(crate) fn step_id(self, path: &StepPath) -> Text {
        self.id_of("step", path).to_string().into()
    }

    /// Returns the id of the child that a step starts.
    pub(crate) fn child_id(self, path: &StepPath) -> MessageId {
        self.id_of("child", path)
    }

    /// Returns the name by which limits know the place of an entry.
    pub(crate) fn ticket(self, place: &Entry) -> String {
        self.id_of(&format!("place {}", place.number()), &place.path()).to_string()
    }

    /// Returns what a limit is told about that place.
    pub(crate) fn told(self, place: &Entry, kind: PlaceEventKind, limit: Option<&Limit>) -> RowChange {
        self.event(place, kind, limit).sent_to(place.other())
    }

    /// Returns the request for it.
    pub(crate) fn asked(self, place: &Entry, limit: &Limit, standing: Standing) -> RowChange {
        let mut event = self.event(place, PlaceEventKind::Ask, Some(limit));
        (event.job, event.standing) = (self.0.to_string(), Some(standing));
        event.grant = Some(Entry::of_place(&place.path(), EntryKind::Granted, place.number(), place.other()));
        event.sent_to(place.other())
    }

    fn event(self, place: &Entry, kind: PlaceEventKind, limit: Option<&Limit>) -> PlaceEvent {
        let demands = limit.filter(|limit| place.is_request_for(limit)).map(Limit::demands);
        PlaceEvent::new(self.ticket(place), kind, demands.unwrap_or_default())
    }

    /// Same as [`freed`](Self::freed) for a place that was granted to a job which could not come to use it.
    pub(crate) fn returned(self, asked: &Entry, may_be_used: bool) -> (Entry, RowChange) {
        (Entry::of_returned_slot(asked), self.freed(asked, may_be_used, None).1)
    }

    /// Returns the entry that gives a place up, and what tells its limit.
    pub(crate) fn freed(self, asked: &Entry, is_granted: bool, limit: Option<&Limit>) -> (Entry, RowChange) {
        let kind = if is_granted { PlaceEventKind::Free } else { PlaceEventKind::Withdraw };
        (Entry::of_place(&asked.path(), EntryKind::Freed, asked.number(), ""), self.told(asked, kind, limit))
    }

    pub(crate) fn id_of(self, what: &str, path: &StepPath) -> MessageId {
        MessageId(digest(format!("{}\n{what}\n{}", self.0.message(), path.as_str()).as_bytes()))
    }
}
