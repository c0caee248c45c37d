//! The interface between a directory and the language that runs its actors.
//!
//! A job is one step in the life of one actor. It carries the state as last stored; its host reports a success or a failure.
//! Completing it returns the actor's next job, if any, so that a host can run several without switching threads.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::Bytes;
use quark_core::host::{self, Activity, CallKey, RequestScope};
use quark_core::{Error, ErrorKind, Request, Result, Text};
use tokio::sync::oneshot;

use super::collections::Collections;
use super::insight::Insight;
use super::loans::Loan;
use super::one_commit::{OneCommit, Subject};
use super::saver::{SaveTarget, Saver};
use super::slot::{ActorOf, Aftermath, Object, Slot, silo_ended};
use super::visit::{Asked, Purpose, Visit, Wish};
use crate::actor::{Answer, Duty, EndReason, Failure, Step, Success};
use crate::delivery::{self, DueCall};
use crate::letter::Letter;
use crate::operation::Operation;
use crate::persist::{StoreLink, StoredState};
use crate::settings::{OperationOptions, SILENCE_TIMEOUT};
use crate::storage::queues::MessageId;
use crate::turn_changes::{Then, TurnChanges};

/// Runs the actors of one type.
pub trait Host: Sized + Send + Sync + 'static {
    /// A live actor.
    type Object: Send + Sync + 'static;
    /// Identifies an interleaved method that waits for a turn.
    type Ticket: Send + 'static;

    /// The host can run a turn that is a [loan](Job::is_loan). Otherwise interleaved methods get no turns once their object has
    /// ended.
    const TAKES_LOANS: bool = false;
    /// The host sets a [way to cancel](Job::on_cancel) each turn that waits. Otherwise the silo prepares to answer in the
    /// place of a turn that takes too long.
    const CANCELS_TURNS: bool = false;

    /// Runs a job, now or later, on any thread. Must not block.
    fn run(&self, job: Job<Self>);

    /// Denies the turn that an interleaved method requested with this ticket.
    fn refuse(&self, ticket: Self::Ticket, error: Error);

    /// Returns how long an answer in parts may send nothing once its object has ended. It then fails, because it may be
    /// waiting for that object.
    fn silence_timeout(&self) -> Duration {
        SILENCE_TIMEOUT
    }

    /// Returns the settings for keys, messages and [jobs of actors](crate::messages::OperationKind::Job). Asked once.
    fn operation_options(&self) -> OperationOptions {
        OperationOptions::default()
    }

    /// Changes the number of jobs that were given up and still run. A host with a limited number of threads replaces theirs.
    fn add_stuck(&self, _change: isize) {}

    /// Returns the way to look into the code that the host runs. Not a stable interface.
    #[doc(hidden)]
    fn insight(&self) -> Option<&dyn Insight> {
        None
    }
}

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

/// One step in the life of an actor. Dropping an unfinished job fails it. What its method asks of Quark goes through a
/// [`Door`](crate::host::Door); the methods here that take [`TurnChanges`] do the same work without the door's rules.
pub struct Job<H: Host> {
    slot: Arc<Slot<H>>,
    number: u64,
    object: Option<Object<H>>,
    state: Option<StoredState>,
    has_saved: AtomicBool,
    work: Option<Work<H>>,
    scope: Option<RequestScope>,
    due_call: Option<Box<(DueCall, Operation)>>,
    role: Role<H>,
}

enum Role<H: Host> {
    /// A start, an end, or the turn of a call.
    Step,
    /// The turn of a timer or a reminder, with its method. No caller sees its failure.
    Unawaited(Activity, Text),
    /// The turn of a message, or of a call with a key.
    OneCommit(Box<OneCommit>),
    Interleaved(Arc<Visit<H>>),
    /// The turn of an interleaved method on the actor's object.
    Granted(Wish<H>),
    /// The turn of an interleaved method whose object has ended, given by this silo or by another.
    Loan(Wish<H>, Option<Arc<Loan<H>>>),
    Over,
}

