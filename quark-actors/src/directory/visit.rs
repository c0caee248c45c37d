//! Running interleaved methods: their requests for turns, and the end of answers that have fallen silent.

use std::collections::HashMap;
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, Weak};

use quark_core::host::{CallKey, RequestScope};
use quark_core::{Error, ErrorKind, PartSender, Request, Result, Text};

use super::collections::Collections;
use super::errand::Errand;
use super::job::Host;
use super::slot::{ActorOf, Object, Slot};
use crate::actor::{Claim, Ticket};
use crate::operation::Operation;
use crate::persist::StoredState;
use crate::shelves::Index;
use crate::turn_changes::TurnChanges;

/// The number of looks at an answer within the time for which it may be silent.
const LOOKS: u32 = 10;

/// One run of an interleaved method.
pub(super) struct Visit<H: Host> {
    slot: Arc<Slot<H>>,
    /// The number of the method's object.
    origin: u64,
    method: Text,
    object: Weak<H::Object>,
    /// The turns that wait for the method, also as the context of a call.
    chain: Option<(Text, RequestScope)>,
    parts: Option<PartSender>,
    /// The number of turns that the method waits for or holds.
    turns: AtomicU32,
    /// The number of the turn that it holds, or 0.
    held: AtomicU64,
    has_asked: AtomicBool,
    purpose: Purpose,
    /// The newest index of the collections that the method has seen.
    index: Mutex<Option<Arc<Index>>>,
}

/// What a method runs for.
#[derive(Clone)]
pub(super) enum Purpose {
    Plain,
    /// A call with a key. An interleaved one may only read.
    Keyed(Arc<(CallKey, Operation)>),
    /// A message or a job.
    Errand(Arc<Errand>),
}

impl<H: Host> Visit<H> {
    pub(super) fn begin(
        slot: &Arc<Slot<H>>,
        origin: u64,
        object: Option<&Object<H>>,
        request: &Request,
        purpose: Purpose,
    ) -> Arc<Self> {
        let chain = Some(&request.envelope().chain).filter(|chain| !chain.is_empty());
        let this = Arc::new(Self {
            slot: slot.clone(),
            origin,
            method: request.envelope().method_name.clone(),
            object: object.map_or_else(Weak::new, Arc::downgrade),
            // No step has the number 0.
            chain: chain.map(|chain| (chain.clone(), RequestScope::of_hook(Some(request), slot.turn(0)))),
            parts: quark_core::host::parts_of(request),
            turns: AtomicU32::new(0),
            held: AtomicU64::new(0),
            has_asked: AtomicBool::new(false),
            purpose,
            index: Mutex::new(slot.read(ActorOf::<H>::index)),
        });
        if let Some(errand) = this.errand() {
            errand.set_cancel(errand.call_stopper(request));
        }
        slot.directory().visits.add(&this);
        this
    }

    pub(super) fn slot(&self) -> &Arc<Slot<H>> {
        &self.slot
    }

    pub(super) fn origin(&self) -> u64 {
        self.origin
    }

    pub(super) fn method(&self) -> &Text {
        &self.method
    }

    pub(super) fn purpose(&self) -> &Purpose {
        &self.purpose
    }

    /// Returns the run of the job that this method is.
    pub(super) fn errand(&self) -> Option<&Arc<Errand>> {
        if let Purpose::Errand(errand) = &self.purpose { Some(errand) } else { None }
    }

    pub(super) fn scope(&self) -> Option<RequestScope> {
        self.chain.as_ref().map(|(_, scope)| scope.clone())
    }

    /// Returns the newest state that this silo knows.
    pub(super) fn state(&self) -> Option<StoredState> {
        self.slot.read(|actor| actor.state_for(self.origin))
    }

    /// Shows the method the state of its loan.
    pub(super) fn show(&self, state: Option<StoredState>) {
        self.slot.tell(|actor, _| actor.show(self.origin, state));
    }

    /// Returns the collections as they are stored.
    pub(super) fn collections(self: &Arc<Self>) -> Collections {
        let this = self.clone();
        Collections::stored(self.slot.clone(), move || {
            let own = this.slot.read(|actor| actor.serves(this.origin).then(|| actor.index()));
            let mut seen = this.index.lock().expect("no panic while locked");
            own.into_iter().for_each(|index| *seen = index);
            seen.as_deref().cloned().unwrap_or_default()
        })
    }

    /// Returns the function that shows the method the collections after one of its turns.
    pub(super) fn after_turn(self: &Arc<Self>, changes: &TurnChanges) -> impl FnOnce(&Result<bool>) + use<H> {
        let (this, index) = (self.clone(), changes.used_edits().map(|edits| Arc::new(edits.index().clone())));
        move |stored| {
            if stored.is_ok() && index.is_some() {
                *this.index.lock().expect("no panic while locked") = index;
            }
        }
    }

    /// Returns true once the method has asked for a turn.
    pub(super) fn has_asked(&self) -> bool {
        self.has_asked.load(Ordering::Relaxed)
    }

    pub(super) fn is_orphaned(&self) -> bool {
        !self.slot.read(|actor| actor.serves(self.origin))
    }

    /// Returns true in the code of the turn that the method holds, which a further turn would wait for.
    fn is_in_own_turn(&self) -> bool {
        let held = self.held.load(Ordering::Acquire);
        held != 0 && RequestScope::current().is_some_and(|scope| scope.turn_number() == Some(held))
    }

