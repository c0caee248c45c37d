//! The state of a limit for one key. It is stored, so its form is frozen. No I/O or clocks.
//!
//! A step with several limits tells only the first. Each limit that has a place for it passes its request on to the next, and the last
//! one answers the job. All later events take the same way, so none overtakes the request.

use std::collections::BTreeMap;
use std::time::SystemTime;

use serde::{Deserialize, Serialize};

use crate::limit::Numbers;
use crate::operation::job::{PlaceEvent, PlaceEventKind};
use crate::operation::journal::JournalRows;
use crate::storage::commit::RowChange;
use crate::storage::from_millis;

/// The times of beginnings are rounded up to this part of `per`, so that a high rate needs little room.
const PARTS: i64 = 200;

/// Times are Unix milliseconds.
#[derive(Default, Serialize, Deserialize)]
pub(crate) struct Places {
    numbers: Numbers,
    /// By ticket, each with true once its attempt is known to have begun.
    taken: BTreeMap<String, bool>,
    /// The costs of the attempts that have begun by each time.
    beginnings: BTreeMap<i64, u64>,
    /// The costs of the places that are taken, unless they are 1.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    costs: BTreeMap<String, u32>,
    /// The jobs that have them.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    jobs: BTreeMap<String, String>,
    /// The limits to which their requests were passed on.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    next_limits: BTreeMap<String, String>,
}

impl Places {
    /// Takes the numbers of a request. Returns what passes it on, if its request has gone to a further limit.
    pub(crate) fn hear(&mut self, event: &PlaceEvent) -> Option<RowChange> {
        // An attempt that has its place may have asked before the numbers were changed.
        if matches!(event.kind(), PlaceEventKind::Ask | PlaceEventKind::Numbers) {
            self.numbers = event.numbers.unwrap_or(self.numbers);
        }
        self.next_limits.get(&event.ticket).map(|next| event.passed_on().sent_to(next))
    }

    /// Gives a request its place. Returns what tells its job, or asks its next limit.
    pub(crate) fn grant(&mut self, asked: &PlaceEvent) -> Option<RowChange> {
        let (job, grant) = asked.job.parse().ok().zip(asked.grant.as_ref())?;
        self.taken.insert(asked.ticket.clone(), false);
        self.jobs.insert(asked.ticket.clone(), asked.job.clone());
        self.costs.extend(asked.cost.map(|cost| (asked.ticket.clone(), cost)));
        let Some(next) = asked.next_limit() else { return Some(JournalRows::of(&job).news(grant)) };
        self.next_limits.insert(asked.ticket.clone(), next.to_owned());
        Some(asked.passed_on().sent_to(next))
    }

    /// An attempt counts from the time at which the limit hears of it, and until then as one that is just beginning.
    pub(crate) fn begun(&mut self, ticket: &str, now: i64) {
        if self.taken.get_mut(ticket).is_some_and(|has_begun| !std::mem::replace(has_begun, true))
            && self.numbers.rate.is_some()
        {
            let part = (self.numbers.per_ms / PARTS).max(1);
            *self.beginnings.entry((now / part + 1) * part).or_default() += self.cost_of(ticket);
        }
    }

    /// Returns false if the ticket has no place.
    pub(crate) fn free(&mut self, ticket: &str) -> bool {
        self.costs.remove(ticket);
        self.jobs.remove(ticket);
        self.next_limits.remove(ticket);
        self.taken.remove(ticket).is_some()
    }

    fn cost_of(&self, ticket: &str) -> u64 {
        self.costs.get(ticket).map_or(1, |cost| u64::from(*cost))
    }

    pub(crate) fn numbers(&self) -> Numbers {
        self.numbers
    }

    pub(crate) fn holding(&self) -> usize {
        self.taken.len()
    }

    pub(crate) fn holders(&self) -> impl Iterator<Item = &String> {
        self.jobs.values()
    }

    /// Returns what counts towards the rate at this time.
    pub(crate) fn used(&mut self, now: i64) -> u64 {
        let per_ms = self.numbers.per_ms;
        self.beginnings.retain(|time, _| time + per_ms > now);
        let beginning = self.taken.iter().filter(|(_, has_begun)| !**has_begun);
        beginning.map(|(ticket, _)| self.cost_of(ticket)).chain(self.beginnings.values().copied()).sum()
    }

    /// A cost above the whole rate, as after a deploy that lowers it, has room when nothing else counts.
    pub(crate) fn has_room(&mut self, cost: Option<u32>, now: i64) -> bool {
        let (Numbers { at_once, rate, .. }, used) = (self.numbers, self.used(now));
        at_once.is_none_or(|most| self.taken.len() < most as usize)
            && rate.is_none_or(|most| used <= u64::from(most.saturating_sub(cost.unwrap_or(1))))
    }

    pub(crate) fn is_unused(&self) -> bool {
        self.taken.is_empty() && self.beginnings.is_empty()
    }

    /// Returns the time at which a request may find room or, if none waits, the state can be deleted.
    pub(crate) fn next_time(&self, is_awaited: bool) -> Option<SystemTime> {
        let time =
            if is_awaited { self.beginnings.keys().next() } else { self.beginnings.keys().next_back() };
        time.map(|time| from_millis(time + self.numbers.per_ms))
    }
}
