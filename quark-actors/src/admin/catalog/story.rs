//! All that the store knows of one job.

use std::time::SystemTime;

use bytes::Bytes;
use quark_core::{ErrorKind, Result, shaped};

use crate::api::jobs::{JobId, JobInfo, Jobs, StepInfo};
use crate::engine::jobs::{lines, reads, retries};
use crate::persist::StoreLink;
use crate::rules::jobs::Phase;
use crate::rules::runs::History;
use crate::values::step_failed::exception_first;

/// A job with its values and steps.
#[derive(Clone, Debug)]
pub struct Story {
    /// The job.
    pub job: JobInfo,
    /// Its steps and waits.
    pub steps: Vec<StepInfo>,
    /// The steps with an undo that have begun and not ended. A cancellation waits for them.
    pub unsettled_steps: Vec<String>,
    /// The encoding of its arguments and its result.
    pub encoding: String,
    /// Empty if the store has not kept them.
    pub arguments: Bytes,
    /// Empty if there is none.
    pub result: Bytes,
    /// The place of its last failure, if its host has told that.
    pub traceback: Option<String>,
    /// The failures before its last one, each with the number of its attempt: the first, and the latest ones.
    pub earlier_failures: Vec<(u32, String)>,
    /// The reason why it cannot be retried.
    pub obstacle: Option<String>,
    /// A retry needs force: it is older than its keys, or has a child that cannot be retried.
    pub is_too_old: bool,
    /// It has failed or left an undo in doubt, and is not dismissed.
    pub is_problem: bool,
    /// It is the undo of another job.
    pub is_undo: bool,
    /// From -100 to 100.
    pub priority: i16,
    /// The time at which it joins the order of its id, while it is delayed.
    pub delayed_until: Option<SystemTime>,
}

impl Story {
    pub(super) async fn read(link: &StoreLink, id: JobId) -> Result<Self> {
        let steps = Jobs::through(link.clone()).job(id.clone()).steps().await?;
        let job = lines::find(link, &id).await?.into_job();
        let (record, body) = (job.record(), job.body());
        let mut obstacle = record.check_retry(false).err().map(|error| error.message().to_owned());
        if obstacle.is_none() && retries::family(link, &job).await?.has_undone_child {
            obstacle =
                Some("has a child that has sent compensations, so it can only be run again".to_owned());
        }
        let needs_force = obstacle.is_none()
            && retries::check(link, &job, false)
                .await
                .is_err_and(|error| error.kind() == ErrorKind::InvalidArgument);
        let unsettled_steps = match job.status().has_ended() {
            true => Vec::new(),
            false => reads::entries(link, job.id()).await?.unsettled_steps(),
        };
        let info = JobInfo::of(&record);
        // A job that has timed out may have failed before.
        let errors = [
            info.error.as_deref().unwrap_or_default(),
            if info.has_timed_out { &record.history.problem } else { "" },
        ];
        let traceback = errors.into_iter().find_map(|error| job.reported()?.traceback_of(error));
        Ok(Self {
            traceback: traceback.map(str::to_owned),
            earlier_failures: earlier_failures(&record.history, info.error.as_deref()),
            is_problem: job.row().state.is_problem,
            is_undo: job.row().start.sender.has_undos(),
            priority: job.row().start.priority,
            delayed_until: job.row().state.wakes.filter(|_| Phase::of(job.row()) == Phase::Delayed),
            steps,
            unsettled_steps,
            job: info,
            encoding: body.encoding.clone(),
            arguments: shaped::into_data_in(&body.encoding, body.arguments.clone()),
            result: shaped::into_data_in(&body.encoding, record.outcome().unwrap_or_default()),
            obstacle,
            is_too_old: needs_force,
        })
    }
}

/// Includes the last failure of a job that shows another error or none, as after a success or a timeout.
fn earlier_failures(history: &History, shown: Option<&str>) -> Vec<(u32, String)> {
    let earlier = history.earlier_failures.iter().map(|failure| (failure.attempt, failure.error.clone()));
    let last = Some(history.last_failure()).filter(|last| {
        !last.is_empty() && !shown.is_some_and(|shown| shown.starts_with(last.trim_end_matches('…')))
    });
    earlier.chain(last.map(|last| (history.attempts, exception_first(last)))).collect()
}