    /// Asks for a turn, wherever the actor is now.
    pub(super) fn ask(self: &Arc<Self>, ticket: H::Ticket) {
        let directory = self.slot.directory();
        let allowed = match &self.purpose {
            _ if self.is_in_own_turn() => {
                let message =
                    format!("{} asks for a turn within its own, and turns do not nest", self.method);
                Err(Error::new(ErrorKind::Reentrant, message))
            }
            Purpose::Plain => Ok(()),
            Purpose::Keyed(_) => {
                let message = "an interleaved method that was called with a key can take no turn, because it may run again";
                Err(Error::new(ErrorKind::InvalidArgument, message))
            }
            Purpose::Errand(errand) => errand.check_may_take_turn(),
        };
        if let Err(error) = allowed {
            return directory.host.refuse(ticket, error);
        }
        let object = self.object.upgrade().filter(|_| H::TAKES_LOANS || !self.is_orphaned());
        let Some(object) = object else {
            return directory.host.refuse(ticket, super::loans::gone_error(&self.slot));
        };
        self.turns.fetch_add(1, Ordering::Relaxed);
        self.has_asked.store(true, Ordering::Relaxed);
        let claim = Claim { origin: self.origin, has_state: self.state().is_some() };
        let chain = self.chain.as_ref().map(|(chain, _)| chain.clone()).unwrap_or_default();
        let method = Asked { ticket, object, wish: Wish(self.clone()) };
        directory.ask_turn(self.slot.id(), Box::new(Ticket { claim, chain, method }));
    }

    /// Ends the answer of a method whose object has ended, once it is silent: it may be waiting for that object.
    async fn end_if_silent(self: Arc<Self>) {
        let Some(parts) = &self.parts else { return };
        let limit = self.slot.directory().host.silence_timeout().min(quark_core::MAX_TIMEOUT);
        let (mut last, mut silent_looks) = (None, 0);
        loop {
            let Some((sent, is_held_up)) = quark_core::host::parts_progress(parts) else { return };
            let is_busy = is_held_up || self.turns.load(Ordering::Relaxed) > 0;
            silent_looks = if last.replace(sent) == Some(sent) && !is_busy { silent_looks + 1 } else { 0 };
            if silent_looks == LOOKS {
                break;
            }
            tokio::time::sleep(limit / LOOKS).await;
        }
        let message = format!(
            "the object of {}/{} has ended, and its answer has been silent for silence_timeout={}; call again",
            self.slot.directory().name(),
            self.slot.id(),
            limit.as_secs_f64()
        );
        quark_core::host::interrupt_parts(parts, Error::new(ErrorKind::ConnectionLost, message));
    }
}

/// A method that waits for a turn.
pub(crate) struct Asked<H: Host> {
    ticket: H::Ticket,
    /// The method's own object.
    object: Object<H>,
    wish: Wish<H>,
}

impl<H: Host> Asked<H> {
    pub(super) fn visit(&self) -> &Arc<Visit<H>> {
        &self.wish.0
    }

    pub(super) fn refuse(self, error: Error) {
        self.wish.0.slot.directory().host.refuse(self.ticket, error);
    }

    pub(super) fn into_parts(self) -> (H::Ticket, Object<H>, Wish<H>) {
        (self.ticket, self.object, self.wish)
    }
}

/// Exists from a method's request for a turn until that turn is stored.
pub(super) struct Wish<H: Host>(Arc<Visit<H>>);

impl<H: Host> Wish<H> {
    /// Records the number of the turn that was given.
    pub(super) fn hold(&self, number: u64) {
        self.0.held.store(number, Ordering::Release);
    }

    pub(super) fn visit(&self) -> &Arc<Visit<H>> {
        &self.0
    }
}

impl<H: Host> Drop for Wish<H> {
    fn drop(&mut self) {
        if self.0.turns.fetch_sub(1, Ordering::Relaxed) == 1 {
            self.hold(0);
        }
    }
}

/// The running interleaved methods of a type.
pub(super) struct Visits<H: Host> {
    count: AtomicUsize,
    /// Those that answer in parts and whose object lives, by that object's number.
    streams: Mutex<HashMap<u64, Vec<Arc<Visit<H>>>>>,
}

impl<H: Host> Visits<H> {
    pub(super) fn new() -> Self {
        Self { count: AtomicUsize::new(0), streams: Mutex::default() }
    }

    fn streams(&self) -> MutexGuard<'_, HashMap<u64, Vec<Arc<Visit<H>>>>> {
        self.streams.lock().expect("no panic while locked")
    }

    pub(super) fn is_empty(&self) -> bool {
        self.count.load(Ordering::Acquire) == 0
    }

    fn add(&self, visit: &Arc<Visit<H>>) {
        self.count.fetch_add(1, Ordering::AcqRel);
        if visit.parts.is_some() {
            self.streams().entry(visit.origin).or_default().push(visit.clone());
            // The object may have ended on another thread, before the method was listed.
            if visit.is_orphaned() {
                self.orphaned(visit.origin);
            }
        }
    }

    pub(super) fn remove(&self, visit: &Arc<Visit<H>>) {
        self.count.fetch_sub(1, Ordering::AcqRel);
        if visit.parts.is_some() {
            let mut streams = self.streams();
            let Some(of_object) = streams.get_mut(&visit.origin) else { return };
            of_object.retain(|other| !Arc::ptr_eq(other, visit));
            if of_object.is_empty() {
                streams.remove(&visit.origin);
            }
        }
    }

    /// Begins to watch the answers of an object that has ended.
    pub(super) fn orphaned(&self, origin: u64) {
        let visits = self.streams().remove(&origin).unwrap_or_default();
        for visit in visits {
            visit.slot.directory().clone().spawn(visit.end_if_silent());
        }
    }
}
