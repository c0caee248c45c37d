//! Turns for interleaved methods whose actor is on another silo now.
//!
//! The method's silo, the *borrower*, sends [`LEND`] to the actor, and it waits in the mailbox like any request. In its turn, the
//! owner calls [`RUN`] on the borrower with the state. The reply brings the changes, which the owner commits before it answers
//! [`LEND`]. So a loan ends with either link, and a reply that comes too late finds no call. Within the turn, [`SAVE`] stores.
//!
//! The messages are protobuf, so that silos of different versions understand each other.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use bytes::Bytes;
use prost::Message;
use quark_core::{Delivered, Error, ErrorKind, Request, Result, SiloId};
use tokio::sync::oneshot;
use tokio::time::Instant;

use super::Directory;
use super::job::{Host, Job, Work};
use super::saver::SaveTarget as _;
use super::slot::{Slot, silo_ended};
use super::visit::{Asked, Visit};
use crate::actor::{Answer, Cancel, Claim, Failure, Success, Ticket};
use crate::persist::StoredState;
use crate::schedule::Schedule;
use crate::shelves::{Index, ItemChanges};
use crate::storage::ActorKey;
use crate::storage::commit::RowChange;
use crate::storage::queues::{Queue, StoredMessage};
use crate::turn_changes::{Then, Timer, TurnChanges};

pub(super) const LEND: &str = "quark.lend";
pub(super) const RUN: &str = "quark.loan.run";
pub(super) const SAVE: &str = "quark.loan.save";

/// How long a borrower asks again if no owner could be reached, and the pause between its attempts.
const PATIENCE: Duration = Duration::from_secs(60);
const RETRY_DELAY: Duration = Duration::from_millis(200);
/// The interval at which it looks whether its own object has ended.
const OBJECT_CHECK: Duration = Duration::from_millis(5);

// ---- The borrower ------------------------------------------------------------------------------------------------

/// The loans that this silo has asked for, by a random number.
pub(super) struct Borrowings<H: Host>(Mutex<HashMap<u64, Borrowing<H>>>);

enum Borrowing<H: Host> {
    Asked(Asked<H>),
    Running(Option<Cancel>),
    /// The changes are on their way to the owner.
    Returned(Answer),
}

impl<H: Host> Borrowings<H> {
    pub(super) fn new() -> Self {
        Self(Mutex::default())
    }

    fn lock(&self) -> MutexGuard<'_, HashMap<u64, Borrowing<H>>> {
        self.0.lock().expect("no panic while locked")
    }

    /// Handles [`RUN`]: gives the method its turn.
    pub(super) fn run(&self, request: Request) {
        let lent = WireLent::decode(request.payload().clone()).unwrap_or_default();
        let mut borrowings = self.lock();
        let borrowing =
            borrowings.get_mut(&lent.loan).filter(|borrowing| matches!(borrowing, Borrowing::Asked(_)));
        let borrowing = borrowing.map(|borrowing| std::mem::replace(borrowing, Borrowing::Running(None)));
        drop(borrowings);
        let Some(Borrowing::Asked(asked)) = borrowing else {
            return request
                .refuse(Error::new(ErrorKind::Cancelled, "the method no longer waits for this turn"));
        };
        let (visit, owner) = (asked.visit().clone(), request.caller().clone());
        let state = lent.state.map(|data| StoredState { data, schema: lent.schema });
        let loan = Arc::new(Loan {
            visit,
            id: lent.loan,
            step: lent.step,
            owner,
            state: Arc::new(Mutex::new(state.clone())),
            index: lent.index.unwrap_or_default(),
            request: Mutex::new(Some(request)),
        });
        Job::borrowed(asked, loan, state).run();
    }
}

