//! Moves the actors of one type between silos. [`Rights`] makes the decisions; [`Handover`] carries them out.

mod claim_backoff;
mod encoding;
mod pacing;
mod queue;
mod rights;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, Weak};
use std::time::{Duration, SystemTime};

use bytes::Bytes;
use quark_core::{
    Caller, Delivered, Error, ErrorKind, HashRanges, HashRing, Request, SiloId, SiloStatus, Text, View, host,
};
use tokio::sync::{Notify, watch};
use tokio::task::JoinSet;
use tokio::time::Instant;

use self::claim_backoff::ClaimBackoff;
use self::encoding::Incarnations;
use self::pacing::Pacing;
use self::queue::HandoverQueue;
pub(crate) use self::rights::RingKey;
use self::rights::{HandoverReply, Rights};
use crate::rules::actors::{EndReason, Luggage, Right};

/// Hands actors to another silo.
pub(crate) const TAKE: &str = "quark.take";
/// Claims ring positions that were not handed over.
pub(crate) const CLAIM: &str = "quark.claim";
/// The actor id in these messages, which concern the whole type.
const NO_ACTOR: &str = "-";

/// The delay before a retry.
const RETRY_DELAY: Duration = Duration::from_millis(20);
/// The timeout of [`TAKE`] and [`CLAIM`] requests.
const REQUEST_TIMEOUT: Duration = Duration::from_millis(500);
/// The size at which the states or the actor list of a message are cut off. The last entry may go over it.
const MAX_BYTES: usize = 512 << 10;
/// The approximate size of an encoded actor without its id and state.
const ACTOR_OVERHEAD_BYTES: usize = 16;
/// The retry delay if a message is too large for its receiver.
const LONG_RETRY_DELAY: Duration = Duration::from_secs(1);
/// The interval between checks for absent silos.
const ABSENCE_CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// The actors that a [`Handover`] moves.
pub(crate) trait Residents: Send + Sync {
    /// Ends the actors at these positions. Returns those that have something to hand over.
    fn end_all_within(&self, ranges: &HashRanges, reason: EndReason) -> Vec<RingKey>;
    /// Returns what the next owner of an actor gets; `None` until the actor has ended.
    fn luggage(&self, ring_key: &RingKey) -> Option<Luggage>;
    /// Takes an actor from another silo. A state that is here already stays, unless the luggage `replaces` it.
    fn adopt(&self, ring_key: &RingKey, from: &SiloId, luggage: Luggage, replaces: bool);
    /// Forgets an actor that another silo has taken.
    fn forget(&self, ring_key: &RingKey);
    /// Starts an actor that awaits its right, or gives its requests back. Returns false if it has to wait on.
    fn resume(&self, ring_key: &RingKey, belongs_elsewhere: &dyn Fn() -> bool) -> bool;
}

/// The moves of one actor type in one silo.
pub(crate) struct Handover {
    name: Text,
    residents: Weak<dyn Residents>,
    caller: OnceLock<Caller>,
    began: Instant,
    /// `None` until the silo has joined.
    rights: Mutex<Option<Rights>>,
    seen: Mutex<ProcessedView>,
    queue: Mutex<HandoverQueue>,
    /// Actors that have requests but may not start yet.
    blocked: Mutex<Vec<RingKey>>,
    /// Silos for which a sender task is running.
    receivers: Mutex<BTreeSet<SiloId>>,
    pacing: Pacing,
    wake: Arc<Notify>,
}

/// The last processed view.
#[derive(Default)]
struct ProcessedView {
    view: Arc<View>,
    /// This silo's incarnation. It changes when the silo rejoins after an eviction.
    incarnation: Option<u64>,
    /// The silos that serve the type and are not leaving.
    ring: HashRing,
    owned: HashRanges,
    /// Set while this silo owns ring positions that it has not been handed.
    claim_backoff: Option<ClaimBackoff>,
    /// The requests that precede a claim in a large cluster.
    greetings: Option<JoinSet<()>>,
    /// The time of the next check for silos absent from the view.
    next_release: Duration,
}

