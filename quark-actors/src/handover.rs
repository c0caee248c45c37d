//! Moves the actors of one type between silos. [`Rights`] makes the decisions; this module sends and answers the messages.

mod claim_backoff;
mod encoding;
mod queue;
mod shutdown;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, Weak};
use std::time::{Duration, SystemTime};

use bytes::Bytes;
use quark_core::{Caller, ErrorKind, HashRanges, HashRing, Request, SiloId, SiloStatus, View};
use tokio::sync::{Notify, watch};

use self::claim_backoff::ClaimBackoff;
use self::encoding::Incarnations;
use self::queue::HandoverQueue;
use crate::activation::Activation;
use crate::actor_type::Type;
use crate::handover_rules::{Rights, RingKey};
use crate::host::Host;
use crate::lifecycle::EndReason;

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
/// The retry delay if a message is too large for its receiver. Also the interval between checks for absent silos.
const LONG_RETRY_DELAY: Duration = Duration::from_secs(1);

/// The handover state of one actor type.
pub(crate) struct HandoverState<H: Host> {
    /// `None` until the silo has joined.
    rights: Mutex<Option<Rights>>,
    seen: Mutex<ProcessedView>,
    queue: Mutex<HandoverQueue>,
    /// Actors that have requests but may not start yet.
    blocked: Mutex<Vec<Arc<Activation<H>>>>,
    /// Silos for which a sender task is running.
    receivers: Mutex<BTreeSet<SiloId>>,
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
    /// The time of the next check for silos absent from the view.
    next_release: Duration,
}

impl ProcessedView {
    fn incarnations(&self, silo: &SiloId) -> Incarnations {
        let receiver = self.view.silo(silo.as_str()).map_or(0, |info| info.incarnation);
        Incarnations { sender: self.incarnation.unwrap_or_default(), receiver }
    }

    /// Returns false if the sender of a message and this silo have different views of each other's incarnation. One of the two
    /// has restarted, and the other does not know it yet.
    fn is_same_incarnation(&self, sender: &SiloId, message: Incarnations) -> bool {
        let known = self.incarnations(sender);
        let is_same = |one, other| one == other || one == 0 || other == 0;
        is_same(known.receiver, message.sender) && is_same(known.sender, message.receiver)
    }
}

impl<H: Host> Default for HandoverState<H> {
    fn default() -> Self {
        Self {
            rights: Mutex::default(),
            seen: Mutex::default(),
            queue: Mutex::default(),
            blocked: Mutex::default(),
            receivers: Mutex::default(),
            wake: Arc::default(),
        }
    }
}

fn locked<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().expect("no panic while locked")
}

impl<H: Host> HandoverState<H> {
    /// Gives access to the rights. `work` must take no other lock of this actor type.
    fn with<T: Default>(&self, work: impl FnOnce(&mut Rights) -> T) -> T {
        locked(&self.rights).as_mut().map_or_else(T::default, work)
    }

    /// Returns true if this silo may start the actor.
    pub(crate) fn may_start(&self, ring_key: &RingKey) -> bool {
        self.with(|rights| rights.may_start(ring_key))
    }

    /// Returns true if this silo or an earlier holder claimed the actor's position after another silo had gone.
    pub(crate) fn was_claimed(&self, ring_key: &RingKey) -> bool {
        self.with(|rights| rights.was_claimed(ring_key))
    }

    /// Registers an actor whose requests wait for the right to start it.
    pub(crate) fn block(&self, activation: Arc<Activation<H>>) {
        locked(&self.blocked).push(activation);
        self.wake.notify_one();
    }

    /// Queues a deactivated actor for handover if its position belongs to another silo.
    pub(crate) fn actor_ended(&self, ring_key: &RingKey) {
        if self.with(|rights| rights.is_owed(ring_key)) {
            locked(&self.queue).add([ring_key.clone()]);
            self.wake.notify_one();
        }
    }

    pub(crate) fn clear(&self) {
        locked(&self.blocked).clear();
    }
}