/// Asks the actor's present owner for a turn.
pub(super) fn borrow<H: Host>(ticket: Ticket<Asked<H>>) {
    let Ticket { claim, method: mut asked, .. } = ticket;
    let (slot, scope) = (asked.visit().slot().clone(), asked.visit().scope());
    // A job begins again at the new owner.
    if let Some(errand) = asked.visit().errand().cloned() {
        errand.cancel();
        return asked.refuse(errand.cancelled_error());
    }
    if !H::TAKES_LOANS {
        return asked.refuse(gone_error(&slot));
    }
    let directory = slot.directory().clone();
    let borrowing = async move {
        let (directory, began) = (slot.directory(), Instant::now());
        let Some(caller) = directory.caller() else { return asked.refuse(silo_ended()) };
        // While two silos run the actor, the other one would lend at once, and the object would have two turns.
        while slot.read(|actor| actor.has_object(claim.origin)) && !directory.is_dropped() {
            tokio::time::sleep(OBJECT_CHECK).await;
        }
        loop {
            let loan = fastrand::u64(..);
            directory.borrowings.lock().insert(loan, Borrowing::Asked(asked));
            let wish = WireWish { loan, origin: claim.origin, has_state: claim.has_state }.encode_to_vec();
            let call = caller.call((directory.name().clone(), slot.id().clone()), LEND, wish);
            let result = call.timeout(directory.options.turn_timeout + PATIENCE).await;
            let borrowing = directory.borrowings.lock().remove(&loan);
            let error = match (borrowing, result) {
                (Some(Borrowing::Returned(answer)), result) => {
                    return answer(result.map(|_| true).map_err(in_doubt));
                }
                (Some(Borrowing::Running(Some(cancel))), _) => return cancel(),
                (Some(Borrowing::Asked(again)), result) => {
                    asked = again;
                    result.err()
                }
                _ => return,
            };
            // The turn has not begun, so it is safe to ask again.
            use ErrorKind::{ConnectionLost, InvalidArgument, Isolated, NotOwner, NotRunning, Unreachable};
            match error {
                Some(error) if began.elapsed() >= PATIENCE || directory.is_dropped() => {
                    return asked.refuse(error);
                }
                Some(error)
                    if matches!(
                        error.kind(),
                        ConnectionLost | Isolated | NotOwner | NotRunning | Unreachable
                    ) => {}
                // A released owner does not know the request.
                Some(error) if error.kind() != InvalidArgument => return asked.refuse(error),
                _ => return asked.refuse(gone_error(&slot)),
            }
            tokio::time::sleep(RETRY_DELAY).await;
        }
    };
    match scope {
        Some(scope) => directory.spawn(scope.wrap(borrowing)),
        None => directory.spawn(borrowing),
    }
}

/// Marks an error after the changes have left: unless the owner has sent it, they may be stored.
fn in_doubt(error: Error) -> Error {
    let delivered = if error.delivered() == Delivered::Yes { Delivered::Yes } else { Delivered::Unknown };
    error.with_delivered(delivered).with_retryable(false)
}

/// The error for a method that can get no turn without its object.
pub(super) fn gone_error<H: Host>(slot: &Slot<H>) -> Error {
    let message = format!("{}/{} has ended since this method began", slot.directory().name(), slot.id());
    Error::new(ErrorKind::ActivationFailed, message)
}

/// A turn that runs on this silo for another one.
pub(super) struct Loan<H: Host> {
    visit: Arc<Visit<H>>,
    id: u64,
    /// The number of the owner's step.
    step: u64,
    owner: SiloId,
    /// As lent, or last saved. The method's copy would not do: it is gone once the method is cancelled.
    state: Arc<Mutex<Option<StoredState>>>,
    /// As lent.
    index: Index,
    /// The owner's [`RUN`], until the turn has ended.
    request: Mutex<Option<Request>>,
}

impl<H: Host> Loan<H> {
    pub(super) fn step(&self) -> u64 {
        self.step
    }

    pub(super) fn state(&self) -> Option<StoredState> {
        self.state.lock().expect("no panic while locked").clone()
    }

    pub(super) fn lent_index(&self) -> &Index {
        &self.index
    }

    pub(super) fn slot(&self) -> &Slot<H> {
        self.visit.slot()
    }

    pub(super) fn directory(&self) -> &Directory<H> {
        self.visit.slot().directory()
    }

