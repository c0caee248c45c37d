//! The interface between a directory and the language that runs its actors.
//!
//! An assignment is one piece of work for one actor: its start, a method or its end. It carries the state as last stored; its host reports a
//! success or a failure. Completing it returns the actor's next assignment, if any, so that a host can run several without switching threads.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, SystemTime};

use bytes::Bytes;
use quark_core::host::{self, Activity, RequestScope, RetryAdvice};
use quark_core::{Delivered, Error, ErrorKind, Request, Result, Text};

use super::assignment_handle::{AssignmentHandle, guarded};
use super::cancellation::Cancellation;
use super::collections::Collections;
use super::current_job::CurrentJob;
use super::job_result::JobResult;
use super::keyed_turn::KeyedTurn;
use super::late_claims::LateClaims;
use super::runner::{AssignmentOf, HostSlot, Hosted};
use super::save_target::SaveTarget;
use super::steps::Steps;
use super::task_threads::Occupant;
use super::task_threads::TaskThreads;
use crate::engine::actors::directory::{ActorOf, Cx};
use crate::engine::actors::interleave::{InterleavedRun, RemoteTurn, TurnHold, TurnRequest};
use crate::engine::executor::task_log::TaskLog;
use crate::engine::inspect::Insight;
use crate::engine::reminders::run::ReminderRun;
use crate::persist::StoredState;
use crate::persist::rows::Rows;
use crate::persist::settings::{OperationOptions, SILENCE_TIMEOUT};
use crate::persist::turn_changes::{Then, TurnChanges};
use crate::rules::actors::{Answer, Assignment, Duty, EndReason, Failure, Report, Success, WITHOUT_ACTOR};
use crate::rules::runs::keys::KeyedAttempt;
use crate::rules::runs::{Delivery, Ending, Event, JobRun, Operation, Purpose, Run};
use crate::storage::queues::MessageId;
use crate::values::letter::Letter;
use crate::values::reminder::DueCall;
use crate::values::step_failed::StepFailed;

/// The pause of stored work that has found its event loop gone. Most such programs are about to exit.
const PAUSE_WITHOUT_LOOP: Duration = Duration::from_secs(2);

/// Runs the actors of one type.
pub trait Host: Sized + Send + Sync + 'static {
    /// A live actor.
    type Object: Send + Sync + 'static;
    /// Identifies an interleaved method that waits for a turn.
    type Ticket: Send + 'static;

    /// The host can run a turn that is a [loan](HostAssignment::is_loan). Otherwise interleaved methods get no turns once their object has
    /// ended.
    const TAKES_LOANS: bool = false;
    /// The host sets a [way to cancel](HostAssignment::on_cancel) each turn that waits. Otherwise the silo prepares to answer in the
    /// place of a turn that takes too long.
    const CANCELS_TURNS: bool = false;
    /// The host drops an assignment only when its event loop ends. Stored work then waits for another silo, and uses up no attempt. Not a stable
    /// interface.
    #[doc(hidden)]
    const DROPS_WITH_ITS_LOOP: bool = false;
    /// The host can run a whole task within its last turn, which then stores the result. Not a stable interface.
    #[doc(hidden)]
    const HAS_ATOMIC_TASKS: bool = false;

    /// Runs an assignment, now or later, on any thread. Must not block.
    fn run(&self, assignment: HostAssignment<Self>);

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

    /// For the type of a task, returns an object that needs no code for its start and its end. The host then gets neither, and the task
    /// runs without an actor. Not a stable interface.
    #[doc(hidden)]
    fn blank_object(&self) -> Option<Self::Object> {
        None
    }

    /// Returns true if the event loop of the type has ended. Its silo then claims none of its tasks. Not a stable interface.
    #[doc(hidden)]
    fn has_lost_its_loop(&self) -> bool {
        false
    }

    /// Returns something only for a task whose host calls [`HostAssignment::begin_code`]. Not a stable interface.
    #[doc(hidden)]
    fn late_claims(&self) -> Option<&LateClaims> {
        None
    }

    /// Returns the threads of a task that may need one. Not a stable interface.
    #[doc(hidden)]
    fn task_threads(&self) -> Option<&TaskThreads> {
        None
    }

    /// Changes the number of assignments that were given up and still run. A host with a limited number of threads replaces theirs.
    fn add_stuck(&self, _change: isize) {}

    /// Returns the methods that only the actor itself can call, for the names of spans. Not a stable interface.
    #[doc(hidden)]
    fn private_methods(&self) -> &[&str] {
        &[]
    }

    /// Returns the way to look into the code that the host runs. Not a stable interface.
    #[doc(hidden)]
    fn insight(&self) -> Option<&dyn Insight> {
        None
    }
}