impl ProcessedView {
    fn incarnations(&self, silo: &SiloId) -> Incarnations {
        let receiver = self.view.silo(silo.as_str()).map_or(0, |info| info.incarnation);
        Incarnations { sender: self.incarnation.unwrap_or_default(), receiver }
    }

    /// A silo of a static list is a member even if it has not started.
    fn is_listed(&self, silo: &SiloId) -> bool {
        self.view.silo(silo.as_str()).is_some_and(|info| info.protocol_version.is_none())
    }

    fn is_leaving(&self, silo: &SiloId) -> bool {
        self.view.silo(silo.as_str()).is_some_and(|info| info.status == SiloStatus::ShuttingDown)
    }

    /// Returns false if the sender of a message and this silo have different views of each other's incarnation. One of the two
    /// has restarted, and the other does not know it yet.
    fn is_same_incarnation(&self, sender: &SiloId, message: Incarnations) -> bool {
        let known = self.incarnations(sender);
        let is_same = |one, other| one == other || one == 0 || other == 0;
        is_same(known.receiver, message.sender) && is_same(known.sender, message.receiver)
    }
}

fn locked<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().expect("no panic while locked")
}

impl Handover {
    pub(crate) fn new(name: Text, residents: Weak<dyn Residents>) -> Arc<Self> {
        let (caller, rights, seen, queue, blocked, receivers, pacing, wake) = Default::default();
        Arc::new(Self {
            name,
            residents,
            caller,
            began: Instant::now(),
            rights,
            seen,
            queue,
            blocked,
            receivers,
            pacing,
            wake,
        })
    }

    /// Begins without any rights. A silo without peers takes all positions at once.
    pub(crate) fn start(self: &Arc<Self>, caller: &Caller) {
        let _ = self.caller.set(caller.clone());
        // Message numbers start from the current time, so that they exceed those of earlier incarnations.
        let millis = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default().as_millis() as u64;
        let max_listed = MAX_BYTES.min(caller.max_payload() / 2);
        *locked(&self.rights) = Some(Rights::new(caller.id().clone(), millis << 20, max_listed));
        self.reconcile(&caller.view());
        tokio::spawn(run(Arc::downgrade(self), caller.watch()));
    }

    /// Begins to hand over all positions, because the silo stops.
    pub(crate) async fn leave(self: &Arc<Self>, deadline: Instant) {
        self.with(Rights::leave);
        self.pacing.lift();
        if let Some(caller) = self.caller.get() {
            // A silo that joined a moment ago may be missing from the view, and may be the only peer.
            let _ = tokio::time::timeout_at(deadline, host::refresh_view(caller)).await;
            self.reconcile(&caller.view());
        }
    }

    /// Returns true if a silo that is not leaving runs the type.
    pub(crate) fn has_peers(&self) -> bool {
        let local = self.caller.get().map(|caller| caller.id().as_str()).unwrap_or_default();
        let ring = &locked(&self.seen).ring;
        ring.len() > usize::from(ring.contains(local))
    }

    /// Returns true if no handover is outstanding.
    pub(crate) fn is_done(&self) -> bool {
        self.with(|rights| rights.is_free()) || locked(&self.seen).ring.is_empty()
    }

    /// Returns the right of this silo to start an actor.
    pub(crate) fn right(&self, ring_key: &RingKey) -> Right {
        match self.with(|rights| (rights.may_start(ring_key), rights.was_claimed(ring_key))) {
            (false, _) => Right::Missing,
            (true, false) => Right::Held,
            (true, true) => Right::Contested,
        }
    }

    /// Registers an actor whose requests wait for the right to start it.
    pub(crate) fn await_right(&self, ring_key: RingKey) {
        locked(&self.blocked).push(ring_key);
        self.wake.notify_one();
    }

    /// Queues a deactivated actor for handover if its position belongs to another silo.
    pub(crate) fn actor_ended(&self, ring_key: &RingKey) {
        if self.with(|rights| rights.is_owed(ring_key)) {
            locked(&self.queue).add([ring_key.clone()]);
            self.wake.notify_one();
        }
    }

    /// Gives access to the rights. `work` must take no other lock of this actor type.
    fn with<T: Default>(&self, work: impl FnOnce(&mut Rights) -> T) -> T {
        locked(&self.rights).as_mut().map_or_else(T::default, work)
    }

