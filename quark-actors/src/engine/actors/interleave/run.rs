//! Running interleaved methods: their requests for turns, and the end of answers that have fallen silent.

use std::collections::HashMap;
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, Weak};
use std::time::Duration;

use quark_core::host::RequestScope;
use quark_core::{Error, ErrorKind, PartSender, Request, Result, Text};

use crate::engine::actors::directory::{ActorOf, Object, Runner, Slot};
use crate::persist::StoredState;
use crate::persist::turn_changes::TurnChanges;
use crate::persist::type_context::{Stage, silo_ended};
use crate::rules::actors::{Claim, Entry, Ticket};
use crate::rules::runs::{JobRun, Purpose};
use crate::values::collection_rows::Index;

/// The number of looks at an answer within the time for which it may be silent.
const LOOKS: u32 = 10;

/// What interleaved methods need of their host.
pub(crate) trait Interleaves: Runner<Ticket = TurnRequest<Self>> {
    /// The host's name for a method that waits for a turn.
    type HostTicket: Send + 'static;

    /// Methods get turns after their object has ended.
    const TAKES_LOANS: bool;

    fn refuse(&self, ticket: Self::HostTicket, error: Error);
    fn silence_timeout(&self) -> Duration;
}

/// One run of an interleaved method.
pub(crate) struct InterleavedRun<R: Interleaves> {
    slot: Arc<Slot<R>>,
    /// The number of the method's object.
    origin: u64,
    method: Text,
    object: Weak<R::Object>,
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

impl<R: Interleaves> InterleavedRun<R> {
    pub(crate) fn begin(
        slot: &Arc<Slot<R>>,
        origin: u64,
        object: Option<&Object<R>>,
        request: &Request,
        purpose: Purpose,
    ) -> Arc<Self> {
        let chain = Some(&request.envelope().chain).filter(|chain| !chain.is_empty());
        Arc::new(Self {
            slot: slot.clone(),
            origin,
            method: request.envelope().method_name.clone(),
            object: object.map_or_else(Weak::new, Arc::downgrade),
            // No assignment has the number 0.
            chain: chain.map(|chain| (chain.clone(), RequestScope::of_hook(Some(request), slot.turn(0)))),
            parts: quark_core::host::parts_of(request),
            turns: AtomicU32::new(0),
            held: AtomicU64::new(0),
            has_asked: AtomicBool::new(false),
            purpose,
            index: Mutex::new(slot.read(ActorOf::<R>::index)),
        })
    }

    pub(crate) fn slot(&self) -> &Arc<Slot<R>> {
        &self.slot
    }

    pub(crate) fn origin(&self) -> u64 {
        self.origin
    }

    pub(crate) fn method(&self) -> &Text {
        &self.method
    }

    pub(crate) fn purpose(&self) -> &Purpose {
        &self.purpose
    }

    /// Returns the job that this method is.
    pub(crate) fn job(&self) -> Option<&Arc<JobRun>> {
        self.purpose.job()
    }

    pub(crate) fn scope(&self) -> Option<RequestScope> {
        self.chain.as_ref().map(|(_, scope)| scope.clone())
    }

    /// Returns the newest state that this silo knows.
    pub(crate) fn state(&self) -> Option<StoredState> {
        self.slot.read(|actor| actor.state_for(self.origin))
    }

    /// Shows the method the state of its loan.
    pub(crate) fn show(&self, state: Option<StoredState>) {
        self.slot.tell(|actor, _| actor.show(self.origin, state));
    }

    /// Returns the newest index of the collections that this silo knows.
    pub(crate) fn index(&self) -> Index {
        let stored = self.slot.read(|actor| actor.index_for(self.origin));
        let mut seen = self.index.lock().expect("no panic while locked");
        stored.into_iter().for_each(|index| *seen = index);
        seen.as_deref().cloned().unwrap_or_default()
    }

    /// Returns the function that shows the method the collections after one of its turns.
    pub(crate) fn after_turn(self: &Arc<Self>, changes: &TurnChanges) -> impl FnOnce(&Result<bool>) + use<R> {
        let (this, index) = (self.clone(), changes.used_edits().map(|edits| Arc::new(edits.index().clone())));
        move |stored| {
            if stored.is_ok() && index.is_some() {
                *this.index.lock().expect("no panic while locked") = index;
            }
        }
    }

    /// Returns true once the method has asked for a turn.
    pub(crate) fn has_asked(&self) -> bool {
        self.has_asked.load(Ordering::Relaxed)
    }

    pub(crate) fn is_orphaned(&self) -> bool {
        !self.slot.read(|actor| actor.serves(self.origin))
    }

    /// Returns true in the code of the turn that the method holds, which a further turn would wait for.
    fn is_in_own_turn(&self) -> bool {
        let held = self.held.load(Ordering::Acquire);
        held != 0 && RequestScope::current().is_some_and(|scope| scope.turn_number() == Some(held))
    }

