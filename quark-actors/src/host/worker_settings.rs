//! What a deployment says to a worker in C, C++ or Rust, beyond the settings of any silo.

use std::time::Duration;

use quark_core::{Error, ErrorKind, Result, variable_text};

use crate::persist::task_settings::TaskSettings;
use crate::values::task_slots::TaskSlots;

/// Not a stable interface.
#[derive(Clone)]
pub struct WorkerSettings {
    /// The queues whose jobs the worker takes; empty for all.
    pub queues: Vec<String>,
    /// The number of jobs that run at once.
    pub max_tasks: usize,
    /// How long a stop waits for running tasks; [`Duration::MAX`] for no limit.
    pub drain: Duration,
}

impl Default for WorkerSettings {
    fn default() -> Self {
        Self { queues: Vec::new(), max_tasks: TaskSlots::DEFAULT, drain: Duration::MAX }
    }
}

impl WorkerSettings {
    /// Applies `QUARK_QUEUES`, `QUARK_MAX_TASKS` and `QUARK_DRAIN`.
    ///
    /// # Errors
    /// `INVALID_ARGUMENT` naming the variable that cannot be used.
    pub fn overridden_by_env(mut self) -> Result<Self> {
        if let Some(list) = variable_text("QUARK_QUEUES")? {
            self.queues = TaskSettings::queues_in("QUARK_QUEUES", &list)?;
        }
        if let Some(text) = variable_text("QUARK_MAX_TASKS")? {
            let count = text.parse().ok().filter(|count| TaskSlots::check(*count).is_ok());
            let problem = format!("must be a whole number from 1 to {}", TaskSlots::MOST);
            self.max_tasks = count.ok_or_else(|| Error::invalid("QUARK_MAX_TASKS", &text, &problem))?;
        }
        if let Some(text) = variable_text("QUARK_DRAIN")? {
            let time = text.parse().ok().and_then(|seconds| Duration::try_from_secs_f64(seconds).ok());
            let problem = "must be a number of seconds, 0 or more";
            self.drain = time.ok_or_else(|| Error::invalid("QUARK_DRAIN", &text, problem))?;
        }
        Ok(self)
    }

    /// Returns the error of a worker that would serve nothing.
    #[must_use]
    pub fn no_work() -> Error {
        Error::new(ErrorKind::InvalidArgument, "a worker needs at least one task, actor type or handler")
    }

    /// Returns the error of a worker that has no store.
    #[must_use]
    pub fn no_store() -> Error {
        let message = "a worker needs a store; set QUARK_STORAGE to a URL such as sqlite:tasks.db";
        Error::new(ErrorKind::InvalidArgument, message)
    }
}