impl<H: Host> Job<H> {
    /// `purpose` is that of the step's request. The turn of a call with a key goes on with [`with_key`](Self::with_key).
    pub(super) fn new(slot: Arc<Slot<H>>, step: Step<Object<H>, Asked<H>>, purpose: Purpose) -> Self {
        let Step { number, duty, mut object, state } = step;
        let hook = || Some(RequestScope::of_hook(None, slot.turn(number)));
        let (work, role, scope) = match duty {
            Duty::Start(scope) => (Work::Start, Role::Step, Some(*scope)),
            Duty::End(reason) => (Work::End(reason), Role::Step, hook()),
            Duty::Turn(request) => match purpose {
                Purpose::Errand(errand) => {
                    let (turn, request) = OneCommit::begin(Subject::Message(errand), request);
                    (Work::Turn(request), Role::OneCommit(Box::new(turn)), None)
                }
                _ => (Work::Turn(request), Role::Step, None),
            },
            Duty::Tick(method) => {
                (Work::Timer(method.clone()), Role::Unawaited(Activity::Timer, method), hook())
            }
            Duty::Interleaved(request) => {
                let visit = Visit::begin(&slot, number, object.as_ref(), &request, purpose);
                (Work::Interleaved(request), Role::Interleaved(visit), None)
            }
            Duty::Granted { ticket, is_loan } => {
                let (ticket, own, wish) = ticket.method.into_parts();
                object = Some(own);
                wish.hold(number);
                if is_loan {
                    wish.visit().show(state.clone());
                }
                (
                    Work::Granted(ticket),
                    if is_loan { Role::Loan(wish, None) } else { Role::Granted(wish) },
                    hook(),
                )
            }
        };
        let has_saved = AtomicBool::new(false);
        Self { slot, number, object, state, has_saved, work: Some(work), scope, due_call: None, role }
    }

    /// Creates the job of a turn that another silo has given.
    pub(super) fn borrowed(asked: Asked<H>, loan: Arc<Loan<H>>, state: Option<StoredState>) -> Self {
        let (ticket, object, wish) = asked.into_parts();
        let (slot, number) = (wish.visit().slot().clone(), loan.step());
        wish.hold(number);
        wish.visit().show(state.clone());
        Self {
            scope: Some(RequestScope::of_hook(None, slot.turn(number))),
            slot,
            number,
            object: Some(object),
            state,
            has_saved: AtomicBool::new(false),
            work: Some(Work::Granted(ticket)),
            due_call: None,
            role: Role::Loan(wish, Some(loan)),
        }
    }

    pub(super) fn slot(&self) -> &Arc<Slot<H>> {
        &self.slot
    }

    pub(super) fn number(&self) -> u64 {
        self.number
    }

    pub(crate) fn is_interleaved(&self) -> bool {
        matches!(self.role, Role::Interleaved(_))
    }

    /// Turns the notice of a reminder into the call of its method, and runs that, if the reminder is still due.
    pub(super) async fn call_reminder(mut self) {
        let Some(Work::Turn(mut request)) = self.work.take() else { return };
        let (slot, number) = (self.slot.clone(), self.number);
        let (directory, options) = (slot.directory(), &slot.directory().options);
        let amend = |reminder| {
            let (sender, receiver) = oneshot::channel();
            slot.tell(|actor, cx| {
                actor.amend(cx, number, reminder, Box::new(|amended| drop(sender.send(amended))));
            });
            async { receiver.await.unwrap_or(Ok(false)) }
        };
        let store = options.store.as_ref().and_then(|store| store.reminders());
        let suspects = directory.caller().map(host::silo_data::<delivery::Suspects>).unwrap_or_default();
        let notice = request.payload().clone();
        match delivery::look_up(store, &options.clock, &suspects, slot.key(), notice, amend).await {
            Ok(Some(due)) => {
                directory.metrics.reminded(due.late);
                let (method, arguments, encoding) = due.running.call();
                host::redirect(&mut request, method.clone(), arguments, encoding);
                slot.tell(|actor, _| actor.call_reminder(number, due.running));
                (self.work, self.role) =
                    (Some(Work::Turn(request)), Role::Unawaited(Activity::Reminder, method));
                let operation = Operation::reminder(&slot.key(), &due.call.reminder, due.call.due);
                self.due_call = Some(Box::new((due.call, operation)));
                return self.run();
            }
            Ok(None) => drop(request.reply(Bytes::new())),
            Err(error) => request.refuse(error),
        }
        self.role = Role::Over;
        slot.tell(|actor, cx| actor.skip(cx, number));
    }

    /// Returns the turn of a call with a key if that is known to be free. Otherwise a task asks the store.
    pub(super) fn with_key(self, key: CallKey, operation: Operation) -> Option<Self> {
        let directory = self.slot.directory();
        let now = directory.link().and_then(StoreLink::known_time);
        match self.request().zip(now).map(|(request, now)| directory.keyed_attempt(request, key.clone(), now))
        {
            Some(attempt) if directory.key_reader.is_free(self.slot.id(), &attempt) => {
                Some(self.with_subject(Subject::Key(attempt, operation)))
            }
            _ => {
                directory.clone().spawn(self.look_up_key(key, operation));
                None
            }
        }
    }

