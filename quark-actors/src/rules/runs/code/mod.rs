//! The program's code while it runs for a job: when it is told to stop, reported and given up.

mod job_code;
mod running_code;

pub(crate) use self::job_code::{Hang, JobCode, Notice, StepAttempt, StepCode};
pub(crate) use self::running_code::{CodeKind, Grace, SLOW_END, StopReason};
