//! Runs the actors of a type written in C: dispatches their turns to callbacks and owns their data.

use std::ffi::c_void;
use std::sync::{Arc, Mutex, MutexGuard, OnceLock};
use std::time::Duration;

use bytes::Bytes;
use quark_actors::host::{
    Failure, Host, HostAssignment, LateClaims, Settings, TASK_METHOD, TaskSettings, TaskThreads, Work,
};
use quark_actors::messages::OperationOptions;
use quark_core::{Error, ErrorKind, Result, host, shaped};
use serde_json::value::RawValue;

use crate::actors::actor_callback_types::quark_actor_functions_t;
use crate::actors::job_executors::JobExecutors;
use crate::actors::turn::{TurnKind, TurnTask, quark_turn_t};
use crate::actors::turn_asking::TurnTicket;
use crate::callbacks::callback_batches::{CallbackTask, QueuedTurn};
use crate::callbacks::callback_types::UserDataPointer;
use crate::callbacks::callbacks_and_finalizers::{
    CallbackExecutor, CallbackHost, CallbackToken, UserData, run_callback,
};
use crate::calls::silo::quark_silo_t;

/// The silo as its actors see it; set before the first request.
pub(crate) type OwnSilo = Arc<OnceLock<quark_silo_t>>;

/// The functions and settings of one actor type.
#[derive(Clone)]
pub(crate) struct ActorSettings {
    pub(crate) functions: quark_actor_functions_t,
    pub(crate) data: Arc<UserData>,
    pub(crate) settings: Settings,
    pub(crate) reads_shapes: bool,
}

/// The threads that all tasks of a silo share.
#[derive(Clone)]
pub(crate) struct TaskPool {
    executors: JobExecutors,
    occupied: TaskThreads,
    late_claims: LateClaims,
}

impl TaskPool {
    pub(crate) fn new(callbacks: &CallbackHost, max_tasks: usize) -> Self {
        // For jobs that were given up and still run. As many again are for steps that run side by side.
        let spare = Settings::default().threads;
        Self {
            executors: JobExecutors::new(callbacks, max_tasks, spare),
            occupied: TaskThreads::new(max_tasks + spare),
            late_claims: LateClaims::default(),
        }
    }

    pub(crate) fn threads(&self) -> &TaskThreads {
        &self.occupied
    }
}

pub(crate) struct ActorHost {
    functions: quark_actor_functions_t,
    user_data: UserDataPointer,
    /// The schema version of the state.
    pub(crate) schema: u32,
    /// Other languages may have written the type's values with shapes, which the program does not expect.
    pub(crate) hides_shapes: bool,
    pub(crate) is_raw: bool,
    callbacks: Arc<CallbackHost>,
    executor: CallbackExecutor,
    /// For jobs, which may block for hours and must leave threads to the turns.
    job_executors: Option<JobExecutors>,
    /// Only the host of a task has one.
    task_pool: Option<TaskPool>,
    operations: OperationOptions,
    silence_timeout: Duration,
    silo: OwnSilo,
}

impl ActorHost {
    pub(crate) fn new(callbacks: &Arc<CallbackHost>, actors: &ActorSettings, silo: OwnSilo) -> Self {
        let OperationOptions { jobs, max_jobs, .. } = &actors.settings.operations;
        let job_executors = (!jobs.is_empty()).then(|| JobExecutors::new(callbacks, *max_jobs, 0));
        Self { job_executors, ..Self::without_jobs(callbacks, actors, silo) }
    }

    pub(crate) fn of_task(
        callbacks: &Arc<CallbackHost>,
        task: &ActorSettings,
        silo: OwnSilo,
        pool: &TaskPool,
    ) -> Self {
        Self {
            job_executors: Some(pool.executors.clone()),
            task_pool: Some(pool.clone()),
            ..Self::without_jobs(callbacks, task, silo)
        }
    }

    fn without_jobs(callbacks: &Arc<CallbackHost>, actors: &ActorSettings, silo: OwnSilo) -> Self {
        let ActorSettings { functions, data, settings, reads_shapes } = actors;
        callbacks.keep(data.clone());
        let is_raw = !shaped::is_possible_in(&settings.options.encoding);
        Self {
            functions: *functions,
            user_data: UserDataPointer(data.pointer()),
            schema: settings.options.schema,
            hides_shapes: !is_raw && !reads_shapes,
            is_raw,
            callbacks: callbacks.clone(),
            executor: callbacks.request_executor(settings.threads),
            job_executors: None,
            task_pool: None,
            operations: settings.operations.clone(),
            silence_timeout: settings.silence_timeout,
            silo,
        }
    }

    pub(crate) fn callbacks(&self) -> &Arc<CallbackHost> {
        &self.callbacks
    }

