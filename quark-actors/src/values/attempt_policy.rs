//! What a task says about the end of its attempts: their time limit, their grace, and what follows an interruption.

use std::str::FromStr;
use std::time::Duration;

use quark_core::{Error, MAX_TIMEOUT, Result};

/// What happens to a job whose code a crash, a stop or its `attempt_timeout` has cut off.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum IfInterrupted {
    /// It runs again.
    #[default]
    Repeat,
    /// It fails, and runs again only if somebody retries it.
    Fail,
}

impl FromStr for IfInterrupted {
    type Err = Error;

    fn from_str(name: &str) -> Result<Self> {
        match name {
            "repeat" => Ok(Self::Repeat),
            "fail" => Ok(Self::Fail),
            _ => Err(Error::invalid("if_interrupted", name, "must be \"repeat\" or \"fail\"")),
        }
    }
}

/// The options `attempt_timeout`, `grace` and `if_interrupted` of a task. Not a stable interface.
#[derive(Clone, Copy, Debug, Default)]
pub struct AttemptPolicy {
    timeout: Option<Duration>,
    is_timeout_final: bool,
    grace: Option<Duration>,
    if_interrupted: IfInterrupted,
}

impl AttemptPolicy {
    /// Limits each run, without its durable waits.
    ///
    /// # Errors
    /// `INVALID_ARGUMENT` for zero, and for a time that stands for infinity.
    pub fn set_timeout(&mut self, timeout: Duration) -> Result<()> {
        if timeout.is_zero() {
            return Err(Error::invalid("attempt_timeout", 0, "must be above 0"));
        }
        self.timeout = Some(finite("attempt_timeout", timeout)?);
        Ok(())
    }

    /// Says that the task's `never`, which only its host can apply, covers the error of that limit.
    pub fn set_timeout_final(&mut self, is_final: bool) {
        self.is_timeout_final = is_final;
    }

    /// Sets the time from telling code to stop to giving it up.
    ///
    /// # Errors
    /// `INVALID_ARGUMENT` for a time that stands for infinity.
    pub fn set_grace(&mut self, grace: Duration) -> Result<()> {
        self.grace = Some(finite("grace", grace)?);
        Ok(())
    }

    /// Sets what follows an interruption.
    pub fn set_if_interrupted(&mut self, choice: IfInterrupted) {
        self.if_interrupted = choice;
    }

    pub(crate) fn timeout(self) -> Option<Duration> {
        self.timeout
    }

    pub(crate) fn is_timeout_final(self) -> bool {
        self.is_timeout_final
    }

    /// Returns the grace, if one is set.
    #[must_use]
    pub fn grace(self) -> Option<Duration> {
        self.grace
    }

    pub(crate) fn fails_if_interrupted(self) -> bool {
        self.if_interrupted == IfInterrupted::Fail
    }
}

fn finite(option: &str, time: Duration) -> Result<Duration> {
    if time > MAX_TIMEOUT {
        let problem = format!("must be at most {} seconds", MAX_TIMEOUT.as_secs());
        return Err(Error::invalid(option, time.as_secs_f64(), &problem));
    }
    Ok(time)
}
