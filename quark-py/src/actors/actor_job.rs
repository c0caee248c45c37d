//! The class `Job`, with which Python reads one step of an actor, saves its state, sets timers and reminders, sends
//! messages, and ends it.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, OnceLock};

use pyo3::exceptions::PyRuntimeError;
use pyo3::prelude::*;
use pyo3::types::{PyBytes, PyCFunction};
use quark_actors::Timer;
use quark_actors::host::{
    Command, CurrentJob, Door, Failure, HostAssignment, Pending, Then, TurnChanges, Turns, Work,
};
use quark_actors::messages::{Operation, OperationKind};
use quark_actors::storage::transactions;
use quark_core::host::{self, RequestScope, RetryAdvice};
use quark_core::{Delivered, Error, ErrorKind, Text};

use crate::actors::actor_host::{ActorTask, PythonHost};
use crate::actors::collections::{Collections, to_python};
use crate::actors::inherited_context::{self, CallOrigin, Scope};
use crate::actors::steps::{OpenStep, Steps};
use crate::actors::transactions::{Savepoint, Transaction};
use crate::base::args;
use crate::base::errors::OrRaise as _;
use crate::base::interpreter_state::call_python;
use crate::bridge::async_or_blocking::{ReturnValue, begin, run};
use crate::bridge::asyncio_bridge::{Bridge, CancelHandle, LoopEvent};
use crate::bridge::request::Request;
use crate::values::operations::{self, LetterFields, Receipt};
use crate::values::retry_policy;
use crate::values::times::Times;

/// One step of an actor: its activation, a method call, a turn or its deactivation.
#[pyclass(frozen, module = "quark")]
pub(crate) struct Job {
    /// `None` once the step has ended.
    job: Mutex<Option<(HostAssignment<PythonHost>, Door)>>,
    turns: Option<Turns<PythonHost>>,
    /// The context that outgoing calls inherit. `None` for a method call, which uses its request's context.
    scope: Option<RequestScope>,
    /// The request, if the step is a method call.
    #[pyo3(get)]
    request: Option<Py<Request>>,
    /// True if the called method is interleaved.
    #[pyo3(get)]
    interleaved: bool,
    /// True if the called method is a `quark.job`.
    #[pyo3(get)]
    is_job: bool,
    /// True in a message, a `quark.job` and a reminder, whose result nobody gets.
    #[pyo3(get)]
    drops_result: bool,
    /// The reason for a deactivation or, with a ticket, for denying the turn.
    #[pyo3(get)]
    reason: Option<String>,
    /// The object given to `ask_turn`.
    #[pyo3(get)]
    ticket: Option<Py<PyAny>>,
    /// The method to call because its timer is due.
    #[pyo3(get)]
    timer: Option<String>,
    is_start: bool,
    /// True if the step is the turn of an interleaved method whose object has ended.
    #[pyo3(get)]
    is_loan: bool,
    /// The reason for denying a turn.
    denial: Option<Error>,
    is_on_thread: AtomicBool,
    /// The operation id of a step without a request.
    operation_id: OnceLock<Text>,
    /// What the step's failure says about the next attempt.
    advice: OnceLock<RetryAdvice>,
}

impl Job {
    pub(crate) fn new(py: Python<'_>, task: ActorTask) -> Self {
        let mut this = Self {
            job: Mutex::default(),
            turns: None,
            scope: None,
            request: None,
            interleaved: false,
            is_job: false,
            drops_result: false,
            reason: None,
            ticket: None,
            timer: None,
            is_start: false,
            is_loan: false,
            denial: None,
            is_on_thread: AtomicBool::new(false),
            operation_id: OnceLock::new(),
            advice: OnceLock::new(),
        };
        let mut job = match task {
            ActorTask::Job(job) => job,
            ActorTask::Refused(ticket, error) => {
                let reason = Some(error.message().to_owned());
                return Self { ticket: Some(ticket), reason, denial: Some(error), ..this };
            }
        };
        (this.scope, this.is_loan) = (job.take_scope(), job.is_loan());
        this.drops_result = job.operation().is_some_and(Operation::drops_result);
        match job.take_work() {
            Some(Work::Turn(request)) => this.request = Py::new(py, Request::of_actor(request, &job)).ok(),
            Some(Work::Interleaved(request)) => {
                let request = Request::of_actor(request, &job);
                this.is_job = job.operation().is_some_and(|operation| operation.kind == OperationKind::Job);
                this.request = Py::new(py, request).ok();
                (this.interleaved, this.turns) = (true, Some(job.turns()));
            }
            Some(Work::Granted(ticket)) => this.ticket = Some(ticket),
            Some(Work::Timer(method)) => this.timer = Some(method.to_string()),
            Some(Work::End(reason)) => this.reason = Some(reason.as_str().to_owned()),
            Some(Work::Start) | None => this.is_start = true,
        }
        let door = Door::of(&job);
        this.job = Mutex::new(Some((job, door)));
        this
    }

