//! Where a step stops in a [dry run](crate::base::dry_run).

use quark_core::Result;
use tokio::time::timeout;

use super::Shared;
use crate::base::dry_run::{DryRun, Forecast};
use crate::host::step_plan::StepKind;
use crate::rules::workflows::{CATCHING_UP, Entries};

impl Shared {
    /// Ends a dry run at the last of the [stored steps](crate::base::dry_run::StoredSteps) that it has to reach.
    pub(super) async fn stop_dry_run_if_last(&self, dry_run: &DryRun) -> Result<()> {
        if dry_run.reach(&self.job().stored_job().id().to_string(), &self.path.to_string()) {
            return self.stop_dry_run(dry_run, Forecast::Waits).await;
        }
        Ok(())
    }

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
        Box::pin(self.stop_dry_run_before_work(dry_run)).await
    }

    async fn stop_dry_run_before_work(&self, dry_run: &DryRun) -> Result<()> {
        let job = self.job().stored_job().id().to_string();
        let left = || dry_run.left_in_branches(&job);
        // In a job that was not suspended, this step may have been running while other branches stored theirs.
        while let Some(before @ 1..) = left()
            && timeout(CATCHING_UP, self.journal().closed()).await.is_err()
            && left() != Some(before)
        {}
        let is_repeated = left().is_some() && self.journal().entries(|all| all.has(&self.path));
        if is_repeated && left() != Some(0) {
            // The branch that has not reached its steps has a finding of its own.
            drop(timeout(CATCHING_UP, self.journal().closed()).await);
        }
        let forecast = if is_repeated { Forecast::Waits } else { Forecast::NewStep(self.path.to_string()) };
        self.stop_dry_run(dry_run, forecast).await
    }

    async fn stop_dry_run(&self, dry_run: &DryRun, forecast: Forecast) -> Result<()> {
        // A run that leaves already, as for a hold, would not begin the step.
        if !self.journal().is_leaving() {
            dry_run.record(&self.job().stored_job().id().to_string(), forecast);
            self.job().leave();
        }
        self.halt().await
    }
}
