//! Runs interleaved methods in Rust. [`Beside`] is their context.

use std::ops::Deref;
use std::panic::AssertUnwindSafe;
use std::sync::{Arc, Mutex};

use bytes::Bytes;
use futures_util::FutureExt as _;
use quark_core::host::RequestScope;
use quark_core::{Caller, Delivered, Error, ErrorKind, PartSender, Request, Result, Text};
use serde::Serialize;
use tokio::sync::oneshot;

use super::actor_trait::Actor;
use super::async_turns::Given;
use super::job_steps::JobSteps;
use super::job_wakers::watched;
use super::method_errors::{MethodError, caller_error, panicked};
use super::turn::Turn;
use super::{Live, RustAssignment, RustHost, Shared};
use crate::base::codec::encode;
use crate::host::{Door, DueCall, Failure, JobResult, TurnChanges, Turns};
use crate::rules::runs::{Operation, OperationKind};
use crate::values::refusal::respond;

/// The context of an interleaved method: a copy of the last stored state, and a way to request turns.
pub struct Beside<S> {
    pub(crate) stored: S,
    pub(crate) id: Text,
    pub(crate) caller: Caller,
    pub(crate) turns: Arc<dyn TakeTurn<S>>,
    /// The error of the last turn that could not be stored.
    pub(crate) not_stored: Arc<Mutex<Option<Error>>>,
    /// The sender for a streamed reply; an error if the caller expects a single reply.
    pub(crate) parts: Result<PartSender>,
    pub(crate) operation: Option<Operation>,
    pub(crate) reminder: Option<DueCall>,
    pub(crate) door: Door,
    /// Only a job has them.
    pub(crate) steps: Option<Box<JobSteps<S>>>,
    pub(crate) result: Option<JobResult>,
}

/// Lets an interleaved method request turns of its actor.
pub(crate) trait TakeTurn<S>: Send + Sync {
    /// Queues a request for a turn.
    fn take(&self, ticket: Ticket<S>);
}

impl<S: Send + 'static> TakeTurn<S> for Turns<RustHost> {
    fn take(&self, ticket: Ticket<S>) {
        self.ask(Box::new(ticket));
    }
}

/// What waits for a turn.
pub(crate) enum Ticket<S> {
    /// It runs as the turn, and reports its own result.
    Closure(TurnFn<S>),
    /// The method's own task, which gives the turn back.
    Async(oneshot::Sender<Result<Given<S>>>),
}

impl<S> Ticket<S> {
    pub(super) fn deny(self, error: Error) {
        match self {
            Self::Closure(change) => change(Err(error.clone()))(Err(error)),
            Self::Async(method) => drop(method.send(Err(error))),
        }
    }
}

pub(super) fn no_turn() -> Error {
    Error::new(ErrorKind::ActivationFailed, "the actor gave no turn")
}

/// A closure that an interleaved method runs as a turn. It receives an error if the turn is denied, and returns the callback
/// for the turn's outcome.
pub(crate) type TurnFn<S> = Box<dyn FnOnce(Result<&mut Turn<S>>) -> OnTurnEnd + Send>;
type OnTurnEnd = Box<dyn FnOnce(Result<()>) + Send>;

impl<S> Beside<S> {
    pub(super) fn job_steps(&self) -> Result<&JobSteps<S>> {
        let problem = "steps and waits work only in a job, and this method is none";
        self.steps.as_deref().ok_or_else(|| Error::new(ErrorKind::InvalidArgument, problem))
    }
}

impl<S: Send + 'static> Beside<S> {
    /// Returns the actor's id.
    #[must_use]
    pub fn id(&self) -> &str {
        &self.id
    }

    /// Returns the silo, for calls to other actors.
    #[must_use]
    pub fn silo(&self) -> &Caller {
        &self.caller
    }

    /// Returns the reminder that has started this job, if any.
    #[must_use]
    pub fn reminder(&self) -> Option<&DueCall> {
        self.reminder.as_ref()
    }

    /// Sends a part of the answer, before the method returns. Waits if the caller falls behind.
    ///
    /// # Errors
    /// `CANCELLED` if the caller has stopped reading; `INVALID_ARGUMENT` if it waits for a single reply.
    pub async fn send(&self, part: impl Serialize) -> Result<()> {
        self.parts.as_ref().map_err(Clone::clone)?.send(encode("the part", &part)?).await
    }

    /// Waits for a turn and changes the state in it. Returns what `change` returns, after the new state is stored. If
    /// that is an `Err`, the turn is refused and stores nothing. The function [`in_turn`](crate::in_turn) takes a closure that awaits.
    ///
    /// # Errors
    /// `ACTIVATION_FAILED` if the turn is denied; `HANDLER_FAILED` if `change` panics; the error of the save if the new state
    /// cannot be stored.
    pub async fn in_turn<T: Send + 'static>(
        &self,
        change: impl FnOnce(&mut Turn<S>) -> T + Send + 'static,
    ) -> Result<T> {
        let ((sender, receiver), not_stored) = (oneshot::channel(), self.not_stored.clone());
        self.turns.take(Ticket::Closure(Box::new(move |turn| {
            let change = |turn: &mut Turn<S>| {
                let value = change(&mut *turn);
                turn.__returned(&value);
                value
            };
            let changed = match std::panic::catch_unwind(AssertUnwindSafe(|| turn.map(change))) {
                Ok(changed) => changed,
                Err(panic) => {
                    let _ = sender.send(Err(panicked(&*panic).into_inner()));
                    // The turn must fail, too.
                    std::panic::resume_unwind(panic)
                }
            };
            Box::new(move |stored| {
                if let Err(error) = &stored {
                    *not_stored.lock().expect("no panic while locked") = Some(error.clone());
                }
                let _ = sender.send(changed.and_then(|changed| stored.map(|()| changed)));
            })
        })));
        receiver.await.unwrap_or_else(|_| Err(no_turn()))
    }

    /// Returns true in a job.
    #[doc(hidden)]
    #[must_use]
    pub fn __has_no_caller(&self) -> bool {
        self.operation.as_ref().is_some_and(|operation| operation.kind == OperationKind::Job)
    }

    /// Returns the way to the result of a job.
    #[doc(hidden)]
    #[must_use]
    pub fn __job_result(&self) -> Option<JobResult> {
        self.result.clone()
    }

    /// Returns true if nobody gets the method's result.
    #[doc(hidden)]
    #[must_use]
    pub fn __drops_result(&self) -> bool {
        self.operation.as_ref().is_some_and(Operation::drops_result)
    }
}

