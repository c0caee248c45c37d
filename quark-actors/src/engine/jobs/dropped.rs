//! What `cancel_jobs()` and the deletion of an actor do to its jobs: their commit dismisses them, and each then ends by itself.
//!
//! A job passes from a transaction to a queue, from there to its row, and then ends. They are read in this order, so that none is missed.

use std::collections::BTreeMap;

use futures_util::future::try_join_all;
use quark_core::{Delivered, Error, ErrorKind, Result};

use super::{erasures, reads};
use crate::base::clock::WorkGuard;
use crate::engine::wakeup::Wakeup;
use crate::persist::rows::Rows;
use crate::persist::type_context::TypeContext;
use crate::persist::{Pages, StoreLink};
use crate::rules::jobs::{JobId, StoredJob, Way, is_remembered, verdicts};
use crate::rules::runs::{JobRun, QueuedMessage};
use crate::rules::workflows::Dismissal;
use crate::storage::ActorKey;
use crate::storage::commit::{Condition, Outcome, RowChange};
use crate::storage::jobs::{JobCondition, Stage};
use crate::storage::queues::{MessageId, Queue, StoredKey};

/// The number of messages, and of jobs, that are read at a time.
const PAGE: usize = 500;

/// The jobs that a commit dismisses.
#[derive(Default)]
pub(crate) struct Dropped {
    jobs: Vec<(MessageId, Dismissal)>,
    /// Those of them that were still messages, and are gone with the commit.
    removed: Vec<MessageId>,
    /// The place of the condition that no job has undos.
    no_undos: Option<usize>,
}

impl Dropped {
    /// Completes the rows of an actor's commit.
    pub(crate) async fn complete(
        context: &TypeContext,
        actor: &ActorKey,
        running: Option<&JobRun>,
        deletes: bool,
        rows: &mut Rows,
    ) -> Result<Self> {
        let (link, mut dropped) = (context.link()?, Self::default());
        dropped.among_messages(context, actor, deletes, rows).await?;
        let (own, cancels, forgets) = (Queue::of(actor), rows.cancels_jobs(), rows.forgets());
        let (mut ends_with_undos, mut ended) = (false, BTreeMap::new());
        // A retry takes a job the other way.
        if forgets {
            ended.extend(ended_jobs(link, actor).await?);
        }
        for job in reads::open_rows(link, actor).await? {
            // Its first step with an undo may be on the way to the store.
            let run = running.filter(|run| *run.stored_job().id() == job.id);
            let has_undos =
                job.state.has_undos || run.is_some_and(|run| run.read(|run| run.history().has_undos));
            if rows.ends_job(job.id.message()) {
                ends_with_undos = has_undos;
            } else if deletes && has_undos {
                return Err(refusal(&format!("the job {}", job.id)));
            } else if let Some(how) = dismissal(forgets, deletes && job.start.sender == own, cancels) {
                dropped.add(&job.id, how, rows);
            }
        }
        if deletes && !ends_with_undos {
            dropped.no_undos = Some(rows.conditions().len());
            rows.require(Condition::Job(JobCondition::NoUndos));
        }
        if forgets {
            ended.extend(ended_jobs(link, actor).await?);
            ended.retain(|id, _| dropped.of_job(*id).is_none() && !rows.ends_job(*id));
            forget(link, actor, ended.into_values().collect(), rows).await?;
        }
        Ok(dropped)
    }

    pub(crate) fn of_job(&self, id: MessageId) -> Option<Dismissal> {
        self.jobs.iter().filter(|(job, _)| *job == id).map(|(_, how)| *how).max()
    }

    pub(crate) fn removed(&self) -> &[MessageId] {
        &self.removed
    }

    /// # Errors
    /// `INVALID_ARGUMENT` if the store has refused a deletion, because a job has just begun a step with an undo.
    pub(crate) fn check(&self, outcome: Outcome) -> Result<Outcome> {
        if self.no_undos.is_some_and(|place| outcome == Outcome::Unmet(place)) {
            Err(refusal("a job"))
        } else {
            Ok(outcome)
        }
    }