    /// Gives the turn of a call with a key its remembered answer, or else runs it.
    async fn look_up_key(mut self, key: CallKey, operation: Operation) {
        let (slot, number) = (self.slot.clone(), self.number);
        let Some(Work::Turn(request)) = self.work.take() else { return };
        let looked_up = async {
            let link = slot.directory().link().ok_or_else(silo_ended)?;
            let attempt = slot.directory().keyed_attempt(&request, key, link.now().await?);
            let stored = slot.directory().key_reader.load(&slot, link, number, &attempt).await?;
            let remembered = attempt.recall(stored)?;
            Ok((Subject::Key(attempt, operation), remembered))
        };
        self.role = Role::Over;
        match looked_up.await {
            Ok((subject, None)) => {
                self.work = Some(Work::Turn(request));
                self.with_subject(subject).run();
            }
            Ok((subject, Some(remembered))) => subject.repeat(&slot, number, request, remembered),
            Err(error) => {
                request.refuse(error);
                slot.tell(|actor, cx| actor.skip(cx, number));
            }
        }
    }

    /// Makes this a turn with one commit.
    fn with_subject(mut self, subject: Subject) -> Self {
        if let Some(Work::Turn(request)) = self.work.take() {
            let (turn, request) = OneCommit::begin(subject, request);
            (self.work, self.role) = (Some(Work::Turn(request)), Role::OneCommit(Box::new(turn)));
        }
        self
    }

    /// Returns the host of the actor's type.
    #[must_use]
    pub fn host(&self) -> &H {
        &self.slot.directory().host
    }

    /// Returns the encoded default state, for an actor that has stored nothing yet.
    #[must_use]
    pub fn default_state(&self) -> &Bytes {
        &self.slot.directory().options.default_state
    }

    /// Returns the actor's id.
    #[must_use]
    pub fn actor_id(&self) -> &Text {
        self.slot.id()
    }

    /// Returns the live actor; `None` before its activation. For the turn of an interleaved method, that method's own.
    #[must_use]
    pub fn object(&self) -> Option<&Arc<H::Object>> {
        self.object.as_ref()
    }

    /// Returns the reminder that triggered this job, if any. A reminder's method name may begin with `_`.
    #[must_use]
    pub fn due_call(&self) -> Option<&DueCall> {
        self.due_call.as_deref().map(|(call, _)| call)
    }

    /// Returns the operation that this job runs, or whose interleaved method takes this turn.
    #[must_use]
    pub fn operation(&self) -> Option<&Operation> {
        match (&self.role, self.visit().map(|visit| visit.purpose())) {
            (Role::OneCommit(turn), _) => Some(turn.operation()),
            (_, Some(Purpose::Errand(errand))) => Some(errand.operation()),
            (_, Some(Purpose::Keyed(keyed))) => Some(&keyed.1),
            _ => self.due_call.as_deref().map(|(_, operation)| operation),
        }
    }

    /// Returns true if this is the [job of an actor](crate::messages::OperationKind::Job), or a turn of one, and its run was cancelled.
    #[must_use]
    pub fn is_cancelled(&self) -> bool {
        self.visit().and_then(|visit| visit.errand()).is_some_and(|errand| errand.is_cancelled())
    }

    fn visit(&self) -> Option<&Arc<Visit<H>>> {
        match &self.role {
            Role::Interleaved(visit) => Some(visit),
            Role::Granted(wish) | Role::Loan(wish, _) => Some(wish.visit()),
            _ => None,
        }
    }

    /// Adds a message to the changes of a turn or a hook.
    ///
    /// # Errors
    /// `INVALID_ARGUMENT` without a store that keeps messages, and for a letter that could never be handled;
    /// `PAYLOAD_TOO_LARGE` beyond the limits of a commit.
    pub fn enqueue(&self, changes: &mut TurnChanges, letter: Letter) -> Result<MessageId> {
        self.saver().enqueue(changes, letter)
    }

    /// Same as [`Letter::on_error`], for a message that is among the changes already.
    ///
    /// # Errors
    /// Those of [`enqueue`](Self::enqueue); `INVALID_ARGUMENT` if the message was saved meanwhile.
    pub fn on_error(&self, changes: &mut TurnChanges, message: MessageId, instead: Letter) -> Result<()> {
        self.saver().on_error(changes, message, instead)
    }