    fn residents<T: Default>(&self, work: impl FnOnce(&dyn Residents) -> T) -> T {
        self.residents.upgrade().map_or_else(T::default, |residents| work(&*residents))
    }

    // ---- Following the view ------------------------------------------------------------------------------------------

    /// Hands over and claims positions according to the view. Returns true while it waits for other silos.
    fn reconcile(self: &Arc<Self>, view: &Arc<View>) -> bool {
        let Some(local) = self.caller.get().map(|caller| caller.id().clone()) else { return false };
        let mut seen = locked(&self.seen);
        if !Arc::ptr_eq(&seen.view, view) {
            self.handle_own_status(&mut seen, view, &local);
            self.handle_peer_changes(&seen.view, view, &local);
            seen.view = view.clone();
        }
        let leaving = self.with(|rights| rights.leaving().cloned().collect::<Vec<_>>());
        let mut ring = view.ring_of_actors(&self.name).clone();
        for silo in &leaving {
            ring.remove(silo.as_str());
        }
        if ring != seen.ring {
            seen.owned = ring.ranges(local.as_str());
            seen.ring = ring;
            locked(&self.queue).reassign();
        }
        self.hand_over(&seen.ring, &local);
        self.send_actors(&seen.ring, &local);
        let misses = self.claim(&mut seen, &local);
        self.release_absent(&mut seen);
        drop(seen);
        let waits = self.resume_blocked(&local);
        self.send();
        misses || waits
    }

    /// Starts the actors whose right has arrived, and gives back the requests of those that belong elsewhere. Returns true if
    /// some still wait.
    fn resume_blocked(&self, local: &SiloId) -> bool {
        let owner = |ring_key: &RingKey| {
            self.caller.get()?.view().ring_of_actors(&self.name).owner_at(ring_key.0).cloned()
        };
        let mut waiting = std::mem::take(&mut *locked(&self.blocked));
        waiting.retain(|ring_key| {
            let belongs_elsewhere = || owner(ring_key).is_some_and(|owner| owner != *local);
            !self.residents(|residents| residents.resume(ring_key, &belongs_elsewhere))
        });
        let mut blocked = locked(&self.blocked);
        blocked.append(&mut waiting);
        !blocked.is_empty()
    }

    /// Periodically stops waiting for actors held by silos that are absent from the view.
    fn release_absent(&self, seen: &mut ProcessedView) {
        let now = self.began.elapsed();
        if now < seen.next_release {
            return;
        }
        seen.next_release = now + ABSENCE_CHECK_INTERVAL;
        let is_in_view = |silo: &SiloId, incarnation| {
            let info = seen.view.silo(silo.as_str());
            info.is_some_and(|info| incarnation == 0 || info.incarnation <= incarnation)
        };
        self.with(|rights| rights.release_absent(now, is_in_view));
    }

    /// Handles this silo's eviction or shutdown.
    fn handle_own_status(&self, seen: &mut ProcessedView, view: &View, local: &SiloId) {
        let Some(info) = view.silo(local.as_str()) else { return };
        let before = seen.incarnation.replace(info.incarnation);
        self.with(|rights| rights.set_incarnation(info.incarnation));
        if before.is_some_and(|before| before != info.incarnation) {
            self.with(|rights| rights.withdraw(&HashRanges::all()));
            let here =
                self.residents(|residents| residents.end_all_within(&HashRanges::all(), EndReason::Moved));
            self.with(|rights| rights.evicted(here.clone()));
            locked(&self.queue).add(here);
        }
        if info.status == SiloStatus::ShuttingDown {
            self.with(Rights::leave);
        }
    }

    /// Handles peers that left, joined or restarted.
    fn handle_peer_changes(&self, before: &View, after: &View, local: &SiloId) {
        for old in before.silos().filter(|old| old.silo_id != *local) {
            if after.silo(old.silo_id.as_str()).is_none_or(|new| new.incarnation != old.incarnation) {
                let again = self.with(|rights| rights.gone(&old.silo_id, old.incarnation));
                locked(&self.queue).add(again);
            }
        }
        let incarnation = |view: &View, silo: &SiloId| view.silo(silo.as_str()).map(|info| info.incarnation);
        self.pacing.retain(|silo| {
            incarnation(after, silo).is_some_and(|now| incarnation(before, silo) == Some(now))
        });
        // A silo's incarnation can decrease if Redis has lost its data.
        let is_new = |new: &&Arc<quark_core::SiloInfo>| {
            before.silo(new.silo_id.as_str()).is_none_or(|old| new.incarnation < old.incarnation)
        };
        for new in after.silos().filter(is_new) {
            self.with(|rights| rights.joined(&new.silo_id));
        }
    }