/// The work of an assignment.
pub enum Work<H: Host> {
    /// Create the object from the stored state, then call [`HostAssignment::started`].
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

/// One piece of work for one actor: its start, a method or its end. Dropping an unfinished assignment
/// fails it. What its method asks of Quark goes through a [`Door`](crate::host::Door); the methods here that
/// take [`TurnChanges`] do the same work without the door's rules.
pub struct HostAssignment<H: Host> {
    slot: HostSlot<H>,
    number: u64,
    object: Option<Arc<H::Object>>,
    state: Option<StoredState>,
    has_saved: AtomicBool,
    work: Option<Work<H>>,
    scope: Option<RequestScope>,
    role: Role<H>,
}

/// Who hears of the assignment's end.
enum Role<H: Host> {
    /// A start, an end, or the turn of a call.
    Plain,
    /// With its method.
    Timer(Text),
    Reminder(Box<ReminderRun>),
    Message(Arc<Delivery>),
    Keyed(Box<KeyedTurn>),
    Interleaved(Arc<InterleavedRun<Hosted<H>>>),
    /// The turn of an interleaved method on the actor's object.
    Granted(TurnHold<Hosted<H>>),
    /// The turn of an interleaved method whose object has ended, given by this silo or by another.
    Loan(TurnHold<Hosted<H>>, Option<Arc<RemoteTurn<Hosted<H>>>>),
    Over,
}

impl<H: Host> HostAssignment<H> {
    pub(super) fn new(slot: HostSlot<H>, assignment: AssignmentOf<H>) -> Self {
        let Assignment { number, duty, mut object, state } = assignment;
        let hook = || Some(RequestScope::of_hook(None, slot.turn(number)));
        let (work, role, scope) = match duty {
            Duty::Start(scope) => (Work::Start, Role::Plain, Some(*scope)),
            Duty::End(reason) => (Work::End(reason), Role::Plain, hook()),
            Duty::Turn(request, Purpose::Message(message)) => {
                (Work::Turn(request), Role::Message(message), None)
            }
            Duty::Turn(request, _) => (Work::Turn(request), Role::Plain, None),
            Duty::Tick(method) => (Work::Timer(method.clone()), Role::Timer(method), hook()),
            Duty::Interleaved(request, purpose) => {
                let run = InterleavedRun::begin(&slot, number, object.as_ref(), &request, purpose);
                slot.runner().interleaved().add(&run);
                (Work::Interleaved(request), Role::Interleaved(run), None)
            }
            Duty::Granted { ticket, is_loan } => {
                let (ticket, own, hold) = ticket.method.into_parts();
                object = Some(own);
                hold.hold(number);
                if is_loan {
                    hold.run().show(state.clone());
                }
                (
                    Work::Granted(ticket),
                    if is_loan { Role::Loan(hold, None) } else { Role::Granted(hold) },
                    hook(),
                )
            }
        };
        Self { slot, number, object, state, has_saved: AtomicBool::new(false), work: Some(work), scope, role }
    }

    pub(super) fn of_reminder(slot: HostSlot<H>, assignment: AssignmentOf<H>, run: ReminderRun) -> Self {
        let mut this = Self::new(slot, assignment);
        this.role = Role::Reminder(Box::new(run));
        this
    }