    /// Has the changes end the actor's running job, and drop those that wait.
    pub fn cancel_jobs(&self, changes: &mut TurnChanges) {
        self.saver().cancel_jobs(changes);
    }

    /// Makes this the last turn of the actor's job that takes it, which ends in the same commit.
    ///
    /// # Errors
    /// `INVALID_ARGUMENT` in any other turn.
    pub fn finish_job(&self, changes: &mut TurnChanges) -> Result<()> {
        self.saver().finish_job(changes)
    }

    /// Returns the actor's logs and maps. In a turn or a hook, writes are added to `changes`.
    #[must_use]
    pub fn collections(&self, changes: &TurnChanges) -> Collections {
        match &self.role {
            Role::Interleaved(visit) => visit.collections(),
            _ => self.saver().collections(changes),
        }
    }

    /// Checks that the actor can have reminders.
    ///
    /// # Errors
    /// `INVALID_ARGUMENT` if there is no store, or it does not support reminders.
    pub fn check_reminders(&self) -> Result<()> {
        self.slot.directory().check_reminders()
    }

    /// Returns the state as last stored or, in a turn, as the last one has left it; `None` if there is none. For an interleaved
    /// method, it follows the actor's turns.
    #[must_use]
    pub fn state(&self) -> Option<StoredState> {
        match &self.role {
            // The actor may have deleted itself before the method has had its first look, which precedes its own turns.
            Role::Interleaved(visit) => {
                visit.state().or_else(|| self.state.clone().filter(|_| !visit.has_asked()))
            }
            Role::Loan(_, Some(loan)) => loan.state(),
            _ if self.has_saved.load(Ordering::Relaxed) => self.slot.read(ActorOf::<H>::newest_state),
            _ => self.state.clone(),
        }
    }

    /// Returns true if the job's object has ended: interleaved methods may outlive it.
    #[must_use]
    pub fn is_orphaned(&self) -> bool {
        match &self.role {
            Role::Interleaved(visit) => visit.is_orphaned(),
            Role::Loan(..) => true,
            _ => !self.slot.read(|actor| actor.is_with_host(self.number)),
        }
    }

    /// Returns true for the turn of an interleaved method whose object has ended. The turn must begin with
    /// [`state`](Self::state), not with the state that the object has.
    #[must_use]
    pub fn is_loan(&self) -> bool {
        matches!(self.role, Role::Loan(..))
    }

    /// Returns the request of a method call; `None` for other jobs and once the work is taken.
    #[must_use]
    pub fn request(&self) -> Option<&Request> {
        match self.work.as_ref()? {
            Work::Turn(request) | Work::Interleaved(request) => Some(request),
            _ => None,
        }
    }

    /// Takes the work; `None` the second time. The host must not answer the request: completing the job does. The job's timeout
    /// counts from here.
    pub fn take_work(&mut self) -> Option<Work<H>> {
        self.set_running(true);
        self.work.take()
    }

    /// Stops or starts the clock of the job's timeout, for a host that takes the work before it has a thread for it.
    pub fn set_running(&self, is_running: bool) {
        if !matches!(self.role, Role::Interleaved(_) | Role::Loan(_, Some(_))) {
            self.slot.set_begun(if is_running { self.number } else { 0 });
        }
    }

    /// Takes the context for calls made by an activation, a deactivation, a timer tick, or an interleaved method during its
    /// turn.
    pub fn take_scope(&mut self) -> Option<RequestScope> {
        self.scope.take()
    }

    /// Sets the function that cancels the running step when it takes too long. A step without one is given up together with its
    /// object. Of interleaved work, only the [job of an actor](crate::messages::OperationKind::Job) is ever cancelled, also just after its end.
    /// Without this function, its further calls fail instead.
    pub fn on_cancel(&self, cancel: impl FnOnce() + Send + 'static) {
        match &self.role {
            Role::Interleaved(visit) => visit
                .errand()
                .into_iter()
                .zip([cancel])
                .for_each(|(errand, cancel)| errand.set_cancel(Box::new(cancel))),
            Role::Loan(_, Some(loan)) => loan.set_cancel(Box::new(cancel)),
            _ => self.slot.tell(|actor, cx| actor.set_cancel(cx, self.number, Box::new(cancel))),
        }
    }