    /// Returns the context that outgoing calls inherit; `None` once the step has ended.
    pub(crate) fn scope(&self) -> Option<RequestScope> {
        self.with(|_| self.scope.clone()).flatten()
    }

    pub(crate) fn operation_id(&self) -> &str {
        self.operation_id.get_or_init(Operation::new_id)
    }

    fn ask(&self, command: Command<'_>) -> PyResult<Pending> {
        let job = self.job.lock().expect("no panic while locked");
        job.as_ref().map(|(_, door)| door.ask(command)).ok_or_else(ended)
    }

    /// Returns the reply to a command that never waits.
    pub(crate) fn now(&self, py: Python<'_>, command: Command<'_>) -> PyResult<Py<PyAny>> {
        to_python(py, self.ask(command)?.now().or_raise(py)?)
    }

    /// Returns a future of the reply to a command or, without a bridge, blocks for it.
    pub(crate) fn later<'py>(
        &self,
        py: Python<'py>,
        bridge: Option<&Bound<'py, Bridge>>,
        command: Command<'_>,
    ) -> PyResult<Bound<'py, PyAny>> {
        let reply = self.ask(command)?;
        run(py, bridge, async {
            reply.await.map(|reply| ReturnValue::Other(Box::new(|py| to_python(py, reply))))
        })
    }

    /// Takes the step in order to end it. Returns it with its changes, including a requested deactivation or deletion.
    fn take(&self, end: Option<&str>) -> PyResult<(HostAssignment<PythonHost>, TurnChanges)> {
        if let Some(request) = &self.request {
            request.get().end_turn();
        }
        let (job, door) = self.job.lock().expect("no panic while locked").take().ok_or_else(ended)?;
        if let Some(end) = end {
            door.tell(Command::End(if end == "delete" { Then::Delete } else { Then::Deactivate }));
        }
        Ok((job, door.into_changes()))
    }

    fn next(py: Python<'_>, job: Option<HostAssignment<PythonHost>>) -> Option<Self> {
        job.map(|job| Self::new(py, ActorTask::Job(job)))
    }

    fn with<T>(&self, read: impl FnOnce(&HostAssignment<PythonHost>) -> T) -> Option<T> {
        self.job.lock().expect("no panic while locked").as_ref().map(|(job, _)| read(job))
    }

    fn fail_with(&self, py: Python<'_>, mut failure: Failure) -> PyResult<Option<Self>> {
        if let Some(advice) = self.advice.get() {
            failure.error = failure.error.with_retry_advice(*advice);
        }
        let request = self.request.as_ref().map(|request| request.clone_ref(py));
        let answer = move |error| {
            if let Some(request) = request {
                request.get().refuse(error);
            }
        };
        let (job, _) = self.take(None)?;
        Ok(Self::next(py, job.failed_after_saves(answer, failure)))
    }
}

fn ended() -> PyErr {
    PyRuntimeError::new_err("this step has ended")
}

#[pymethods]
impl Job {
    /// The actor's id.
    #[getter]
    fn actor_id(&self) -> Option<String> {
        self.with(|job| job.actor_id().to_string())
    }

    /// The live actor; None if it has to be created.
    #[getter]
    fn object(&self, py: Python<'_>) -> Option<Py<PyAny>> {
        self.with(|job| Some(job.object()?.as_ref().as_ref()?.clone_ref(py))).flatten()
    }

