//! The right to run the actors of one type, handed from silo to silo. No I/O, clocks or locks.
//!
//! For each position on the ring, one silo has the right to start the actors there. When the right moves, the actors move with
//! it:
//!
//! 1. A silo starts an actor only if it has the right to the actor's position, and no other silo still has the actor.
//! 2. A silo whose view names another owner hands the right to that owner, with a list of the actors it still has. Each of
//!    them is sent once deactivated. A lost message is repeated under the same number.
//! 3. An active silo accepts every handover, whatever its own view says; rule 2 then passes it on. A leaving silo
//!    refuses handovers, and exits only when it has handed over everything.
//! 4. A silo that owns positions which are not handed to it claims them from all peers. It takes those that no peer holds:
//!    at the start of a cluster, and after a crash. A peer that still runs an actor keeps its position back until it has ended.
//!
//! `model` checks these rules in every state that a few silos can reach.

#[cfg(test)]
#[path = "../../../../tests/unit/handover/rights_model.rs"]
mod model;
#[cfg(test)]
#[path = "../../../../tests/unit/handover/rights.rs"]
mod tests;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use quark_core::{HashRange, HashRanges, SiloId, Text};

use crate::rules::actors::Luggage;

/// A message that hands actors to another silo.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct HandoverMessage {
    /// Increases with each message that a silo sends, even across incarnations.
    pub(crate) number: u64,
    /// The sender is leaving the cluster.
    pub(crate) leaves: bool,
    /// Positions to which the receiver gets the right.
    pub(crate) ranges: HashRanges,
    /// The part of `ranges` that was claimed after a silo had gone. That silo may still run actors there.
    pub(crate) claimed: HashRanges,
    /// Actors in `ranges` that will be sent later, each with the silo that still has it: the sender or another one.
    pub(crate) elsewhere: Vec<(RingKey, Holder)>,
    /// Deactivated actors whose positions were handed over by an earlier message.
    pub(crate) arrivals: Vec<Arrival>,
}

/// An actor's ring position and id.
pub(crate) type RingKey = (u32, Text);

/// A silo that still has an actor, and the number under which it will hand it over.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Holder {
    pub(crate) silo: SiloId,
    /// The silo's incarnation.
    pub(crate) incarnation: u64,
    pub(crate) number: u64,
}

/// A deactivated actor in transit to its new owner.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Arrival {
    pub(crate) ring_key: RingKey,
    pub(crate) number: u64,
    /// `None` if nothing was stored.
    pub(crate) luggage: Luggage,
}

/// The answer to a [`HandoverMessage`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct HandoverReply {
    /// The receiver is leaving and accepted nothing.
    pub(crate) leaves: bool,
    /// Indexes of the arrivals that belong elsewhere by now.
    pub(crate) not_here: Vec<u32>,
}

/// The retention time of handed-over rights and granted claims. Longer than a message is in flight.
const REMEMBERED_FOR: Duration = Duration::from_secs(1);
/// A silo that still has an actor counts as gone once it has been missing from the view for this long. Longer than a new silo
/// takes to appear in the view.
const LONGEST_ABSENCE: Duration = Duration::from_secs(10);
/// The maximum number of silos that are remembered as gone.
const MAX_GONE: usize = 64;

