//! Turns for interleaved methods whose actor is on another silo now.
//!
//! The method's silo, the *borrower*, sends [`LEND`] to the actor, and it waits in the mailbox like any request. In its turn, the
//! owner calls `RUN` on the borrower with the state. The reply brings the changes, which the owner commits before it answers
//! [`LEND`]. So a loan ends with either link, and a reply that comes too late finds no call. Within the turn, [`SAVE`] stores.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use prost::Message as _;
use quark_core::{Delivered, Error, ErrorKind, Request, SiloId};
use tokio::time::Instant;

use super::run::{InterleavedRun, Interleaves, TurnRequest, gone_error};
use super::wire::{LEND, SAVE, WireChanges, WireLent, WireWish};
use crate::engine::actors::directory::Slot;
use crate::persist::StoredState;
use crate::persist::type_context::{Stage, silo_ended};
use crate::rules::actors::{Answer, Cancel, Failure, Success, Ticket};
use crate::rules::runs::code::StopReason;
use crate::values::collection_rows::Index;

/// How long a borrower asks again if no owner could be reached, and the pause between its attempts.
pub(crate) const PATIENCE: Duration = Duration::from_secs(60);
const RETRY_DELAY: Duration = Duration::from_millis(200);
/// The interval at which it looks whether its own object has ended.
const OBJECT_CHECK: Duration = Duration::from_millis(5);

/// The loans that this silo has asked for, by a random number.
pub(crate) struct RemoteTurns<R: Interleaves>(Mutex<HashMap<u64, Borrowing<R>>>);

enum Borrowing<R: Interleaves> {
    Asked(TurnRequest<R>),
    Running(Option<Cancel>),
    /// The changes are on their way to the owner.
    Returned(Answer),
}

impl<R: Interleaves> RemoteTurns<R> {
    pub(crate) fn new() -> Arc<Self> {
        Arc::new(Self(Mutex::default()))
    }

    fn lock(&self) -> MutexGuard<'_, HashMap<u64, Borrowing<R>>> {
        self.0.lock().expect("no panic while locked")
    }

    /// Handles `RUN`. Returns the method that gets its turn.
    pub(crate) fn begin(self: &Arc<Self>, request: Request) -> Option<(TurnRequest<R>, Arc<RemoteTurn<R>>)> {
        let lent = WireLent::decode(request.payload().clone()).unwrap_or_default();
        let mut borrowings = self.lock();
        let borrowing =
            borrowings.get_mut(&lent.loan).filter(|borrowing| matches!(borrowing, Borrowing::Asked(_)));
        let borrowing = borrowing.map(|borrowing| std::mem::replace(borrowing, Borrowing::Running(None)));
        drop(borrowings);
        let Some(Borrowing::Asked(asked)) = borrowing else {
            request.refuse(Error::new(ErrorKind::Cancelled, "the method no longer waits for this turn"));
            return None;
        };
        let (run, owner) = (asked.run().clone(), request.caller().clone());
        if let Some(job) = run.job().filter(|job| job.is_cancelled()) {
            self.lock().remove(&lent.loan);
            job.cancel(StopReason::Left);
            request.refuse(job.cancelled_error());
            asked.refuse(job.cancelled_error());
            return None;
        }
        let state = lent.state.map(|data| StoredState { data, schema: lent.schema });
        let loan = Arc::new(RemoteTurn {
            all: self.clone(),
            run,
            id: lent.loan,
            assignment: lent.assignment,
            owner,
            state: Arc::new(Mutex::new(state)),
            index: lent.index.unwrap_or_default(),
            request: Mutex::new(Some(request)),
        });
        Some((asked, loan))
    }

    /// Asks the actor's present owner for a turn.
    pub(crate) fn ask(self: &Arc<Self>, ticket: Ticket<TurnRequest<R>>) {
        let Ticket { claim, method: mut asked, .. } = ticket;
        let (slot, scope) = (asked.run().slot().clone(), asked.run().scope());
        // A job begins again at the new owner, once its running steps have ended.
        if let Some(job) = asked.run().job().cloned() {
            job.hand_over();
            if job.is_cancelled() {
                return asked.refuse(job.cancelled_error());
            }
        }
        if !R::TAKES_LOANS {
            return asked.refuse(gone_error(&slot));
        }
        let (context, this) = (slot.context().clone(), self.clone());
        let borrowing = async move {
            let (context, began) = (slot.context(), Instant::now());
            let Some(caller) = context.caller() else { return asked.refuse(silo_ended()) };
            // While two silos run the actor, the other one would lend at once, and the object would have two turns.
            while slot.read(|actor| actor.has_object(claim.origin)) && !context.has_reached(Stage::Dropped) {
                tokio::time::sleep(OBJECT_CHECK).await;
            }
            loop {
                let loan = fastrand::u64(..);
                this.lock().insert(loan, Borrowing::Asked(asked));
                let wish =
                    WireWish { loan, origin: claim.origin, has_state: claim.has_state }.encode_to_vec();
                let call = caller.call((context.name().clone(), slot.id().clone()), LEND, wish);
                let result = call.timeout(context.options().turn_timeout + PATIENCE).await;
                let borrowing = this.lock().remove(&loan);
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
                use ErrorKind::{ConnectionLost, Isolated, NotOwner, NotRunning, Unreachable};
                match error {
                    Some(error) if began.elapsed() >= PATIENCE || context.has_reached(Stage::Dropped) => {
                        return asked.refuse(error);
                    }
                    Some(error)
                        if matches!(
                            error.kind(),
                            ConnectionLost | Isolated | NotOwner | NotRunning | Unreachable
                        ) => {}
                    Some(error) => return asked.refuse(error),
                    None => return asked.refuse(gone_error(&slot)),
                }
                tokio::time::sleep(RETRY_DELAY).await;
            }
        };
        match scope {
            Some(scope) => context.spawn(scope.wrap(borrowing)),
            None => context.spawn(borrowing),
        }
    }
}