impl<S> Deref for Beside<S> {
    type Target = S;
    fn deref(&self) -> &S {
        &self.stored
    }
}

pub(super) async fn run_interleaved<A: Actor>(
    shared: &Shared<A>,
    assignment: RustAssignment,
    live: &Live<A>,
    mut request: Request,
) -> Option<RustAssignment> {
    let (id, caller) = (assignment.actor_id().clone(), shared.caller.get()?.clone());
    let stored = match shared.read(&live.actor, assignment.state()) {
        Ok(stored) => stored,
        Err(error) => {
            return assignment.failed(|error| respond(request, Err(error)), Failure::new(error, false));
        }
    };
    let turns = Arc::new(assignment.turns());
    let not_stored = Arc::new(Mutex::new(None));
    let is_job = assignment.operation().is_some_and(|operation| operation.kind == OperationKind::Job);
    let parts = match is_job {
        true => Err(Error::new(ErrorKind::InvalidArgument, "a job has no caller to send parts to")),
        false => request.parts(),
    };
    let reader = parts.as_ref().ok().cloned();
    let (schema, object) = (shared.schema, assignment.object().filter(|_| is_job).cloned());
    let steps = object.and_then(|object| {
        let read = move |stored| {
            let live = object.downcast_ref::<Live<A>>().expect("an object stays with its type");
            Shared::read_as(schema, &live.actor, stored)
        };
        Some(Box::new(JobSteps::new(assignment.steps().ok()?, read)))
    });
    let of_job = steps.as_deref().map(JobSteps::steps);
    let beside = Beside {
        stored,
        id,
        caller,
        turns,
        not_stored: not_stored.clone(),
        parts,
        operation: assignment.operation().cloned(),
        reminder: assignment.due_call().cloned(),
        door: Door::of(&assignment),
        steps,
        result: assignment.job_result(),
    };
    let (cancel, cancelled) = oneshot::channel();
    let cancelled_error = || Error::new(ErrorKind::Cancelled, "the job was cancelled");
    if is_job {
        of_job.iter().for_each(|steps| steps.job().code().interrupter().prefer_errors());
        // Its future is dropped only at an await, and it may make a call before that.
        let stop_calls = quark_core::host::call_stopper(&request);
        assignment.on_cancel(move || {
            stop_calls(cancelled_error().with_delivered(Delivered::No));
            let _ = cancel.send(());
        });
    }
    let scope = RequestScope::of(&request);
    let method = live.actor.interleaved(beside, request.method_name(), request.payload());
    let method = match of_job {
        Some(steps) => Box::pin(watched(steps, method)).left_future(),
        None => method.right_future(),
    };
    let left = async {
        match reader {
            Some(reader) => reader.closed().await,
            None => std::future::pending().await,
        }
    };
    let ended = tokio::select! {
        ended = AssertUnwindSafe(scope.wrap(method)).catch_unwind() => ended,
        Ok(()) = cancelled => Ok(Err(MethodError::Failed(cancelled_error()))),
        () = left => Ok(Ok(Bytes::new())),
    };
    quark_core::host::end_turn(&mut request);
    match ended.unwrap_or_else(|panic| Err(panicked(&*panic))) {
        Ok(reply) => {
            assignment.done(|done| respond(request, done.map(|()| reply)), None, TurnChanges::default())
        }
        Err(error) => {
            // The method has run, and its earlier turns may be stored. So a turn that was denied is its own failure.
            let own = not_stored.lock().expect("no panic while locked").take();
            let own = own.filter(|error| error.delivered() != Delivered::No);
            let is_refusal = !error.is_failure(&Door::of(&assignment));
            let error = caller_error(error, own.as_ref(), assignment.operation());
            let failure = Failure { error, changed: false, is_refusal };
            assignment.failed(|error| respond(request, Err(error)), failure)
        }
    }
}