/// One silo's rights to ring positions, with its handovers and claims in progress.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Rights {
    local: SiloId,
    /// The incarnation of this silo.
    incarnation: u64,
    /// This silo is leaving the cluster.
    leaves: bool,
    held: HashRanges,
    /// Actors that are still on other silos, although this silo holds their positions.
    elsewhere: BTreeMap<RingKey, Holder>,
    /// The holders in `elsewhere` that are missing from the view, each with the time at which that was first noticed.
    absent: BTreeMap<(SiloId, u64), Duration>,
    /// The last incarnations of silos that have gone, the latest at the end. A late message may still name them.
    gone: VecDeque<(SiloId, u64)>,
    /// Actors that are still on this silo, although it has handed over their positions.
    owed: BTreeMap<RingKey, Owed>,
    /// Messages to each silo. Only the first of each queue is in flight.
    outgoing: BTreeMap<SiloId, VecDeque<HandoverMessage>>,
    /// The number of the last message from each silo, and the answer.
    incoming: BTreeMap<SiloId, (u64, HandoverReply)>,
    /// Silos that announced that they are leaving.
    leaving: BTreeSet<SiloId>,
    /// Rights handed over recently.
    given: Vec<(Duration, HashRanges)>,
    claim: Option<Claim>,
    /// Another silo has gone.
    has_lost_silos: bool,
    /// Positions that this silo or an earlier holder claimed after a peer had gone, or whose actors that peer never sent. It
    /// may believe that it still has them, and its last writes may still be on their way.
    claimed: HashRanges,
    /// Positions granted to peers that claimed them.
    granted: BTreeMap<SiloId, (Duration, HashRanges)>,
    last_number: u64,
    /// The maximum size of the actor list in one message, in bytes.
    max_listed: usize,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct Owed {
    /// The number under which the new owner expects the actor.
    number: u64,
    /// The actor was sent, but not acknowledged yet.
    is_sent: bool,
    /// The actor has no object here, and nothing left to write.
    has_ended: bool,
}

impl Owed {
    fn new(number: u64) -> Self {
        Self { number, is_sent: false, has_ended: false }
    }
}

/// Positions that this silo is claiming from its peers.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct Claim {
    number: u64,
    ranges: HashRanges,
    unanswered: BTreeSet<SiloId>,
}

impl Rights {
    /// Creates the rights of a silo that has none. `number` must be higher than all numbers of the silo's earlier incarnations;
    /// `max_listed` limits the list of actors in one message, in bytes.
    pub(crate) fn new(local: SiloId, number: u64, max_listed: usize) -> Self {
        Self {
            local,
            incarnation: 0,
            leaves: false,
            held: HashRanges::new(),
            elsewhere: BTreeMap::new(),
            absent: BTreeMap::new(),
            gone: VecDeque::new(),
            owed: BTreeMap::new(),
            outgoing: BTreeMap::new(),
            incoming: BTreeMap::new(),
            leaving: BTreeSet::new(),
            given: Vec::new(),
            claim: None,
            has_lost_silos: false,
            claimed: HashRanges::new(),
            granted: BTreeMap::new(),
            last_number: number,
            max_listed,
        }
    }

    /// Returns true if this silo may start an actor.
    pub(crate) fn may_start(&self, ring_key: &RingKey) -> bool {
        self.held.contains(ring_key.0) && !self.elsewhere.contains_key(ring_key)
    }

    /// Returns true if the actor's last silo may have gone without handing it over.
    pub(crate) fn was_claimed(&self, ring_key: &RingKey) -> bool {
        self.claimed.contains(ring_key.0)
    }

    /// Returns the positions to which this silo has the right.
    pub(crate) fn held(&self) -> &HashRanges {
        &self.held
    }

    /// Returns true if the actor's position was handed over, but the actor itself not yet.
    pub(crate) fn is_owed(&self, ring_key: &RingKey) -> bool {
        self.owed.contains_key(ring_key)
    }

    /// Returns true if nothing is left to hand over.
    pub(crate) fn is_free(&self) -> bool {
        self.held.is_empty() && self.owed.is_empty() && self.outgoing.is_empty()
    }

    pub(crate) fn set_incarnation(&mut self, incarnation: u64) {
        self.incarnation = incarnation;
    }

    /// Marks this silo as leaving: it refuses handovers from now on.
    pub(crate) fn leave(&mut self) {
        self.leaves = true;
        self.claim = None;
    }

    /// Returns true if this silo is leaving the cluster.
    pub(crate) fn leaves(&self) -> bool {
        self.leaves
    }

    /// Returns the silos that announced that they are leaving. The view may not show it yet.
    pub(crate) fn leaving(&self) -> impl Iterator<Item = &SiloId> {
        self.leaving.iter().chain(self.leaves.then_some(&self.local))
    }

    // ---- Handing over --------------------------------------------------------------------------------------------

    /// Gives up the right to these positions. Nothing may start there from now on; [`hand_over`](Self::hand_over) follows.
    pub(crate) fn withdraw(&mut self, ranges: &HashRanges) {
        self.held = self.held.difference(ranges);
    }

