//! The table of calls that wait for a response. No I/O, clocks or locks.
//!
//! A call's slot is encoded in its message id, so a response finds its call without a search.

mod timer_wheel;

use std::sync::Arc;
use std::time::Duration;

use tokio::time::Instant;

use self::timer_wheel::BUCKETS;
pub(super) use self::timer_wheel::ceil_millis;
use super::abandoned_requests::OnAbandoned;
use super::call_result::Completion;
use super::message_ids::MessageIds;
use super::outbox::{Outbox, OutboxPosition, SentRanges};
use crate::types::envelope::Text;
use crate::types::error::{Error, Result};
use crate::types::names::SiloId;

/// Identifies a call in the table. A ticket of an ended call finds nothing, because its slot's generation has
/// changed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Ticket {
    slot: u32,
    generation: u32,
}

impl Ticket {
    pub(crate) fn to_bits(self) -> u64 {
        u64::from(self.slot) << 32 | u64::from(self.generation)
    }

    pub(crate) fn from_bits(bits: u64) -> Self {
        Self { slot: (bits >> 32) as u32, generation: (bits & 0xFFFF_FFFF) as u32 }
    }
}

/// The queue position of a call's request.
#[derive(Clone)]
pub(crate) struct Route {
    pub(crate) outbox: Arc<Outbox>,
    pub(crate) position: OutboxPosition,
}

/// A call in the table, or just removed from it.
pub(crate) struct CallRecord {
    pub(crate) ticket: Ticket,
    pub(crate) completion: Completion,
    /// `None` for a call from this silo to itself.
    pub(crate) route: Option<Route>,
    /// Boxed, because few calls have any.
    extras: Option<Box<CallExtras>>,
}

#[derive(Default)]
struct CallExtras {
    /// The message id, if the sender chose it.
    custom_id: Option<Box<str>>,
    /// Callbacks that tell the handler when the caller gives up; only for calls from this silo to itself.
    watchers: Vec<OnAbandoned>,
}

impl CallRecord {
    /// The message id, if the sender chose it.
    pub(crate) fn custom_id(&self) -> Option<&str> {
        self.extras.as_ref()?.custom_id.as_deref()
    }

    /// Records that the request was returned and is waiting to be resent.
    pub(crate) fn take_back(&mut self) {
        if let Some(route) = &mut self.route {
            route.position = OutboxPosition::RETURNED;
        }
    }

    /// Registers a callback to run if the caller gives up.
    pub(crate) fn watch(&mut self, then: OnAbandoned) {
        self.extras.get_or_insert_default().watchers.push(then);
    }

    /// Removes and returns the callbacks.
    pub(crate) fn take_watchers(&mut self) -> Vec<OnAbandoned> {
        self.extras.as_mut().map(|extras| std::mem::take(&mut extras.watchers)).unwrap_or_default()
    }
}

struct TimerEntry {
    call: CallRecord,
    /// The deadline in milliseconds since the table's epoch.
    tick: u64,
    /// The neighbours in the bucket's list, or [`NONE`].
    previous: u32,
    next: u32,
}

struct CallSlot {
    generation: u32,
    entry: Option<TimerEntry>,
}

/// "No slot" in the bucket lists. `heads` uses 0 instead, so that the memory of an empty wheel is all zeros and not
/// touched until used.
const NONE: u32 = u32::MAX;

pub(crate) struct CallTable {
    ids: MessageIds,
    epoch: Instant,
    slots: Vec<CallSlot>,
    free: Vec<u32>,
    /// The first slot of each bucket plus one, or 0.
    heads: Vec<u32>,
    /// One bit for each bucket that is not empty.
    occupied: Vec<u64>,
    /// Deadlines up to and including this tick have been checked.
    swept_until: u64,
    len: usize,
}

