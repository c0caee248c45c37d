//! What a wait does with a signal whose value does not fit.

use std::time::Duration;

use quark_core::{Error, Result};

use super::Shared;
use crate::rules::workflows::{Entry, Signal};

impl Shared {
    /// Has the wait look for a later signal than the one that it has found. Without one, it holds the job.
    pub(super) async fn pass_over_signal(&self, problem: &Error, timeout: Option<Duration>) -> Result<()> {
        let journal = self.journal();
        let Some(signal) = journal.found_signal(self.number) else { return Ok(()) };
        if journal.entries(|all| all.signals().is_forced(&signal)) {
            return self.drop_signal(&signal).await;
        }
        journal.pass_over_signal(self.number, Some(signal.id()));
        if journal.signal_or_wait(self.number, self.plan.wait(None), false).is_some() {
            tracing::warn!(target: quark_core::HANDLER, id = %self.job().stored_job().id(), wait = %self.path, signal = signal.name(),
                problem = problem.message(), "a signal does not fit, so it stays unread, and the wait takes a later one");
            return Ok(());
        }
        // The time of the wait counts from now, and a retry with force needs a journal for its mark.
        self.end_of_wait(self.end_after_timeout(timeout)).await?;
        self.check_may_run().await?;
        let remedy = "send one that fits, fix the code, or drop it with `quark jobs retry --force`";
        self.hold(format!(
            "a signal does not fit the wait \"{}\"; {remedy}: {}",
            self.path,
            problem.message()
        ))
        .await
    }

    async fn drop_signal(&self, signal: &Signal) -> Result<()> {
        let (journal, remark) = (self.journal(), Entry::of_dropped_signal(signal));
        let path = remark.path();
        self.steps.store().add(remark, Vec::new());
        journal.decided(&path).await;
        if !journal.entries(|all| all.signals().is_set_aside(signal)) {
            return self.halt().await;
        }
        journal.pass_over_signal(self.number, None);
        Ok(())
    }
}
