//! How the code of a job was cut off. The numbers are stored.

use quark_core::host::RetryAdvice;
use quark_core::{Error, ErrorKind};

use super::code::StopReason;
use crate::values::attempt_policy::AttemptPolicy;

#[derive(Clone, Copy, Debug, PartialEq, Eq, prost::Enumeration)]
pub(crate) enum Interruption {
    /// Its worker, or its process of the pool, has ended.
    Crash = 1,
    Stop = 2,
    AttemptTimeout = 3,
    LostClaim = 4,
    StepTimeout = 5,
}

impl Interruption {
    /// Returns `None` if the job ends for this reason, or if its steps account for all that has run.
    pub(super) fn of(reason: StopReason, has_steps: bool) -> Option<Self> {
        use StopReason::*;
        match reason {
            AttemptTimeout => Some(Self::AttemptTimeout),
            LostClaim => Some(Self::LostClaim),
            EndOfDrain => Some(Self::Stop),
            Left => (!has_steps).then_some(Self::Stop),
            JobTimeout | Cancelled | StepTimeout | LostRace => None,
        }
    }

    fn cause(self, policy: AttemptPolicy) -> String {
        match self {
            Self::Crash => "its worker has ended or was evicted".to_owned(),
            Self::Stop => "its worker has stopped".to_owned(),
            Self::LostClaim => "its worker has lost its claim".to_owned(),
            Self::StepTimeout => "a step took longer than its timeout".to_owned(),
            Self::AttemptTimeout => {
                let limit = policy.timeout().unwrap_or_default().as_secs_f64();
                format!("the attempt took longer than attempt_timeout={limit}")
            }
        }
    }

    /// Returns the error of a job that does not run again by itself. `failure` is what its code has ended with, if that says more.
    pub(super) fn final_error(self, policy: AttemptPolicy, failure: Option<&Error>) -> Error {
        let cause = failure.map_or_else(|| self.cause(policy), |error| error.message().to_owned());
        let message = format!("Interrupted: {cause}; the task may have done some or all of its work");
        Error::new(ErrorKind::HandlerFailed, message).with_retry_advice(RetryAdvice::Never)
    }

    /// Returns an error that counts as a stop, and keeps the text of the failure which that stop may have caused.
    pub(super) fn failure_in_stop(error: &Error) -> Error {
        Error::new(
            ErrorKind::NotRunning,
            format!("its worker was stopping when it failed with {}", error.message()),
        )
    }

    /// Returns the error of an attempt that has outlasted its time.
    pub(crate) fn timeout_error(policy: AttemptPolicy) -> Error {
        let error =
            Error::new(ErrorKind::Timeout, format!("TimeoutError: {}", Self::AttemptTimeout.cause(policy)));
        if policy.is_timeout_final() { error.with_retry_advice(RetryAdvice::Never) } else { error }
    }
}