    /// Hands withdrawn positions to another silo. `here` lists the actors at these positions that this silo still has.
    pub(crate) fn hand_over(&mut self, to: &SiloId, mut ranges: HashRanges, here: Vec<RingKey>) {
        let max_listed = self.max_listed;
        let mut listed = take_within(&mut self.elsewhere, &ranges);
        for ring_key in here {
            let number = self.next_number();
            self.owed.insert(ring_key.clone(), Owed::new(number));
            listed
                .push((ring_key, Holder { silo: self.local.clone(), incarnation: self.incarnation, number }));
        }
        listed.sort_unstable_by(|(one, _), (other, _)| one.cmp(other));
        let claimed = self.claimed.clone();
        self.claimed = claimed.difference(&ranges);
        let mut push = |ranges: HashRanges, elsewhere| {
            let claimed = claimed.intersection(&ranges);
            self.push(to, HandoverMessage { ranges, claimed, elsewhere, ..HandoverMessage::default() });
        };
        while let Some(position) = full_at(&listed, max_listed) {
            // The actors of one position are never split across messages.
            let up_to: HashRanges = [HashRange { first: 0, last: position }].into_iter().collect();
            let later = listed.split_off(listed.partition_point(|((at, _), _)| *at <= position));
            push(ranges.intersection(&up_to), listed);
            ranges = ranges.difference(&up_to);
            listed = later;
        }
        if !ranges.is_empty() {
            push(ranges, listed);
        }
    }

    /// Sends deactivated actors to the new owner of their positions.
    pub(crate) fn send_actors(&mut self, to: &SiloId, ended: impl IntoIterator<Item = (RingKey, Luggage)>) {
        let arrivals = ended.into_iter().filter_map(|(ring_key, luggage)| {
            let owed = self.owed.get_mut(&ring_key).filter(|owed| !owed.is_sent)?;
            (owed.is_sent, owed.has_ended) = (true, true);
            Some(Arrival { ring_key, number: owed.number, luggage })
        });
        let arrivals: Vec<_> = arrivals.collect();
        if !arrivals.is_empty() {
            self.push(to, HandoverMessage { arrivals, ..HandoverMessage::default() });
        }
    }

    fn push(&mut self, to: &SiloId, message: HandoverMessage) {
        let message = HandoverMessage { number: self.next_number(), leaves: self.leaves, ..message };
        self.outgoing.entry(to.clone()).or_default().push_back(message);
    }

    /// Returns the messages that wait for an answer, one for each receiver.
    pub(crate) fn unanswered(&self) -> impl Iterator<Item = (&SiloId, &HandoverMessage)> {
        self.outgoing.iter().filter_map(|(to, messages)| Some((to, messages.front()?)))
    }

    /// Returns true if messages to `silo` are queued.
    pub(crate) fn is_sending_to(&self, silo: &SiloId) -> bool {
        self.outgoing.contains_key(silo)
    }

    /// Handles the receiver's reply. Returns the actors that were handed over, and those to send again.
    pub(crate) fn answered(
        &mut self,
        now: Duration,
        by: &SiloId,
        number: u64,
        reply: &HandoverReply,
    ) -> (Vec<RingKey>, Vec<RingKey>) {
        let Some(messages) = self.outgoing.get_mut(by) else { return Default::default() };
        if messages.front().is_none_or(|message| message.number != number) {
            return Default::default();
        }
        if reply.leaves {
            self.leaving.insert(by.clone());
            return (Vec::new(), self.take_back(by));
        }
        let message = messages.pop_front().unwrap_or_default();
        if messages.is_empty() {
            self.outgoing.remove(by);
        }
        self.remember(now, message.ranges);
        let (mut gone, mut again) = (Vec::new(), Vec::new());
        for (index, arrival) in (0u32..).zip(message.arrivals) {
            // The actor may have come back meanwhile, and be owed under another number.
            let Some(owed) =
                self.owed.get_mut(&arrival.ring_key).filter(|owed| owed.number == arrival.number)
            else {
                continue;
            };
            if reply.not_here.contains(&index) {
                owed.is_sent = false;
                again.push(arrival.ring_key);
            } else {
                self.owed.remove(&arrival.ring_key);
                gone.push(arrival.ring_key);
            }
        }
        (gone, again)
    }

