//! What an operator does to many jobs.
//!
//! 1. **Each job has a commit of its own, which names its version.** So a repetition, or a second operator, finds nothing left to do.
//! 2. **An action is for the try that the operator has seen**, and not for one that a retry has begun since.
//! 3. **A job is either retried or run again.** The commit that starts the new job closes the old one for both.

use std::str::FromStr;

use futures_util::future::try_join_all;
use quark_core::{Error, ErrorKind, Result};

use super::undos::UndoChecks;
use crate::jobs::{JobId, JobStatus};
use crate::operation::job::{StoredJob, cause_of};
use crate::operation::journal::{Entry, EntryKind};
use crate::persist::StoreLink;
use crate::rows::Rows;
use crate::schedule::StoreClient;
use crate::schedule::jobs::retries::Family;
use crate::schedule::jobs::{reads, retries};
use crate::settings::OperationOptions;

/// The number of jobs that are dealt with at once, so that their commits can share a batch.
const AT_ONCE: usize = 128;
const HAS_CHANGED: &str = "was changed by somebody else meanwhile";

/// What is done to a job.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Action {
    /// It resumes at the steps that have failed.
    Retry,
    /// A new job with its arguments starts.
    RunAgain,
    /// It ends, and sends its undos.
    Cancel,
    /// It is no longer a problem.
    Dismiss,
}

impl FromStr for Action {
    type Err = Error;

    fn from_str(text: &str) -> Result<Self> {
        match text {
            "retry" => Ok(Self::Retry),
            "run-again" => Ok(Self::RunAgain),
            "cancel" => Ok(Self::Cancel),
            "dismiss" => Ok(Self::Dismiss),
            _ => Err(Error::invalid("action", text, "must be retry, run-again, cancel or dismiss")),
        }
    }
}

/// The reason why a job is skipped. It goes on from "the job", and is the same for all jobs with this reason.
type Skipped = String;

pub(super) struct Batch<'a> {
    link: &'a StoreLink,
    action: Action,
    is_forced: bool,
    undos: UndoChecks<'a>,
}

impl<'a> Batch<'a> {
    pub(super) fn new(link: &'a StoreLink, action: Action, is_forced: bool) -> Self {
        Self { link, action, is_forced, undos: UndoChecks::new(link) }
    }

    /// Takes jobs, each with its retries as the operator has seen them.
    pub(super) async fn apply(&self, jobs: &[(JobId, Option<u32>)]) -> Result<Vec<Option<Skipped>>> {
        let mut outcomes = Vec::new();
        for some in jobs.chunks(AT_ONCE) {
            let each = some.iter().map(|(id, retries)| self.apply_to(id, *retries));
            outcomes.extend(try_join_all(each.collect::<Vec<_>>()).await?);
        }
        Ok(outcomes)
    }

    async fn apply_to(&self, id: &JobId, mut retries: Option<u32>) -> Result<Option<Skipped>> {
        loop {
            let Some(job) = reads::load_known(self.link, id).await? else {
                return Ok(Some("is not known".to_owned()));
            };
            if *retries.get_or_insert(job.row().state.retries) != job.row().state.retries {
                return Ok(Some(HAS_CHANGED.to_owned()));
            }
            let rows = match self.plan(&job).await? {
                Ok(rows) => rows,
                Err(reason) => return Ok(Some(reason)),
            };
            if self.link.commit_rows(job.actor().clone(), rows).await? {
                if self.action == Action::Cancel {
                    StoreClient::new(self.link.clone(), None).end_cancelled(job.id()).await?;
                }
                if self.action == Action::RunAgain {
                    self.dismiss_children(job.id()).await?;
                }
                return Ok(None);
            }
        }
    }

    /// The new job has children of its own.
    async fn dismiss_children(&self, parent: &JobId) -> Result<()> {
        let (mut parents, until) =
            (vec![parent.clone()], self.link.now().await?.shown + OperationOptions::default().keep_jobs);
        while let Some(parent) = parents.pop() {
            let entries = reads::entries(self.link, &parent).await?;
            let children: Vec<_> = entries.of_kind(EntryKind::Begun).filter_map(Entry::child).collect();
            for child in children {
                let Some(child) =
                    reads::load(self.link, &child).await?.filter(|it| it.status() != JobStatus::Done)
                else {
                    continue;
                };
                if child.row().state.is_problem {
                    self.link.commit_rows(child.actor().clone(), child.dismissed(until)).await?;
                }
                parents.push(child.id().clone());
            }
        }
        Ok(())
    }

    async fn obstacle_to_new_job(&self, job: &StoredJob) -> Result<Option<&'static str>> {
        if !self.is_forced && job.record().check_retry(false).is_ok() {
            let Family { has_undone_child, has_done_child } = retries::family(self.link, job).await?;
            if !has_undone_child {
                return Ok(Some("can be retried, which repeats no step; --force runs it again anyway"));
            }
            if has_done_child {
                return Ok(Some("has children that have succeeded; --force runs those again too"));
            }
        }
        self.undos.obstacle(job, self.is_forced).await
    }

    async fn plan(&self, job: &StoredJob) -> Result<std::result::Result<Rows, Skipped>> {
        let (record, status, now) = (job.record(), job.status(), self.link.now().await?.shown);
        let kept_until = now + OperationOptions::default().keep_jobs;
        let reason = match self.action {
            Action::Cancel if status.has_ended() => "has ended already",
            Action::Cancel if job.row().verdict.is_some() => "is cancelled already",
            Action::Cancel if job.row().start.sender.has_undos() && !self.is_forced => {
                "is the undo of another job; --force cancels it anyway"
            }
            Action::Cancel => return Ok(Ok(job.rows(vec![job.cancelled("was cancelled")]))),
            Action::Dismiss if job.row().state.is_problem => return Ok(Ok(job.dismissed(kept_until))),
            Action::Dismiss => "is no problem, or is dismissed already",
            _ if !status.has_ended() => "has not ended",
            _ if status == JobStatus::Done => "has succeeded",
            _ if !record.run_again_as.is_empty() => "was run again already",
            _ if record.body.parent.is_some() => "is a child, which follows its parent",
            Action::Retry if record.has_sent_undos => "has sent undos, so it can only be run again",
            Action::Retry => {
                return match retries::check(self.link, job, self.is_forced).await {
                    Ok(()) => Ok(Ok(job.rows(vec![job.retried()]))),
                    Err(error) if error.kind() == ErrorKind::Overloaded => {
                        Ok(Err("has a child that is still ending".into()))
                    }
                    Err(error) if error.kind() == ErrorKind::InvalidArgument => {
                        let problem =
                            error.message().split_once("\": ").map_or(error.message(), |(_, rest)| rest);
                        Ok(Err(cause_of(problem, "")))
                    }
                    Err(error) => Err(error),
                };
            }
            Action::RunAgain if job.may_lack_arguments() => "has no stored arguments",
            Action::RunAgain => match self.obstacle_to_new_job(job).await? {
                Some(obstacle) => obstacle,
                None => {
                    let entries = reads::entries(self.link, job.id()).await?;
                    return Ok(Ok(job.run_again(&entries, now, kept_until)));
                }
            },
        };
        Ok(Err(reason.to_owned()))
    }
}