impl CallTable {
    /// Creates an empty table. Message ids start with `prefix`, which must be unique to this sender.
    pub(crate) fn new(prefix: u64, epoch: Instant) -> Self {
        Self {
            ids: MessageIds::new(prefix),
            epoch,
            slots: Vec::new(),
            free: Vec::new(),
            heads: vec![0; BUCKETS],
            occupied: vec![0; BUCKETS / 64],
            swept_until: 0,
            len: 0,
        }
    }

    /// The number of pending calls.
    pub(crate) fn len(&self) -> usize {
        self.len
    }

    /// Iterates over the pending calls.
    pub(crate) fn calls(&self) -> impl Iterator<Item = &CallRecord> {
        self.slots.iter().filter_map(|slot| Some(&slot.entry.as_ref()?.call))
    }

    /// Adds a call that ends at `deadline` at the latest.
    ///
    /// # Errors
    /// `INVALID_ARGUMENT`, with the completion, if another pending call has the same `custom_id`.
    pub(crate) fn insert(
        &mut self,
        deadline: Instant,
        custom_id: Option<&str>,
        route: Option<Route>,
        completion: Completion,
    ) -> Result<Ticket, (Error, Completion)> {
        if let Some(custom_id) = custom_id
            && let Err(error) = self.ids.check_unused(custom_id)
        {
            return Err((error, completion));
        }
        let tick = self.tick_after(deadline).max(self.swept_until + 1);
        let slot = self.free.pop().unwrap_or_else(|| {
            self.slots.push(CallSlot { generation: 0, entry: None });
            u32::try_from(self.slots.len() - 1).expect("the capacity is below 2^32")
        });
        let ticket = Ticket { slot, generation: self.slots[slot as usize].generation };
        let extras = custom_id.map(|custom_id| {
            self.ids.add_custom(custom_id, ticket.to_bits());
            Box::new(CallExtras { custom_id: Some(custom_id.into()), ..CallExtras::default() })
        });
        let next = self.add_to_bucket(slot, tick);
        self.slots[slot as usize].entry = Some(TimerEntry {
            call: CallRecord { ticket, completion, route, extras },
            tick,
            previous: NONE,
            next,
        });
        self.len += 1;
        Ok(ticket)
    }

    /// The message id of a call whose sender did not choose one.
    #[inline]
    pub(crate) fn message_id(&self, ticket: Ticket) -> Text {
        self.ids.id(ticket.to_bits())
    }

    /// The ticket for this message id. It may belong to a call that has ended.
    pub(crate) fn find(&self, message_id: &str) -> Option<Ticket> {
        self.ids.call(message_id).map(Ticket::from_bits)
    }

    /// Returns `true` if the call's request was addressed to this peer. Message ids can be guessed, so only
    /// that peer may answer.
    pub(crate) fn was_sent_to(&self, ticket: Ticket, peer: &SiloId) -> bool {
        let slot = self.slots.get(ticket.slot as usize).filter(|slot| slot.generation == ticket.generation);
        let route = slot.and_then(|slot| slot.entry.as_ref()).and_then(|entry| entry.call.route.as_ref());
        route.is_some_and(|route| route.outbox.peer() == peer)
    }

    /// Returns the deadline of a call, up to a millisecond late; `None` if it has ended.
    pub(crate) fn deadline(&self, ticket: Ticket) -> Option<Instant> {
        let slot =
            self.slots.get(ticket.slot as usize).filter(|slot| slot.generation == ticket.generation)?;
        slot.entry.as_ref().map(|entry| self.epoch + Duration::from_millis(entry.tick))
    }

    /// Removes a call; `None` if it has ended.
    #[inline]
    pub(crate) fn remove(&mut self, ticket: Ticket) -> Option<CallRecord> {
        let slot = self.slots.get_mut(ticket.slot as usize)?;
        if slot.generation != ticket.generation {
            return None;
        }
        let entry = slot.entry.take()?;
        slot.generation = slot.generation.wrapping_add(1);
        self.free.push(ticket.slot);
        self.len -= 1;
        self.remove_from_bucket(&entry);
        if let Some(custom_id) = entry.call.custom_id() {
            self.ids.remove_custom(custom_id);
        }
        Some(entry.call)
    }

