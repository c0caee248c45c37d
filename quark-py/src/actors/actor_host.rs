//! Actors written in Python. `quark._host.lifecycle` runs their jobs: those of classes with coroutine functions on the silo's event
//! loop, others on worker threads.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use pyo3::exceptions::PyTypeError;
use pyo3::prelude::*;
use pyo3::types::PyDict;
use quark_actors::host::{
    Host, HostAssignment, Insight, LateClaims, Occupant, Options, Settings, TaskSlots, TaskThreads, Work,
};
use quark_actors::messages::OperationOptions;
use quark_actors::{ActorType, Clock};
use quark_core::host::{Mailbox, Workers};
use quark_core::{Error, SiloBuilder, TaskDefinition};

use crate::actors::actor_job::Job;
use crate::actors::actor_options_and_supervisor;
use crate::actors::insight::PythonInsight;
use crate::base::interpreter_state::{self, call_python};
use crate::base::shared_callable::SharedCallable;
use crate::base::thread_setup::python_hooks;
use crate::bridge::asyncio_bridge::{Bridge, LoopEvent, QueuedTask};

/// The number of `def` methods that may wait in calls of Quark, beyond the `threads` of their class.
const MAX_BLOCKED: usize = 4096;

/// An actor type as passed by `quark._host.registration`: its name, the function that starts jobs, whether the function
/// needs an event loop, and the settings.
pub(crate) type ActorSpec = (String, Py<PyAny>, bool, Py<PyDict>);

/// An actor type of a silo that has not started.
pub(crate) struct PythonActors {
    name: String,
    pub(crate) start: Arc<SharedCallable>,
    is_async: bool,
    /// Only a task has one.
    definition: Option<TaskDefinition>,
    settings: Mutex<Option<Settings>>,
}

impl PythonActors {
    pub(crate) fn new(py: Python<'_>, (name, start, is_async, settings): ActorSpec) -> PyResult<Self> {
        let task = settings.bind(py).get_item("task")?.map(|task| task.extract()).transpose()?;
        let definition = task.map(|(module, queue)| TaskDefinition::new(module, queue));
        let settings = Mutex::new(Some(actor_options_and_supervisor::settings(settings.bind(py))?));
        Ok(Self { name, start: SharedCallable::new(start), is_async, definition, settings })
    }

    /// Returns the function that adds the type to a silo. Without a store, states live in memory.
    ///
    /// # Errors
    /// `TypeError` for a class with coroutine functions but without an event loop.
    pub(crate) fn registration(
        &self,
        bridge: Option<&Bound<'_, Bridge>>,
        of_silo: &Options,
        tasks: &TaskPool,
    ) -> PyResult<impl FnOnce(SiloBuilder) -> SiloBuilder + Send + use<>> {
        let mailbox = match (self.is_async, bridge) {
            (true, Some(bridge)) => Some(bridge.get().mailbox()),
            (true, None) => {
                let problem = format!(
                    "{} has coroutine functions, which need an event loop: use quark.Silo",
                    self.name
                );
                return Err(PyTypeError::new_err(problem));
            }
            (false, _) => None,
        };
        let insight = PythonInsight::new(&self.name, bridge.filter(|_| self.is_async))?;
        let Settings { options, operations, silence_timeout, threads, .. } =
            self.settings.lock().expect("no panic while locked").take().unwrap_or_default();
        let is_task = self.definition.is_some();
        let [turns, interleaved, jobs] = match is_task {
            true => tasks.threads.clone(),
            false => pools(threads, operations.max_jobs),
        };
        let options = options.within_silo(of_silo);
        let host = PythonHost {
            start: self.start.clone(),
            late_claims: is_task.then(|| tasks.late_claims[usize::from(self.is_async)].clone()),
            task_threads: is_task.then(|| tasks.occupied.clone()),
            is_task,
            mailbox,
            turns,
            interleaved,
            jobs,
            insight,
            operations,
            silence_timeout,
        };
        let actors = match is_task {
            true => ActorType::task(self.name.as_str(), options, host, &tasks.slots),
            false => ActorType::new(self.name.as_str(), options, host),
        };
        let (name, definition) = (self.name.clone(), self.definition.clone());
        Ok(move |silo| match definition {
            Some(definition) => actors.join(silo).task_definition(name, definition),
            None => actors.join(silo),
        })
    }
}

