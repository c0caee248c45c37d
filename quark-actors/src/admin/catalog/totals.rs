//! The numbers that the page shows.

use crate::storage::jobs::{JobClass, JobRow, JobStatus};
use crate::storage::queues::{Queue, QueueSummary};

/// Numbers of jobs and messages.
#[derive(Clone, Copy, Debug, Default)]
pub struct Totals {
    jobs: [u64; 7],
    problems: u64,
    messages: u64,
    aside: u64,
}

impl Totals {
    /// Returns those of each status of jobs, of the jobs that are a `problem`, of waiting `messages`, and of those set `aside`.
    pub fn named(&self) -> impl Iterator<Item = (&'static str, u64)> {
        let others = [("problem", self.problems), ("messages", self.messages), ("aside", self.aside)];
        JobStatus::all().map(JobStatus::as_str).zip(self.jobs).chain(others)
    }

    pub(super) fn add_jobs(&mut self, class: JobClass, count: u64) {
        match class {
            JobClass::Status(status) => self.jobs[status as usize] += count,
            JobClass::Problem => self.problems += count,
        }
    }

    pub(super) fn add_job(&mut self, job: &JobRow) {
        self.add_jobs(JobClass::Status(job.state.status), 1);
        self.problems += u64::from(job.state.is_problem);
    }

    pub(super) fn add_queue(&mut self, listed: &QueueSummary) {
        let total = if listed.queue == Queue::ASIDE { &mut self.aside } else { &mut self.messages };
        *total += listed.length;
    }
}