    /// Schema and data of the last stored state; None if there is none.
    #[getter]
    fn state<'py>(&self, py: Python<'py>) -> Option<(u32, Bound<'py, PyBytes>)> {
        let stored = self.with(HostAssignment::state).flatten();
        stored.map(|stored| (stored.schema, PyBytes::new(py, &stored.data)))
    }

    /// True if the step is a `quark.job` whose run was cancelled.
    #[getter]
    fn is_cancelled(&self) -> bool {
        self.with(HostAssignment::is_cancelled).unwrap_or(false)
    }

    /// True if the step is a `quark.job` for which nothing waits any longer, or has ended.
    #[getter]
    fn is_given_up(&self) -> bool {
        self.with(HostAssignment::is_given_up).unwrap_or(true)
    }

    /// True while the `quark.job` commits an outcome that is kept.
    #[getter]
    fn is_committing(&self) -> bool {
        self.with(HostAssignment::current_job).flatten().is_some_and(|job| job.is_committing())
    }

    /// True if the grace of the task is over, and its process about to exit.
    #[getter]
    fn must_unwind(&self) -> bool {
        self.with(HostAssignment::current_job).flatten().is_some_and(|job| job.must_unwind())
    }

    /// Ends the calls in which the threads of such a task wait.
    fn end_calls(&self) {
        self.with(HostAssignment::current_job).flatten().inspect(CurrentJob::end_calls);
    }

    /// Returns the fields of a `quark.CurrentJob`; `None` outside of a running job.
    fn facts(&self) -> Option<(String, f64, i16, u32, bool, bool)> {
        let (job, operation) = self.with(|job| job.current_job().zip(job.operation().cloned()))??;
        let sent = job.sent().duration_since(std::time::UNIX_EPOCH).unwrap_or_default().as_secs_f64();
        Some((
            job.id(),
            sent,
            job.priority(),
            operation.attempt,
            job.is_last_attempt(),
            operation.was_interrupted,
        ))
    }

    /// The context of the job's start.
    #[getter]
    fn start_context(&self) -> std::collections::BTreeMap<String, String> {
        self.with(|job| Some(job.operation()?.context.clone())).flatten().unwrap_or_default()
    }

    /// Takes the progress of a `quark.job`, in JSON.
    fn report(&self, py: Python<'_>, json: &[u8]) -> PyResult<()> {
        match self.with(HostAssignment::current_job).flatten() {
            Some(job) => job.report(json.to_vec()).or_raise(py),
            None => Self::check_progress(py, json),
        }
    }

    #[staticmethod]
    fn check_progress(py: Python<'_>, json: &[u8]) -> PyResult<()> {
        CurrentJob::check_progress(json).or_raise(py)
    }

    fn progress<'py>(&self, py: Python<'py>) -> Option<Bound<'py, PyBytes>> {
        self.with(HostAssignment::current_job)??.progress().map(|json| PyBytes::new(py, &json))
    }

    /// Says where a `quark.job`, or one of its steps, has failed with this message.
    fn note_traceback(&self, error: &str, traceback: String) {
        if let Some(job) = self.with(HostAssignment::current_job).flatten() {
            job.note_traceback(error, traceback);
        }
    }

    /// Says that the task runs in a process of the pool.
    fn run_in_process(&self) {
        self.with(HostAssignment::current_job).flatten().inspect(CurrentJob::run_in_process);
    }

    /// Says how that process has ended before its task, and blocks until that is charged to the running step or to the job.
    fn process_ended<'py>(&self, py: Python<'py>, how: &str) -> PyResult<Bound<'py, PyAny>> {
        let job = self.with(HostAssignment::current_job).flatten().ok_or_else(ended)?;
        let error = Error::new(ErrorKind::HandlerFailed, format!("its process {how}"));
        run(py, None, async {
            job.process_ended(error).await;
            Ok(ReturnValue::Nothing)
        })
    }

    /// Says that a task may wait so many seconds for a process to start.
    fn excuse_delay(&self, seconds: u64) {
        self.with(|job| job.excuse_delay(std::time::Duration::from_secs(seconds)));
    }

    /// Precedes the code of a task. Returns false if that must not run.
    fn begin_code(&self) -> bool {
        self.with(HostAssignment::begin_code).unwrap_or(false)
    }

    /// Raises the error with which the turn was denied, if it was.
    fn check_granted(&self, py: Python<'_>) -> PyResult<()> {
        self.denial.clone().map_or(Ok(()), Err).or_raise(py)
    }

    /// Calls a function on a thread of the class. Such a step cannot be cancelled, and its timeout counts from there on.
    fn on_thread(&self, function: Py<PyAny>) {
        self.is_on_thread.store(true, Ordering::Relaxed);
        self.with(|job| {
            job.set_running(false);
            let occupant = job.occupant().map(quark_actors::host::Occupant::of_call);
            job.host().call_on_thread(function, self.interleaved, self.is_job, occupant);
        });
    }

    /// Records that the function on this thread is about to return, so that the next job need not start another thread.
    fn leave_thread(&self) {
        if self.is_job {
            host::callback_is_ending();
        }
    }

    /// Records that the step has got its thread.
    fn set_running(&self) {
        self.with(|job| job.set_running(true));
    }

    /// Sets the function that cancels the step's task. The function runs on the event loop when the step times out, or when
    /// the silo's time for its stop is over, or when a `quark.job` is cancelled.
    fn on_cancel(&self, bridge: &Bound<'_, Bridge>, cancel: Py<PyAny>) {
        if !self.is_on_thread.load(Ordering::Relaxed) {
            let mailbox = bridge.get().mailbox();
            self.with(|job| job.on_cancel(move || mailbox.push(LoopEvent::CancelTask(cancel))));
        }
    }

    /// Returns the context for calls made in an activation, a deactivation, a timer's turn, or a turn taken
    /// by the interleaved method that handles `request`.
    #[pyo3(name = "scope")]
    fn new_scope(slf: Py<Self>, request: Option<Py<Request>>) -> Scope {
        Scope::new(slf, request)
    }

    /// Ends the step. Returns the actor's next job, to be run at once.
    #[pyo3(signature = (object = None, reply = None, state = None, end = None))]
    fn finish(
        &self,
        py: Python<'_>,
        object: Option<Py<PyAny>>,
        reply: Option<&Bound<'_, PyAny>>,
        state: Option<&[u8]>,
        end: Option<&str>,
    ) -> PyResult<Option<Self>> {
        let reply = reply.map(|reply| args::payload("reply", reply)).transpose()?.unwrap_or_default();
        let state = state.map(|state| state.to_vec().into());
        let (job, changes) = self.take(end)?;
        let next = match (object, &self.reason) {
            (Some(object), _) if self.is_start => job.started_with(Some(object), state, changes),
            (_, Some(_)) => job.ended(state, changes),
            _ => {
                let request = self.request.as_ref().map(|request| request.clone_ref(py));
                let answer = move |stored: quark_core::Result<()>| {
                    let Some(request) = request else { return };
                    match stored {
                        Ok(()) => request.get().reply(reply),
                        Err(error) => request.get().refuse(error),
                    }
                };
                job.done(answer, state, changes)
            }
        };
        Ok(Self::next(py, next))
    }

    /// Ends the turn that an interleaved method took, and waits until its state is stored. The actor's next
    /// job is scheduled, not returned.
    #[pyo3(signature = (bridge, state, end))]
    fn finish_turn<'py>(
        &self,
        py: Python<'py>,
        bridge: Option<&Bound<'py, Bridge>>,
        state: Option<&[u8]>,
        end: Option<&str>,
    ) -> PyResult<Bound<'py, PyAny>> {
        let ((job, changes), state) = (self.take(end)?, state.map(|state| state.to_vec().into()));
        begin(py, bridge, |completion| {
            let answer =
                |stored: quark_core::Result<()>| completion.complete(stored.map(|()| ReturnValue::Nothing));
            if let Some(next) = job.done(answer, state, changes) {
                next.run();
            }
            CancelHandle::from_iter([])
        })
    }

    /// Stores the state during a turn, and waits until it is stored. None stands for an unchanged one.
    #[pyo3(signature = (bridge, state))]
    fn save<'py>(
        &self,
        py: Python<'py>,
        bridge: Option<&Bound<'py, Bridge>>,
        state: Option<&[u8]>,
    ) -> PyResult<Bound<'py, PyAny>> {
        self.later(py, bridge, Command::Save(state.map(|state| state.to_vec().into())))
    }

    /// Ends a step that failed. `code` is the error code, by default `HANDLER_FAILED`.
    #[pyo3(signature = (message, data = None, changed = false, refusal = false, code = None))]
    fn fail(
        &self,
        py: Python<'_>,
        message: String,
        data: Option<&[u8]>,
        changed: bool,
        refusal: bool,
        code: Option<i32>,
    ) -> PyResult<Option<Self>> {
        let kind = code.and_then(ErrorKind::from_number).unwrap_or(ErrorKind::HandlerFailed);
        // Whatever the code usually says, this method has run.
        let has_stored_nothing = matches!(
            kind,
            ErrorKind::HandlerFailed
                | ErrorKind::Conflict
                | ErrorKind::InvalidArgument
                | ErrorKind::PayloadTooLarge
        );
        let delivered = if has_stored_nothing { Delivered::Yes } else { Delivered::Unknown };
        let error = Error::new(kind, message).with_data(data.unwrap_or_default().to_vec());
        let error = error.with_delivered(delivered).with_retryable(false).with_explicit_refusal(refusal);
        self.fail_with(py, Failure { error, changed, is_refusal: refusal })
    }

    /// The time by which actors go, in seconds since 1970; `None` once the step has ended.
    #[getter]
    fn store_time(&self) -> Option<f64> {
        self.with(|job| job.now().duration_since(std::time::UNIX_EPOCH).unwrap_or_default().as_secs_f64())
    }

    /// Says what follows when the step now fails: `never`, `crash`, or the seconds until the next attempt.
    fn advise(&self, advice: &Bound<'_, PyAny>) -> PyResult<()> {
        if let Some(advice) = retry_policy::advice(advice)? {
            let _ = self.advice.set(advice);
        }
        Ok(())
    }

    /// Ends a step whose arguments cannot be used. Nothing ran.
    fn reject(&self, py: Python<'_>, message: String) -> PyResult<Option<Self>> {
        self.fail_with(py, Failure::refusal(Error::new(ErrorKind::InvalidArgument, message)))
    }

    /// Sets a method's timer. Takes effect only if the turn succeeds.
    fn set_timer(
        &self,
        py: Python<'_>,
        method: &str,
        every: &Bound<'_, PyAny>,
        keep_alive: &Bound<'_, PyAny>,
    ) -> PyResult<Py<PyAny>> {
        let Some(every) = args::timeout("every", every)? else {
            return Err(args::wrong_type("every", every, "a number of seconds"));
        };
        let mut timer = Timer::every(every);
        if args::flag("keep_alive", keep_alive)? {
            timer = timer.keep_alive();
        }
        self.now(py, Command::SetTimer(method, timer))
    }

    fn cancel_timer(&self, py: Python<'_>, method: &str) -> PyResult<Py<PyAny>> {
        self.now(py, Command::CancelTimer(method))
    }

    /// Schedules a reminder, which is stored with the turn.
    fn remind(
        &self,
        py: Python<'_>,
        method: &str,
        times: Times<'_>,
        arguments: &[u8],
        name: Option<&Bound<'_, PyAny>>,
    ) -> PyResult<Py<PyAny>> {
        let schedule = times.schedule()?;
        let schedule = schedule.encoded_arguments(arguments.to_vec());
        let schedule = match name {
            Some(name) => schedule.name(args::text("name", name)?),
            None => schedule,
        };
        self.now(py, Command::Remind(method, schedule))
    }

    fn cancel_reminder(&self, py: Python<'_>, name: &str) -> PyResult<Py<PyAny>> {
        self.now(py, Command::CancelReminder(name))
    }

    /// Adds a message to the turn. With `instead_of`, it is sent only if that message is refused or given up.
    fn enqueue<'py>(
        &self,
        py: Python<'py>,
        message: LetterFields<'py>,
        current: Option<CallOrigin<'py>>,
        instead_of: Option<&Bound<'py, Receipt>>,
    ) -> PyResult<Py<PyAny>> {
        let letter = operations::letter(message, inherited_context::inherited(current.as_ref()))?;
        match instead_of {
            Some(first) => self.now(py, Command::OnError(first.get().0, letter)),
            None => self.now(py, Command::Enqueue(letter)),
        }
    }

    /// Returns the actor's logs and maps.
    fn collections(slf: Py<Self>) -> Collections {
        Collections(slf)
    }

    fn cancel_jobs(&self, py: Python<'_>) -> PyResult<Py<PyAny>> {
        self.now(py, Command::CancelJobs)
    }

    /// Has the actor's deletion also remove what is remembered of it.
    fn forget(&self, py: Python<'_>) -> PyResult<Py<PyAny>> {
        self.now(py, Command::Forget)
    }

    /// The names of the exceptions that end a child at once, if its parent has given it a policy.
    #[getter]
    fn given_never(&self) -> Option<Vec<String>> {
        self.with(HostAssignment::given_never).flatten()
    }

    /// Calls `encode` for the result of a `quark.job`, if that is remembered. Returns the reason why it cannot be stored.
    fn keep_result(&self, encode: &Bound<'_, PyAny>) -> Option<String> {
        let encoded = || call_python(encode, ()).and_then(|result| args::payload("result", &result));
        let result = self.with(HostAssignment::job_result).flatten()?;
        result.keep(|| encoded().map_err(|error| error.to_string().into()));
        result.error().map(|error| error.message().to_owned())
    }

    /// Ends the run of a `quark.job` after [`keep_result`](Self::keep_result). In the pool, that saves a message to the worker.
    fn finish_with_result(
        &self,
        encode: &Bound<'_, PyAny>,
        reply: Option<&Bound<'_, PyAny>>,
    ) -> PyResult<Option<Self>> {
        self.keep_result(encode);
        self.finish(encode.py(), None, reply, None, None)
    }

    /// Makes this the last turn of the `quark.job` that takes it.
    fn finish_job(&self, py: Python<'_>) -> PyResult<Py<PyAny>> {
        self.now(py, Command::FinishJob)
    }

    /// Returns where the steps of a `quark.job` begin.
    fn steps(&self, py: Python<'_>) -> PyResult<Steps> {
        self.with(HostAssignment::steps).ok_or_else(ended)?.map(Steps).or_raise(py)
    }

    /// Makes this turn a step of the `quark.job` that takes it.
    fn store_step(&self, py: Python<'_>, step: &Bound<'_, OpenStep>, result: &[u8]) -> PyResult<Py<PyAny>> {
        self.now(py, Command::StoreStep(&step.get().0, result.to_vec().into()))
    }

    /// Returns whether the outcome of this turn's atomic code, which may be a step, would be kept now.
    #[pyo3(signature = (step))]
    fn would_keep_outcome(&self, step: Option<&Bound<'_, OpenStep>>) -> bool {
        self.ask(Command::CheckOutcome(step.map(|step| &step.get().0))).is_ok_and(|reply| reply.now().is_ok())
    }

    /// The same just before the COMMIT of that code. After true, nothing discards the outcome.
    #[pyo3(signature = (step))]
    fn keep_outcome(&self, step: Option<&Bound<'_, OpenStep>>) -> bool {
        self.ask(Command::KeepOutcome(step.map(|step| &step.get().0))).is_ok_and(|reply| reply.now().is_ok())
    }

    /// Has the commit of this turn join a transaction of the program.
    fn join_transaction(&self, py: Python<'_>) -> PyResult<Transaction> {
        let (transaction, coming) = transactions::Transaction::new();
        self.now(py, Command::Join(transaction)).map(|_| Transaction::new(coming))
    }

    fn savepoint(&self) -> PyResult<Savepoint> {
        let job = self.job.lock().expect("no panic while locked");
        job.as_ref().map(|(_, door)| Savepoint(door.savepoint())).ok_or_else(ended)
    }

    /// Takes back the messages, reminders and timers since a savepoint. Returns true if a collection has changed.
    fn roll_back(&self, savepoint: &Savepoint) -> bool {
        self.job
            .lock()
            .expect("no panic while locked")
            .as_ref()
            .is_some_and(|(_, door)| door.roll_back(savepoint.0))
    }

    /// Same as `ask_turn`, and blocks until the ticket calls the function that `prepare` is given. Another thread of the class
    /// takes over meanwhile.
    fn await_turn(&self, py: Python<'_>, ticket: Py<PyAny>, prepare: &Bound<'_, PyAny>) -> PyResult<()> {
        let (sender, waiter) = host::result_channel();
        let sender = Mutex::new(Some(sender));
        let wake = PyCFunction::new_closure(py, None, None, move |_, _| {
            sender
                .lock()
                .expect("no panic while locked")
                .take()
                .into_iter()
                .for_each(|sender| sender.send(Ok(())));
        })?;
        call_python(prepare, (wake,))?;
        self.ask_turn(ticket);
        py.detach(|| waiter.wait()).or_raise(py)
    }

    /// Requests a turn for an interleaved method. The turn arrives as a job with this ticket.
    fn ask_turn(&self, ticket: Py<PyAny>) {
        if let Some(turns) = &self.turns {
            turns.ask(ticket);
        }
    }
}
