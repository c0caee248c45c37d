//! The state of a limit for one key. It is stored, so its form is frozen. No I/O or clocks.
//!
//! A step with several limits tells only the first. Each limit that has a place for it passes its request on to the next, and the last
//! one answers the job. All later events take the same way, so none overtakes the request.
//!
//! The fairness keys of requests [take turns](KeyCursor), and the requests of one key are served in order. There are three exceptions:
//!
//! 1. **A slot that is held for a child is lent to one of its descendants at a time**, so a family never waits for itself. The jobs
//!    ahead of them in their lines may borrow it too, and so may their descendants.
//! 2. **A request goes first whose job has had an offer, and could not come to use it.**
//! 3. **A request makes way for one whose family holds a limit that it needs next**, even if it has its slot already. Each would
//!    otherwise wait for the other.

use std::cell::LazyCell;
use std::collections::{BTreeMap, BTreeSet};
use std::time::SystemTime;

use quark_core::{Error, Result};
use serde::{Deserialize, Serialize};

use super::place_event::{PlaceEvent, PlaceEventKind};
use crate::rules::workflows::JournalRows;
use crate::storage::commit::RowChange;
use crate::storage::jobs::{JobId, KeyCursor};
use crate::storage::{from_millis, to_millis};
use crate::values::limit::{LIMITS, Numbers, OFFER, shown};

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
    /// The children for which they are held.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    children: BTreeMap<String, String>,
    /// The jobs that are [ahead](PlaceEvent::ahead) of those children.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    ahead: BTreeMap<String, BTreeSet<String>>,
    /// For those that are borrowed: the ticket of the lender.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    loans: BTreeMap<String, String>,
    /// When their jobs are to be looked at, each with true if it also has the slots of other limits.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    offers: BTreeMap<String, (i64, bool)>,
    /// The lenders for which a request may wait.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    wanted: BTreeSet<String>,
    /// For those that were passed on: what they [need](PlaceEvent::needs).
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    needs: BTreeMap<String, Vec<String>>,
    /// The limits that the families of waiting requests may hold.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    held_by_waiting: BTreeSet<String>,
    /// A request may wait that goes first.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    has_returning: bool,
    /// Where the round of the keys stands, while a request with a fairness key may wait.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    round: Option<KeyCursor>,
    /// Requests wait. A stored state may lack this mark although they do.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    is_awaited: bool,
}

impl Places {
    /// Reads the state of the limit with this id.
    ///
    /// # Errors
    /// `HANDLER_FAILED` if it is damaged. Nobody knows then how many slots are in use.
    pub(crate) fn read(id: &str, state: &[u8]) -> Result<Self> {
        serde_json::from_slice(state).map_err(|_| {
            Error::from(format!(
                "the limit {:?} is damaged in the store, and gives out no slots; `quark state delete {LIMITS} {id:?}` resets it",
                shown(id)
            ))
        })
    }

    /// Takes the numbers of a request, or the jobs ahead of its child. Returns what passes it on, if its request has gone to a further limit.
    pub(crate) fn hear(&mut self, event: &PlaceEvent) -> Option<RowChange> {
        // An attempt that has its place may have asked before the numbers were changed.
        if matches!(event.kind(), PlaceEventKind::Ask | PlaceEventKind::Numbers) {
            self.numbers = event.numbers.unwrap_or(self.numbers);
        }
        if !event.ahead.is_empty()
            && self.numbers.at_once.is_some()
            && self.children.contains_key(&event.ticket)
        {
            self.ahead.insert(event.ticket.clone(), event.ahead.iter().cloned().collect());
            self.wanted.insert(event.ticket.clone());
        }
        self.next_limits.get(&event.ticket).map(|next| event.passed_on().sent_to(next))
    }

    /// Returns true if a new request can borrow a slot at once, for which no other waits.
    pub(crate) fn can_lend_to(&mut self, asked: &PlaceEvent, now: i64) -> bool {
        self.free_lender(asked).is_some_and(|lender| !self.wanted.contains(lender))
            && self.has_rate_for(asked.cost, now)
    }