    fn remember(&mut self, now: Duration, ranges: HashRanges) {
        self.given.retain(|(at, _)| now < *at + REMEMBERED_FOR);
        match self.given.last_mut() {
            Some((at, last)) if *at == now => *last = last.union(&ranges),
            _ if ranges.is_empty() => {}
            _ => self.given.push((now, ranges)),
        }
    }

    /// Takes back the handovers that a silo has not accepted. Returns the actors that have to be sent elsewhere.
    fn take_back(&mut self, from: &SiloId) -> Vec<RingKey> {
        let messages = self.outgoing.remove(from).unwrap_or_default();
        let mut again = Vec::new();
        for message in messages {
            self.claimed = self.claimed.union(&message.claimed);
            self.absorb(&message.ranges, message.elsewhere);
            for arrival in message.arrivals {
                if let Some(owed) = self.owed.get_mut(&arrival.ring_key) {
                    owed.is_sent = false;
                    again.push(arrival.ring_key);
                }
            }
        }
        again
    }

    // ---- Taking --------------------------------------------------------------------------------------------------

    /// Accepts a handover. Returns the reply and the indexes of the accepted arrivals, each with a flag: true if its state
    /// replaces the local state, false if the local state may be newer. The caller stores the states, calls
    /// [`arrived`](Self::arrived) for each, and then sends the answer.
    pub(crate) fn take(
        &mut self,
        from: &SiloId,
        message: &HandoverMessage,
    ) -> (HandoverReply, Vec<(usize, bool)>) {
        if message.leaves {
            self.leaving.insert(from.clone());
        }
        if let Some((last, reply)) = self.incoming.get(from).filter(|(last, _)| message.number <= *last) {
            // A duplicate, or an original that its retry has overtaken.
            return (
                if *last == message.number { reply.clone() } else { HandoverReply::default() },
                Vec::new(),
            );
        }
        if self.leaves {
            return (HandoverReply { leaves: true, not_here: Vec::new() }, Vec::new());
        }
        self.claimed = self.claimed.union(&message.claimed);
        self.absorb(&message.ranges, message.elsewhere.iter().cloned());
        let mut reply = HandoverReply::default();
        let mut expected = Vec::new();
        for (index, arrival) in message.arrivals.iter().enumerate() {
            let holder = self.elsewhere.get(&arrival.ring_key);
            let is_expected = holder.is_some_and(|at| at.silo == *from && at.number == arrival.number);
            // Without a holder, this silo has claimed the position after a crash.
            if is_expected || (holder.is_none() && self.held.contains(arrival.ring_key.0)) {
                expected.push((index, is_expected));
            } else {
                reply.not_here.push(index as u32);
            }
        }
        self.incoming.insert(from.clone(), (message.number, reply.clone()));
        (reply, expected)
    }

    /// Records that an actor's handover to this silo is complete.
    pub(crate) fn arrived(&mut self, ring_key: &RingKey) {
        self.elsewhere.remove(ring_key);
    }

    fn absorb(&mut self, ranges: &HashRanges, elsewhere: impl IntoIterator<Item = (RingKey, Holder)>) {
        self.held = self.held.union(ranges);
        // Cancels the pending handovers of actors at these positions.
        take_within(&mut self.owed, ranges);
        let is_gone = |holder: &Holder| {
            self.gone.iter().any(|(silo, last)| holder.silo == *silo && holder.incarnation <= *last)
        };
        let others = elsewhere.into_iter().filter(|(_, holder)| holder.silo != self.local);
        let (lost, awaited) = others.partition::<Vec<_>, _>(|(_, holder)| is_gone(holder));
        self.elsewhere.extend(awaited);
        self.contest(&lost);
    }

    /// Records that these actors will not be sent, because their holders are gone.
    fn contest(&mut self, lost: &[(RingKey, Holder)]) {
        if !lost.is_empty() {
            self.claimed = self.claimed.union(&positions(lost.iter().map(|(ring_key, _)| ring_key)));
        }
    }

