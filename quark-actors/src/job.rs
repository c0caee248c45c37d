//! Jobs: the units of work that a [`Host`] runs.
//!
//! A job is one step in the life of one actor. Completing it returns the actor's next job, if any, so that a host can run
//! several without switching threads.

use std::sync::Arc;
use std::time::SystemTime;

use bytes::Bytes;
use quark_core::host::RequestScope;
use quark_core::{Error, ErrorKind, Request, Result, Text};

use crate::activation::Activation;
use crate::host::{Host, StoredState};
use crate::lifecycle::{EndReason, TurnEnd};
use crate::turn_changes::TurnChanges;

/// The work of a job.
pub enum Work<H: Host> {
    /// Create the object from the stored state, then call [`Job::started`].
    Start,
    /// Handle a request as a turn.
    Turn(Request),
    /// Handle a request concurrently with turns.
    Interleaved(Request),
    /// The turn for which an interleaved method waited.
    Granted(H::Ticket),
    /// Run a timer's method as a turn, without arguments or a reply.
    Timer(Text),
    /// Deactivate the object.
    End(EndReason),
}

/// The reminder for which a method is called.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DueCall {
    /// The reminder's name.
    pub reminder: Text,
    /// The time at which it was due, according to the store's clock.
    pub due: SystemTime,
    /// The number of later occurrences that were missed.
    pub missed: u64,
}

/// One step in the life of an actor. Dropping an unfinished job fails it.
pub struct Job<H: Host> {
    activation: Arc<Activation<H>>,
    object: Option<Arc<H::Object>>,
    /// The object's generation; a job of an abandoned object has no effect.
    generation: u32,
    work: Option<Work<H>>,
    kind: JobKind,
    scope: Option<RequestScope>,
    due_call: Option<Box<DueCall>>,
    /// The state at the start of an interleaved method. Its object may end, and let go of the state, before the method looks.
    first_state: Option<Box<StoredState>>,
    is_open: bool,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum JobKind {
    Start,
    Turn,
    Interleaved,
    End,
}

/// A deactivation to perform after a successful turn.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Then {
    /// Deactivate the actor; its next request activates it again.
    Deactivate,
    /// Deactivate the actor and delete its state.
    Delete,
}

/// A turn that did not succeed.
#[derive(Debug)]
pub struct Failure {
    /// The error to send to the caller.
    pub error: Error,
    /// The state of the live object differs from the stored one.
    pub changed: bool,
    /// The program refused the request on purpose, which does not count as a failure.
    pub is_refusal: bool,
}

impl Failure {
    /// Creates a failure.
    #[must_use]
    pub fn new(error: Error, changed: bool) -> Self {
        Self { error, changed, is_refusal: false }
    }

    /// Creates a refusal, after which the live state equals the stored one.
    #[must_use]
    pub fn refusal(error: Error) -> Self {
        Self { error, changed: false, is_refusal: true }
    }
}

impl<H: Host> Job<H> {
    pub(crate) fn new(
        activation: Arc<Activation<H>>,
        object: Option<Arc<H::Object>>,
        generation: u32,
        work: Work<H>,
        scope: Option<RequestScope>,
    ) -> Self {
        let kind = match work {
            Work::Start => JobKind::Start,
            Work::Turn(_) | Work::Granted(_) | Work::Timer(_) => JobKind::Turn,
            Work::Interleaved(_) => JobKind::Interleaved,
            Work::End(_) => JobKind::End,
        };
        Self {
            activation,
            object,
            generation,
            work: Some(work),
            kind,
            scope,
            due_call: None,
            first_state: None,
            is_open: true,
        }
    }

    pub(crate) fn with_due_call(mut self, call: DueCall) -> Self {
        self.due_call = Some(Box::new(call));
        self
    }

    pub(crate) fn with_first_state(mut self, state: Option<StoredState>) -> Self {
        self.first_state = state.map(Box::new);
        self
    }

    /// Returns the activation and the generation of its object.
    pub(crate) fn activation(&self) -> (&Arc<Activation<H>>, u32) {
        (&self.activation, self.generation)
    }

    /// Returns the host of the actor's type.
    #[must_use]
    pub fn host(&self) -> &H {
        self.activation.host()
    }

    /// Returns the encoded default state, for an actor that has stored nothing yet.
    #[must_use]
    pub fn default_state(&self) -> &Bytes {
        &self.activation.actor_type().options.default_state
    }

    /// Returns the actor's id.
    #[must_use]
    pub fn actor_id(&self) -> &Text {
        self.activation.id()
    }

    /// Returns the live actor; `None` before its activation.
    #[must_use]
    pub fn object(&self) -> Option<&Arc<H::Object>> {
        self.object.as_ref()
    }

    /// Returns the reminder that triggered this job, if any. A reminder's method name may begin with `_`.
    #[must_use]
    pub fn due_call(&self) -> Option<&DueCall> {
        self.due_call.as_deref()
    }

    /// Checks that the actor can have reminders.
    ///
    /// # Errors
    /// `INVALID_ARGUMENT` if there is no store, or it does not support reminders.
    pub fn check_reminders(&self) -> Result<()> {
        self.activation.check_reminders()
    }

    /// Returns the stored state; `None` if nothing was stored.
    #[must_use]
    pub fn state(&self) -> Option<StoredState> {
        self.activation.stored().or_else(|| self.first_state.as_deref().cloned())
    }

    /// Returns true if the job's object is gone: interleaved methods may outlive it. [`state`](Self::state) is then no longer
    /// that of the object.
    #[must_use]
    pub fn is_orphaned(&self) -> bool {
        self.activation.has_ended(self.generation)
    }