    /// Returns a value of the type as the program gets it.
    pub(crate) fn shown<'a>(&self, value: &'a [u8]) -> &'a [u8] {
        if self.hides_shapes { shaped::data(value) } else { value }
    }

    /// Like [`shown`](Self::shown), for bytes that the program is to own.
    pub(crate) fn given(&self, value: Bytes) -> Bytes {
        if self.hides_shapes { shaped::into_data(value) } else { value }
    }

    /// Returns where the code of jobs runs.
    pub(crate) fn for_jobs(&self) -> &JobExecutors {
        self.job_executors.as_ref().expect("the type has jobs")
    }

    pub(crate) fn silo(&self) -> Option<&quark_silo_t> {
        self.silo.get()
    }

    /// Returns the reason why the program must not get the request of this work.
    fn objection(&self, job: &HostAssignment<Self>) -> Option<Error> {
        let method = job.request()?.method_name();
        if self.task_pool.is_some() {
            return (method != TASK_METHOD).then(|| TaskSettings::no_method(method));
        }
        let is_private =
            method.starts_with('_') && !job.operation().is_some_and(|operation| operation.is_own);
        let problem = "is private: only the actor's own timers, reminders and messages can call it";
        is_private.then(|| Error::invalid("method", method, problem))
    }

    /// Returns the reply of a job as its result. That of a task must be JSON or empty, because any language may read it.
    pub(crate) fn result_of(&self, reply: &Bytes) -> Result<Bytes> {
        if self.task_pool.is_some()
            && !reply.is_empty()
            && let Err(error) = serde_json::from_slice::<&RawValue>(shaped::data(reply))
        {
            return Err(Error::new(
                ErrorKind::HandlerFailed,
                format!("the reply of the task is not JSON: {error}"),
            ));
        }
        Ok(reply.clone())
    }

    /// Wraps the data pointer of a newly activated actor.
    pub(crate) fn object(&self, pointer: *mut c_void) -> ActorData {
        ActorData {
            pointer: UserDataPointer(pointer),
            free: self.functions.free,
            callbacks: self.callbacks.clone(),
            uses: Mutex::new(DataUsage { running: 0, token: self.callbacks.token() }),
        }
    }
}

impl Host for ActorHost {
    type Object = ActorData;
    type Ticket = TurnTicket;

    const TAKES_LOANS: bool = true;

    fn run(&self, mut job: HostAssignment<Self>) {
        // A loop, because a mailbox may be full of such calls.
        while let Some(error) = self.objection(&job) {
            let Some(Work::Turn(request) | Work::Interleaved(request)) = job.take_work() else { return };
            let failure = Failure::refusal(error);
            let Some(next) = job.failed(|error| request.refuse(error), failure) else { return };
            job = next;
        }
        let Some(mut turn) = quark_turn_t::new(job) else { return };
        match turn.kind {
            TurnKind::Start if self.functions.activate.is_none() => {
                let object = self.object(std::ptr::null_mut());
                return turn.activated(object);
            }
            TurnKind::End(_) if self.functions.deactivate.is_none() => return turn.reply(Bytes::new()),
            _ => {}
        }
        // If the silo is gone, the turn is dropped, which ends it.
        let (usage, token) = match turn.object().map(ActorData::acquire) {
            Some(acquired) => acquired.unzip(),
            None => (None, self.callbacks.token()),
        };
        if let Some(token) = token {
            turn.data_use = usage;
            turn.job.set_running(false);
            let for_jobs = self.job_executors.as_ref().filter(|_| turn.is_job());
            let executor = for_jobs.map_or(&self.executor, JobExecutors::of_jobs);
            executor.push(CallbackTask::Turn { turn, token });
        }
    }

    fn refuse(&self, ticket: TurnTicket, error: Error) {
        ticket.answer(Err(error));
    }

    fn silence_timeout(&self) -> Duration {
        self.silence_timeout
    }

    fn operation_options(&self) -> OperationOptions {
        self.operations.clone()
    }

    fn blank_object(&self) -> Option<ActorData> {
        self.task_pool.is_some().then(|| self.object(self.user_data.0))
    }

    fn late_claims(&self) -> Option<&LateClaims> {
        self.task_pool.as_ref().map(|pool| &pool.late_claims)
    }

    fn task_threads(&self) -> Option<&TaskThreads> {
        self.task_pool.as_ref().map(|pool| &pool.occupied)
    }

    fn add_stuck(&self, change: isize) {
        if let CallbackExecutor::Threads(workers) = &self.executor {
            workers.add_stuck(change);
        }
    }
}