    /// Stops waiting for the actors of holders that are gone.
    fn give_up_on(&mut self, is_gone: impl Fn(&Holder) -> bool) {
        let lost = Vec::from_iter(self.elsewhere.extract_if(.., |_, holder| is_gone(holder)));
        self.contest(&lost);
    }

    // ---- Silos that come and go ----------------------------------------------------------------------------------

    /// Handles the end of a silo's incarnation. Returns the actors that have to be sent elsewhere.
    pub(crate) fn gone(&mut self, silo: &SiloId, incarnation: u64) -> Vec<RingKey> {
        // A later incarnation may already have actors.
        self.give_up_on(|holder| holder.silo == *silo && holder.incarnation <= incarnation);
        self.gone.retain(|(other, _)| other != silo);
        self.gone.push_back((silo.clone(), incarnation));
        if self.gone.len() > MAX_GONE {
            self.gone.pop_front();
        }
        self.incoming.remove(silo);
        self.leaving.remove(silo);
        self.granted.remove(silo);
        self.claim = None;
        self.has_lost_silos = true;
        self.take_back(silo)
    }

    /// Stops waiting for actors whose holders exited without ever appearing in this silo's view.
    pub(crate) fn release_absent(&mut self, now: Duration, is_in_view: impl Fn(&SiloId, u64) -> bool) {
        let holders = self.elsewhere.values().map(|holder| (holder.silo.clone(), holder.incarnation));
        let mut absent: BTreeSet<_> = holders.collect();
        absent.retain(|(silo, incarnation)| !is_in_view(silo, *incarnation));
        self.absent.retain(|holder, _| absent.contains(holder));
        for holder in absent {
            self.absent.entry(holder).or_insert(now);
        }
        let overdue = self.absent.iter().filter(|(_, since)| now >= **since + LONGEST_ABSENCE);
        for (silo, incarnation) in overdue.map(|(holder, _)| holder.clone()).collect::<Vec<_>>() {
            self.give_up_on(|holder| holder.silo == silo && holder.incarnation == incarnation);
        }
    }

    /// Handles the join or rejoin of a silo.
    pub(crate) fn joined(&mut self, silo: &SiloId) {
        self.leaving.remove(silo);
        // A store that has lost its data may give the silo an earlier incarnation.
        self.gone.retain(|(other, _)| other != silo);
    }

    /// Drops all rights after this silo's eviction, because peers have taken them. Its actors, `here`, are offered to the
    /// new owners.
    pub(crate) fn evicted(&mut self, here: Vec<RingKey>) {
        let number = self.next_number();
        *self =
            Self { incarnation: self.incarnation, ..Self::new(self.local.clone(), number, self.max_listed) };
        for ring_key in here {
            let number = self.next_number();
            self.owed.insert(ring_key, Owed::new(number));
        }
    }

    // ---- Claims --------------------------------------------------------------------------------------------------

    /// Claims the positions that this silo owns but has no right to. Returns the claim's number and positions, to send to
    /// all peers; `None` if nothing is missing. Without peers, takes everything at once.
    pub(crate) fn claim(
        &mut self,
        now: Duration,
        owned: &HashRanges,
        others: BTreeSet<SiloId>,
    ) -> Option<(u64, HashRanges)> {
        let missing = self.wanted(now, owned)?;
        let number = self.next_number();
        self.claim = Some(Claim { number, ranges: missing.clone(), unanswered: others });
        self.end_claim();
        Some((number, missing))
    }

    /// Returns the positions to claim. If there are none, ends a claim that lacks replies: it would keep its positions from
    /// their present owners.
    pub(crate) fn wanted(&mut self, now: Duration, owned: &HashRanges) -> Option<HashRanges> {
        let missing = self.missing(now, owned);
        if self.leaves || missing.is_empty() {
            self.claim = None;
            return None;
        }
        Some(missing)
    }

    /// Returns the number of replies that the claim lacks.
    pub(crate) fn awaited_replies(&self) -> usize {
        self.claim.as_ref().map_or(0, |claim| claim.unanswered.len())
    }