    /// Notes a request that waits.
    pub(crate) fn expect(&mut self, asked: &PlaceEvent) {
        if !asked.turn().key.is_empty() {
            self.round.get_or_insert_default();
        }
        self.has_returning |= asked.is_returning();
        self.held_by_waiting.extend(asked.held().iter().cloned());
        self.wanted.extend(self.lenders(asked).cloned().collect::<Vec<_>>());
    }

    /// The same for all that wait.
    pub(crate) fn expect_only(&mut self, line: &[PlaceEvent]) {
        (self.has_returning, self.wanted, self.held_by_waiting) = Default::default();
        self.round.take_if(|_| line.is_empty());
        line.iter().for_each(|asked| self.expect(asked));
    }

    /// Returns `None` while no request has a fairness key.
    pub(crate) fn round(&self) -> Option<&KeyCursor> {
        self.round.as_ref()
    }

    /// Returns true if a request anywhere in the line may get a slot now.
    pub(crate) fn may_favour(&mut self, now: i64) -> bool {
        self.has_returning && self.has_room(None, now)
            || self.wanted.iter().any(|lender| !self.is_lent(lender)) && self.has_rate_for(None, now)
    }

    /// Takes the request out of the line that gets a slot next, if any does now. The line is in the order of the turns.
    pub(crate) fn take_next(&mut self, line: &mut Vec<PlaceEvent>, now: i64) -> Option<PlaceEvent> {
        let borrower = line.iter().position(|asked| self.free_lender(asked).is_some());
        let borrower = borrower.filter(|place| self.has_rate_for(line[*place].cost, now));
        let first = line.iter().position(PlaceEvent::is_returning).unwrap_or(0);
        let needs: Vec<_> =
            line.get(first)?.needs().filter(|it| self.held_by_waiting.contains(*it)).collect();
        let holds_them = |asked: &PlaceEvent| asked.held().iter().any(|limit| needs.contains(&limit));
        let first = if needs.is_empty() { first } else { line.iter().position(holds_them).unwrap_or(first) };
        let place = borrower.or_else(|| self.has_room(line.get(first)?.cost, now).then_some(first))?;
        // An exception must not make the round skip other keys.
        if let Some(round) = self.round.as_mut().filter(|_| place == 0) {
            round.pass(&line[0].turn(), now);
        }
        Some(line.remove(place))
    }

    /// Iterates over the slots that are held for the job of a request, for an ancestor of it, or for a job behind one of these.
    fn lenders(&self, asked: &PlaceEvent) -> impl Iterator<Item = &String> {
        let family = asked.standing.as_ref().map_or(&[][..], |standing| &standing.family);
        let children =
            self.children.iter().take_while(|_| !family.is_empty() && self.numbers.at_once.is_some());
        let own = LazyCell::new(|| asked.job.parse().ok().map(|job: JobId| job.message().to_string()));
        let behind = self
            .ahead
            .iter()
            .filter(move |(_, ahead)| own.iter().chain(family).any(|job| ahead.contains(job)));
        let relatives = children.filter(|(_, child)| family.contains(child));
        relatives.map(|(ticket, _)| ticket).chain(behind.map(|(ticket, _)| ticket))
    }

    fn free_lender(&self, asked: &PlaceEvent) -> Option<&String> {
        self.lenders(asked).find(|lender| !self.is_lent(lender))
    }

    fn is_lent(&self, ticket: &str) -> bool {
        self.loans.values().any(|lender| lender == ticket)
    }

    /// Returns the tickets and the jobs whose offers are to be looked at.
    pub(crate) fn due_offers(&self, is_awaited: bool, now: i64) -> Vec<(String, JobId)> {
        let due = self.watched_offers(is_awaited).filter(|(_, time)| *time <= now);
        due.filter_map(|(ticket, _)| Some((ticket.clone(), self.jobs.get(ticket)?.parse().ok()?))).collect()
    }

    /// Only the first limit of a step would know whether others wait for its slots.
    fn watched_offers(&self, is_awaited: bool) -> impl Iterator<Item = (&String, i64)> {
        let watched =
            self.offers.iter().filter(move |(ticket, (_, has_others))| match self.needs.get(*ticket) {
                Some(needs) => needs.iter().any(|limit| self.held_by_waiting.contains(limit)),
                None => is_awaited || *has_others,
            });
        watched.map(|(ticket, (time, _))| (ticket, *time))
    }

