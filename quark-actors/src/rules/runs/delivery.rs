//! A message on its way through its actor: the [`Run`] that its round, its actor and its host all report to.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use quark_core::host::{self, RetryAdvice};
use quark_core::{Error, Request, Result};
use tokio::time::{Instant, timeout};

use super::message::{QueuedMessage, report_given_up};
use super::run::{Ending, Event, Halt, Run, State};
use super::surroundings::{
    Reading, is_unfit_call, may_be_due_to_stop, remark_on_keys, report_hold, run_context,
};
use super::watched::Watched;
use super::{Operation, OperationKind};
use crate::persist::rows::Rows;
use crate::persist::type_context::TypeContext;
use crate::values::retry::is_turn_timeout;

/// A thread that outlasts its turn's timeout counts as hung after this many more of those, and at least this time.
const OVERDUE: (u32, Duration) = (12, Duration::from_secs(60));

pub(crate) struct Delivery {
    context: Arc<TypeContext>,
    message: QueuedMessage,
    operation: Operation,
    reading: Reading,
    run: Watched<Run>,
    key_watch: OnceLock<Box<dyn Fn() -> bool + Send + Sync>>,
    /// The error of a turn that was given up.
    overdue: OnceLock<Error>,
    /// Its host can make the turn end. A thread can only be told.
    can_be_interrupted: AtomicBool,
}

impl Delivery {
    pub(crate) fn new(
        context: Arc<TypeContext>,
        message: QueuedMessage,
        run: Run,
        reading: Reading,
    ) -> Arc<Self> {
        let operation =
            Operation::stored(OperationKind::Message, message.id(), message.body(), run.history());
        let (run, (key_watch, overdue, can_be_interrupted)) = (Watched::new(run), Default::default());
        Arc::new(Self { context, message, operation, reading, run, key_watch, overdue, can_be_interrupted })
    }

    pub(crate) fn message(&self) -> &QueuedMessage {
        &self.message
    }

    pub(crate) fn operation(&self) -> &Operation {
        &self.operation
    }

    pub(crate) fn is_outdated(&self) -> bool {
        self.reading.is_outdated()
    }

    pub(crate) fn report(&self, mut event: Event) {
        if let Event::Failed(error) | Event::Rejected(error) = &event {
            if may_be_due_to_stop(&self.context, error) {
                self.report(Event::Cancelled);
                event = Event::Abandoned;
            } else if is_unfit_call(error) {
                self.report(Event::Halted(Halt::Call(error.message().to_owned())));
            }
        }
        let cx = run_context(&self.context, self.has_used_key());
        self.run.change(|run| {
            // The next message of the queue may be in the mailbox already.
            if *run.state() == (State::Committing { has_succeeded: true })
                && !matches!(event, Event::Committed(_) | Event::Cancelled | Event::Rejected(_))
            {
                self.reading.outdate();
            }
            run.on(event, &cx);
            true
        });
    }

    pub(crate) fn read<R>(&self, query: impl FnOnce(&Run) -> R) -> R {
        self.run.read(query)
    }

    pub(crate) async fn until(&self, condition: impl Fn(&Run) -> bool) {
        self.run.until(condition).await;
    }

    /// Returns the rows that store an ending of this run.
    pub(crate) fn rows_for(&self, ending: &Ending) -> Rows {
        let has_used_key = self.has_used_key();
        self.read(|run| self.message.ended(ending, run.history(), remark_on_keys(run, has_used_key)))
    }

    /// Logs an ending that needs an operator. Returns true if the message is held anew, or no longer.
    pub(crate) fn report_ending(&self, ending: &Ending) -> bool {
        let (message, is_held) = (&self.message, *ending == Ending::Held);
        let has_changed = is_held != message.history().is_held;
        if let Ending::GivenUp(error) = ending {
            report_given_up(&message.job_id(), message.body(), error, None);
        } else if is_held && has_changed {
            let reason = self.read(|run| run.history().problem.clone());
            report_hold("message", message.actor(), message.method(), message.id(), &reason);
        }
        has_changed
    }

    fn has_used_key(&self) -> bool {
        self.key_watch.get().is_some_and(|watch| watch())
    }

    /// Lets the method begin with this request. Returns false if it must not.
    pub(crate) fn begin(&self, request: &Request) -> bool {
        let _ = self.key_watch.set(Box::new(host::key_watch(request)));
        self.report(if self.is_outdated() { Event::Cancelled } else { Event::Begun });
        self.read(|run| *run.state() == State::Running)
    }

    /// Adds the end of the message to the rows of its turn. Returns the function that takes the result of their commit.
    pub(crate) fn end_with(
        self: Arc<Self>,
        ending: Ending,
        rows: &mut Rows,
    ) -> impl FnOnce(&Result<bool>) + use<> {
        rows.append(self.rows_for(&ending));
        rows.set_message(self.message.queue(), self.message.sent());
        self.report(Event::HandedIn { has_succeeded: ending == Ending::Done });
        move |stored| {
            let is_late =
                |error: &&Error| is_turn_timeout(error) && !self.can_be_interrupted.load(Ordering::SeqCst);
            let late = self.overdue.get().or(stored.as_ref().err().filter(is_late));
            self.report(match (stored, late) {
                (Ok(_), _) => Event::Committed(ending),
                // It has had its effects outside, and would take as long again.
                (Err(_), Some(late)) if ending == Ending::Done => {
                    let message = format!(
                        "{}, and then returned; it is not repeated, and nothing is stored",
                        late.message()
                    );
                    Event::Failed(Error::new(late.kind(), message).with_retry_advice(RetryAdvice::Never))
                }
                (Err(error), _) => Event::Failed(error.clone()),
            });
        }
    }

    /// Records that the host can end the turn at its timeout. If it returns just after that, it has failed as if it had been ended.
    pub(crate) fn may_interrupt_turn(&self) {
        self.can_be_interrupted.store(true, Ordering::SeqCst);
    }

    /// Takes the error with which the silo has answered in place of the method. A message whose thread still runs is not repeated beside
    /// that, unless it seems to hang, or its actor has to leave.
    pub(crate) fn reject(self: Arc<Self>, error: Error) {
        if !is_turn_timeout(&error) || self.read(|run| *run.state() != State::Running) {
            return self.report(Event::Rejected(error));
        }
        let _ = self.overdue.set(error.clone());
        self.context.clone().spawn(async move {
            let (context, actor) = (&self.context, self.message.actor());
            let end =
                Instant::now() + context.options().turn_timeout.saturating_mul(OVERDUE.0).max(OVERDUE.1);
            let is_here = || {
                context.is_serving()
                    && context
                        .caller()
                        .is_some_and(|caller| caller.owns(&actor.actor_type, &actor.actor_id) == Ok(true))
            };
            while is_here() && Instant::now() < end {
                if timeout(Duration::from_millis(100), self.until(|run| *run.state() != State::Running))
                    .await
                    .is_ok()
                {
                    return;
                }
            }
            self.report(Event::Rejected(error));
        });
    }
}