    fn add(&mut self, job: &JobId, how: Dismissal, rows: &mut Rows) {
        self.jobs.push((job.message(), how));
        rows.extend(verdicts::dismissed(job, how));
    }

    async fn among_messages(
        &mut self,
        context: &TypeContext,
        actor: &ActorKey,
        deletes: bool,
        rows: &mut Rows,
    ) -> Result<()> {
        let (link, own, mut queues) = (context.link()?, Queue::of(actor), Vec::new());
        if rows.cancels_jobs() || rows.forgets() {
            if let (true, Some(caller)) = (link.admit_for(actor).await?, context.caller()) {
                Wakeup::Messages.send(caller, actor.clone(), WorkGuard::default());
            }
            let listed = link
                .queues_of(actor, usize::MAX)
                .await?
                .into_iter()
                .filter(|listed| listed.queue.is_for_turns());
            queues.extend(listed.map(|listed| (listed.queue, listed.length)));
        } else {
            queues.push((own.clone(), u64::MAX));
        }
        for (queue, mut left) in queues {
            let mut pages = Pages::of(link, actor, queue.clone());
            // Its sender may add messages faster than they are read.
            while left > 0
                && let Some(page) = pages.next(PAGE).await?
            {
                left = left.saturating_sub(page.len() as u64);
                for message in
                    page.into_iter().map(|message| QueuedMessage::new(actor.clone(), queue.clone(), message))
                {
                    let (erases, cancels) =
                        (rows.erases(&queue, message.sent()), rows.cancels(&queue, message.sent()));
                    let how = dismissal(erases, deletes && queue == own, cancels);
                    if let Some(how) = how.filter(|_| context.operations().is_job(message.method())) {
                        self.remove(context, &message, how, rows);
                    }
                }
            }
        }
        Ok(())
    }

    /// The job is also dismissed, because it may be on its way to its row.
    fn remove(&mut self, context: &TypeContext, message: &QueuedMessage, how: Dismissal, rows: &mut Rows) {
        rows.push(message.removal());
        if how == Dismissal::Cancelled && is_remembered(context, message.body()) {
            rows.extend(StoredJob::from(message).started(Way::InLine));
        } else {
            self.removed.push(message.id());
        }
        self.add(&message.job_id(), how, rows);
    }
}

/// The jobs of others outlive a deletion, unless it forgets.
fn dismissal(erases: bool, deletes_its_sender: bool, cancels: bool) -> Option<Dismissal> {
    match () {
        () if erases => Some(Dismissal::Erased),
        () if deletes_its_sender => Some(Dismissal::Dropped),
        () => cancels.then_some(Dismissal::Cancelled),
    }
}

fn refusal(job: &str) -> Error {
    let message = format!(
        "delete() is refused, because {job} has steps that it may have to compensate; delete the actor in on_job_end, or in the last turn of that job"
    );
    Error::new(ErrorKind::InvalidArgument, message).with_delivered(Delivered::No)
}

async fn ended_jobs(
    link: &StoreLink,
    actor: &ActorKey,
) -> Result<impl Iterator<Item = (MessageId, StoredJob)>> {
    let rows = reads::rows_of(link, actor, Stage::Ended).await?;
    Ok(rows.into_iter().map(|row| (row.id.message(), StoredJob::listed(row))))
}

/// Has a commit erase the actor's jobs that have ended, and remove its keys.
async fn forget(
    link: &StoreLink,
    actor: &ActorKey,
    mut ended: Vec<StoredJob>,
    rows: &mut Rows,
) -> Result<()> {
    let mut names = link.all_key_names(actor).await?;
    names.retain(|name| rows.keys().all(|new| new != name));
    rows.extend(names.into_iter().map(|name| RowChange::Key(StoredKey::removed(name))));
    // These may run again by the time of the commit, so they are erased by one that names their version.
    for job in ended.extract_if(.., |job| job.status().may_be_retried()) {
        rows.extend(verdicts::dismissed(job.id(), Dismissal::Erased));
    }
    for some in ended.chunks(PAGE) {
        let erased =
            try_join_all(some.iter().map(|job| erasures::of_ended(link, job)).collect::<Vec<_>>()).await?;
        rows.extend(erased.into_iter().flatten());
    }
    Ok(())
}
