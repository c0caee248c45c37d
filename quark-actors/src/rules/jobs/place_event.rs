//! The rows in the inbox of a limit. They are stored, so their form is frozen.

use prost::Message;

use crate::rules::workflows::Entry;
use crate::storage::ActorKey;
use crate::storage::commit::RowChange;
use crate::storage::jobs::Turn;
use crate::storage::queues::{Queue, StoredMessage};
use crate::values::limit::{Demand, LIMITS, Numbers};

#[derive(Clone, Copy, Debug, PartialEq, Eq, prost::Enumeration)]
#[repr(i32)]
pub(crate) enum PlaceEventKind {
    Ask = 0,
    /// The attempt has begun, and goes on.
    Begun = 1,
    /// The place may have been used.
    Free = 2,
    /// The job has not seen it granted.
    Withdraw = 3,
    /// It still waits, and its program has these numbers. Or it has its slot, and names the jobs [ahead](PlaceEvent::ahead).
    Numbers = 4,
}

/// What a job tells a limit about a place.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct PlaceEvent {
    /// Names the place.
    #[prost(string, tag = "16")]
    pub(crate) ticket: String,
    #[prost(enumeration = "PlaceEventKind", tag = "17")]
    pub(crate) kind: i32,
    /// Only a request has the job, and the entry that grants it.
    #[prost(string, tag = "18")]
    pub(crate) job: String,
    #[prost(message, optional, tag = "19")]
    pub(crate) grant: Option<Entry>,
    /// As the job's program has them.
    #[prost(message, optional, tag = "20")]
    pub(crate) numbers: Option<Numbers>,
    /// See [`Demand::cost`].
    #[prost(uint32, optional, tag = "21")]
    pub(crate) cost: Option<u32>,
    /// The limits that the step needs after this one.
    #[prost(message, repeated, tag = "22")]
    further: Vec<Demand>,
    /// Only a request has it.
    #[prost(message, optional, tag = "23")]
    pub(crate) standing: Option<Standing>,
    /// The step has the slots of other limits already.
    #[prost(bool, tag = "24")]
    pub(crate) is_passed_on: bool,
    /// For a slot that is held for a child: the ids of the messages of the jobs that must end before it can run.
    #[prost(string, repeated, tag = "25")]
    pub(crate) ahead: Vec<String>,
    /// The Unix millisecond at which a request has joined the line of its limit.
    #[prost(int64, tag = "26")]
    pub(crate) waits_since: i64,
}

/// What may let a request pass others.
///
/// Jobs are named by the ids of their messages, because each run of a parent may give another actor to a child that it has not started.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct Standing {
    /// It has had its turn, and its job could not come to use it.
    #[prost(bool, tag = "1")]
    pub(crate) is_returning: bool,
    /// The job for which the step holds the slot, if it is a child.
    #[prost(string, tag = "2")]
    pub(crate) child: String,
    /// If its own job is a child: that, and its ancestors.
    #[prost(string, repeated, tag = "3")]
    pub(crate) family: Vec<String>,
    /// The limits of which that family holds a slot.
    #[prost(string, repeated, tag = "4")]
    pub(crate) held: Vec<String>,
    /// That of its job.
    #[prost(string, tag = "5")]
    pub(crate) fairness_key: String,
}

impl PlaceEvent {
    /// Returns the event for the first of these limits.
    pub(crate) fn new(ticket: String, kind: PlaceEventKind, demands: Vec<Demand>) -> Self {
        let mut demands = demands.into_iter();
        let Demand { numbers, cost, .. } = demands.next().unwrap_or_default();
        Self { ticket, kind: kind as i32, numbers, cost, further: demands.collect(), ..Self::default() }
    }

    pub(crate) fn is_returning(&self) -> bool {
        self.standing.as_ref().is_some_and(|standing| standing.is_returning)
    }

    /// Returns what decides the turn of a request. Limits have no priorities.
    pub(crate) fn turn(&self) -> Turn {
        let key = self.standing.as_ref().map_or("", |standing| &standing.fairness_key);
        Turn { priority: 0, key: key.into(), since: self.waits_since }
    }

    pub(crate) fn held(&self) -> &[String] {
        self.standing.as_ref().map_or(&[], |standing| &standing.held)
    }

    /// Iterates over the further limits at which it may have to wait for another family.
    pub(crate) fn needs(&self) -> impl Iterator<Item = &String> {
        self.further.iter().map(|demand| &demand.limit).filter(|limit| !self.held().contains(limit))
    }

    pub(crate) fn next_limit(&self) -> Option<&str> {
        self.further.first().map(|next| next.limit.as_str())
    }

    /// Returns it as the next limit gets it.
    pub(crate) fn passed_on(&self) -> Self {
        let next = Self::new(self.ticket.clone(), self.kind(), self.further.clone());
        Self {
            job: self.job.clone(),
            grant: self.grant.clone(),
            standing: self.standing.clone(),
            is_passed_on: true,
            ahead: self.ahead.clone(),
            ..next
        }
    }

    pub(crate) fn sent_to(&self, limit: &str) -> RowChange {
        let message = StoredMessage::new(Queue::EVENTS, self.encode_to_vec().into());
        RowChange::Append { to: ActorKey::new(LIMITS, limit), queue: Queue::EVENTS, message }
    }
}