    /// Asks for a turn, wherever the actor is now.
    pub(crate) fn ask(self: &Arc<Self>, ticket: R::HostTicket) {
        let (directory, context) = (self.slot.directory(), self.slot.context());
        let allowed = match &self.purpose {
            _ if self.is_in_own_turn() => {
                let message =
                    format!("{} asks for a turn within its own, and turns do not nest", self.method);
                Err(Error::new(ErrorKind::Reentrant, message))
            }
            Purpose::Keyed(_) => {
                let message = "an interleaved method that was called with a key can take no turn, because it may run again";
                Err(Error::new(ErrorKind::InvalidArgument, message))
            }
            Purpose::Job(job) => job.check_may_take_turn(),
            _ if context.has_reached(Stage::Dropped) => Err(silo_ended()),
            _ => Ok(()),
        };
        if let Err(error) = allowed {
            return directory.runner().refuse(ticket, error);
        }
        let object = self.object.upgrade().filter(|_| R::TAKES_LOANS || !self.is_orphaned());
        let Some(object) = object else {
            return directory.runner().refuse(ticket, gone_error(&self.slot));
        };
        self.turns.fetch_add(1, Ordering::Relaxed);
        self.has_asked.store(true, Ordering::Relaxed);
        let claim = Claim { origin: self.origin, has_state: self.state().is_some() };
        let chain = self.chain.as_ref().map(|(chain, _)| chain.clone()).unwrap_or_default();
        let hold = TurnHold { run: self.clone(), turn: OnceLock::new() };
        let method = TurnRequest { ticket, object, hold };
        let ticket = Box::new(Ticket { claim, chain, is_of_job: self.job().is_some(), method });
        directory.tell(self.slot.id(), |actor, cx| match context.has_reached(Stage::Leaving) {
            false => actor.ask_turn(cx, ticket),
            true => cx.give_back(vec![Entry::Ticket(ticket)]),
        });
    }

    /// Ends the answer of a method whose object has ended, once it is silent: it may be waiting for that object.
    async fn end_if_silent(self: Arc<Self>) {
        let Some(parts) = &self.parts else { return };
        let limit = self.slot.runner().silence_timeout().min(quark_core::MAX_TIMEOUT);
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
            self.slot.context().name(),
            self.slot.id(),
            limit.as_secs_f64()
        );
        quark_core::host::interrupt_parts(parts, Error::new(ErrorKind::ConnectionLost, message));
    }
}

/// The error for a method that can get no turn without its object.
pub(crate) fn gone_error<R: Runner>(slot: &Slot<R>) -> Error {
    let message = format!("{}/{} has ended since this method began", slot.context().name(), slot.id());
    Error::new(ErrorKind::ActivationFailed, message)
}

/// A method that waits for a turn.
pub(crate) struct TurnRequest<R: Interleaves> {
    ticket: R::HostTicket,
    /// The method's own object.
    object: Object<R>,
    hold: TurnHold<R>,
}

impl<R: Interleaves> TurnRequest<R> {
    pub(crate) fn run(&self) -> &Arc<InterleavedRun<R>> {
        &self.hold.run
    }

    pub(crate) fn refuse(self, error: Error) {
        self.hold.run.slot.runner().refuse(self.ticket, error);
    }

    pub(crate) fn into_parts(self) -> (R::HostTicket, Object<R>, TurnHold<R>) {
        (self.ticket, self.object, self.hold)
    }
}

/// Exists from a method's request for a turn until that turn is stored.
pub(crate) struct TurnHold<R: Interleaves> {
    run: Arc<InterleavedRun<R>>,
    /// The number of the turn, once that is given.
    turn: OnceLock<u64>,
}

impl<R: Interleaves> TurnHold<R> {
    /// Records the number of the turn that was given.
    pub(crate) fn hold(&self, number: u64) {
        let _ = self.turn.set(number);
        self.run.held.store(number, Ordering::Release);
    }

    pub(crate) fn run(&self) -> &Arc<InterleavedRun<R>> {
        &self.run
    }
}

impl<R: Interleaves> Drop for TurnHold<R> {
    fn drop(&mut self) {
        if let Some((job, turn)) = self.run.job().zip(self.turn.get()) {
            job.turn_ended(*turn);
        }
        if self.run.turns.fetch_sub(1, Ordering::Relaxed) == 1 {
            self.run.held.store(0, Ordering::Release);
        }
    }
}

/// The running interleaved methods of a type.
pub(crate) struct InterleavedRuns<R: Interleaves> {
    count: AtomicUsize,
    /// Those that answer in parts and whose object lives, by that object's number.
    streams: Mutex<HashMap<u64, Vec<Arc<InterleavedRun<R>>>>>,
}

impl<R: Interleaves> InterleavedRuns<R> {
    pub(crate) fn new() -> Self {
        Self { count: AtomicUsize::new(0), streams: Mutex::default() }
    }

    fn streams(&self) -> MutexGuard<'_, HashMap<u64, Vec<Arc<InterleavedRun<R>>>>> {
        self.streams.lock().expect("no panic while locked")
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.count.load(Ordering::Acquire) == 0
    }

    pub(crate) fn add(&self, run: &Arc<InterleavedRun<R>>) {
        self.count.fetch_add(1, Ordering::AcqRel);
        if run.parts.is_some() {
            self.streams().entry(run.origin).or_default().push(run.clone());
            // The object may have ended on another thread, before the method was listed.
            if run.is_orphaned() {
                self.orphaned(run.origin);
            }
        }
    }

    pub(crate) fn remove(&self, run: &Arc<InterleavedRun<R>>) {
        self.count.fetch_sub(1, Ordering::AcqRel);
        if run.parts.is_some() {
            let mut streams = self.streams();
            let Some(of_object) = streams.get_mut(&run.origin) else { return };
            of_object.retain(|other| !Arc::ptr_eq(other, run));
            if of_object.is_empty() {
                streams.remove(&run.origin);
            }
        }
    }

    /// Begins to watch the answers of an object that has ended.
    pub(crate) fn orphaned(&self, origin: u64) {
        let runs = self.streams().remove(&origin).unwrap_or_default();
        for run in runs {
            run.slot.context().clone().spawn(run.end_if_silent());
        }
    }
}
