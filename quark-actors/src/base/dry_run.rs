//! What jobs would do, as a silo finds out that replays them without running a step.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Mutex, MutexGuard};
use std::time::Duration;

use tokio::sync::watch;
use tokio::time::timeout;

/// The first thing that a job would do beyond its stored steps.
#[derive(Clone, Debug)]
pub(crate) enum Forecast {
    /// It comes to its stored steps and waits again.
    Waits,
    /// It begins the step or the wait of this name.
    NewStep(String),
    /// It is held, for this reason.
    Held(String),
    /// An attempt of the job or of an outer step fails, with this error.
    Fails(String),
    /// It ends, with this error or an empty one.
    Ends(String),
}

/// The stored steps that the replay of a job has yet to reach. A job that was not suspended is replayed only up to them, because the
/// code behind them is its next attempt.
#[derive(Default)]
pub(crate) struct StoredSteps {
    sequential: BTreeSet<String>,
    in_branches: BTreeSet<String>,
    /// The newest step, if it is sequential. A deploy may have removed steps before it.
    last: Option<String>,
}

impl StoredSteps {
    pub(crate) fn add_sequential(&mut self, step: String) {
        self.sequential.insert(step.clone());
        self.last = Some(step);
    }

    pub(crate) fn add_in_branch(&mut self, step: String) {
        self.in_branches.insert(step);
        self.last = None;
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.sequential.is_empty() && self.in_branches.is_empty()
    }
}

/// The jobs of a dry run, by their ids.
#[derive(Default)]
pub(crate) struct DryRun {
    forecasts: watch::Sender<BTreeMap<String, Option<Forecast>>>,
    unreached: Mutex<BTreeMap<String, StoredSteps>>,
}

impl DryRun {
    /// Without `steps`, the job is replayed until it waits again.
    pub(crate) fn add(&self, job: String, steps: Option<StoredSteps>) {
        self.unreached().extend(steps.map(|steps| (job.clone(), steps)));
        self.forecasts.send_modify(|jobs| _ = jobs.insert(job, None));
    }

    fn unreached(&self) -> MutexGuard<'_, BTreeMap<String, StoredSteps>> {
        self.unreached.lock().expect("no panic while locked")
    }

    /// Records that a replay has come to a step. Returns true if it is to end there.
    pub(crate) fn reach(&self, job: &str, step: &str) -> bool {
        self.unreached().get_mut(job).is_some_and(|steps| {
            steps.sequential.remove(step);
            steps.in_branches.remove(step);
            steps.is_empty() || steps.last.as_deref() == Some(step)
        })
    }

    /// Returns the number of [stored steps](StoredSteps) that branches have yet to reach; `None` for a job that was suspended.
    pub(crate) fn left_in_branches(&self, job: &str) -> Option<usize> {
        Some(self.unreached().get(job)?.in_branches.len())
    }

    pub(crate) fn has(&self, job: &str) -> bool {
        self.forecasts.borrow().contains_key(job)
    }

    pub(crate) fn forecast(&self, job: &str) -> Option<Forecast> {
        self.forecasts.borrow().get(job)?.clone()
    }

    /// Keeps the first forecast of each job.
    pub(crate) fn record(&self, job: &str, forecast: Forecast) {
        self.forecasts.send_if_modified(|jobs| {
            let Some(open @ None) = jobs.get_mut(job) else { return false };
            *open = Some(forecast);
            true
        });
    }

    /// Waits until each job has a forecast, or none has got one for `patience`.
    pub(crate) async fn ended(&self, patience: Duration) {
        let mut jobs = self.forecasts.subscribe();
        loop {
            let is_complete = jobs.borrow_and_update().values().all(Option::is_some);
            if is_complete || timeout(patience, jobs.changed()).await.is_err() {
                return;
            }
        }
    }
}
