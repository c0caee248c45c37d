//! Where a step stops in a [dry run](crate::base::dry_run).

use quark_core::Result;

use super::Shared;
use crate::base::dry_run::Forecast;
use crate::host::step_plan::StepKind;
use crate::rules::workflows::Entries;

impl Shared {
    /// Ends a dry run at a step or a wait of which nothing is stored.
    pub(super) async fn stop_dry_run_if_new(&self) -> Result<()> {
        self.stop_dry_run_unless(|all| all.has(&self.path) || all.has_inner_steps(&self.path)).await
    }

    /// Ends a dry run before an attempt. Only a function around stored steps is replayed.
    pub(super) async fn stop_dry_run_before_attempt(&self) -> Result<()> {
        let is_function = self.plan.kind == StepKind::Function;
        self.stop_dry_run_unless(|all| is_function && all.has_inner_steps(&self.path)).await
    }

    async fn stop_dry_run_unless(&self, is_replay: impl Fn(&Entries) -> bool) -> Result<()> {
        let Some(dry_run) = self.clock().dry_run().filter(|_| !self.journal().entries(is_replay)) else {
            return Ok(());
        };
        // A run that leaves already, as for a hold, would not begin the step.
        if !self.journal().is_leaving() {
            let job = self.job().stored_job().id().to_string();
            dry_run.record(&job, Forecast::NewStep(self.path.to_string()));
            self.job().leave();
        }
        Box::pin(self.halt()).await
    }
}