    /// Hands over the positions that other silos own.
    fn hand_over(self: &Arc<Self>, ring: &HashRing, local: &SiloId) {
        let held = self.with(|rights| rights.held().clone());
        let mut parts = ring.split(&held);
        parts.retain(|(owner, _)| owner != local);
        if parts.is_empty() {
            return;
        }
        let lost: HashRanges = parts.iter().flat_map(|(_, part)| part).collect();
        let leaves = self.with(|rights| {
            rights.withdraw(&lost);
            rights.leaves()
        });
        // After the withdrawal, so that no new activation is missed.
        let here = self.residents(|residents| {
            residents.end_all_within(&lost, if leaves { EndReason::Stopped } else { EndReason::Moved })
        });
        let mut here_by_owner: BTreeMap<&SiloId, Vec<RingKey>> = BTreeMap::new();
        for ring_key in here {
            if let Some(owner) = ring.owner_at(ring_key.0) {
                here_by_owner.entry(owner).or_default().push(ring_key);
            }
        }
        for (owner, part) in parts {
            let here = here_by_owner.remove(&owner).unwrap_or_default();
            self.with(|rights| rights.hand_over(&owner, part, here.clone()));
            // Some are already inactive, so no deactivation would queue them.
            locked(&self.queue).add(here);
        }
    }

    // ---- Claiming ----------------------------------------------------------------------------------------------------

    /// Claims owned positions that were not handed over. Returns true if some are missing.
    fn claim(self: &Arc<Self>, seen: &mut ProcessedView, local: &SiloId) -> bool {
        let now = self.began.elapsed();
        if self.with(|rights| rights.wanted(now, &seen.owned).is_none()) {
            (seen.claim_backoff, seen.greetings) = (None, None);
            return false;
        }
        let runs_type =
            |silo: &&Arc<quark_core::SiloInfo>| silo.actors.iter().any(|name| *name == *self.name);
        let others = seen.view.silos().filter(runs_type).map(|silo| silo.silo_id.clone());
        let mut others = others.filter(|silo| silo != local).peekable();
        let backoff = seen.claim_backoff.get_or_insert_with(|| {
            ClaimBackoff::new(now, quark_core::hash_actor(&self.name, local.as_str()))
        });
        let unanswered = self.with(|rights| rights.awaited_replies()) as u32;
        let requests_wait = !locked(&self.blocked).is_empty();
        if now < backoff.next(seen.ring.len() as u32, requests_wait, unanswered) && others.peek().is_some() {
            return true;
        }
        let others: BTreeSet<SiloId> = others.collect();
        let mut greetings = seen.greetings.take().unwrap_or_else(|| self.greet(seen, &others, local));
        while greetings.try_join_next().is_some() {}
        if !greetings.is_empty() {
            seen.greetings = Some(greetings);
            return true;
        }
        seen.claim_backoff.iter_mut().for_each(|backoff| backoff.claimed(now, unanswered));
        let claim = self.with(|rights| rights.claim(now, &seen.owned, others.clone()));
        let Some((number, ranges)) = claim.filter(|_| !others.is_empty()) else { return false };
        let payload = encoding::encode_ranges(&ranges);
        for silo in others {
            let is_listed = seen.is_listed(&silo);
            let (this, payload) = (Arc::downgrade(self), seen.incarnations(&silo).before(&payload));
            tokio::spawn(async move {
                let refused = match call_peer(&this, &silo, CLAIM, payload).await {
                    Some(Ok(answer)) => encoding::decode_ranges(&answer),
                    Some(Err(error)) if error.kind() == ErrorKind::NoHandler => Some(HashRanges::new()),
                    Some(Err(error)) if error.kind() == ErrorKind::Unreachable && is_listed => {
                        Some(HashRanges::new())
                    }
                    _ => None,
                };
                if let (Some(refused), Some(this)) = (refused, this.upgrade())
                    && this.with(|rights| rights.claim_answered(number, &silo, &refused))
                {
                    this.wake.notify_one();
                }
            });
        }
        true
    }

