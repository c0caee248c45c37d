//! Describes tasks in Rust, and adds them to a silo.

use std::future::poll_fn;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use quark_core::{Error, Result, SiloBuilder};
use tokio::task::{block_in_place, yield_now};

use super::actor_trait::Actor;
use super::add_named_type;
use super::interleaved_methods::Beside;
use super::method_errors::MethodError;
use super::task_functions::{Running, TaskFunction};
use super::turn::Turn;
use crate::host::{Options, TASK_METHOD, TaskSettings, TaskSlots, TaskThreads};
use crate::values::attempt_policy::IfInterrupted;
use crate::values::retry::Retry;

/// A function with a name and options. With an invalid value, its silo does not start.
#[derive(Clone)]
#[must_use = "a task runs when it is given to a silo"]
pub struct Task {
    settings: Result<TaskSettings>,
    function: Function,
}

impl Task {
    /// Jobs are stored under the name, and other programs start them by it.
    pub fn new<Arguments>(name: &str, function: impl TaskFunction<Arguments>) -> Self {
        let own = name.to_owned();
        let function = Function(Arc::new(move |job, payload| function.__begin(&own, job, payload)));
        Self { settings: TaskSettings::new(name), function }
    }

    /// Sets the queue of the jobs whose start names none. Default `default`.
    pub fn queue(self, queue: &str) -> Self {
        self.with(|settings| settings.set_queue(queue))
    }

    /// Sets the policy. It inherits what it leaves out from the default: five attempts, with pauses that double from 10 s.
    pub fn retry_policy(self, policy: Retry) -> Self {
        self.with(|settings| settings.set_retry_policy(policy))
    }

    /// Has a job cancelled if it has not ended this long after its first run has begun.
    pub fn timeout(self, timeout: Duration) -> Self {
        self.with(|settings| settings.set_timeout(timeout))
    }

    /// Limits each run, without its durable waits. Its future is then dropped, and the retry policy applies.
    pub fn attempt_timeout(self, timeout: Duration) -> Self {
        self.with(|settings| settings.attempt_policy().set_timeout(timeout))
    }

    /// Sets the time from telling the task's code to stop to giving it up. Default five minutes. A future is dropped at its next
    /// await, so this concerns code that blocks.
    pub fn grace(self, grace: Duration) -> Self {
        self.with(|settings| settings.attempt_policy().set_grace(grace))
    }

    /// Says whether a job runs again after a crash, a stop or its `attempt_timeout` has cut its code off.
    pub fn if_interrupted(mut self, choice: IfInterrupted) -> Self {
        self.settings.iter_mut().for_each(|settings| settings.attempt_policy().set_if_interrupted(choice));
        self
    }

    /// Sets how long a job is remembered after its end. Default 72 h. One that has failed stays until it is retried or dismissed.
    pub fn keep_jobs(self, time: Duration) -> Self {
        self.with(|settings| settings.set_keep_jobs(time))
    }

    /// Has a job held if a replay leaves its stored steps, which is the default; see [`IfPast`](crate::steps::IfPast).
    pub fn strict(mut self) -> Self {
        self.settings.iter_mut().for_each(|settings| settings.set_strict(true));
        self
    }

    /// Lets a replay run new steps wherever it meets them. That is for a task that names its steps by data that change.
    pub fn lenient(mut self) -> Self {
        self.settings.iter_mut().for_each(|settings| settings.set_strict(false));
        self
    }

    /// Names the task that is started with a job's id and error when that fails, is refused or times out.
    pub fn on_failure(self, task: &str) -> Self {
        self.with(|settings| settings.set_on_failure(task))
    }

    pub(super) fn settings(&self) -> Result<&TaskSettings> {
        self.settings.as_ref().map_err(Clone::clone)
    }

    /// Lets the task's code block its thread without holding up the silo, which needs a runtime with several threads. `threads`
    /// learns of code that hangs.
    pub(super) fn blocking_on(self, threads: &TaskThreads) -> Self {
        let (Function(begin), threads) = (self.function, threads.clone());
        let function = Function(Arc::new(move |job, payload| {
            let (steps, threads) = (job.job_steps()?.steps(), threads.clone());
            let mut run = begin(job, payload)?;
            Ok(Box::pin(async move {
                // The first poll is made by the task that also starts other jobs.
                yield_now().await;
                poll_fn(|cx| block_in_place(|| threads.run(steps.occupant(), || run.as_mut().poll(cx)))).await
            }))
        }));
        Self { function, ..self }
    }

    fn with(self, change: impl FnOnce(&mut TaskSettings) -> Result<()>) -> Self {
        let settings = self.settings.and_then(|mut settings| change(&mut settings).map(|()| settings));
        Self { settings, ..self }
    }
}

/// Makes a silo a worker.
pub trait WithTasks: Sized {
    /// Runs these tasks, eight jobs at a time. All tasks of a silo are given at once, after its `storage` and `cluster`.
    #[must_use]
    fn tasks(self, tasks: impl IntoIterator<Item = Task>) -> Self {
        self.tasks_with(Options::default(), TaskSlots::DEFAULT, tasks)
    }

    /// Same as [`tasks`](Self::tasks), with `max_tasks` jobs at a time, and with the `store`, the `clock` and the `max_state` of these options.
    #[must_use]
    fn tasks_with(self, options: Options, max_tasks: usize, tasks: impl IntoIterator<Item = Task>) -> Self;
}

impl WithTasks for SiloBuilder {
    fn tasks_with(self, options: Options, max_tasks: usize, tasks: impl IntoIterator<Item = Task>) -> Self {
        match TaskSlots::new(max_tasks, &options.clock) {
            Ok(slots) => add_tasks(self, &options, &slots, tasks.into_iter().collect()),
            Err(error) => self.refuse(error),
        }
    }
}

pub(super) fn add_tasks(
    mut silo: SiloBuilder,
    of_silo: &Options,
    slots: &TaskSlots,
    tasks: Vec<Task>,
) -> SiloBuilder {
    if silo.has_tasks() {
        let problem = "were given before; all share the slots, so give them at once";
        return silo.refuse(Error::invalid("tasks", "…", problem));
    }
    for Task { settings, function } in tasks {
        let task = match settings {
            Ok(task) => task,
            Err(error) => return silo.refuse(error),
        };
        let (name, settings) = (task.name(), task.settings().clone());
        let (options, new) = (settings.options.within_silo(of_silo), move |_: &str| function.clone());
        silo = add_named_type(silo, name.clone(), options, settings.operations, Some(slots), new)
            .task_definition(name.to_string(), task.definition("Rust"));
    }
    silo
}

type Begin = dyn Fn(Beside<()>, &[u8]) -> Result<Running, MethodError> + Send + Sync;

/// The one type of actors that runs all tasks.
#[derive(Clone)]
struct Function(Arc<Begin>);

impl Actor for Function {
    type State = ();
    const NAME: &'static str = "task";
    const INTERLEAVED: &'static [&'static str] = &[TASK_METHOD];
    const METHODS: &'static [(&'static str, &'static str)] = &[];

    async fn turn(&self, _: &mut Turn<()>, method: &str, _: &[u8]) -> Result<Bytes, MethodError> {
        Err(MethodError::Rejected(TaskSettings::no_method(method)))
    }

    async fn interleaved(&self, job: Beside<()>, _: &str, arguments: &[u8]) -> Result<Bytes, MethodError> {
        (self.0)(job, arguments)?.await
    }
}
