//! A message or a job on its way through its actor: the [`Run`] that its dispatcher, its actor and its host all report to.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, OnceLock};

use quark_core::host::{self, RetryAdvice};
use quark_core::{Delivered, Error, ErrorKind, Request, Result};
use tokio::sync::watch;

use super::message::QueuedMessage;
use super::run::{Context, Ending, Event, Run, State};
use super::{Operation, OperationKind};
use crate::rows::Rows;
use crate::turn_changes::{Then, TurnChanges};
use crate::type_context::{Stage, TypeContext};

const REMEMBERED: &str =
    "; if a call with a key was refused, that refusal is remembered, and a retry gets it again";

/// Tells whether the messages that were read together may still begin. Clones share it.
#[derive(Clone, Default)]
pub(crate) struct Reading(Arc<AtomicBool>);

impl Reading {
    /// Records that the store may have changed: the actor has moved, or a commit has dropped messages or is lost.
    pub(crate) fn outdate(&self) {
        self.0.store(true, Ordering::Release);
    }

    pub(crate) fn is_outdated(&self) -> bool {
        self.0.load(Ordering::Acquire)
    }
}

/// Returns the surroundings of an event of a run.
pub(crate) fn run_context(context: &TypeContext, has_used_key: bool) -> Context<'_> {
    let operations = context.operations();
    Context {
        retry: &operations.retry_policy,
        give_up_after: Some(operations.give_up_after),
        keep_keys: operations.keep_keys,
        now: context.now(),
        // Tests count on exact pauses.
        chance: if context.options().clock.is_test_clock() { 0.0 } else { fastrand::f64() },
        has_used_key,
    }
}

pub(crate) struct Delivery {
    context: Arc<TypeContext>,
    message: QueuedMessage,
    operation: Operation,
    reading: Reading,
    run: watch::Sender<Run>,
    key_watch: OnceLock<Box<dyn Fn() -> bool + Send + Sync>>,
    /// The method of a job was told to end.
    is_interrupted: AtomicBool,
    interrupt: Mutex<Option<Box<dyn FnOnce() + Send>>>,
}

impl Delivery {
    pub(crate) fn new(
        context: Arc<TypeContext>,
        message: QueuedMessage,
        run: Run,
        reading: Reading,
    ) -> Arc<Self> {
        let operation = message.operation(run.history().attempts);
        let (run, (key_watch, is_interrupted, interrupt)) = (watch::Sender::new(run), Default::default());
        Arc::new(Self { context, message, operation, reading, run, key_watch, is_interrupted, interrupt })
    }

    pub(crate) fn message(&self) -> &QueuedMessage {
        &self.message
    }

    pub(crate) fn operation(&self) -> &Operation {
        &self.operation
    }

    pub(crate) fn is_job(&self) -> bool {
        self.operation.kind == OperationKind::Job
    }

    pub(crate) fn is_outdated(&self) -> bool {
        self.reading.is_outdated()
    }

    // ---- The run -------------------------------------------------------------------------------------------------

    pub(crate) fn report(&self, mut event: Event) {
        if matches!(&event, Event::Failed(error) | Event::Rejected(error) if self.may_be_due_to_stop(error)) {
            self.report(Event::Cancelled);
            event = Event::Abandoned;
        }
        let cx = run_context(&self.context, self.has_used_key());
        self.run.send_modify(|run| {
            // The next message of the queue may be in the mailbox already.
            if *run.state() == (State::Committing { has_succeeded: true })
                && !matches!(event, Event::Committed(_) | Event::Cancelled | Event::Rejected(_))
            {
                self.reading.outdate();
            }
            run.on(event, &cx);
        });
    }

    /// Returns true for an error of work that a stop has cut off, or whose calls find no silo because this is the last one.
    fn may_be_due_to_stop(&self, error: &Error) -> bool {
        let context = &self.context;
        let is_last = || context.caller().is_some_and(|caller| caller.view().ring(context.name()).is_empty());
        !matches!(error.retry_advice(), Some(RetryAdvice::After(_) | RetryAdvice::Crash))
            && (context.has_reached(Stage::CutOff) || !context.is_serving() && is_last())
    }

    pub(crate) fn read<R>(&self, query: impl FnOnce(&Run) -> R) -> R {
        query(&self.run.borrow())
    }

    pub(crate) async fn until(&self, condition: impl Fn(&Run) -> bool) {
        let _ = self.run.subscribe().wait_for(condition).await;
    }