    /// Checks that the turn may [`save`](Self::save).
    ///
    /// # Errors
    /// `INVALID_ARGUMENT` in a message and in a call with a key.
    pub fn check_may_save(&self) -> Result<()> {
        self.saver().check_may_save()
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
        debug_assert!(!self.is_interleaved());
        self.has_saved.store(true, Ordering::Relaxed);
        self.saver().save(state, changes, answer);
    }

    /// Returns a handle that saves for this job, and does not name the host's type.
    pub(crate) fn saver(&self) -> Saver {
        let target: Arc<dyn SaveTarget> = match &self.role {
            Role::Loan(_, Some(loan)) => loan.clone(),
            _ => self.slot.clone(),
        };
        Saver::new(target, self.number, self.visit().and_then(|visit| visit.errand()).cloned())
    }

    /// Submits the job to the host, for callers that cannot run it themselves.
    pub fn run(self) {
        let slot = self.slot.clone();
        slot.directory().host.run(self);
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
        self.role = Role::Over;
        let (object, success) = (Arc::new(object), self.slot.directory().success(state, changes));
        self.slot.apply(|actor, cx| actor.started(cx, self.number, object, success)).1.finish(&self.slot)
    }

    /// Completes a method. `answer` runs on any thread once the save has ended, and sends the reply or the save's error.
    /// `state` is the encoded state after a turn; `None` keeps the stored one.
    pub fn done(
        self,
        answer: impl FnOnce(Result<()>) + Send + 'static,
        state: Option<Bytes>,
        changes: TurnChanges,
    ) -> Option<Self> {
        let success = self.slot.directory().success(state, changes);
        self.succeed(answer, success)
    }

    pub(super) fn succeed(
        self,
        answer: impl FnOnce(Result<()>) + Send + 'static,
        success: Success,
    ) -> Option<Self> {
        self.succeed_boxed(Box::new(move |stored: Result<bool>| answer(stored.map(drop))), success)
    }

    fn succeed_boxed(mut self, answer: Answer, mut success: Success) -> Option<Self> {
        self.object = None;
        let errand = self.visit().and_then(|visit| visit.errand()).cloned();
        let answer: Answer = match std::mem::replace(&mut self.role, Role::Over) {
            Role::Step | Role::Over => answer,
            Role::OneCommit(turn) => {
                answer(Ok(true));
                turn.succeed(&self.slot, self.number, success);
                return None;
            }
            Role::Interleaved(visit) => {
                errand.inspect(|errand| errand.ended(None));
                answer(Ok(true));
                return self.end_visit(&visit);
            }
            Role::Unawaited(activity, method) => {
                let slot = self.slot.clone();
                Box::new(move |stored| {
                    slot.directory().report_work(activity, slot.id(), &method, stored.as_ref().err());
                    answer(stored);
                })
            }
            Role::Granted(wish) => {
                let show_collections = wish.visit().after_turn(&success.changes);
                Box::new(move |stored| {
                    show_collections(&stored);
                    drop(wish);
                    answer(stored);
                })
            }
            Role::Loan(wish, loan) => {
                let is_deleted = success.changes.then() == Some(Then::Delete);
                let shown = if is_deleted { Some(None) } else { success.state.clone().map(Some) };
                let show_collections = wish.visit().after_turn(&success.changes);
                let answer = Box::new(move |stored: Result<bool>| {
                    show_collections(&stored);
                    shown.filter(|_| stored.is_ok()).into_iter().for_each(|state| wish.visit().show(state));
                    answer(stored);
                });
                match loan {
                    Some(loan) => {
                        loan.done(success, answer);
                        return None;
                    }
                    None => answer,
                }
            }
        };
        let answer = match errand {
            Some(errand) => errand.guard(&mut success.changes, answer),
            None => answer,
        };
        self.slot.apply(|actor, cx| actor.done(cx, self.number, success, answer)).1.finish(&self.slot)
    }

    /// Fails the activation, method or deactivation. `answer` passes the error to a method's caller.
    pub fn failed(mut self, answer: impl FnOnce(Error), failure: Failure) -> Option<Self> {
        self.fail(answer, failure)
    }

    /// Same as [`failed`](Self::failed), but the caller of a turn hears of it only when the changes that the turn has seen are
    /// stored. If they are not, `answer` gets that error instead. It runs on any thread.
    pub fn failed_after_saves(
        mut self,
        answer: impl FnOnce(Error) + Send + 'static,
        mut failure: Failure,
    ) -> Option<Self> {
        if !matches!(self.role, Role::Step) || !self.slot.directory().operations.overlap_saves {
            return self.fail(answer, failure);
        }
        self.mark_refusal(&mut failure);
        (self.object, self.role) = (None, Role::Over);
        self.report_failure(failure, answer).1.finish(&self.slot)
    }

