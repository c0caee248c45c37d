//! The program's code while it runs for a job: when it is told to stop, reported and given up, and whether its outcome is kept.

mod interrupter;
mod job_code;
mod outcome;
mod running_code;

pub(crate) use self::job_code::{Hang, JobCode, LONGEST_COMMIT, Notice, StepAttempt, StepCode};
pub(crate) use self::outcome::{EndedCode, Fate, Lateness};
pub(crate) use self::running_code::{CodeKind, Grace, LAST_WORD, SLOW_END, StopReason};