    /// Sends empty claims, a few at a time, if many silos are not known to answer. The claim itself cannot be paced, because it
    /// needs all of its answers before the peers forget what they have handed over.
    fn greet(
        self: &Arc<Self>,
        seen: &ProcessedView,
        others: &BTreeSet<SiloId>,
        local: &SiloId,
    ) -> JoinSet<()> {
        let silent = self.pacing.to_greet(others.iter().filter(|silo| !seen.is_listed(silo)), local);
        let nothing = encoding::encode_ranges(&HashRanges::new());
        let greetings = silent.into_iter().map(|silo| {
            let (this, slot) = (Arc::downgrade(self), self.pacing.slot(&silo));
            let payload = seen.incarnations(&silo).before(&nothing);
            async move {
                let _slot = slot.await;
                call_peer(&this, &silo, CLAIM, payload).await;
            }
        });
        greetings.collect()
    }

    // ---- Sending -----------------------------------------------------------------------------------------------------

    /// Sends deactivated actors to their new owners, one message at a time for each receiver.
    fn send_actors(&self, ring: &HashRing, local: &SiloId) {
        let max_bytes = MAX_BYTES.min(self.caller.get().map_or(0, Caller::max_payload) / 2);
        let mut queue = locked(&self.queue);
        for to in queue.receivers(ring, local) {
            if self.with(|rights| rights.is_sending_to(&to)) {
                continue;
            }
            let (mut actors, mut bytes) = (Vec::new(), 0);
            while let Some(ring_key) = queue.next(&to) {
                // A live actor is queued again when it is deactivated.
                let luggage = self.residents(|residents| residents.luggage(&ring_key));
                if let Some(luggage) = luggage.filter(|_| self.with(|rights| rights.is_owed(&ring_key))) {
                    bytes += ACTOR_OVERHEAD_BYTES * (1 + luggage.survivors.len())
                        + ring_key.1.len()
                        + luggage.state.as_ref().map_or(0, |state| state.data.len());
                    if bytes > max_bytes && !actors.is_empty() {
                        queue.add([ring_key]);
                        break;
                    }
                    actors.push((ring_key, luggage));
                }
            }
            self.with(|rights| rights.send_actors(&to, actors));
        }
    }

    /// Sends the queued messages, with one task for each receiver.
    fn send(self: &Arc<Self>) {
        let to = self.with(|rights| rights.unanswered().map(|(to, _)| to.clone()).collect::<Vec<_>>());
        for to in to {
            if locked(&self.receivers).insert(to.clone()) {
                tokio::spawn(send_to(Arc::downgrade(self), to));
            }
        }
    }

    // ---- Answering ---------------------------------------------------------------------------------------------------

    /// Answers [`TAKE`] and [`CLAIM`].
    pub(crate) fn answer(&self, request: &Request) -> Option<Bytes> {
        let from = request.caller().clone();
        let seen = locked(&self.seen);
        if !seen.is_same_incarnation(&from, Incarnations::of(request.payload())?) {
            return None;
        }
        if request.method_name() == CLAIM {
            let claimed = encoding::decode_ranges(request.payload())?;
            // A greeting must not replace what its sender was granted.
            if claimed.is_empty() {
                return Some(encoding::encode_ranges(&claimed));
            }
            // Refuses the positions that the sender does not own in this silo's view. One of the two views is stale.
            let owned = self
                .caller
                .get()?
                .view()
                .ring_of_actors(&self.name)
                .ranges(from.as_str())
                .intersection(&claimed);
            let now = self.began.elapsed();
            let refused = self.with(|rights| rights.answer_claim(now, &from, &owned));
            return Some(encoding::encode_ranges(&refused.union(&claimed.difference(&owned))));
        }
        let message = encoding::decode_hand_over(request.payload())?;
        let (reply, expected) = self.with(|rights| rights.take(&from, &message));
        for (index, is_listed) in expected {
            let arrival = &message.arrivals[index];
            self.residents(|residents| {
                residents.adopt(&arrival.ring_key, &from, arrival.luggage.clone(), is_listed);
            });
            self.with(|rights| rights.arrived(&arrival.ring_key));
        }
        self.wake.notify_one();
        Some(encoding::encode_reply(&reply))
    }
}

