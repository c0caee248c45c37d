//! The settings of a task, with their defaults and checks, for all languages.

use std::time::Duration;

use quark_core::{Error, Result, TaskDefinition, Text, host};

use crate::persist::settings::Settings;
use crate::values::attempt_policy::AttemptPolicy;
use crate::values::retry::Retry;
use crate::values::start_options::{TASK_METHOD, check_queue};

/// Describes a task in C, C++ or Rust. Not a stable interface.
#[derive(Clone)]
pub struct TaskSettings {
    name: Text,
    queue: String,
    settings: Settings,
}

#[expect(clippy::missing_errors_doc, reason = "each is `INVALID_ARGUMENT`, and names the value")]
impl TaskSettings {
    /// Returns the policy from which that of each task inherits.
    pub fn default_retry_policy() -> Retry {
        Retry::new().attempts(5).pauses(Duration::from_secs(10), Duration::from_secs(600))
    }

    /// Checks the name of a task, which was given as this argument.
    pub fn check_name(argument: &str, name: &str) -> Result<()> {
        if name.starts_with("quark.") {
            return Err(Error::invalid(argument, name, "is reserved for Quark"));
        }
        let named =
            |error: Error| Error::new(error.kind(), error.message().replacen("actor_type", argument, 1));
        host::check_call(name, "-", "").map_err(named)
    }

    /// Checks a time of a task, which was given as this argument.
    pub fn check_time(argument: &str, time: Duration) -> Result<Duration> {
        if time.is_zero() { Err(Error::invalid(argument, 0, "must be above 0")) } else { Ok(time) }
    }

    /// Returns the defaults.
    pub fn new(name: &str) -> Result<Self> {
        Self::check_name("name", name)?;
        let mut settings = Settings::default();
        settings.options.methods = vec![(TASK_METHOD.to_owned(), "(…)".to_owned())];
        settings.operations.jobs = vec![TASK_METHOD.into()];
        settings.operations.retry_policy = Self::default_retry_policy();
        Ok(Self { name: name.into(), queue: "default".to_owned(), settings })
    }

    /// Reads the names of queues from a list with commas, which was given as this argument.
    pub fn queues_in(argument: &str, list: &str) -> Result<Vec<String>> {
        let names = list.split(',').map(str::trim);
        names.map(|name| Self::check_name(argument, name).map(|()| name.to_owned())).collect()
    }

    /// Sets the queue of the jobs whose start names none.
    pub fn set_queue(&mut self, queue: &str) -> Result<()> {
        Self::check_name("queue", queue)?;
        check_queue(queue)?;
        queue.clone_into(&mut self.queue);
        Ok(())
    }

    /// Sets the policy, which inherits what it leaves out from the default.
    pub fn set_retry_policy(&mut self, policy: Retry) -> Result<()> {
        policy.check()?;
        self.settings.operations.retry_policy = policy.inheriting(&Self::default_retry_policy());
        Ok(())
    }

    /// Has a job cancelled if it has not ended this long after its first run has begun.
    pub fn set_timeout(&mut self, timeout: Duration) -> Result<()> {
        self.settings
            .operations
            .job_timeouts
            .insert(TASK_METHOD.into(), Self::check_time("timeout", timeout)?);
        Ok(())
    }

    /// Gives access to `attempt_timeout`, `grace` and `if_interrupted`.
    pub fn attempt_policy(&mut self) -> &mut AttemptPolicy {
        &mut self.settings.operations.attempt_policy
    }

    /// Sets how long a job is remembered after its end.
    pub fn set_keep_jobs(&mut self, time: Duration) -> Result<()> {
        self.settings.operations.keep_jobs = Self::check_time("keep_jobs", time)?;
        Ok(())
    }

    /// Sets whether a job is held if a replay leaves its stored steps.
    pub fn set_strict(&mut self, is_strict: bool) {
        self.settings.operations.lenient_jobs = if is_strict { Vec::new() } else { vec![TASK_METHOD.into()] };
    }

    /// Names the task that is started when a job fails, is refused or times out.
    pub fn set_on_failure(&mut self, task: &str) -> Result<()> {
        Self::check_name("on_failure", task)?;
        if self.name == task {
            return Err(Error::invalid(
                "on_failure",
                task,
                "is the task itself, so its failures would never end",
            ));
        }
        self.settings.operations.on_failure = Some(task.into());
        Ok(())
    }

    /// Returns the name under which its jobs are stored.
    #[must_use]
    pub fn name(&self) -> &Text {
        &self.name
    }

    /// Returns the settings of its type.
    #[must_use]
    pub fn settings(&self) -> &Settings {
        &self.settings
    }

    /// Returns the error for a call or a message that takes the task for an actor.
    #[must_use]
    pub fn no_method(method: &str) -> Error {
        Error::invalid("method", method, &format!("a task has only {TASK_METHOD}"))
    }

    /// Returns what a worker tells the others of its tasks. These have no modules, so their language stands in, with brackets that
    /// no module of Python has.
    #[must_use]
    pub fn definition(&self, language: &str) -> TaskDefinition {
        TaskDefinition::new(format!("<{language}>"), self.queue.clone())
    }
}