impl QueuedTurn for quark_turn_t {
    fn run(self: Box<Self>, token: CallbackToken) {
        let ActorHost { functions, user_data, .. } = *self.job.host();
        let of_task = match &self.job {
            TurnTask::Shared(job) => job.host().task_threads().cloned().zip(job.occupant()),
            TurnTask::Own(_) => None,
        };
        match of_task {
            None => run_turn(&functions, user_data, self, token),
            Some((threads, occupant)) if self.job.begin_code() => {
                threads.run(occupant, || run_turn(&functions, user_data, self, token));
            }
            Some(_) => {
                let problem = "the task was cancelled or left to another worker before it began";
                self.fail(Failure::new(Error::new(ErrorKind::Cancelled, problem), false));
            }
        }
    }

    fn is_job(&self) -> bool {
        matches!(self.job, TurnTask::Shared(_))
    }

    fn is_plain_call(&self) -> bool {
        let is_awaited =
            matches!(&self.kind, TurnKind::Request { request, .. } if !request.request.is_one_way());
        is_awaited && self.job.operation().is_none()
    }

    fn refuse(self: Box<Self>, error: Error) {
        quark_turn_t::refuse(self, error);
    }
}

/// Dispatches a turn to its callback.
fn run_turn(
    functions: &quark_actor_functions_t,
    user_data: UserDataPointer,
    mut turn: Box<quark_turn_t>,
    token: CallbackToken,
) {
    // Actors are deactivated as usual while their silo is freed. Requests are dropped, which answers them.
    if token.is_closed() && !matches!(turn.kind, TurnKind::End(_)) {
        return drop(turn);
    }
    let (request, data) = match &turn.kind {
        TurnKind::Granted(ticket) => (Some(ticket.function), ticket.user_data.0),
        _ => (functions.request, turn.object().map_or(std::ptr::null_mut(), |object| object.pointer.0)),
    };
    turn.job.set_running(true);
    let scope = turn.take_scope();
    let reason = if let TurnKind::End(reason) = turn.kind { Some(reason) } else { None };
    let is_start = matches!(turn.kind, TurnKind::Start);
    let is_task = scope.as_ref().is_some_and(host::RequestScope::is_in_task);
    let starter = is_task.then(|| turn.job.steps().ok()).flatten().map(|steps| steps.starter());
    turn.give_to_this_thread();
    let turn = Box::into_raw(turn);
    let call = || {
        // SAFETY: quark.h requires functions that may be called with this data, and which own the turn. The
        // token keeps `user_data` alive, and the turn keeps the actor's data alive.
        unsafe {
            match (reason, functions) {
                (Some(reason), quark_actor_functions_t { deactivate: Some(end), .. }) => {
                    end(data, turn, reason);
                }
                (None, quark_actor_functions_t { activate: Some(start), .. }) if is_start => {
                    start(user_data.0, turn);
                }
                (None, _) => request.into_iter().for_each(|request| request(data, turn)),
                _ => {}
            }
        }
    };
    run_callback(token, || match (scope, starter) {
        (Some(scope), Some(starter)) => starter.run(|| scope.run(call)),
        (Some(scope), None) => scope.run(call),
        (None, _) => call(),
    });
}

/// The data of a live actor.
pub(crate) struct ActorData {
    pointer: UserDataPointer,
    free: Option<unsafe extern "C" fn(*mut c_void)>,
    callbacks: Arc<CallbackHost>,
    uses: Mutex<DataUsage>,
}

/// Delays the finalizers of the silo until the actor's data is freed. Does not delay them while a turn is open, because
/// the program may free the silo before it ends the turn.
struct DataUsage {
    /// Number of turns that use the data.
    running: usize,
    /// Held while `running` is 0.
    token: Option<CallbackToken>,
}

impl ActorData {
    fn uses(&self) -> MutexGuard<'_, DataUsage> {
        self.uses.lock().expect("no panic while locked")
    }

    /// Marks the data as used by a turn and returns a token for the turn's callback; `None` if the silo is gone.
    fn acquire(self: &Arc<Self>) -> Option<(DataUse, CallbackToken)> {
        let mut uses = self.uses();
        let token = uses.token.take().or_else(|| self.callbacks.token())?;
        uses.running += 1;
        drop(uses);
        Some((DataUse(self.clone()), token))
    }
}

/// Held by a turn that uses the data of its actor.
pub(crate) struct DataUse(Arc<ActorData>);

impl Drop for DataUse {
    fn drop(&mut self) {
        let mut uses = self.0.uses();
        uses.running -= 1;
        if uses.running == 0 && uses.token.is_none() {
            uses.token = self.0.callbacks.token_before_finalizers();
        }
    }
}

impl Drop for ActorData {
    fn drop(&mut self) {
        let token = self.uses().token.take();
        if host::is_forked() {
            return std::mem::forget(token);
        }
        if let Some(free) = self.free {
            let token = token.unwrap_or_else(|| self.callbacks.late_token());
            self.callbacks.push(CallbackTask::FreeActor { free, data: self.pointer, token });
        }
    }
}
