//! A schedule that a program sets, changes and removes at run time.

use std::time::Duration;

use quark_actors::Schedule;
use quark_actors::jobs::TaskSchedule;
use quark_actors::messages::Letter;
use quark_actors::storage::ActorKey;
use quark_actors::storage::jobs::{JobQuery, JobRow, JobStore as _, Stage};
use tokio::time::{Instant, sleep};

use super::Starter;
use super::routes::on_any_route;
use crate::database::at_once;
use crate::plan::{Situation, millis, up_to};

/// Without a child, this task only returns the entry `piece` of its context.
const TASK: &str = "Perishable";
const ID: &str = "scheduled";
const INTERVAL: Duration = Duration::from_secs(1);

pub(crate) fn scheduled_line() -> ActorKey {
    ActorKey::new(TASK, ID)
}

impl Starter<'_> {
    /// Each time starts at most one job, with the newest start. None follows the removal.
    pub(super) async fn schedule(&self) -> Result<(), String> {
        sleep(up_to(millis(1_000))).await;
        let (began, mut newer) = (Instant::now(), 0);
        for edition in ["first", "second"] {
            let letter = on_any_route(Letter::task(TASK, (0, false)).id(ID).context("piece", edition));
            let schedule = &TaskSchedule::new(letter, Schedule::every(INTERVAL)).expect("it is valid");
            self.through_any_store(|jobs| async move { jobs.schedule(schedule).await }).await;
            newer = self.scheduled().len();
            sleep(up_to(2 * INTERVAL)).await;
        }
        while self.scheduled().len() == newer {
            sleep(millis(300)).await;
        }
        let removal = &TaskSchedule::removal(TASK, ID).expect("it is valid");
        self.through_any_store(|jobs| async move { jobs.schedule(removal).await }).await;
        let (jobs, times) = (self.scheduled(), began.elapsed().div_duration_f64(INTERVAL) as usize);
        if jobs.len() > times + 1 && !self.book.run.ask(|model| model.runs().has_unsure_clocks()) {
            return Err(format!("a schedule has started {} jobs for {times} times", jobs.len()));
        }
        for (place, job) in jobs.iter().enumerate() {
            match self.jobs[1].job(job.id.clone()).result::<String>(None).await {
                Ok(edition) if edition == "second" || place < newer => {}
                // "A job that waits behind the last one is cancelled if its schedule has ended."
                Err(error) if place > 0 && error.message().contains("its schedule has ended") => {}
                other => return Err(format!("the job {place} of a schedule has ended with {other:?}")),
            }
        }
        sleep(4 * INTERVAL).await;
        if self.scheduled().len() != jobs.len() {
            return Err("a schedule has started a job after its removal".to_owned());
        }
        self.book.run.count(Situation::ScheduledTask);
        Ok(())
    }

    /// Returns the jobs that the schedule has started, the oldest first.
    fn scheduled(&self) -> Vec<JobRow> {
        let rows =
            |stage| at_once(self.memory.find_jobs(JobQuery::OfActor(scheduled_line(), stage), None, 1_000));
        let mut jobs =
            Vec::from_iter([Stage::Delayed, Stage::Ordered, Stage::Ended].into_iter().flat_map(rows));
        jobs.sort_by_key(|job| job.start.sent);
        jobs
    }
}
