//! Moves the actors of one type between silos. [`Rights`] makes the decisions; this module has the shared state and the task
//! that carries them out.

mod answering;
mod claim_backoff;
mod claims;
mod encoding;
mod queue;
mod sending_and_retries;
mod shutdown;
mod view_changes;

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex, MutexGuard, Weak};
use std::time::{Duration, SystemTime};

use quark_core::{Caller, HashRanges, HashRing, SiloId, View};
use tokio::sync::{Notify, watch};

use self::claim_backoff::ClaimBackoff;
use self::encoding::Incarnations;
use self::queue::HandoverQueue;
use self::sending_and_retries::{MAX_BYTES, RETRY_DELAY};
use crate::activation::Activation;
use crate::actor_type::Type;
use crate::handover_rules::{Rights, RingKey};
use crate::host::Host;

/// Hands actors to another silo.
pub(crate) const TAKE: &str = "quark.take";
/// Claims ring positions that were not handed over.
pub(crate) const CLAIM: &str = "quark.claim";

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
}