    /// Returns the request of a method call; `None` for other jobs and once the work is taken.
    #[must_use]
    pub fn request(&self) -> Option<&Request> {
        match self.work.as_ref()? {
            Work::Turn(request) | Work::Interleaved(request) => Some(request),
            _ => None,
        }
    }

    /// Takes the work; `None` the second time. The host must not answer the request: completing the job does.
    pub fn take_work(&mut self) -> Option<Work<H>> {
        self.work.take()
    }

    /// Takes the context for calls made by an activation, a deactivation, a timer tick, or an interleaved method during its
    /// turn.
    pub fn take_scope(&mut self) -> Option<RequestScope> {
        self.scope.take()
    }

    /// Sets the function that cancels the running turn when it takes too long.
    pub fn on_cancel(&self, cancel: impl FnOnce() + Send + 'static) {
        if self.kind != JobKind::Interleaved {
            self.activation.set_cancel(self.generation, Box::new(cancel));
        }
    }

    /// Stores the state and reminder changes mid-turn. If the turn fails later, the actor rolls back to this state.
    /// `answer` runs when the result is known, on any thread.
    pub fn save(
        &self,
        state: Bytes,
        changes: &mut TurnChanges,
        answer: impl FnOnce(Result<()>) + Send + 'static,
    ) {
        self.save_changes(Some(state), changes, answer);
    }

    /// Same as [`save`](Self::save), with `None` for a state that has not changed since the turn began or last saved.
    pub fn save_changes(
        &self,
        state: Option<Bytes>,
        changes: &mut TurnChanges,
        answer: impl FnOnce(Result<()>) + Send + 'static,
    ) {
        debug_assert!(self.kind != JobKind::Interleaved);
        self.activation.save(self.generation, state, std::mem::take(&mut changes.reminders), answer);
    }

    /// Submits the job to the host, for callers that cannot run it themselves.
    pub fn run(self) {
        let activation = self.activation.clone();
        activation.host().run(self);
    }

    /// Completes an activation with the new object. Its reminders are stored before the first method runs.
    pub fn started(self, object: H::Object, changes: TurnChanges) -> Option<Self> {
        self.started_with(object, None, changes)
    }

    /// Same as [`started`](Self::started), and stores `state`: one that the activation has changed, or that another activation
    /// would not read alike, because it has a default that is not constant.
    pub fn started_with(
        mut self,
        object: H::Object,
        state: Option<Bytes>,
        changes: TurnChanges,
    ) -> Option<Self> {
        let kind = self.end();
        debug_assert!(kind == JobKind::Start);
        self.activation.started(self.generation, object, state, changes)
    }

    /// Completes a method. `answer` runs on any thread once the save has ended, and sends the reply or the save's error.
    /// `state` is the encoded state after a turn; `None` keeps the stored one.
    pub fn done(
        mut self,
        answer: impl FnOnce(Result<()>) + Send + 'static,
        state: Option<Bytes>,
        changes: TurnChanges,
    ) -> Option<Self> {
        match self.end() {
            JobKind::Interleaved => {
                answer(Ok(()));
                self.activation.interleaved_ended(self.generation)
            }
            _ => self.activation.turn_done(self.generation, answer, state, changes),
        }
    }

    /// Fails the activation, method or deactivation. `answer` passes the error to a method's caller.
    pub fn failed(mut self, answer: impl FnOnce(Error), failure: Failure) -> Option<Self> {
        let kind = self.end();
        self.fail(kind, answer, failure)
    }

    /// Completes a deactivation. `state` is the final encoded state; `None` keeps the stored one.
    /// Of `changes`, reminders and a deletion apply.
    pub fn ended(mut self, state: Option<Bytes>, changes: TurnChanges) -> Option<Self> {
        self.end();
        self.activation.ended(self.generation, state, changes)
    }

    /// Returns the handle with which an interleaved method asks for turns.
    #[must_use]
    pub fn turns(&self) -> Turns<H> {
        Turns { activation: self.activation.clone(), generation: self.generation }
    }

    /// Marks the job as ended, so that its drop does nothing.
    fn end(&mut self) -> JobKind {
        self.is_open = false;
        self.object = None;
        self.kind
    }

    fn fail(&self, kind: JobKind, answer: impl FnOnce(Error), failure: Failure) -> Option<Self> {
        match kind {
            JobKind::Start => self.activation.start_failed(self.generation, &failure.error),
            JobKind::End => self.activation.ended(self.generation, None, TurnChanges::default()),
            JobKind::Interleaved => {
                answer(failure.error);
                self.activation.interleaved_ended(self.generation)
            }
            JobKind::Turn => {
                let changed = failure.changed;
                let how = match failure.is_refusal {
                    true => TurnEnd::Refused { changed },
                    false => TurnEnd::Failed { changed },
                };
                self.activation.turn_failed(self.generation, answer, failure.error, how)
            }
        }
    }
}

/// Lets an interleaved method request turns.
pub struct Turns<H: Host> {
    activation: Arc<Activation<H>>,
    generation: u32,
}

impl<H: Host> Turns<H> {
    /// Requests a turn, which the host receives as a job with this ticket.
    pub fn ask(&self, ticket: H::Ticket) {
        self.activation.clone().ask_turn(self.generation, ticket);
    }
}

impl<H: Host> Drop for Job<H> {
    fn drop(&mut self) {
        if !self.is_open {
            return;
        }
        let kind = self.end();
        let error = Error::new(ErrorKind::HandlerFailed, "the actor's program dropped the work unfinished");
        let next = self.fail(kind, drop, Failure::new(error, true));
        if let Some(next) = next {
            next.run();
        }
    }
}
