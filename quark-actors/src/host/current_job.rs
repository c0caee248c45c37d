//! What a host asks and says about the run of a job as a whole.

use std::sync::Arc;
use std::time::SystemTime;

use quark_core::Error;
use quark_core::host::RetryAdvice;

use crate::operation::code::StopReason;
use crate::operation::{Delivery, Event, Interruption};

/// One run of a job. Not a stable interface.
pub struct CurrentJob(Arc<Delivery>);

impl CurrentJob {
    pub(super) fn of(job: &Arc<Delivery>) -> Self {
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

    /// Says that the code has a process of its own. The host interrupts that when the run is cancelled, kills it when the run is given
    /// up, and ends the run after that.
    pub fn run_in_process(&self) {
        self.0.code().run_in_process();
    }

    /// Takes the error with which that process has ended. It fails the attempt of the running step, or else that of the job.
    pub async fn process_ended(self, error: Error) {
        let (job, code) = (&self.0, self.0.code());
        if job.is_stopped() {
            return;
        }
        job.report(Event::Interrupted(Interruption::Crash));
        let is_repeated = !job.context().operations().attempt_policy.fails_if_interrupted();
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