    pub(super) fn of_keyed_call(
        slot: HostSlot<H>,
        assignment: AssignmentOf<H>,
        attempt: KeyedAttempt,
    ) -> Self {
        let operation =
            if let Duty::Turn(_, purpose) = &assignment.duty { purpose.operation().cloned() } else { None };
        let mut this = Self::new(slot, assignment);
        if let (Some(Work::Turn(request)), Some(operation)) = (this.work.take(), operation) {
            let (turn, request) = KeyedTurn::begin(attempt, operation, request);
            (this.work, this.role) = (Some(Work::Turn(request)), Role::Keyed(Box::new(turn)));
        }
        this
    }

    pub(super) fn of_remote_turn(asked: TurnRequest<Hosted<H>>, turn: Arc<RemoteTurn<Hosted<H>>>) -> Self {
        let (ticket, object, hold) = asked.into_parts();
        let (slot, number, state) = (hold.run().slot().clone(), turn.assignment(), turn.state());
        hold.hold(number);
        hold.run().show(state.clone());
        Self {
            scope: Some(RequestScope::of_hook(None, slot.turn(number))),
            slot,
            number,
            object: Some(object),
            state,
            has_saved: AtomicBool::new(false),
            work: Some(Work::Granted(ticket)),
            role: Role::Loan(hold, Some(turn)),
        }
    }

    pub(super) fn slot(&self) -> &HostSlot<H> {
        &self.slot
    }

    pub(super) fn number(&self) -> u64 {
        self.number
    }

    /// Returns true for an interleaved method or a job, but not for a turn that it takes. Not a stable interface.
    #[doc(hidden)]
    #[must_use]
    pub fn is_interleaved(&self) -> bool {
        matches!(self.role, Role::Interleaved(_))
    }

    /// Returns the time by which actors go: that of the store, with the advances of a test clock.
    #[must_use]
    pub fn now(&self) -> SystemTime {
        self.slot.context().now()
    }

    /// Returns the host of the actor's type.
    #[must_use]
    pub fn host(&self) -> &H {
        self.slot.runner().host()
    }

