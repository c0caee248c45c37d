//! Gives up the order of stored waits when a replay cannot keep it, as after a deploy that has removed a step.
//!
//! Time alone does not show that, because the code between two steps may be slow. So the host is asked whether the run is idle.

use std::time::Duration;

use tokio::time::{Instant, sleep};

use crate::rules::runs::JobRun;
use crate::rules::workflows::{Journal, StepPath};
use crate::storage::ActorKey;

/// The real time without progress after which the host is asked.
const STANDSTILL: Duration = Duration::from_secs(1);
/// The longest real time for which live code is waited for. It may in turn wait for a step that is held up.
const SLOW_CODE: Duration = Duration::from_secs(10);

/// Returns when the order holds up no step any more.
pub(super) async fn watch(job: &JobRun, journal: &Journal) {
    let mut since = Instant::now();
    while let Some(reached) = journal.held_up_at() {
        sleep(STANDSTILL / 10).await;
        let is_due = since.elapsed() >= STANDSTILL;
        let line = if is_due { journal.idleness().live_code().await } else { None };
        if journal.held_up_at() != Some(reached) {
            since = Instant::now();
        } else if is_due && line.is_none() || since.elapsed() >= SLOW_CODE {
            // A job with a verdict need not come to its steps.
            if let Some(step) = journal.give_up_order().filter(|_| journal.verdict().is_none()) {
                warn(job, &step, line);
            }
        }
    }
}

fn warn(job: &JobRun, step: &StepPath, line: Option<String>) {
    let (ActorKey { actor_type, actor_id }, method) = (job.stored_job().actor(), job.stored_job().method());
    let Some(line) = line else {
        if job.context().is_first_warning(&format!("order of {method}")) {
            tracing::warn!(target: quark_core::HANDLER, %actor_type, %actor_id, method, %step,
                "a replay does not come to a stored step, as after a deploy, so its waits may end in another order");
        }
        return;
    };
    tracing::warn!(target: quark_core::HANDLER, %actor_type, %actor_id, method, line,
        "a replay waits no longer for code outside of its steps, so its waits may end in another order; make that code a step or a wait");
}