    fn borrowings(&self) -> MutexGuard<'_, HashMap<u64, Borrowing<H>>> {
        self.directory().borrowings.lock()
    }

    pub(super) fn set_cancel(&self, cancel: Cancel) {
        let mut borrowings = self.borrowings();
        if let Some(Borrowing::Running(own)) = borrowings.get_mut(&self.id) {
            *own = Some(cancel);
        } else {
            drop(borrowings);
            cancel();
        }
    }

    pub(super) fn save(self: &Arc<Self>, mut success: Success, answer: Answer) {
        let with_rows = (!success.changes.rows().is_empty()).then(|| self.clone());
        let directory = self.directory();
        let Some(caller) = directory.caller() else { return answer(Err(silo_ended())) };
        let (visit, kept, state) = (self.visit.clone(), self.state.clone(), success.state.clone());
        let changes = WireChanges { step: self.step, ..WireChanges::of(success) }.encode_to_vec();
        let call = caller.call((directory.name().clone(), self.visit.slot().id().clone()), SAVE, changes);
        call.to_silo(self.owner.clone()).with(move |saved| {
            if saved.is_ok() && state.is_some() {
                kept.lock().expect("no panic while locked").clone_from(&state);
                visit.show(state);
            }
            if let (Err(error), Some(this)) = (&saved, with_rows) {
                // The owner may never have got them, and the state must not be stored without its messages and items.
                drop(this.failed(Failure::refusal(error.clone())));
            }
            answer(saved.map(|_| true).map_err(in_doubt));
        });
    }

    /// Returns the changes to the owner. `answer` gets the result of its commit.
    pub(super) fn done(&self, success: Success, answer: Answer) {
        let mut borrowings = self.borrowings();
        let Some(borrowing) = borrowings.get_mut(&self.id) else {
            drop(borrowings);
            return answer(Err(self.ended_error()));
        };
        *borrowing = Borrowing::Returned(answer);
        drop(borrowings);
        self.reply(&WireChanges::of(success));
    }

    /// Returns the error for the method.
    pub(super) fn failed(&self, failure: Failure) -> Error {
        let was_running = self.borrowings().remove(&self.id).is_some();
        let problem = Some(failure.error.message().to_owned());
        self.reply(&WireChanges { problem, is_refusal: failure.is_refusal, ..WireChanges::default() });
        if was_running { failure.error } else { self.ended_error() }
    }

    fn reply(&self, changes: &WireChanges) {
        let request = self.request.lock().expect("no panic while locked").take();
        // If the reply is too large, the owner is told so, and tells the method.
        drop(request.map(|mut request| request.reply(changes.encode_to_vec())));
    }

    fn ended_error(&self) -> Error {
        let name = self.directory().name();
        let message = format!(
            "the turn that {name}/{} gave has timed out or lost its silo; it is not stored",
            self.visit.slot().id()
        );
        Error::new(ErrorKind::HandlerFailed, message)
    }
}

// ---- The owner ---------------------------------------------------------------------------------------------------

/// Returns what a [`LEND`] says about the life of its method.
pub(super) fn claim_of(request: &Request) -> Claim {
    let WireWish { origin, has_state, .. } = WireWish::decode(request.payload().clone()).unwrap_or_default();
    Claim { origin, has_state }
}

/// Runs the turn of a [`LEND`] on its borrower.
pub(super) async fn lend<H: Host>(mut job: Job<H>) {
    let Some(Work::Turn(mut request)) = job.take_work() else { return };
    let (slot, step) = (job.slot().clone(), job.number());
    let (directory, claim) = (slot.directory(), claim_of(&request));
    let (cancel, cancelled) = oneshot::channel::<()>();
    job.on_cancel(move || drop(cancel));
    let state = job.state();
    let returned = async {
        slot.tell(|actor, cx| actor.lend(cx, step, claim))?;
        let loan = WireWish::decode(request.payload().clone()).unwrap_or_default().loan;
        let (state, schema) = state.map_or((None, 0), |state| (Some(state.data), state.schema));
        let lent = WireLent { loan, step, state, schema, index: Some(slot.index()) }.encode_to_vec();
        let caller = directory.caller().ok_or_else(silo_ended)?;
        let call = caller.call((directory.name().clone(), slot.id().clone()), RUN, lent);
        let call = call.to_silo(request.caller().clone()).timeout(directory.options.turn_timeout + PATIENCE);
        let ended = |problem| Error::new(ErrorKind::ConnectionLost, problem).with_delivered(Delivered::Yes);
        tokio::select! {
            biased;
            returned = call => WireChanges::read(returned?),
            _ = cancelled => Err(ended("the loan was cancelled")),
            () = request.abandoned() => Err(ended("the borrower is gone")),
        }
    };
    let next = match returned.await {
        Ok(Ok(success)) => {
            let answer = move |stored: Result<()>| match stored {
                Ok(()) => drop(request.reply(Bytes::new())),
                Err(error) => request.refuse(error),
            };
            job.succeed(answer, success)
        }
        Ok(Err(failure)) => job.failed(|error| request.refuse(error), failure),
        // The actor has done nothing wrong.
        Err(error) => {
            job.failed(|error| request.refuse(error), Failure::refusal(error.with_delivered(Delivered::Yes)))
        }
    };
    next.into_iter().for_each(Job::run);
}