/// Moves actors until the type or its silo is gone.
async fn run(of: Weak<Handover>, mut views: watch::Receiver<Arc<View>>) {
    let Some(wake) = of.upgrade().map(|this| this.wake.clone()) else { return };
    loop {
        let is_waiting = match of.upgrade() {
            Some(this) => this.reconcile(&views.borrow_and_update().clone()),
            None => return,
        };
        let pause = if is_waiting { RETRY_DELAY } else { Duration::from_secs(3600) };
        tokio::select! {
            changed = views.changed() => if changed.is_err() { return },
            () = wake.notified() => {}
            () = tokio::time::sleep(pause) => {}
        }
    }
}

/// Sends the messages for one silo, one after the other, until there are no more.
async fn send_to(of: Weak<Handover>, to: SiloId) {
    // The number of the last message that may have arrived.
    let mut delivered = None;
    loop {
        let Some(slot) = of.upgrade().map(|this| this.pacing.slot(&to)) else { return };
        let slot = slot.await;
        let Some(this) = of.upgrade() else { return };
        let next = {
            // Read before the message, so that a message for an earlier incarnation is never addressed to a later one.
            let incarnations = locked(&this.seen).incarnations(&to);
            this.with(|rights| {
                let message = rights.unanswered().find(|(silo, _)| **silo == to);
                message.map(|(_, message)| {
                    (message.number, incarnations.before(&encoding::encode_hand_over(message)))
                })
            })
        };
        let Some((number, message)) = next else {
            locked(&this.receivers).remove(&to);
            // A message may have been queued meanwhile.
            return this.wake.notify_one();
        };
        drop(this);
        let answer = call_peer(&of, &to, TAKE, message).await;
        drop(slot);
        let Some(this) = of.upgrade() else { return };
        let now = this.began.elapsed();
        if !matches!(&answer, Some(Err(error)) if error.delivered() == Delivered::No) {
            delivered = Some(number);
        }
        let reply = match &answer {
            Some(Ok(answer)) => encoding::decode_reply(answer),
            // A silo takes no requests while it waits for its last ones, so it cannot give this answer itself.
            _ if delivered != Some(number) && locked(&this.seen).is_leaving(&to) => {
                Some(HandoverReply { leaves: true, ..HandoverReply::default() })
            }
            _ => None,
        };
        let Some(reply) = reply else {
            let mut pause = RETRY_DELAY;
            if matches!(&answer, Some(Err(error)) if error.kind() == ErrorKind::PayloadTooLarge) {
                pause = LONG_RETRY_DELAY;
                tracing::error!(target: quark_core::HANDLER, actor_type = %this.name, silo = %to, "a state is too large for that silo, so its actor cannot move");
            }
            drop(this);
            tokio::time::sleep(pause).await;
            continue;
        };
        let (gone, again) = this.with(|rights| rights.answered(now, &to, number, &reply));
        gone.iter().for_each(|ring_key| this.residents(|residents| residents.forget(ring_key)));
        if !again.is_empty() {
            // The position is on its way to yet another silo.
            tokio::time::sleep(RETRY_DELAY).await;
            locked(&this.queue).add(again);
        }
        this.wake.notify_one();
    }
}

/// Sends a request to another silo. Returns `None` if the type was dropped.
async fn call_peer(
    of: &Weak<Handover>,
    silo: &SiloId,
    method: &'static str,
    payload: Bytes,
) -> Option<Result<Bytes, Error>> {
    let call = {
        let this = of.upgrade()?;
        this.caller.get()?.call((this.name.clone(), NO_ACTOR), method, payload)
    };
    let answer = call.to_silo(silo.clone()).timeout(REQUEST_TIMEOUT).await;
    of.upgrade()?.pacing.request_ended(silo, answer.is_ok());
    Some(answer)
}
