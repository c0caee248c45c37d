//! What a wait does with a signal whose value does not fit, or that another wait has read too.

use quark_core::Result;

use super::{Report, Shared};
use crate::rules::workflows::{Entry, Misfit, Signal};

impl Shared {
    /// Takes the report on a value that does not fit. Returns true if that is a signal for which the job was retried, and so is skipped.
    pub(super) async fn skip_misfit(&self, report: &Report) -> Result<bool> {
        let journal = self.journal();
        let Some(signal) = journal.found_signal(self.number) else { return Ok(false) };
        if self.misfit_of_signal(&signal) < Some(Misfit::Retried) {
            if matches!(report, Report::Value(_)) {
                self.store_misfit(&signal, Misfit::Returned).await?;
            }
            return Ok(false);
        }
        self.store_misfit(&signal, Misfit::SetAside).await?;
        journal.pass_over_signal(self.number);
        tracing::warn!(target: quark_core::HANDLER, id = %self.job().stored_job().id(), wait = %self.path, signal = signal.name(),
            "a signal still does not fit after its job was retried or run again, so it is skipped, and the wait takes the next one");
        Ok(true)
    }

    fn misfit_of_signal(&self, signal: &Signal) -> Option<Misfit> {
        self.journal().entries(|all| all.signals().misfit_of(signal))
    }

    async fn store_misfit(&self, signal: &Signal, misfit: Misfit) -> Result<()> {
        let remark = Entry::of_misfit(signal, misfit);
        let path = remark.path();
        self.steps.store().add(remark, Vec::new());
        self.journal().decided(&path).await;
        if self.misfit_of_signal(signal) < Some(misfit) { self.halt().await } else { Ok(()) }
    }

    /// The names of waits are local to their steps, but those of signals are not.
    pub(super) fn warn_of_shared_signal(&self) {
        let Some(other) = self.journal().entries(|all| all.signals().other_reader(&self.path).cloned())
        else {
            return;
        };
        let job = self.job().stored_job();
        if self.job().context().is_first_warning(&format!("shared signal of {}", job.method())) {
            tracing::warn!(target: quark_core::HANDLER, id = %job.id(), wait = %self.path, %other,
                "one signal has ended two waits of its name; if each needs its own, as an approval does, keep their names and add `signal=`");
        }
    }
}