/// Returns the threads for turns, interleaved methods and jobs.
fn pools(threads: usize, max_jobs: usize) -> [Arc<Workers<ThreadWork>>; 3] {
    let pool = |name, threads| {
        Workers::with_hooks(name, threads, python_hooks(), run_on_thread).blocking_up_to(MAX_BLOCKED)
    };
    // The spare threads are for steps that run side by side, and for cancelled jobs that were given up and still run.
    let jobs = pool("quark-job", max_jobs.min(MAX_BLOCKED)).frugal(threads);
    [pool("quark-actor", threads), pool("quark-interleaved", threads), jobs].map(Arc::new)
}

/// The slots and threads that all tasks of a silo share.
pub(crate) struct TaskPool {
    slots: TaskSlots,
    threads: [Arc<Workers<ThreadWork>>; 3],
    occupied: TaskThreads,
    /// Those of `def` tasks, and those of the event loop.
    late_claims: [LateClaims; 2],
}

impl TaskPool {
    pub(crate) fn new(max_tasks: usize, clock: &Clock) -> quark_core::Result<Self> {
        let spare = Settings::default().threads;
        Ok(Self {
            slots: TaskSlots::new(max_tasks, clock)?,
            threads: pools(spare, max_tasks),
            occupied: TaskThreads::new(max_tasks + spare),
            late_claims: Default::default(),
        })
    }

    /// Returns what outlives the pool's threads.
    pub(crate) fn watch(&self) -> (TaskSlots, TaskThreads) {
        (self.slots.clone(), self.occupied.clone())
    }
}

/// Runs the actors of one Python class.
pub(crate) struct PythonHost {
    start: Arc<SharedCallable>,
    is_task: bool,
    late_claims: Option<LateClaims>,
    task_threads: Option<TaskThreads>,
    /// The event loop, if the class has coroutine functions.
    mailbox: Option<Arc<Mailbox<LoopEvent>>>,
    /// The threads of `def` methods. Interleaved ones and jobs have their own, so that slow ones hold up no turn.
    turns: Arc<Workers<ThreadWork>>,
    interleaved: Arc<Workers<ThreadWork>>,
    jobs: Arc<Workers<ThreadWork>>,
    insight: PythonInsight,
    operations: OperationOptions,
    silence_timeout: Duration,
}

enum ThreadWork {
    Start(Arc<SharedCallable>, ActorTask),
    Call(Py<PyAny>),
    /// Work that runs the code of a task.
    OfTask(Box<(ThreadWork, TaskThreads, Occupant)>),
}

/// A job, or the denial of a turn that an interleaved method requested.
pub(crate) enum ActorTask {
    Job(HostAssignment<PythonHost>),
    Refused(Py<PyAny>, Error),
}

impl PythonHost {
    fn push(&self, task: ActorTask) {
        let start = self.start.clone();
        match &self.mailbox {
            Some(mailbox) => mailbox.push(LoopEvent::StartJob(start, Box::new(task))),
            None => match task.run_of_task() {
                Some(run) => self.jobs.push(self.occupying(ThreadWork::Start(start, task), Some(run))),
                None => self.turns.push(ThreadWork::Start(start, task)),
            },
        }
    }

    fn occupying(&self, work: ThreadWork, occupant: Option<Occupant>) -> ThreadWork {
        match self.task_threads.clone().zip(occupant) {
            Some((threads, occupant)) => ThreadWork::OfTask(Box::new((work, threads, occupant))),
            None => work,
        }
    }

    /// Calls a function on one of the class's threads.
    pub(crate) fn call_on_thread(
        &self,
        function: Py<PyAny>,
        is_interleaved: bool,
        is_job: bool,
        occupant: Option<Occupant>,
    ) {
        let pool = match (is_interleaved, is_job) {
            (false, _) => &self.turns,
            (true, false) => &self.interleaved,
            (true, true) => &self.jobs,
        };
        pool.push(self.occupying(ThreadWork::Call(function), occupant));
    }
}