    /// Returns the encoded default state, for an actor that has stored nothing yet.
    #[must_use]
    pub fn default_state(&self) -> &Bytes {
        &self.slot.context().options().default_state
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

    /// Returns the reminder that triggered this turn or started this job, if any. A reminder's method name may begin with `_`.
    #[must_use]
    pub fn due_call(&self) -> Option<&DueCall> {
        match &self.role {
            Role::Reminder(run) => Some(run.call()),
            Role::Interleaved(run) => run.job()?.due_call(),
            _ => None,
        }
    }

    /// Returns the operation that this assignment runs, or whose interleaved method takes this turn.
    #[must_use]
    pub fn operation(&self) -> Option<&Operation> {
        match &self.role {
            Role::Reminder(run) => Some(run.operation()),
            Role::Message(message) => Some(message.operation()),
            Role::Keyed(turn) => Some(turn.operation()),
            _ => self.interleaved_run()?.purpose().operation(),
        }
    }

    /// Returns true if this is the [job of an actor](crate::messages::OperationKind::Job), or a turn of one, and its run was cancelled.
    #[must_use]
    pub fn is_cancelled(&self) -> bool {
        self.job().is_some_and(|job| job.is_cancelled())
    }

    /// Returns true if this is a job, or a turn of one, for which nothing waits any longer. Not a stable interface.
    #[doc(hidden)]
    #[must_use]
    pub fn is_given_up(&self) -> bool {
        self.job().is_some_and(|job| job.is_given_up() || job.code().is_given_up())
    }

    /// Returns the run of the job that this is, or is a turn of. Not a stable interface.
    #[doc(hidden)]
    #[must_use]
    pub fn current_job(&self) -> Option<CurrentJob> {
        self.job().map(CurrentJob::of)
    }

    /// Returns what needs a thread for it; `None` unless this is the run of a task. Not a stable interface.
    #[doc(hidden)]
    #[must_use]
    pub fn occupant(&self) -> Option<Occupant> {
        let (run, context) = (self.job()?, self.slot().context());
        context.is_task().then(|| Occupant::new(context.name().clone(), self.actor_id().clone(), run))
    }

    /// Says that a task waits for a process to start. If it is left to other workers meanwhile, that is no problem of this one's health
    /// for so long. Not a stable interface.
    #[doc(hidden)]
    pub fn excuse_delay(&self, time: Duration) {
        self.slot.runner().host().late_claims().inspect(|late| late.excuse(time));
    }

    /// Precedes the code of a task, on its thread. Returns false if that must not run, because another worker may have it by now. Not a
    /// stable interface.
    #[doc(hidden)]
    #[must_use]
    pub fn begin_code(&self) -> bool {
        let Some(job) = self.job() else { return true };
        let may_begin = job.begin_code();
        TaskLog::of(job).filter(|_| may_begin).inspect(TaskLog::begins);
        may_begin
    }

    /// Returns what answers the program if it asks for that; `None` outside of jobs.
    #[must_use]
    pub fn cancellation(&self) -> Option<Cancellation> {
        self.job().map(Cancellation::of)
    }

    /// Returns the steps of the job that this assignment is.
    ///
    /// # Errors
    /// `INVALID_ARGUMENT` for any other assignment.
    pub fn steps(&self) -> Result<Steps> {
        let run = self.interleaved_run().filter(|_| self.is_interleaved());
        run.and_then(|run| Some(Steps::of(run.job()?, run.clone()))).ok_or_else(|| {
            let what = if self.job().is_some() { "not within a turn" } else { "and this method is none" };
            Error::new(ErrorKind::InvalidArgument, format!("steps and waits work only in a job, {what}"))
        })
    }

    /// Returns the way to the result of the job that this assignment is; `None` for any other assignment.
    #[must_use]
    pub fn job_result(&self) -> Option<JobResult> {
        self.job().filter(|_| self.is_interleaved()).cloned().map(JobResult::of)
    }

    /// Returns the kinds of errors that end this job at once, if its parent has given it a policy. Not a stable interface.
    #[doc(hidden)]
    #[must_use]
    pub fn given_never(&self) -> Option<Vec<String>> {
        Some(self.job()?.stored_job().body().terms.as_ref()?.retry.as_ref()?.never.clone())
    }

    /// Returns the job that this assignment is, or whose turn it is.
    pub(super) fn job(&self) -> Option<&Arc<JobRun>> {
        self.interleaved_run()?.job()
    }

    fn interleaved_run(&self) -> Option<&Arc<InterleavedRun<Hosted<H>>>> {
        match &self.role {
            Role::Interleaved(run) => Some(run),
            Role::Granted(hold) | Role::Loan(hold, _) => Some(hold.run()),
            _ => None,
        }
    }

    /// Adds a message to the changes of a turn or a hook.
    ///
    /// # Errors
    /// `INVALID_ARGUMENT` without a store that keeps messages, and for a letter that could never be handled;
    /// `PAYLOAD_TOO_LARGE` beyond the limits of a commit.
    pub fn enqueue(&self, changes: &mut TurnChanges, letter: Letter) -> Result<MessageId> {
        self.handle().enqueue(changes, letter)
    }

    /// Same as [`Letter::on_error`], for a message that is among the changes already.
    ///
    /// # Errors
    /// Those of [`enqueue`](Self::enqueue); `INVALID_ARGUMENT` if the message was saved meanwhile.
    pub fn on_error(&self, changes: &mut TurnChanges, message: MessageId, instead: Letter) -> Result<()> {
        self.handle().on_error(changes, message, instead)
    }

    /// Has the changes end the actor's running job, and drop those that wait.
    pub fn cancel_jobs(&self, changes: &mut TurnChanges) {
        self.handle().cancel_jobs(changes);
    }

    /// Makes this the last turn of the actor's job that takes it, which ends in the same commit.
    ///
    /// # Errors
    /// `INVALID_ARGUMENT` in any other turn.
    pub fn finish_job(&self, changes: &mut TurnChanges) -> Result<()> {
        self.handle().finish_job(changes)
    }

    /// Returns the actor's logs and maps. In a turn or a hook, writes are added to `changes`.
    #[must_use]
    pub fn collections(&self, changes: &TurnChanges) -> Collections {
        match &self.role {
            Role::Interleaved(run) => {
                let run = run.clone();
                Collections::stored(self.slot.clone(), move || run.index())
            }
            _ => self.handle().collections(changes),
        }
    }

    /// Checks that the actor can have reminders.
    ///
    /// # Errors
    /// `INVALID_ARGUMENT` if there is no store, or it does not support reminders.
    pub fn check_reminders(&self) -> Result<()> {
        self.slot.context().check_reminders()
    }

    /// Returns the state as last stored or, in a turn, as the last one has left it; `None` if there is none. For an interleaved
    /// method, it follows the actor's turns.
    #[must_use]
    pub fn state(&self) -> Option<StoredState> {
        match &self.role {
            // The actor may have deleted itself before the method has had its first look, which precedes its own turns.
            Role::Interleaved(run) => run.state().or_else(|| self.state.clone().filter(|_| !run.has_asked())),
            Role::Loan(_, Some(loan)) => loan.state(),
            _ if self.has_saved.load(Ordering::Relaxed) => self.slot.read(ActorOf::<Hosted<H>>::newest_state),
            _ => self.state.clone(),
        }
    }

    /// Returns true if the assignment's object has ended: interleaved methods may outlive it.
    #[must_use]
    pub fn is_orphaned(&self) -> bool {
        match &self.role {
            Role::Interleaved(run) => run.is_orphaned(),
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

    /// Returns the request of a method call; `None` for other assignments and once the work is taken.
    #[must_use]
    pub fn request(&self) -> Option<&Request> {
        match self.work.as_ref()? {
            Work::Turn(request) | Work::Interleaved(request) => Some(request),
            _ => None,
        }
    }

    /// Takes the work; `None` the second time. The host must not answer the request: completing the assignment does. The assignment's timeout
    /// counts from here.
    pub fn take_work(&mut self) -> Option<Work<H>> {
        self.set_running(true);
        self.work.take()
    }

    /// Stops or starts the clock of the assignment's timeout, for a host that takes the work before it has a thread for it.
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

    /// Sets the function that cancels the running assignment when it takes too long. An assignment without one is given up together with its
    /// object. Of interleaved work, only the [job of an actor](crate::messages::OperationKind::Job) is ever cancelled, also just after its end.
    /// Without this function, its further calls fail instead, and a move or a stop waits for it unless it has steps.
    pub fn on_cancel(&self, cancel: impl FnOnce() + Send + 'static) {
        match &self.role {
            Role::Interleaved(run) => {
                if let Some(job) = run.job() {
                    job.set_interrupt(Box::new(cancel));
                }
            }
            Role::Loan(_, Some(loan)) => loan.set_cancel(Box::new(cancel)),
            role => {
                if let Role::Message(message) = role {
                    message.may_interrupt_turn();
                }
                self.slot.tell(|actor, cx| actor.set_cancel(cx, self.number, Box::new(cancel)));
            }
        }
    }

    /// Checks that the turn may [`save`](Self::save).
    ///
    /// # Errors
    /// `INVALID_ARGUMENT` in a message and in a call with a key.
    pub fn check_may_save(&self) -> Result<()> {
        self.handle().check_may_save()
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
        self.handle().save(state, changes, answer);
    }

    /// Returns a handle that saves for this assignment, and does not name the host's type.
    pub(super) fn handle(&self) -> AssignmentHandle {
        let target: Arc<dyn SaveTarget> = match &self.role {
            Role::Loan(_, Some(loan)) => loan.clone(),
            _ => self.slot.clone(),
        };
        AssignmentHandle::new(target, self.number, self.job().cloned(), H::HAS_ATOMIC_TASKS)
    }

    /// Submits the assignment to the host, for callers that cannot run it themselves.
    pub fn run(self) {
        let slot = self.slot.clone();
        slot.runner().host().run(self);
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
        let (object, success) =
            (Arc::new(object), Success::new(self.slot.context().policy(), state, changes));
        self.tell(|actor, cx| actor.started(cx, self.number, object, success))
    }

    /// Completes a method. `answer` runs on any thread once the save has ended, and sends the reply or the save's error.
    /// `state` is the encoded state after a turn; `None` keeps the stored one.
    pub fn done(
        self,
        answer: impl FnOnce(Result<()>) + Send + 'static,
        state: Option<Bytes>,
        changes: TurnChanges,
    ) -> Option<Self> {
        let success = Success::new(self.slot.context().policy(), state, changes);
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
        let (job, slot) = (self.job().cloned(), &self.slot);
        self.object = None;
        let reported = |activity, method: Text, answer: Answer| -> Answer {
            let slot = slot.clone();
            Box::new(move |stored| {
                slot.context().report_work(activity, slot.id(), &method, stored.as_ref().err());
                answer(stored);
            })
        };
        let answer: Answer = match std::mem::replace(&mut self.role, Role::Over) {
            Role::Plain | Role::Over => answer,
            Role::Timer(method) => reported(Activity::Timer, method, answer),
            Role::Reminder(run) => {
                let method = run.method().clone();
                let answer =
                    move |stored: Result<bool>| answer(stored.map_err(|error| run.not_stored(error)));
                reported(Activity::Reminder, method, Box::new(answer))
            }
            Role::Message(message) => {
                let decided = message.end_with(Ending::Done, success.changes.rows());
                Box::new(move |stored| {
                    decided(&stored);
                    answer(stored);
                })
            }
            Role::Keyed(turn) => {
                answer(Ok(true));
                turn.succeed(slot, self.number, success);
                return None;
            }
            Role::Interleaved(run) => {
                if let Some(job) = job {
                    host::callback_is_ending();
                    job.report(Event::Returned);
                }
                answer(Ok(true));
                return self.end_interleaved(&run);
            }
            Role::Granted(hold) => {
                let show_collections = hold.run().after_turn(&success.changes);
                Box::new(move |stored| {
                    show_collections(&stored);
                    drop(hold);
                    answer(stored);
                })
            }
            Role::Loan(hold, remote) => {
                let is_deleted = success.changes.then() == Some(Then::Delete);
                let shown = if is_deleted { Some(None) } else { success.state.clone().map(Some) };
                let show_collections = hold.run().after_turn(&success.changes);
                let answer = Box::new(move |stored: Result<bool>| {
                    show_collections(&stored);
                    shown.filter(|_| stored.is_ok()).into_iter().for_each(|state| hold.run().show(state));
                    answer(stored);
                });
                let Some(remote) = remote else { return self.hand_in(job, success, answer) };
                let answer = guarded(job, &mut success.changes, answer);
                remote.done(success, answer);
                return None;
            }
        };
        self.hand_in(job, success, answer)
    }

    fn hand_in(&self, job: Option<Arc<JobRun>>, mut success: Success, answer: Answer) -> Option<Self> {
        let answer = guarded(job, &mut success.changes, answer);
        self.tell(|actor, cx| actor.done(cx, self.number, success, answer))
    }

    /// Gives the actor an event. Returns its next assignment.
    fn tell(&self, event: impl FnOnce(&mut ActorOf<Hosted<H>>, &mut Cx<'_, Hosted<H>>)) -> Option<Self> {
        self.slot.apply(event).1.finish(&self.slot)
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
        if !matches!(self.role, Role::Plain) || !self.slot.context().operations().overlap_saves {
            return self.fail(answer, failure);
        }
        self.judge(&mut failure);
        (self.object, self.role) = (None, Role::Over);
        self.fail_after_saves(failure, drop, answer)
    }

    /// Completes a deactivation. `state` is the final encoded state; `None` keeps the stored one.
    /// Of `changes`, reminders and a deletion apply.
    pub fn ended(self, state: Option<Bytes>, changes: TurnChanges) -> Option<Self> {
        self.done(drop, state, changes)
    }

    /// Returns the handle with which an interleaved method asks for turns.
    #[must_use]
    pub fn turns(&self) -> Turns<H> {
        let run = if let Role::Interleaved(run) = &self.role { Some(run.clone()) } else { None };
        Turns { slot: self.slot.clone(), run }
    }

    /// Decides what an error is: a refusal, a failure, or a request to run again later.
    fn judge(&self, failure: &mut Failure) {
        let is_repeated = match &self.role {
            Role::Reminder(_) | Role::Message(_) => true,
            role => matches!(role, Role::Interleaved(run) if run.job().is_some()),
        };
        // The method has run, so this must not look like a rejection of its arguments, which would hold the work.
        if is_repeated && !failure.is_refusal && failure.error.kind() == ErrorKind::InvalidArgument {
            failure.error = failure.error.clone().with_delivered(Delivered::Yes);
        }
        // A timer or a reminder has nobody to refuse.
        if failure.is_on_purpose() && !matches!(self.role, Role::Timer(_) | Role::Reminder(_)) {
            // A failed step is final like a refusal, but its job counts as an error.
            if !is_repeated || StepFailed::of(&failure.error).is_none() {
                failure.error = failure.error.clone().marked_as_refusal();
            }
        } else if is_repeated && is_postponement(&failure.error) {
            (failure.error, failure.is_refusal) = (failure.error.clone().marked_as_refusal(), true);
        } else if is_repeated {
            failure.error = self.slot.context().operations().retry_policy.judge(failure.error.clone());
        }
    }

    /// Ends a turn that has not succeeded. `at_once` gets its error now, and `answer` once the turns before it are stored.
    fn fail_after_saves(
        &self,
        failure: Failure,
        at_once: impl FnOnce(Error),
        answer: impl FnOnce(Error) + Send + 'static,
    ) -> Option<Self> {
        let (error, aftermath) = self.slot.apply(|actor, cx| {
            let error = actor.failed(cx, self.number, failure);
            let own = error.clone();
            actor.after_saves(cx, Box::new(|saved| answer(saved.err().unwrap_or(own))));
            error
        });
        at_once(error);
        aftermath.finish(&self.slot)
    }

    fn fail(&mut self, answer: impl FnOnce(Error), mut failure: Failure) -> Option<Self> {
        self.judge(&mut failure);
        self.object = None;
        let (slot, number, context) = (&self.slot, self.number, self.slot.context());
        let role = match std::mem::replace(&mut self.role, Role::Over) {
            Role::Interleaved(run) => {
                answer(self.interleaved_failed(&run, failure));
                return self.end_interleaved(&run);
            }
            Role::Loan(_, Some(remote)) => {
                answer(remote.failed(failure));
                return None;
            }
            Role::Message(message) if failure.is_on_purpose() => {
                let mut rows = Rows::default();
                let decided = message.end_with(Ending::GivenUp(failure.error.clone()), &mut rows);
                answer(failure.error);
                let decided = Box::new(move |stored| decided(&stored));
                return self
                    .tell(|actor, cx| actor.done_without_state(cx, number, failure.changed, rows, decided));
            }
            Role::Message(message) => {
                message.report(Event::HandedIn { has_succeeded: false });
                // Its pause holds, whatever becomes of the turns before it.
                let later = is_postponement(&failure.error).then(|| failure.error.clone());
                let report = move |error| message.report(Event::Failed(later.unwrap_or(error)));
                return self.fail_after_saves(failure, answer, report);
            }
            Role::Keyed(turn) if failure.is_on_purpose() => {
                answer(failure.error);
                turn.refuse(slot, number, failure.changed);
                return None;
            }
            Role::Keyed(turn) => return self.fail_after_saves(failure, answer, turn.fail(context.clone())),
            role => role,
        };
        let (error, aftermath) = slot.apply(|actor, cx| {
            if failure.error.retry_advice() == Some(RetryAdvice::Crash) {
                actor.count_crash(number);
            }
            actor.failed(cx, number, failure)
        });
        if let Role::Timer(method) = &role {
            context.report_work(Activity::Timer, slot.id(), method, Some(&error));
        }
        if let Role::Reminder(run) = role {
            context.report_work(
                Activity::Reminder,
                slot.id(),
                run.method(),
                Some(&error).filter(|error| !is_postponement(error)),
            );
            answer(run.failed(error));
        } else {
            answer(error);
        }
        aftermath.finish(slot)
    }

    /// Returns the error for the request of an interleaved method.
    fn interleaved_failed(&self, run: &InterleavedRun<Hosted<H>>, failure: Failure) -> Error {
        let (context, id, cancelled) =
            (self.slot.context(), self.slot.id(), run.job().filter(|job| job.is_stopped()));
        if cancelled.is_none() && !failure.is_refusal {
            self.slot
                .runner()
                .reports()
                .add(id, Report::TurnFailed(run.method().clone(), failure.error.clone()));
        }
        if let Some(job) = run.job() {
            if let Some(caller) =
                context.caller().filter(|_| cancelled.is_none() && job.read(Run::has_finished))
            {
                host::report_unawaited(caller, context.name(), id, run.method(), &failure.error);
            }
            host::callback_is_ending();
            job.report(if failure.is_on_purpose() { Event::Refused } else { Event::Failed }(
                failure.error.clone(),
            ));
        }
        // Each host has its own error for a cancelled method, which metrics would show as the method's fault.
        cancelled.map_or(failure.error, |job| job.error_of_stopped_run())
    }

    fn end_interleaved(&self, run: &Arc<InterleavedRun<Hosted<H>>>) -> Option<Self> {
        self.slot.runner().interleaved().remove(run);
        if run.origin() == WITHOUT_ACTOR {
            let of_turns = run.has_asked().then(|| self.slot.directory().find(self.slot.id()))??;
            return of_turns.apply(|actor, _| actor.retire()).1.finish(&of_turns);
        }
        self.tell(|actor, cx| {
            actor.interleaved_ended(cx, run.origin());
            if self.slot.context().is_task() {
                actor.retire();
            }
        })
    }
}

fn is_postponement(error: &Error) -> bool {
    matches!(error.retry_advice(), Some(RetryAdvice::After(_)))
}

impl<H: Host> Drop for HostAssignment<H> {
    fn drop(&mut self) {
        if matches!(self.role, Role::Over) {
            return;
        }
        let error = if H::DROPS_WITH_ITS_LOOP && self.operation().is_some_and(Operation::drops_result) {
            Error::new(
                ErrorKind::HandlerFailed,
                "the event loop of its silo has ended, but the silo was not stopped",
            )
            .with_retry_advice(RetryAdvice::After(PAUSE_WITHOUT_LOOP))
        } else {
            Error::new(ErrorKind::HandlerFailed, "the actor's program dropped the work unfinished")
        };
        self.fail(drop, Failure::new(error, true)).into_iter().for_each(Self::run);
    }
}

/// Lets an interleaved method request turns.
pub struct Turns<H: Host> {
    slot: HostSlot<H>,
    run: Option<Arc<InterleavedRun<Hosted<H>>>>,
}

impl<H: Host> Turns<H> {
    /// Requests a turn, which the host receives as an assignment with this ticket.
    pub fn ask(&self, ticket: H::Ticket) {
        match &self.run {
            Some(run) => run.ask(ticket),
            None => {
                let error =
                    Error::new(ErrorKind::InvalidArgument, "only interleaved methods can ask for turns");
                self.slot.runner().host().refuse(ticket, error);
            }
        }
    }
}
