//! What a host asks and says about the run of a job as a whole.

use std::sync::Arc;
use std::time::SystemTime;

use bytes::Bytes;
use quark_core::host::RetryAdvice;
use quark_core::{Error, Result};

use crate::rules::jobs::Reported;
use crate::rules::runs::code::StopReason;
use crate::rules::runs::{Event, Interruption, JobRun, State};

/// One run of a job. Not a stable interface.
pub struct CurrentJob(Arc<JobRun>);

impl CurrentJob {
    pub(super) fn of(job: &Arc<JobRun>) -> Self {
        Self(job.clone())
    }

    /// Returns the id of the job's handle.
    #[must_use]
    pub fn id(&self) -> String {
        self.0.stored_job().id().to_string()
    }

    /// Returns when the job was started.
    #[must_use]
    pub fn sent(&self) -> SystemTime {
        let sent = self.0.stored_job().row().start.sent;
        // A job that is stored with its claim gets its time from that commit.
        if sent == SystemTime::UNIX_EPOCH {
            self.0.stored_job().row().state.began.unwrap_or(sent)
        } else {
            sent
        }
    }

    /// Returns the priority of its start.
    #[must_use]
    pub fn priority(&self) -> i16 {
        self.0.stored_job().row().start.priority
    }

    /// Returns true if an exception outside of steps would now end the job.
    #[must_use]
    pub fn is_last_attempt(&self) -> bool {
        self.0.is_last_attempt()
    }

    /// Keeps a value in JSON as the job's progress, unless a replay repeats an older one. It is stored within about a second, and with
    /// the end of the run. This never waits.
    ///
    /// # Errors
    /// Those of [`check_progress`](Self::check_progress).
    pub fn report(&self, json: impl Into<Bytes>) -> Result<()> {
        let json = json.into();
        Self::check_progress(&json)?;
        self.0.reports().set_progress(json, self.0.journal().replay_position());
        self.0.journal().stir();
        Ok(())
    }

    /// Returns whether a job would take this progress.
    ///
    /// # Errors
    /// `PAYLOAD_TOO_LARGE` above 16 KiB; `INVALID_ARGUMENT` for what is not JSON.
    pub fn check_progress(json: &[u8]) -> Result<()> {
        Reported::check_progress(json)
    }

    /// Returns the JSON that this run or an earlier one has reported last.
    #[must_use]
    pub fn progress(&self) -> Option<Bytes> {
        self.0.reports().progress()
    }

    /// Keeps the place at which the job's code, or one of its steps, has failed with this message.
    pub fn note_traceback(&self, error: &str, traceback: String) {
        self.0.reports().set_traceback(error, traceback);
    }

    /// Says that the code has a process of its own. The host interrupts that when the run is cancelled, kills it when the run is given
    /// up, and ends the run after that.
    pub fn run_in_process(&self) {
        self.0.code().run_in_process();
    }

    /// Returns true while an outcome that is kept is being committed. The host must not interrupt the code then.
    #[must_use]
    pub fn is_committing(&self) -> bool {
        self.0.code().is_committing()
    }

    /// Returns true if the host is to raise an exception in the code's threads, as it has [announced](super::TaskSlots::announce_unwinding).
    /// The run keeps its claim for a moment, and whatever the code does is an interruption.
    #[must_use]
    pub fn must_unwind(&self) -> bool {
        let job = &self.0;
        job.is_unwound_at_end() && job.code().is_given_up() && job.read(|run| *run.state() == State::Stopping)
    }

    /// Follows that exception, and ends the calls in which those threads wait.
    pub fn end_calls(&self) {
        self.0.code().reason().inspect(|reason| self.0.cancel(*reason));
    }

    /// Takes the error with which that process has ended. It fails the attempt of the running step, or else that of the job.
    pub async fn process_ended(self, error: Error) {
        let (job, code) = (&self.0, self.0.code());
        if job.is_stopped() {
            return;
        }
        job.report(Event::Interrupted(Interruption::Crash));
        let is_repeated = !job.policy().fails_if_interrupted();
        match code.newest_step().and_then(|step| step.upgrade()) {
            // Nobody knows whether that step has taken effect.
            _ if code.runs_step_with_undo() => {
                job.report(Event::Failed(error.with_retry_advice(RetryAdvice::Crash)));
            }
            Some(step) if is_repeated && !job.may_be_due_to_stop(&error) => step.fail(error).await,
            _ => job.report(Event::Failed(error)),
        }
        job.cancel(StopReason::Left);
    }
}