impl Host for PythonHost {
    /// `None` for a task, each of whose runs makes its own.
    type Object = Option<Py<PyAny>>;
    type Ticket = Py<PyAny>;

    const TAKES_LOANS: bool = true;
    const DROPS_WITH_ITS_LOOP: bool = true;
    const HAS_ATOMIC_TASKS: bool = true;

    fn run(&self, job: HostAssignment<Self>) {
        self.push(ActorTask::Job(job));
    }

    fn refuse(&self, ticket: Py<PyAny>, error: Error) {
        self.push(ActorTask::Refused(ticket, error));
    }

    fn silence_timeout(&self) -> Duration {
        self.silence_timeout
    }

    fn operation_options(&self) -> OperationOptions {
        self.operations.clone()
    }

    fn blank_object(&self) -> Option<Self::Object> {
        self.is_task.then_some(None)
    }

    fn has_lost_its_loop(&self) -> bool {
        self.mailbox.as_ref().is_some_and(|mailbox| mailbox.is_closed())
    }

    fn late_claims(&self) -> Option<&LateClaims> {
        self.late_claims.as_ref()
    }

    fn task_threads(&self) -> Option<&TaskThreads> {
        self.task_threads.as_ref()
    }

    fn add_stuck(&self, change: isize) {
        self.turns.add_stuck(change);
    }

    fn insight(&self) -> Option<&dyn Insight> {
        Some(&self.insight)
    }
}

fn run_on_thread(work: ThreadWork) {
    if interpreter_state::is_exiting() {
        return std::mem::forget(work);
    }
    let _ = Python::try_attach(|py| {
        let called = match work {
            ThreadWork::Call(function) => call_python(function.bind(py), ()),
            ThreadWork::OfTask(of_task) => {
                let (work, threads, occupant) = *of_task;
                return threads.run(occupant, || run_on_thread(work));
            }
            ThreadWork::Start(start, task) => {
                let has_own_thread = task.run_of_task().is_some();
                let Some((start, job)) = task.prepare(py, &start) else { return };
                call_python(start.bind(py), (job, has_own_thread))
            }
        };
        if let Err(error) = called {
            error.write_unraisable(py, None);
        }
    });
}

impl QueuedTask for ActorTask {
    fn request(&self) -> Option<&quark_core::Request> {
        match self {
            Self::Job(job) => job.request(),
            Self::Refused(..) => None,
        }
    }

    fn into_request(self: Box<Self>) -> Option<quark_core::Request> {
        match *self {
            Self::Job(mut job) => match job.take_work()? {
                Work::Turn(request) | Work::Interleaved(request) => Some(request),
                _ => None,
            },
            Self::Refused(..) => None,
        }
    }

    fn prepare(self: Box<Self>, py: Python<'_>, start: &SharedCallable) -> Option<(Py<PyAny>, Py<PyAny>)> {
        Self::prepare(*self, py, start).map(|(call, job)| (call, job.into_any()))
    }
}

impl ActorTask {
    /// Returns what occupies a thread if this is the run of a task, and not a turn that it takes. Such a run begins on the threads for
    /// jobs, which spares it a change of threads.
    fn run_of_task(&self) -> Option<Occupant> {
        match self {
            Self::Job(job) if job.is_interleaved() => job.occupant(),
            Self::Job(_) | Self::Refused(..) => None,
        }
    }

    /// Returns the function that runs the job, and its argument. At interpreter exit, nothing runs any more.
    pub(crate) fn prepare(self, py: Python<'_>, start: &SharedCallable) -> Option<(Py<PyAny>, Py<Job>)> {
        if interpreter_state::is_exiting() {
            std::mem::forget(self);
            return None;
        }
        Some((start.get(py)?, Py::new(py, Job::new(py, self)).ok()?))
    }
}

/// Has the silos of this process also log the starts and successes of their tasks on `quark.task`.
#[pyfunction]
pub(crate) fn follow_tasks() {
    quark_actors::host::follow_tasks();
}
