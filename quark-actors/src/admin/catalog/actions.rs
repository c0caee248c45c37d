//! What an operator does to many jobs.
//!
//! 1. **Each job has a commit of its own, which names its version.** So a repetition, or a second operator, finds nothing left to do.
//! 2. **An action is for the try that the operator has seen**, and not for one that a retry has begun since.
//! 3. **The jobs of one line are handled one by one, in the order in which they are given.**

use std::collections::BTreeMap;
use std::str::FromStr;

use futures_util::future::try_join_all;
use quark_core::{Error, ErrorKind, Result};

use super::undos::UndoChecks;
use crate::api::jobs::{JobId, JobStatus};
use crate::engine::jobs::endings;
use crate::engine::jobs::lines::{self, Found};
use crate::engine::jobs::retries::Family;
use crate::engine::jobs::{reads, retries};
use crate::persist::StoreLink;
use crate::persist::rows::Rows;
use crate::rules::jobs::{Change, Command, StoredJob, cause_of};
use crate::rules::workflows::{Entry, EntryKind};

/// The number of lines that are dealt with at once, so that their commits can share a batch.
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

/// How an action is carried out.
#[derive(Clone, Copy, Debug, Default)]
pub struct ActionOptions {
    /// It also takes the jobs for which it could do harm.
    pub is_forced: bool,
    /// A job that is run again gets no signal of the old one.
    pub without_signals: bool,
}

/// The reason why a job is skipped. It goes on from "the job", and is the same for all jobs with this reason.
type Skipped = String;
/// A job, with its retries as the operator has seen them.
type Target = (JobId, Option<u32>);

pub(super) struct Batch<'a> {
    link: &'a StoreLink,
    action: Action,
    is_forced: bool,
    without_signals: bool,
    undos: UndoChecks<'a>,
}

impl<'a> Batch<'a> {
    pub(super) fn new(link: &'a StoreLink, action: Action, options: ActionOptions) -> Self {
        let ActionOptions { is_forced, without_signals } = options;
        Self { link, action, is_forced, without_signals, undos: UndoChecks::new(link) }
    }

    pub(super) async fn apply(&self, jobs: &[Target]) -> Result<Vec<Option<Skipped>>> {
        let mut by_line = BTreeMap::<_, Vec<_>>::new();
        jobs.iter()
            .enumerate()
            .for_each(|(place, job)| by_line.entry(job.0.actor()).or_default().push((place, job)));
        let mut outcomes = vec![None; jobs.len()];
        for some in Vec::from_iter(by_line.into_values()).chunks(AT_ONCE) {
            let each = some.iter().map(|line| self.apply_in_order(line));
            for (place, outcome) in try_join_all(each.collect::<Vec<_>>()).await?.into_iter().flatten() {
                outcomes[place] = outcome;
            }
        }
        Ok(outcomes)
    }

    async fn apply_in_order(&self, jobs: &[(usize, &Target)]) -> Result<Vec<(usize, Option<Skipped>)>> {
        let mut outcomes = Vec::new();
        for (place, (id, retries)) in jobs {
            outcomes.push((*place, self.apply_to(id, *retries, outcomes.is_empty()).await?));
        }
        Ok(outcomes)
    }

    /// The first job of a line takes in the arrivals for all.
    async fn apply_to(
        &self,
        id: &JobId,
        mut retries: Option<u32>,
        is_first: bool,
    ) -> Result<Option<Skipped>> {
        let (link, wake) = (self.link, &|_, _| ());
        loop {
            let found =
                if is_first { lines::load(link, id, wake).await? } else { lines::look_up(link, id).await? };
            let job = match found {
                Some(Found::Row(job)) => job,
                Some(Found::Message(_)) => return Ok(Some("has not reached its actor yet".to_owned())),
                None => return Ok(Some("is not known".to_owned())),
            };
            if *retries.get_or_insert(job.row().state.retries) != job.row().state.retries {
                return Ok(Some(HAS_CHANGED.to_owned()));
            }
            if self.action == Action::Cancel
                && job.status().has_ended()
                && endings::end_loop(link, &job, wake).await?
            {
                return Ok(None);
            }
            let rows = match self.plan(&job).await? {
                Ok(rows) => rows,
                Err(reason) => return Ok(Some(reason)),
            };
            if link.commit_rows(job.actor().clone(), rows).await? {
                match self.action {
                    Action::Cancel => {
                        endings::end_loop(link, &job, wake).await?;
                        endings::end_cancelled(link, job.id(), wake).await?;
                    }
                    Action::RunAgain => self.dismiss_children(job.id()).await?,
                    Action::Retry | Action::Dismiss => {}
                }
                return Ok(None);
            }
        }
    }

    /// The new job has children of its own.
    async fn dismiss_children(&self, parent: &JobId) -> Result<()> {
        let mut parents = vec![parent.clone()];
        while let Some(parent) = parents.pop() {
            let entries = reads::entries(self.link, &parent).await?;
            let children: Vec<_> = entries.of_kind(EntryKind::Begun).filter_map(Entry::child).collect();
            for child in children {
                let Some(child) =
                    reads::load(self.link, &child).await?.filter(|it| it.status() != JobStatus::Done)
                else {
                    continue;
                };
                lines::apply(self.link, &child, Change::Dismiss, &|_, _| ()).await?;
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

    async fn obstacle_to_retry(&self, job: &StoredJob) -> Result<Option<Skipped>> {
        match retries::obstacle(self.link, job, self.is_forced).await {
            Ok(problem) => Ok(problem.map(|problem| cause_of(&problem, ""))),
            Err(error) if error.kind() == ErrorKind::Overloaded => {
                Ok(Some("has a child that is still ending".into()))
            }
            Err(error) => Err(error),
        }
    }

    /// The line knows what the job itself allows. What its family does takes further reads.
    async fn plan(&self, job: &StoredJob) -> Result<std::result::Result<Rows, Skipped>> {
        let is_forced = self.is_forced;
        let entries;
        let change = match self.action {
            Action::Cancel => Change::Cancel { is_forced },
            Action::Dismiss => Change::Dismiss,
            Action::Retry if job.is_held() => {
                entries = reads::entries(self.link, job.id()).await?;
                Change::Resume { entries: &entries, is_forced }
            }
            Action::Retry => Change::Retry { is_forced },
            Action::RunAgain if self.without_signals => Change::RunAgain { entries: None, is_forced },
            Action::RunAgain => {
                entries = reads::entries(self.link, job.id()).await?;
                Change::RunAgain { entries: Some(&entries), is_forced }
            }
        };
        let rows = match lines::plan(self.link, job, &Command::Change(change)).await? {
            Ok((rows, _)) => rows,
            Err(skipped) => return Ok(Err(skipped.words().to_owned())),
        };
        let obstacle = match self.action {
            Action::Retry if job.is_held() => None,
            Action::Retry => self.obstacle_to_retry(job).await?,
            Action::RunAgain => self.obstacle_to_new_job(job).await?.map(str::to_owned),
            Action::Cancel | Action::Dismiss => None,
        };
        Ok(obstacle.map_or(Ok(rows), Err))
    }
}