    /// Records the new queue position of a pending call's request. Returns `false` if the call has ended.
    pub(crate) fn reroute(&mut self, ticket: Ticket, route: Option<Route>) -> bool {
        self.call_mut(ticket).map(|call| call.route = route).is_some()
    }

    /// The call, if it is still pending.
    pub(crate) fn call_mut(&mut self, ticket: Ticket) -> Option<&mut CallRecord> {
        match self.slots.get_mut(ticket.slot as usize) {
            Some(CallSlot { generation, entry: Some(entry) }) if *generation == ticket.generation => {
                Some(&mut entry.call)
            }
            _ => None,
        }
    }

    /// Removes every call whose request a link took from `outbox`.
    pub(crate) fn remove_sent(&mut self, outbox: &Arc<Outbox>, sent: &SentRanges) -> Vec<CallRecord> {
        let was_sent = |entry: &TimerEntry| {
            let route = entry.call.route.as_ref();
            route.is_some_and(|route| Arc::ptr_eq(&route.outbox, outbox) && sent.contains(route.position))
        };
        self.remove_where(was_sent)
    }

    /// Removes every call.
    pub(crate) fn remove_all(&mut self) -> Vec<CallRecord> {
        self.remove_where(|_| true)
    }

    fn remove_where(&mut self, which: impl Fn(&TimerEntry) -> bool) -> Vec<CallRecord> {
        let tickets: Vec<_> = (0u32..)
            .zip(&self.slots)
            .filter(|(_, slot)| slot.entry.as_ref().is_some_and(&which))
            .map(|(index, slot)| Ticket { slot: index, generation: slot.generation })
            .collect();
        tickets.into_iter().filter_map(|ticket| self.remove(ticket)).collect()
    }

    fn entry_mut(&mut self, slot: u32) -> &mut TimerEntry {
        self.slots[slot as usize].entry.as_mut().expect("the wheel's lists hold occupied slots only")
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::transport::Recipient;

    pub(super) fn table() -> (CallTable, Instant) {
        let epoch = Instant::now();
        (CallTable::new(7, epoch), epoch)
    }

    fn call() -> Completion {
        Recipient::Callback(Box::new(|_| {})).into()
    }

    pub(super) fn add(table: &mut CallTable, deadline: Instant) -> Ticket {
        table.insert(deadline, None, None, call()).ok().unwrap()
    }

    #[test]
    fn a_message_id_finds_its_call_exactly_once() {
        let (mut table, now) = table();
        let first = add(&mut table, now + Duration::from_secs(1));
        let second = add(&mut table, now + Duration::from_secs(1));
        let id = table.message_id(first);
        assert_eq!((id.len(), id.is_heap_allocated()), (22, false));
        assert_ne!(id, table.message_id(second));
        let ticket = table.find(&id).unwrap();
        assert!(table.remove(ticket).is_some());
        assert!(table.remove(ticket).is_none(), "a second response finds nothing");
        // The slot is reused under another id.
        let third = add(&mut table, now);
        assert_ne!(table.message_id(third), id);
        assert!(table.remove(table.find(&id).unwrap()).is_none());
    }

    #[test]
    fn a_custom_message_id_must_be_unique_among_pending_calls() {
        let (mut table, now) = table();
        let ticket = table.insert(now, Some("mine"), None, call()).ok().unwrap();
        assert_eq!(table.find("mine"), Some(ticket));
        assert!(table.insert(now, Some("mine"), None, call()).is_err());
        table.remove(ticket);
        assert_eq!(table.find("mine"), None);
        assert!(table.insert(now, Some("mine"), None, call()).is_ok());
    }

    #[test]
    fn unknown_ids_find_nothing() {
        let (table, _) = table();
        for id in [
            "",
            "x",
            "70000000000",
            "700000000000000000000",
            "70000000000000000000é",
            "7000000000000000000000000",
        ] {
            assert_eq!(table.find(id), None, "{id}");
        }
    }
}