    /// Completes a deactivation. `state` is the final encoded state; `None` keeps the stored one.
    /// Of `changes`, reminders and a deletion apply.
    pub fn ended(self, state: Option<Bytes>, changes: TurnChanges) -> Option<Self> {
        self.done(drop, state, changes)
    }

    /// Returns the handle with which an interleaved method asks for turns.
    #[must_use]
    pub fn turns(&self) -> Turns<H> {
        let visit = if let Role::Interleaved(visit) = &self.role { Some(visit.clone()) } else { None };
        Turns { slot: self.slot.clone(), visit }
    }

    fn mark_refusal(&self, failure: &mut Failure) {
        // A timer or a reminder has nobody to refuse.
        if failure.is_on_purpose() && !matches!(self.role, Role::Unawaited(..)) {
            failure.error = failure.error.clone().marked_as_refusal();
        }
    }

    /// Ends a step that has not succeeded. Returns its error; `answer` gets that once the turns before it are stored.
    fn report_failure(
        &self,
        failure: Failure,
        answer: impl FnOnce(Error) + Send + 'static,
    ) -> (Error, Aftermath<H>) {
        self.slot.apply(|actor, cx| {
            let error = actor.failed(cx, self.number, failure);
            let own = error.clone();
            actor.after_saves(cx, Box::new(|saved| answer(saved.err().unwrap_or(own))));
            error
        })
    }

    fn fail(&mut self, answer: impl FnOnce(Error), mut failure: Failure) -> Option<Self> {
        self.object = None;
        self.mark_refusal(&mut failure);
        let role = match std::mem::replace(&mut self.role, Role::Over) {
            Role::Interleaved(visit) => {
                visit.errand().inspect(|errand| errand.ended(Some(&failure)));
                // Each host has its own error for a cancelled method, which metrics would show as the method's fault.
                let cancelled = visit.errand().filter(|errand| errand.is_cancelled());
                if cancelled.is_none() && !failure.is_refusal {
                    self.slot.directory().last_errors.add(
                        self.slot.id(),
                        visit.method().clone(),
                        &failure.error,
                    );
                }
                answer(cancelled.map_or(failure.error, |errand| errand.cancelled_error()));
                return self.end_visit(&visit);
            }
            Role::Loan(_, Some(loan)) => {
                answer(loan.failed(failure));
                return None;
            }
            Role::OneCommit(turn) if failure.is_on_purpose() => {
                answer(failure.error.clone());
                turn.refuse(&self.slot, self.number, failure);
                return None;
            }
            Role::OneCommit(turn) => {
                let (error, aftermath) = self.report_failure(failure, turn.fail(&self.slot));
                answer(error);
                return aftermath.finish(&self.slot);
            }
            role => role,
        };
        let (error, aftermath) = self.slot.apply(|actor, cx| actor.failed(cx, self.number, failure));
        if let Role::Unawaited(activity, method) = &role {
            self.slot.directory().report_work(*activity, self.slot.id(), method, Some(&error));
        }
        answer(error);
        aftermath.finish(&self.slot)
    }

    fn end_visit(&self, visit: &Arc<Visit<H>>) -> Option<Self> {
        self.slot.directory().visits.remove(visit);
        self.slot.apply(|actor, cx| actor.interleaved_ended(cx, visit.origin())).1.finish(&self.slot)
    }
}

impl<H: Host> Drop for Job<H> {
    fn drop(&mut self) {
        if !matches!(self.role, Role::Over) {
            let error =
                Error::new(ErrorKind::HandlerFailed, "the actor's program dropped the work unfinished");
            self.fail(drop, Failure::new(error, true)).into_iter().for_each(Self::run);
        }
    }
}

/// Lets an interleaved method request turns.
pub struct Turns<H: Host> {
    slot: Arc<Slot<H>>,
    visit: Option<Arc<Visit<H>>>,
}

impl<H: Host> Turns<H> {
    /// Requests a turn, which the host receives as a job with this ticket.
    pub fn ask(&self, ticket: H::Ticket) {
        match &self.visit {
            Some(visit) => visit.ask(ticket),
            None => {
                let error =
                    Error::new(ErrorKind::InvalidArgument, "only interleaved methods can ask for turns");
                self.slot.directory().host.refuse(ticket, error);
            }
        }
    }
}