    /// Returns the positions that this silo owns but has no right to, except those being handed to peers or claimed by them.
    fn missing(&self, now: Duration, owned: &HashRanges) -> HashRanges {
        let granted =
            self.granted.values().filter(|(at, _)| now < *at + REMEMBERED_FOR).map(|(_, ranges)| ranges);
        let taken = self.outgoing.values().flatten().map(|message| &message.ranges).chain(granted);
        taken.fold(owned.difference(&self.held), |missing, taken| missing.difference(taken))
    }

    /// Answers another silo's claim with the positions that it must not take.
    pub(crate) fn answer_claim(&mut self, now: Duration, by: &SiloId, ranges: &HashRanges) -> HashRanges {
        let lately = self.given.iter().filter(|(at, _)| now < *at + REMEMBERED_FOR).map(|(_, ranges)| ranges);
        let others = self.granted.iter().filter(|(silo, (at, _))| *silo != by && now < *at + REMEMBERED_FOR);
        let mine = self.outgoing.values().flatten().map(|message| &message.ranges).chain(lately);
        let taken = mine.chain(others.map(|(_, (_, ranges))| ranges));
        // The silo that got their positions may have crashed, and with it the list of the actors that are still here.
        let running =
            positions(self.owed.iter().filter(|(_, owed)| !owed.has_ended).map(|(ring_key, _)| ring_key));
        // Subtracts from the claim, which is small. A union of all that is taken would grow with the cluster at each step.
        let mut free =
            taken.chain([&self.held, &running]).fold(ranges.clone(), |free, one| free.difference(one));
        if let Some(claim) = &mut self.claim {
            // Of two silos that claim the same positions, the one with the higher id gets them.
            if *by > self.local {
                claim.ranges = claim.ranges.difference(ranges);
            } else {
                free = free.difference(&claim.ranges);
            }
        }
        let refused = ranges.difference(&free);
        self.granted.insert(by.clone(), (now, free));
        refused
    }

    /// Handles a peer's reply to the claim. Returns true if the claim is complete and gained positions.
    pub(crate) fn claim_answered(&mut self, number: u64, by: &SiloId, refused: &HashRanges) -> bool {
        let Some(claim) = self.claim.as_mut().filter(|claim| claim.number == number) else { return false };
        claim.ranges = claim.ranges.difference(refused);
        claim.unanswered.remove(by);
        self.end_claim()
    }

    fn end_claim(&mut self) -> bool {
        let Some(claim) = self.claim.take_if(|claim| claim.unanswered.is_empty()) else { return false };
        if self.has_lost_silos {
            self.claimed = self.claimed.union(&claim.ranges);
        }
        self.absorb(&claim.ranges, []);
        !claim.ranges.is_empty()
    }

    fn next_number(&mut self) -> u64 {
        self.last_number += 1;
        self.last_number
    }
}

fn positions<'a>(actors: impl Iterator<Item = &'a RingKey>) -> HashRanges {
    actors.map(|(position, _)| HashRange { first: *position, last: *position }).collect()
}

/// Returns the ring position at which a list of actors exceeds a size in bytes.
fn full_at(listed: &[(RingKey, Holder)], max: usize) -> Option<u32> {
    const SIZE_OF_NUMBERS: usize = 24;
    let mut bytes = 0;
    let full = listed.iter().find(|((_, id), holder)| {
        bytes += id.len() + holder.silo.as_str().len() + SIZE_OF_NUMBERS;
        bytes > max
    });
    full.map(|((position, _), _)| *position)
}

/// Removes and returns the entries at these positions.
fn take_within<V>(entries: &mut BTreeMap<RingKey, V>, ranges: &HashRanges) -> Vec<(RingKey, V)> {
    let mut ring_keys = Vec::new();
    if !entries.is_empty() {
        for HashRange { first, last } in ranges {
            let from = entries.range((first, Text::default())..);
            ring_keys.extend(
                from.map(|(ring_key, _)| ring_key).take_while(|(position, _)| *position <= last).cloned(),
            );
        }
    }
    ring_keys.into_iter().filter_map(|ring_key| entries.remove_entry(&ring_key)).collect()
}