    /// Sets the time of the next look at an offer, or ends them.
    pub(crate) fn look_again(&mut self, ticket: &str, time: Option<SystemTime>) {
        match time.zip(self.offers.get_mut(ticket)) {
            Some((time, offer)) => offer.0 = to_millis(time),
            None => drop(self.offers.remove(ticket)),
        }
    }

    /// Gives a request its place. Returns what tells its job, or asks its next limit.
    pub(crate) fn grant(&mut self, asked: &PlaceEvent, now: SystemTime) -> Option<RowChange> {
        let ((job, grant), ticket) = (asked.job.parse().ok().zip(asked.grant.as_ref())?, &asked.ticket);
        self.loans.extend(self.free_lender(asked).map(|lender| (ticket.clone(), lender.clone())));
        let child = asked.standing.as_ref().map(|standing| &standing.child).filter(|child| !child.is_empty());
        self.children.extend(child.map(|child| (ticket.clone(), child.clone())));
        self.taken.insert(ticket.clone(), false);
        self.jobs.insert(ticket.clone(), asked.job.clone());
        self.costs.extend(asked.cost.map(|cost| (ticket.clone(), cost)));
        self.offers.insert(ticket.clone(), (to_millis(now + OFFER), asked.is_passed_on));
        let Some(next) = asked.next_limit() else { return Some(JournalRows::of(&job).news(grant)) };
        self.needs.insert(ticket.clone(), asked.needs().cloned().collect());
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
        self.needs.remove(ticket);
        self.children.remove(ticket);
        self.ahead.remove(ticket);
        self.offers.remove(ticket);
        self.wanted.remove(ticket);
        // Whoever has borrowed from it has the slot in its place.
        let (lender, borrower) =
            (self.loans.remove(ticket), self.loans.extract_if(.., |_, lender| lender == ticket).next());
        self.loans.extend(borrower.zip(lender).map(|((borrower, _), lender)| (borrower, lender)));
        self.taken.remove(ticket).is_some()
    }

    fn cost_of(&self, ticket: &str) -> u64 {
        self.costs.get(ticket).map_or(1, |cost| u64::from(*cost))
    }

    pub(crate) fn numbers(&self) -> Numbers {
        self.numbers
    }

    pub(crate) fn holding(&self) -> usize {
        self.taken.len().saturating_sub(self.loans.len())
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

    pub(crate) fn has_room(&mut self, cost: Option<u32>, now: i64) -> bool {
        self.has_rate_for(cost, now) && self.numbers.at_once.is_none_or(|most| self.holding() < most as usize)
    }

    /// Returns the most requests that can get a slot now, without borrowing one.
    pub(crate) fn room(&mut self, now: i64) -> usize {
        let used = self.used(now);
        let of_rate = self.numbers.rate.map(|most| u64::from(most).saturating_sub(used) as usize);
        let of_slots = self.numbers.at_once.map(|most| (most as usize).saturating_sub(self.holding()));
        of_rate.into_iter().chain(of_slots).min().unwrap_or(usize::MAX)
    }

    /// A cost above the whole rate, as after a deploy that lowers it, has room when nothing else counts.
    fn has_rate_for(&mut self, cost: Option<u32>, now: i64) -> bool {
        let used = self.used(now);
        self.numbers.rate.is_none_or(|most| used <= u64::from(most.saturating_sub(cost.unwrap_or(1))))
    }

    pub(crate) fn set_awaited(&mut self, is_awaited: bool) {
        self.is_awaited = is_awaited;
    }

    /// Returns false if a count of the waiting requests need not read its queue.
    pub(crate) fn may_be_awaited(&mut self, now: i64) -> bool {
        self.is_awaited || !self.has_room(None, now)
    }

    pub(crate) fn is_unused(&self) -> bool {
        self.taken.is_empty() && self.beginnings.is_empty()
    }

    /// Returns the time at which an offer is to be looked at, a request may find room or, if none waits, the state can be deleted.
    pub(crate) fn next_time(&self, is_awaited: bool) -> Option<SystemTime> {
        let time =
            if is_awaited { self.beginnings.keys().next() } else { self.beginnings.keys().next_back() };
        let offers = self.watched_offers(is_awaited).map(|(_, time)| time);
        time.map(|time| time + self.numbers.per_ms).into_iter().chain(offers).min().map(from_millis)
    }
}
