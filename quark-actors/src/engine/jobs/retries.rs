//! The retry of a job that has ended. Its request only takes the end back. The job's silo then makes the job forget, and retries its
//! children in the same way. [`Retrial`] says what that concerns.

use std::time::SystemTime;

use futures_util::future::try_join_all;
use quark_core::{Error, ErrorKind, Result};

use super::reads;
use crate::persist::StoreLink;
use crate::persist::rows::Rows;
use crate::rules::jobs::{JobId, StoredJob, verdicts};
use crate::rules::workflows::{Entries, Entry, EntryKind, Retrial, StepPath};
use crate::storage::commit::RowChange;
use crate::storage::jobs::JobStatus;
use crate::values::step_failed::JobError;

/// The number of children that are read at once.
const AT_ONCE: usize = 256;
const FORGOTTEN: &str = "it was erased, or has ended more than keep_jobs ago, so it cannot be retried";

/// A child that a retry concerns. It has no row if it is forgotten.
struct Child {
    step: StepPath,
    id: JobId,
    row: Option<StoredJob>,
}

/// # Errors
/// `INVALID_ARGUMENT` if a retry cannot help, or needs force; `OVERLOADED` while a child is still ending.
pub(crate) async fn check(link: &StoreLink, job: &StoredJob, is_forced: bool) -> Result<()> {
    let obstacle = obstacle(link, job, is_forced).await?;
    obstacle.map_or(Ok(()), |problem| Err(Error::invalid("id", job.id().to_string(), &problem)))
}

/// Returns why a retry cannot help or needs force, in words that follow the job's id.
///
/// # Errors
/// `OVERLOADED` while a child is still ending.
pub(crate) async fn obstacle(link: &StoreLink, job: &StoredJob, is_forced: bool) -> Result<Option<String>> {
    if let Some(problem) = job.record().obstacle_to_retry(false) {
        return Ok(Some(problem));
    }
    let (id, now, mut to_retry) = (job.id(), link.now().await?.shown, vec![job.clone()]);
    let needs_force = |problem: &str| Ok(Some(format!("{problem}; --force retries it anyway")));
    while let Some(job) = to_retry.pop() {
        let (Some(cause), entries) = (job.record().cause(), reads::entries(link, job.id()).await?) else {
            continue;
        };
        let retrial = Retrial::new(&entries, &cause);
        if !is_forced && (job.history().has_outlived_keys(now) || retrial.old_calls(now).next().is_some()) {
            return needs_force(
                "is older than its keys, so the calls that it repeats could take effect again",
            );
        }
        for Child { id: child, row, .. } in children(link, &retrial).await? {
            let Some(row) = row else {
                if is_forced {
                    continue;
                }
                return needs_force(&format!("would fail again for its child {child}: {FORGOTTEN}"));
            };
            // It would miss the retry of its parent, and then fail that with its cancellation.
            if !row.status().has_ended() {
                let message =
                    format!("the job {id} cannot be retried yet, because its child {child} is still ending");
                return Err(Error::new(ErrorKind::Overloaded, message));
            }
            if row.record().has_sent_undos && !is_forced {
                return needs_force(&format!(
                    "would fail again, because its child {child} has sent compensations"
                ));
            }
            if row.history().cleaned_up.is_some() && !is_forced {
                return needs_force(&format!("would fail again, because its child {child} has cleaned up"));
            }
            if row.record().check_retry(true).is_ok() {
                to_retry.push(row);
            }
        }
    }
    Ok(None)
}

/// What a retry would find among the children that it concerns, and beside them.
#[derive(Default)]
pub(crate) struct Family {
    /// The retry would fail again, because one has sent undos, or has cleaned up.
    pub(crate) has_undone_child: bool,
    /// One has succeeded, and a new job would repeat it.
    pub(crate) has_done_child: bool,
}

pub(crate) async fn family(link: &StoreLink, job: &StoredJob) -> Result<Family> {
    let (mut family, mut to_retry) = (Family::default(), vec![job.clone()]);
    while let Some(job) = to_retry.pop() {
        let Some(cause) = job.record().cause() else { continue };
        let entries = reads::entries(link, job.id()).await?;
        family.has_done_child |= entries
            .of_kind(EntryKind::Begun)
            .any(|begun| entries.delivered(&begun.path()).is_some_and(|end| end.outcome().is_ok()));
        for row in
            children(link, &Retrial::new(&entries, &cause)).await?.into_iter().filter_map(|child| child.row)
        {
            family.has_done_child |= row.status() == JobStatus::Done;
            if row.record().has_sent_undos || row.history().cleaned_up.is_some() {
                family.has_undone_child = true;
            } else {
                to_retry.push(row);
            }
        }
    }
    Ok(family)
}

/// Returns the rows that carry out a retry. `cause` is the error with which the job had ended.
pub(crate) async fn carried_out(
    link: &StoreLink,
    job: &StoredJob,
    cause: &Error,
    now: SystemTime,
) -> Result<Rows> {
    let key = match &job.body().key {
        Some(key) => link.load_key(job.actor().clone(), key.held().name).await?,
        None => None,
    };
    let mut rows = job.begun_anew(key, now);
    // It is cancelled again, and only ends.
    if job.row().verdict.is_some() {
        return Ok(rows);
    }
    let entries = reads::entries(link, job.id()).await?;
    let retrial = Retrial::new(&entries, cause);
    rows.extend(retrial.forgotten(now).into_iter().map(|key| job.journal().removed(key)));
    rows.extend(retrial.marks().iter().map(|mark| job.journal().added(mark)));
    rows.extend(
        entries.get(&StepPath::default(), EntryKind::Pause).map(|pause| job.journal().removed(pause.key())),
    );
    for child in children(link, &retrial).await? {
        rows.extend(retried(job, &entries, &child));
    }
    Ok(rows)
}

/// Returns the changes that retry a child. If that cannot be done, they make sure that its parent has its outcome.
fn retried(parent: &StoredJob, entries: &Entries, Child { step, id, row }: &Child) -> Vec<RowChange> {
    let outcome = match row.as_ref().map(|row| (row, row.record())) {
        Some((row, record)) if record.check_retry(true).is_ok() => {
            let (retries, needs_slot) =
                (row.row().state.retries, entries.get(step, EntryKind::Asked).is_some());
            let note = parent.journal().added(&Entry::of_retried_child(step, retries, needs_slot));
            return [note].into_iter().chain((!needs_slot).then(|| verdicts::retried(id, retries))).collect();
        }
        Some((row, _)) if !row.status().has_ended() => return Vec::new(),
        Some((row, record)) => {
            Entry::of_child(step, record.outcome(), &row.body().encoding, row.row().state.retries)
        }
        None => {
            let retries = entries.number(step, EntryKind::Delivered) / 2 + 1;
            Entry::of_child(step, Err(JobError::failed(&id.to_string(), &FORGOTTEN.into())), "", retries)
        }
    };
    vec![parent.journal().added(&outcome)]
}

async fn children(link: &StoreLink, retrial: &Retrial<'_>) -> Result<Vec<Child>> {
    let mut all = Vec::new();
    for some in retrial.children().chunks(AT_ONCE) {
        let rows =
            try_join_all(some.iter().map(|(_, id)| reads::load_known(link, id)).collect::<Vec<_>>()).await?;
        all.extend(some.iter().cloned().zip(rows).map(|((step, id), row)| Child { step, id, row }));
    }
    Ok(all)
}
