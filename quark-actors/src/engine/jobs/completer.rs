//! Commits the ends of jobs, whether a run, a verdict or an expiry has brought them about.
//!
//! Only an end that must be stored together with the state of an actor is part of that actor's commit: a last turn, or a deletion.

use quark_core::{Result, host};

use super::waiters::Waiters;
use super::{lines, reads};
use crate::engine::wakeup::{Receivers, Wake, Wakeup};
use crate::persist::rows::Rows;
use crate::persist::type_context::{TypeContext, silo_ended};
use crate::rules::jobs::{JobEnd, JobId, JobRecord, Phase, StoredJob};
use crate::rules::workflows::Entries;
use crate::storage::jobs::JobRow;

pub(crate) struct Completer<'a> {
    context: &'a TypeContext,
    wake: Wake<'a>,
    /// Only in a silo that has the type.
    waiters: Option<&'a Waiters>,
}

impl<'a> Completer<'a> {
    pub(crate) fn new(context: &'a TypeContext, wake: Wake<'a>, waiters: Option<&'a Waiters>) -> Self {
        Self { context, wake, waiters }
    }

    /// Commits the rows that end a job. Returns false if the job has changed meanwhile. Those who wait for it here get its record
    /// without a read.
    pub(crate) async fn commit(
        &self,
        job: &JobId,
        rows: Rows,
        record: Option<Box<JobRecord>>,
    ) -> Result<bool> {
        let (actor, caller) = (job.actor(), self.context.caller());
        if caller.is_some_and(|caller| !caller.is_running()) {
            return Err(silo_ended());
        }
        let mut receivers = Receivers::of(&rows);
        let result = self.context.link()?.commit_rows(actor.clone(), rows).await;
        if let Some((waiters, caller)) = self.waiters.zip(caller).filter(|_| result == Ok(true)) {
            waiters.ended(actor.actor_id.clone(), job.message(), record.map(|record| *record));
            // Its owner need not call itself.
            if caller.owns(&actor.actor_type, &actor.actor_id) == Ok(true) {
                receivers.remove(actor, &Wakeup::Ended(job.message()));
                host::report_job_end(caller, &actor.actor_id, job);
            }
        }
        if result != Ok(false) {
            receivers.each(None, self.wake);
        }
        result
    }

    /// Ends a task if it has expired. Returns `None` if it has not, and false if it has changed since it was read.
    pub(crate) async fn end_if_expired(&self, job: &StoredJob) -> Result<Option<bool>> {
        let (context, link) = (self.context, self.context.link()?);
        let Some(verdict) = job.expiry_verdict(link.now().await?.shown) else { return Ok(None) };
        let JobRow { news, state, .. } = job.row();
        let entries = &match *news > 0 || state.was_claimed {
            true => reads::entries(link, job.id()).await?,
            false => Entries::default(),
        };
        if Phase::of(job.row()) == Phase::Arrived {
            // It may lead to another job. If it is admitted, the commit fails.
            lines::take_in(link, job.actor(), self.wake).await?;
        }
        let (history, outcome, news) = (job.history(), &Err(verdict), Some(*news));
        let end =
            JobEnd { context, job, history, entries, outcome, dismissal: None, news, has_successor: false };
        let is_stored = self.end(end).await?;
        if is_stored {
            tracing::info!(target: quark_core::HANDLER, id = %job.id(), "a task has expired before it began");
        }
        Ok(Some(is_stored))
    }

    pub(super) async fn end(&self, end: JobEnd<'_>) -> Result<bool> {
        let record = end.record();
        let is_stored = self.commit(end.job.id(), end.rows(""), record.clone().map(Box::new)).await?;
        record.filter(|_| is_stored).inspect(JobRecord::warn_of_unread_signals);
        Ok(is_stored)
    }
}
