//! Runs tasks in Rust as the whole life of a process.

use std::process::ExitCode;
use std::sync::Arc;
use std::time::Duration;

use quark_core::{Error, ErrorKind, Result, Silo, SiloBuilder, SiloConfig, SiloId, host};
use tokio::runtime::Builder;

use super::tasks::{Task, add_tasks};
use crate::host::{Options, TaskSlots, TaskThreads, WorkerLife, WorkerSettings, WorkerTasks};

/// The threads that tokio allows for blocking code by default. Each task may need one more.
const BLOCKING_THREADS: usize = 512;

/// A worker for the `main` of a program. Environment variables override what its methods set, except that
/// it does not start if they name another store or cluster.
///
/// ```no_run
/// use quark_actors::tasks::{Task, Worker};
/// use quark_actors::{Beside, Result};
///
/// async fn render(_: Beside<()>, width: u32) -> Result<u32> {
///     Ok(width)
/// }
///
/// fn main() -> std::process::ExitCode {
///     Worker::new([Task::new("render", render).queue("gpu")]).run()
/// }
/// ```
#[must_use = "a worker does nothing before `run`"]
pub struct Worker {
    tasks: Vec<Task>,
    settings: WorkerSettings,
    storage: Option<String>,
    options: Options,
    config: SiloConfig,
    extensions: Vec<Box<dyn FnOnce(SiloBuilder) -> SiloBuilder + Send>>,
}

impl Worker {
    /// Creates a worker that takes the jobs of these tasks from all queues, eight at a time.
    pub fn new(tasks: impl IntoIterator<Item = Task>) -> Self {
        Self {
            tasks: tasks.into_iter().collect(),
            settings: WorkerSettings::default(),
            storage: None,
            options: Options::default(),
            config: SiloConfig::new(SiloId::generate()),
            extensions: Vec::new(),
        }
    }

    /// Sets the URL of the store, as `QUARK_STORAGE` does.
    pub fn storage(self, url: impl Into<String>) -> Self {
        Self { storage: Some(url.into()), ..self }
    }

    /// Has the worker take only the jobs of these queues, as `QUARK_QUEUES` does.
    pub fn queues(mut self, queues: impl IntoIterator<Item = impl Into<String>>) -> Self {
        self.settings.queues = queues.into_iter().map(Into::into).collect();
        self
    }

    /// Sets the number of jobs that run at once, as `QUARK_MAX_TASKS` does.
    pub fn max_tasks(mut self, count: usize) -> Self {
        self.settings.max_tasks = count;
        self
    }

    /// Sets how long a stop waits for running tasks, as `QUARK_DRAIN` does. By default, it waits until they have finished.
    pub fn drain(mut self, time: Duration) -> Self {
        self.settings.drain = time;
        self
    }

    /// Sets the largest result of a task or a step, in bytes. Default 3 MiB.
    pub fn max_state(mut self, bytes: usize) -> Self {
        self.options.max_state = bytes;
        self
    }

    /// Changes any other setting of the worker's silo.
    pub fn configure(mut self, change: impl FnOnce(&mut SiloConfig)) -> Self {
        change(&mut self.config);
        self
    }

    /// Adds actors, handlers or a tracer to the worker's silo. The function runs on the worker's runtime. A worker without tasks
    /// needs no store.
    pub fn with(mut self, add: impl FnOnce(SiloBuilder) -> SiloBuilder + Send + 'static) -> Self {
        self.extensions.push(Box::new(add));
        self
    }

    /// Runs the tasks on a runtime of their own until SIGTERM or SIGINT, and then lets them finish. Tasks may block their threads.
    ///
    /// If code still runs after a [drain](Self::drain), this ends the process and its descendants instead of returning.
    /// It fails if the worker cannot start, and
    /// when code that was given up holds all slots. Without a `tracing` subscriber, warnings and errors go to standard error.
    #[must_use = "return it from `main`"]
    pub fn run(self) -> ExitCode {
        host::log_to_stderr();
        // A thread of its own, because the caller's may belong to another runtime.
        let ended = std::thread::scope(|scope| scope.spawn(|| self.live()).join());
        WorkerLife::exit_code(ended.unwrap_or_else(|panic| std::panic::resume_unwind(panic))).into()
    }

    fn live(mut self) -> Result<()> {
        let settings = self.settings.overridden_by_env()?;
        if let Some(id) = self.config.read_env_beside(&mut self.storage)? {
            self.config.silo_id = id;
        }
        let storage = self.config.take_defaults(self.storage.as_deref())?;
        let has_tasks = !self.tasks.is_empty();
        if has_tasks && storage.is_none() {
            return Err(WorkerSettings::no_store());
        }
        if !has_tasks && self.extensions.is_empty() {
            return Err(WorkerSettings::no_work());
        }
        let described = self.tasks.iter().map(Task::settings).collect::<Result<Vec<_>>>()?;
        let life = WorkerLife::begin(&settings, &described)?;
        let slots = TaskSlots::new(settings.max_tasks, &self.options.clock)?;
        let threads = TaskThreads::new(settings.max_tasks + BLOCKING_THREADS);
        let runtime = Builder::new_multi_thread()
            .max_blocking_threads(settings.max_tasks + BLOCKING_THREADS)
            .enable_all()
            .build()
            .map_err(|error| Error::new(ErrorKind::Overloaded, format!("no runtime for tasks: {error}")))?;
        let tasks = self.tasks.into_iter().map(|task| task.blocking_on(&threads)).collect();
        runtime.block_on(async {
            let mut silo = Silo::from_config(self.config).queues(settings.queues);
            if has_tasks {
                silo = add_tasks(
                    storage.into_iter().fold(silo, SiloBuilder::storage),
                    &self.options,
                    &slots,
                    tasks,
                );
            } else if let Some(storage) = storage {
                silo = silo.storage_if_needed(storage);
            }
            let silo = self.extensions.into_iter().fold(silo, |silo, add| add(silo)).start().await?;
            life.serve(Arc::new(silo), WorkerTasks::new(slots, threads)).await;
            Ok::<_, Error>(())
        })?;
        life.end(|| drop(runtime))
    }
}