/// Handles [`SAVE`].
pub(super) fn save<H: Host>(directory: &Directory<H>, mut request: Request) {
    let step = WireChanges::decode(request.payload().clone()).unwrap_or_default().step;
    let (Some(slot), Ok(Ok(success))) =
        (directory.find(request.actor_id()), WireChanges::read(request.payload().clone()))
    else {
        return request.refuse(Error::new(ErrorKind::HandlerFailed, "the loan has ended; nothing is stored"));
    };
    let answer = Box::new(move |saved: Result<bool>| match saved {
        Ok(_) => drop(request.reply(Bytes::new())),
        Err(error) => request.refuse(error),
    });
    slot.tell(|actor, cx| actor.save(cx, step, success, answer));
}

// ---- The messages ------------------------------------------------------------------------------------------------

#[derive(Clone, PartialEq, Message)]
struct WireWish {
    #[prost(fixed64, tag = "1")]
    loan: u64,
    #[prost(fixed64, tag = "2")]
    origin: u64,
    #[prost(bool, tag = "3")]
    has_state: bool,
}

#[derive(Clone, PartialEq, Message)]
struct WireLent {
    #[prost(fixed64, tag = "1")]
    loan: u64,
    #[prost(fixed64, tag = "2")]
    step: u64,
    #[prost(bytes = "bytes", optional, tag = "3")]
    state: Option<Bytes>,
    #[prost(uint32, tag = "4")]
    schema: u32,
    #[prost(message, optional, tag = "5")]
    index: Option<Index>,
}

#[derive(Clone, PartialEq, Message)]
struct WireChanges {
    #[prost(fixed64, tag = "1")]
    step: u64,
    #[prost(bytes = "bytes", optional, tag = "2")]
    state: Option<Bytes>,
    /// The borrower's schema, which may differ from the owner's during an update.
    #[prost(uint32, optional, tag = "3")]
    schema: Option<u32>,
    #[prost(bool, tag = "4")]
    deactivates: bool,
    #[prost(bool, tag = "5")]
    deletes: bool,
    #[prost(message, repeated, tag = "6")]
    timers: Vec<WireTimer>,
    #[prost(message, repeated, tag = "7")]
    reminders: Vec<WireReminder>,
    /// The reason why the turn has not succeeded.
    #[prost(string, optional, tag = "8")]
    problem: Option<String>,
    #[prost(bool, tag = "9")]
    is_refusal: bool,
    #[prost(message, repeated, tag = "10")]
    messages: Vec<WireMessage>,
    #[prost(bytes = "bytes", optional, tag = "11")]
    items: Option<Bytes>,
}

#[derive(Clone, PartialEq, Message)]
struct WireMessage {
    #[prost(string, tag = "1")]
    actor_type: String,
    #[prost(string, tag = "2")]
    actor_id: String,
    #[prost(string, tag = "3")]
    queue: String,
    #[prost(string, tag = "4")]
    sender: String,
    /// Absent if the actor's jobs are cancelled instead.
    #[prost(bytes = "bytes", optional, tag = "5")]
    body: Option<Bytes>,
}

impl WireMessage {
    fn of(change: &RowChange) -> Self {
        let RowChange::Append { to, queue, message } = change else { return Self::default() };
        Self {
            actor_type: to.actor_type.to_string(),
            actor_id: to.actor_id.to_string(),
            queue: queue.name().to_owned(),
            sender: message.sender.name().to_owned(),
            body: Some(message.body.clone()),
        }
    }

    fn into_change(self) -> RowChange {
        let Some(body) = self.body else { return RowChange::Clear { queue: Queue::JOBS, sender: None } };
        let (to, queue) = (ActorKey::new(self.actor_type, self.actor_id), Queue::named(self.queue));
        RowChange::Append { to, queue, message: StoredMessage::new(Queue::named(self.sender), body) }
    }
}