    /// Returns the rows that store an ending of this run.
    pub(crate) fn rows_for(&self, ending: &Ending) -> Rows {
        self.read(|run| {
            let may_be_remembered =
                run.failure().is_none() && run.history().crashes == 0 && self.has_used_key();
            self.message.ended(ending, run.history(), if may_be_remembered { REMEMBERED } else { "" })
        })
    }

    fn has_used_key(&self) -> bool {
        self.key_watch.get().is_some_and(|watch| watch())
    }

    /// Lets the method begin with this request. Returns false if it must not.
    pub(crate) fn begin(&self, request: &Request) -> bool {
        let _ = self.key_watch.set(Box::new(host::key_watch(request)));
        if self.is_job() {
            // For a host that cannot interrupt the method.
            let (stop, error) = (host::call_stopper(request), self.cancelled_error());
            self.set_interrupt(Box::new(move || stop(error.with_delivered(Delivered::No))));
        }
        self.report(if self.is_outdated() { Event::Cancelled } else { Event::Begun });
        self.read(|run| *run.state() == State::Running)
    }

    // ---- The turn of a message -----------------------------------------------------------------------------------

    /// Adds the end of the message to the rows of its turn. Returns the function that takes the result of their commit.
    pub(crate) fn end_with(
        self: Arc<Self>,
        ending: Ending,
        rows: &mut Rows,
    ) -> impl FnOnce(&Result<bool>) + use<> {
        rows.limit_cancellations(self.message.queue(), self.message.sent());
        rows.append(self.rows_for(&ending));
        self.report(Event::HandedIn { has_succeeded: ending == Ending::Done });
        move |stored| self.report(stored.clone().map_or_else(Event::Failed, |_| Event::Committed(ending)))
    }

    // ---- Jobs ----------------------------------------------------------------------------------------------------

    /// Makes the commit of a job's turn depend on this run's claim. Returns the function that takes its result.
    pub(crate) fn guard(self: Arc<Self>, changes: &mut TurnChanges) -> impl FnOnce(&Result<bool>) + use<> {
        // After a deletion it gets no further turn, and must not begin again.
        let is_last = changes.ends_job() || changes.then() == Some(Then::Delete);
        let before = self.read(|run| run.history().clone());
        self.report(Event::TurnOffered { is_last });
        changes.rows().append(match is_last {
            true => self.rows_for(&Ending::Done),
            false => self.read(|run| self.message.held(Some(run.history()).filter(|now| **now != before))),
        });
        move |stored| {
            // Another run may have the job, or nobody.
            if stored.as_ref().is_err_and(|error| error.kind() == ErrorKind::Conflict) {
                self.cancel();
            }
            self.report(Event::TurnDecided { is_last, is_stored: stored.is_ok() });
        }
    }

    /// Ends a run that has not begun, or that of a job.
    pub(crate) fn cancel(&self) {
        self.report(Event::Cancelled);
        self.is_interrupted.store(true, Ordering::Release);
        let interrupt = self.interrupt.lock().expect("no panic while locked").take();
        if let Some(interrupt) = interrupt {
            interrupt();
        }
    }

    /// Cancels a job that is no longer stored, unless its own last turn may be the reason.
    pub(crate) fn cancel_dropped(&self) {
        if !self.read(Run::is_finishing) {
            self.cancel();
        }
    }

    /// Sets the function that tells the method of a job to end.
    pub(crate) fn set_interrupt(&self, interrupt: Box<dyn FnOnce() + Send>) {
        *self.interrupt.lock().expect("no panic while locked") = Some(interrupt);
        if self.is_cancelled() {
            self.cancel();
        }
    }

    pub(crate) fn is_cancelled(&self) -> bool {
        self.is_interrupted.load(Ordering::Acquire)
    }

    /// # Errors
    /// `INVALID_ARGUMENT` after the job's last turn; `CANCELLED` if this run holds the job no more.
    pub(crate) fn check_may_take_turn(&self) -> Result<()> {
        if self.read(Run::has_finished) {
            let message = format!("the job {} has taken its last turn", self.message.method());
            return Err(Error::new(ErrorKind::InvalidArgument, message));
        }
        if self.read(|run| *run.state() == State::Running) { Ok(()) } else { Err(self.cancelled_error()) }
    }

    pub(crate) fn cancelled_error(&self) -> Error {
        let message =
            format!("the job {} was cancelled, or begins again on another silo", self.message.method());
        Error::new(ErrorKind::Cancelled, message)
    }
}