/// Moves actors until the type or its silo is gone.
pub(crate) async fn run_handovers<H: Host>(of: Weak<Type<H>>, mut views: watch::Receiver<Arc<View>>) {
    let Some(wake) = of.upgrade().map(|this| this.handover.wake.clone()) else { return };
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

impl<H: Host> Type<H> {
    /// Initializes the rights as empty. A silo without peers takes all positions at once.
    pub(crate) fn start_handovers(self: &Arc<Self>, caller: &Caller) {
        // Message numbers start from the current time, so that they exceed those of earlier incarnations.
        let millis = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default().as_millis() as u64;
        let max_listed = MAX_BYTES.min(caller.max_payload() / 2);
        *locked(&self.handover.rights) = Some(Rights::new(caller.id().clone(), millis << 20, max_listed));
        self.reconcile(&caller.view());
    }

    /// Hands over and claims positions according to the view. Returns true while it waits for other silos.
    fn reconcile(self: &Arc<Self>, view: &Arc<View>) -> bool {
        let Some(local) = self.caller.get().map(|caller| caller.id().clone()) else { return false };
        let mut seen = locked(&self.handover.seen);
        if !Arc::ptr_eq(&seen.view, view) {
            self.handle_own_status(&mut seen, view, &local);
            self.handle_peer_changes(&seen.view, view, &local);
            seen.view = view.clone();
        }
        let leaving = self.handover.with(|rights| rights.leaving().cloned().collect::<Vec<_>>());
        let mut ring = view.ring(&self.name).clone();
        for silo in &leaving {
            ring.remove(silo.as_str());
        }
        if ring != seen.ring {
            seen.owned = ring.ranges(local.as_str());
            seen.ring = ring;
            locked(&self.handover.queue).reassign();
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

    /// Periodically stops waiting for actors held by silos that are absent from the view.
    fn release_absent(&self, seen: &mut ProcessedView) {
        let now = self.elapsed();
        if now < seen.next_release {
            return;
        }
        seen.next_release = now + LONG_RETRY_DELAY;
        let is_in_view = |silo: &SiloId, incarnation| {
            let info = seen.view.silo(silo.as_str());
            info.is_some_and(|info| incarnation == 0 || info.incarnation <= incarnation)
        };
        self.handover.with(|rights| rights.release_absent(now, is_in_view));
    }

    /// Handles this silo's eviction or shutdown.
    fn handle_own_status(&self, seen: &mut ProcessedView, view: &View, local: &SiloId) {
        let Some(info) = view.silo(local.as_str()) else { return };
        let before = seen.incarnation.replace(info.incarnation);
        self.handover.with(|rights| rights.set_incarnation(info.incarnation));
        if before.is_some_and(|before| before != info.incarnation) {
            self.handover.with(|rights| rights.withdraw(&HashRanges::all()));
            let here = self.end_all_within(&HashRanges::all(), EndReason::Moved);
            self.handover.with(|rights| rights.evicted(here.clone()));
            locked(&self.handover.queue).add(here);
        }
        if info.status == SiloStatus::ShuttingDown {
            self.handover.with(Rights::leave);
        }
    }

    /// Handles peers that left, joined or restarted.
    fn handle_peer_changes(&self, before: &View, after: &View, local: &SiloId) {
        for old in before.silos().filter(|old| old.silo_id != *local) {
            if after.silo(old.silo_id.as_str()).is_none_or(|new| new.incarnation != old.incarnation) {
                let again = self.handover.with(|rights| rights.gone(&old.silo_id, old.incarnation));
                locked(&self.handover.queue).add(again);
            }
        }
        // A silo's incarnation can decrease if Redis has lost its data.
        let is_new = |new: &&Arc<quark_core::SiloInfo>| {
            before.silo(new.silo_id.as_str()).is_none_or(|old| new.incarnation < old.incarnation)
        };
        for new in after.silos().filter(is_new) {
            self.handover.with(|rights| rights.joined(&new.silo_id));
        }
    }

    /// Hands over the positions that other silos own.
    fn hand_over(self: &Arc<Self>, ring: &HashRing, local: &SiloId) {
        let held = self.handover.with(|rights| rights.held().clone());
        let mut parts = ring.split(&held);
        parts.retain(|(owner, _)| owner != local);
        if parts.is_empty() {
            return;
        }
        let lost = parts.iter().fold(HashRanges::new(), |all, (_, part)| all.union(part));
        let leaves = self.handover.with(|rights| {
            rights.withdraw(&lost);
            rights.leaves()
        });
        // After the withdrawal, so that no new activation is missed.
        let here = self.end_all_within(&lost, if leaves { EndReason::Stopped } else { EndReason::Moved });
        let mut here_by_owner: BTreeMap<&SiloId, Vec<RingKey>> = BTreeMap::new();
        for ring_key in here {
            if let Some(owner) = ring.owner_at(ring_key.0) {
                here_by_owner.entry(owner).or_default().push(ring_key);
            }
        }
        for (owner, part) in parts {
            let here = here_by_owner.remove(&owner).unwrap_or_default();
            self.handover.with(|rights| rights.hand_over(&owner, part, here.clone()));
            // Some are already inactive, so no deactivation would queue them.
            locked(&self.handover.queue).add(here);
        }
    }

    /// Deactivates the actors at these positions. Returns those that have something to hand over.
    fn end_all_within(&self, ranges: &HashRanges, reason: EndReason) -> Vec<RingKey> {
        let there = self.all(|activation| ranges.contains(activation.ring_key().0));
        there
            .into_iter()
            .filter(|activation| activation.leave(reason))
            .map(|one| one.ring_key().clone())
            .collect()
    }

    /// Sends deactivated actors to their new owners, one message at a time for each receiver.
    fn send_actors(&self, ring: &HashRing, local: &SiloId) {
        let max_bytes = MAX_BYTES.min(self.caller.get().map_or(0, Caller::max_payload) / 2);
        let mut queue = locked(&self.handover.queue);
        for to in queue.receivers(ring, local) {
            if self.handover.with(|rights| rights.is_sending_to(&to)) {
                continue;
            }
            let (mut actors, mut bytes) = (Vec::new(), 0);
            while let Some(ring_key) = queue.next(&to) {
                // A live actor is queued again when it is deactivated.
                let state =
                    self.find(&ring_key.1).map_or(Some(None), |activation| activation.state_if_ended());
                if let Some(state) = state.filter(|_| self.handover.with(|rights| rights.is_owed(&ring_key)))
                {
                    bytes += ACTOR_OVERHEAD_BYTES
                        + ring_key.1.len()
                        + state.as_ref().map_or(0, |state| state.data.len());
                    if bytes > max_bytes && !actors.is_empty() {
                        queue.add([ring_key]);
                        break;
                    }
                    actors.push((ring_key, state));
                }
            }
            self.handover.with(|rights| rights.send_actors(&to, actors));
        }
    }

    /// Claims owned positions that were not handed over. Returns true if some are missing.
    fn claim(self: &Arc<Self>, seen: &mut ProcessedView, local: &SiloId) -> bool {
        let now = self.elapsed();
        if self.handover.with(|rights| rights.missing(now, &seen.owned).is_empty() || rights.leaves()) {
            seen.claim_backoff = None;
            return false;
        }
        let runs_type =
            |silo: &&Arc<quark_core::SiloInfo>| silo.actors.iter().any(|name| *name == *self.name);
        let others = seen.view.silos().filter(runs_type).map(|silo| silo.silo_id.clone());
        let mut others = others.filter(|silo| silo != local).peekable();
        let backoff = seen.claim_backoff.get_or_insert_with(|| ClaimBackoff::new(now));
        let at_least =
            if self.handover.with(|rights| rights.is_claiming()) { REQUEST_TIMEOUT } else { Duration::ZERO };
        let requests_wait = !locked(&self.handover.blocked).is_empty();
        if now < backoff.next(seen.ring.len() as u32, requests_wait, at_least) && others.peek().is_some() {
            return true;
        }
        backoff.claimed(now);
        let others: BTreeSet<SiloId> = others.collect();
        let claim = self.handover.with(|rights| rights.claim(now, &seen.owned, others.clone()));
        let Some((number, ranges)) = claim.filter(|_| !others.is_empty()) else { return false };
        let payload = encoding::encode_ranges(&ranges);
        for silo in others {
            // A silo of a static list is a member even if it has not started.
            let info = seen.view.silo(silo.as_str());
            let is_listed = info.is_some_and(|info| info.protocol_version.is_none());
            let (this, payload) = (Arc::downgrade(self), seen.incarnations(&silo).before(&payload));
            self.spawn(async move {
                let refused = match call_peer(&this, &silo, CLAIM, payload).await {
                    Some(Ok(answer)) => encoding::decode_ranges(&answer),
                    Some(Err(ErrorKind::NoHandler)) => Some(HashRanges::new()),
                    Some(Err(ErrorKind::Unreachable)) if is_listed => Some(HashRanges::new()),
                    _ => None,
                };
                if let (Some(refused), Some(this)) = (refused, this.upgrade())
                    && this.handover.with(|rights| rights.claim_answered(number, &silo, &refused))
                {
                    this.handover.wake.notify_one();
                }
            });
        }
        true
    }

    /// Starts the actors whose right has arrived, and gives back the requests of those that belong elsewhere. Returns true if
    /// some still wait.
    fn resume_blocked(self: &Arc<Self>, local: &SiloId) -> bool {
        let blocked = std::mem::take(&mut *locked(&self.handover.blocked));
        for activation in blocked {
            if self.may_start(activation.ring_key()) {
                activation.unblock();
                // All its requests may have been forwarded.
                self.remove_if_unused(&activation);
            } else if self.owner(activation.ring_key()).is_some_and(|owner| owner != *local) {
                activation.give_back_waiting();
            } else {
                locked(&self.handover.blocked).push(activation);
            }
        }
        !locked(&self.handover.blocked).is_empty()
    }

    /// Returns the silo that owns an actor according to the newest view.
    pub(crate) fn owner(&self, ring_key: &RingKey) -> Option<SiloId> {
        self.caller.get()?.view().ring(&self.name).owner_at(ring_key.0).cloned()
    }

    /// Sends the queued messages, with one task for each receiver.
    fn send(self: &Arc<Self>) {
        let to =
            self.handover.with(|rights| rights.unanswered().map(|(to, _)| to.clone()).collect::<Vec<_>>());
        for to in to {
            if locked(&self.handover.receivers).insert(to.clone()) {
                self.spawn(send_to(Arc::downgrade(self), to));
            }
        }
    }

    /// Answers [`TAKE`] and [`CLAIM`].
    pub(crate) fn answer_handover(self: &Arc<Self>, request: &Request) -> Option<Bytes> {
        let from = request.caller().clone();
        let seen = locked(&self.handover.seen);
        if !seen.is_same_incarnation(&from, Incarnations::of(request.payload())?) {
            return None;
        }
        if request.method_name() == CLAIM {
            let claimed = encoding::decode_ranges(request.payload())?;
            // Refuses the positions that the sender does not own in this silo's view. One of the two views is stale.
            let owned =
                self.caller.get()?.view().ring(&self.name).ranges(from.as_str()).intersection(&claimed);
            let now = self.elapsed();
            let refused = self.handover.with(|rights| rights.answer_claim(now, &from, &owned));
            return Some(encoding::encode_ranges(&refused.union(&claimed.difference(&owned))));
        }
        let message = encoding::decode_hand_over(request.payload())?;
        let (reply, expected) = self.handover.with(|rights| rights.take(&from, &message));
        for (index, is_listed) in expected {
            let arrival = &message.arrivals[index];
            self.adopt(&arrival.ring_key, arrival.state.clone(), is_listed);
            self.handover.with(|rights| rights.arrived(&arrival.ring_key));
        }
        self.handover.wake.notify_one();
        Some(encoding::encode_reply(&reply))
    }
}

/// Sends the messages for one silo, one after the other, until there are no more.
async fn send_to<H: Host>(of: Weak<Type<H>>, to: SiloId) {
    loop {
        let Some(this) = of.upgrade() else { return };
        let next = {
            // Read before the message, so that a message for an earlier incarnation is never addressed to a later one.
            let incarnations = locked(&this.handover.seen).incarnations(&to);
            this.handover.with(|rights| {
                let message = rights.unanswered().find(|(silo, _)| **silo == to);
                message.map(|(_, message)| {
                    (message.number, incarnations.before(&encoding::encode_hand_over(message)))
                })
            })
        };
        let Some((number, message)) = next else {
            locked(&this.handover.receivers).remove(&to);
            // A message may have been queued meanwhile.
            return this.handover.wake.notify_one();
        };
        drop(this);
        let answer = call_peer(&of, &to, TAKE, message).await;
        let Some(this) = of.upgrade() else { return };
        let now = this.elapsed();
        let reply = match &answer {
            Some(Ok(answer)) => encoding::decode_reply(answer),
            _ => None,
        };
        let Some(reply) = reply else {
            let mut pause = RETRY_DELAY;
            if let Some(Err(ErrorKind::PayloadTooLarge)) = answer {
                pause = LONG_RETRY_DELAY;
                tracing::error!(target: quark_core::HANDLER, actor_type = %this.name, silo = %to, "a state is too large for that silo, so its actor cannot move");
            }
            drop(this);
            tokio::time::sleep(pause).await;
            continue;
        };
        let (gone, again) = this.handover.with(|rights| rights.answered(now, &to, number, &reply));
        gone.iter().for_each(|ring_key| this.forget(ring_key));
        if !again.is_empty() {
            // The position is on its way to yet another silo.
            tokio::time::sleep(RETRY_DELAY).await;
            locked(&this.handover.queue).add(again);
        }
        this.handover.wake.notify_one();
    }
}

/// Sends a request to another silo. Returns `None` if the type was dropped.
async fn call_peer<H: Host>(
    of: &Weak<Type<H>>,
    silo: &SiloId,
    method: &'static str,
    payload: Bytes,
) -> Option<Result<Bytes, ErrorKind>> {
    let call = {
        let this = of.upgrade()?;
        this.caller.get()?.call((this.name.clone(), NO_ACTOR), method, payload)
    };
    Some(call.to_silo(silo.clone()).timeout(REQUEST_TIMEOUT).await.map_err(|error| error.kind()))
}
