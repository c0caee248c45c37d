//! What jobs would do, as a silo finds out that replays them without running a step.

use std::collections::BTreeMap;
use std::time::Duration;

use tokio::sync::watch;
use tokio::time::timeout;

/// The first thing that a job would do beyond its stored steps.
#[derive(Clone, Debug)]
pub(crate) enum Forecast {
    /// It comes to its stored waits again.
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

/// The forecasts by the ids of their jobs.
#[derive(Default)]
pub(crate) struct DryRun(watch::Sender<BTreeMap<String, Option<Forecast>>>);

impl DryRun {
    pub(crate) fn add(&self, job: String) {
        self.0.send_modify(|jobs| _ = jobs.insert(job, None));
    }

    pub(crate) fn has(&self, job: &str) -> bool {
        self.0.borrow().contains_key(job)
    }

    pub(crate) fn forecast(&self, job: &str) -> Option<Forecast> {
        self.0.borrow().get(job)?.clone()
    }

    /// Keeps the first forecast of each job.
    pub(crate) fn record(&self, job: &str, forecast: Forecast) {
        self.0.send_if_modified(|jobs| {
            let Some(open @ None) = jobs.get_mut(job) else { return false };
            *open = Some(forecast);
            true
        });
    }

    /// Waits until each job has a forecast, or none has got one for `patience`.
    pub(crate) async fn ended(&self, patience: Duration) {
        let mut jobs = self.0.subscribe();
        loop {
            let is_complete = jobs.borrow_and_update().values().all(Option::is_some);
            if is_complete || timeout(patience, jobs.changed()).await.is_err() {
                return;
            }
        }
    }
}