/// Marks an error after the changes have left: unless the owner has sent it, they may be stored.
fn in_doubt(error: Error) -> Error {
    let delivered = if error.delivered() == Delivered::Yes { Delivered::Yes } else { Delivered::Unknown };
    error.with_delivered(delivered).with_retryable(false)
}

/// A turn that runs on this silo for another one.
pub(crate) struct RemoteTurn<R: Interleaves> {
    all: Arc<RemoteTurns<R>>,
    run: Arc<InterleavedRun<R>>,
    id: u64,
    /// The number of the owner's assignment.
    assignment: u64,
    owner: SiloId,
    /// As lent, or last saved. The method's copy would not do: it is gone once the method is cancelled.
    state: Arc<Mutex<Option<StoredState>>>,
    /// As lent.
    index: Index,
    /// The owner's `RUN`, until the turn has ended.
    request: Mutex<Option<Request>>,
}

impl<R: Interleaves> RemoteTurn<R> {
    pub(crate) fn assignment(&self) -> u64 {
        self.assignment
    }

    pub(crate) fn state(&self) -> Option<StoredState> {
        self.state.lock().expect("no panic while locked").clone()
    }

    pub(crate) fn lent_index(&self) -> &Index {
        &self.index
    }

    pub(crate) fn slot(&self) -> &Slot<R> {
        self.run.slot()
    }

    fn borrowings(&self) -> MutexGuard<'_, HashMap<u64, Borrowing<R>>> {
        self.all.lock()
    }

    pub(crate) fn set_cancel(&self, cancel: Cancel) {
        let mut borrowings = self.borrowings();
        if let Some(Borrowing::Running(own)) = borrowings.get_mut(&self.id) {
            *own = Some(cancel);
        } else {
            drop(borrowings);
            cancel();
        }
    }

    pub(crate) fn save(self: &Arc<Self>, mut success: Success, answer: Answer) {
        let with_rows = (!success.changes.rows().is_empty()).then(|| self.clone());
        let context = self.slot().context();
        let Some(caller) = context.caller() else { return answer(Err(silo_ended())) };
        let (run, kept, state) = (self.run.clone(), self.state.clone(), success.state.clone());
        let changes = WireChanges::of(success).in_assignment(self.assignment).encode_to_vec();
        let call = caller.call((context.name().clone(), self.run.slot().id().clone()), SAVE, changes);
        call.to_silo(self.owner.clone()).with(move |saved| {
            if saved.is_ok() && state.is_some() {
                kept.lock().expect("no panic while locked").clone_from(&state);
                run.show(state);
            }
            if let (Err(error), Some(this)) = (&saved, with_rows) {
                // The owner may never have got them, and the state must not be stored without its messages and items.
                drop(this.failed(Failure::refusal(error.clone())));
            }
            answer(saved.map(|_| true).map_err(in_doubt));
        });
    }

    /// Returns the changes to the owner. `answer` gets the result of its commit.
    pub(crate) fn done(&self, success: Success, answer: Answer) {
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
    pub(crate) fn failed(&self, failure: Failure) -> Error {
        let was_running = self.borrowings().remove(&self.id).is_some();
        self.reply(&WireChanges::of_failure(&failure));
        if was_running { failure.error } else { self.ended_error() }
    }

    fn reply(&self, changes: &WireChanges) {
        let request = self.request.lock().expect("no panic while locked").take();
        // If the reply is too large, the owner is told so, and tells the method.
        drop(request.map(|mut request| request.reply(changes.encode_to_vec())));
    }

    fn ended_error(&self) -> Error {
        let name = self.slot().context().name();
        let message = format!(
            "the turn that {name}/{} gave has timed out or lost its silo; it is not stored",
            self.run.slot().id()
        );
        Error::new(ErrorKind::HandlerFailed, message)
    }
}