#[derive(Clone, PartialEq, Message)]
struct WireTimer {
    #[prost(string, tag = "1")]
    method: String,
    /// Absent if the timer is cancelled.
    #[prost(uint64, optional, tag = "2")]
    every_ns: Option<u64>,
    #[prost(bool, tag = "3")]
    keeps_alive: bool,
}

#[derive(Clone, PartialEq, Message)]
struct WireReminder {
    #[prost(string, tag = "1")]
    name: String,
    /// Absent if the reminder is cancelled.
    #[prost(string, optional, tag = "2")]
    method: Option<String>,
    #[prost(bytes = "bytes", tag = "3")]
    arguments: Bytes,
    #[prost(uint64, tag = "4")]
    after_us: u64,
    #[prost(uint64, optional, tag = "5")]
    every_us: Option<u64>,
}

impl WireChanges {
    fn of(success: Success) -> Self {
        let (then, timers, reminders, rows) = success.changes.into_parts();
        let micros = |time: Duration| u64::try_from(time.as_micros()).unwrap_or(u64::MAX);
        let timers = timers.into_iter().map(|(method, timer)| WireTimer {
            method: method.into(),
            every_ns: timer.map(|timer| u64::try_from(timer.interval().as_nanos()).unwrap_or(u64::MAX)),
            keeps_alive: timer.is_some_and(Timer::keeps_alive),
        });
        let reminders = reminders.into_iter().map(|op| {
            let name = op.name().to_string();
            let Some((method, arguments, after, every)) = op.into_request() else {
                return WireReminder { name, ..WireReminder::default() };
            };
            WireReminder {
                name,
                method: Some(method.into()),
                arguments,
                after_us: micros(after),
                every_us: every.map(micros),
            }
        });
        let (state, schema) = success.state.map(|state| (state.data, state.schema)).unzip();
        Self {
            state,
            schema,
            deactivates: then == Some(Then::Deactivate),
            deletes: then == Some(Then::Delete),
            timers: timers.collect(),
            reminders: reminders.collect(),
            messages: rows.changes().iter().map(WireMessage::of).collect(),
            items: rows.items().map(|items| items.to_wire()),
            ..Self::default()
        }
    }

    /// Returns the outcome of the borrower's turn.
    ///
    /// # Errors
    /// `PROTOCOL` or `INVALID_ARGUMENT` if the message cannot be used.
    fn read(message: Bytes) -> Result<Result<Success, Failure>> {
        let unreadable = || Error::new(ErrorKind::Protocol, "a loan's changes cannot be read");
        let this = Self::decode(message).map_err(|_| unreadable())?;
        if let Some(problem) = this.problem {
            let error = Error::new(ErrorKind::HandlerFailed, problem);
            return Ok(Err(Failure { error, changed: false, is_refusal: this.is_refusal }));
        }
        let mut changes = TurnChanges::default();
        let then = [(this.deactivates, Then::Deactivate), (this.deletes, Then::Delete)];
        then.into_iter().filter(|(is_asked, _)| *is_asked).for_each(|(_, then)| changes.end(then));
        for WireTimer { method, every_ns, keeps_alive } in this.timers {
            match every_ns.map(|every| Timer::every(Duration::from_nanos(every))) {
                Some(timer) => {
                    changes.set_timer(method, if keeps_alive { timer.keep_alive() } else { timer })?;
                }
                None => changes.cancel_timer(method),
            }
        }
        for WireReminder { name, method, arguments, after_us, every_us } in this.reminders {
            let once = Schedule::after(Duration::from_micros(after_us))
                .encoded_arguments(arguments)
                .name(name.as_str());
            let schedule = every_us.map(Duration::from_micros).into_iter().fold(once, Schedule::and_every);
            match method {
                Some(method) => changes.remind(method, schedule)?,
                None => changes.cancel_reminder(name),
            }
        }
        this.messages.into_iter().for_each(|message| changes.rows().push(message.into_change()));
        if let Some(items) = this.items {
            changes.rows().add_items(ItemChanges::from_wire(items).ok_or_else(unreadable)?);
        }
        let state = this.state.map(|data| StoredState { data, schema: this.schema.unwrap_or_default() });
        Ok(Ok(Success { state, changes }))
    }
}
