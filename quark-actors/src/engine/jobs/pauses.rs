//! An operator's pause of one job, and the end of its wait by hand.
//!
//! 1. **A job without a claim is paused in its row**, which is then never due, except for a verdict.
//! 2. **A job with a claim is told by an entry.** Its run stores the steps that have begun, and then pauses the row.
//! 3. That ending requires that no resumption has come, whose entry has the next number.
//! 4. **A job that is paused, also by its type, keeps no slot of a limit.** It asks again when it resumes.

use quark_core::{Error, ErrorKind, Result};

use super::{lines, reads};
use crate::engine::controls::{self, PausedJobs};
use crate::persist::StoreLink;
use crate::persist::rows::Rows;
use crate::rules::jobs::{JobId, StoredJob};
use crate::rules::workflows::Entry;

/// Pauses or resumes a job. Returns false if that changes nothing.
pub(crate) async fn set(link: &StoreLink, id: &JobId, is_paused: bool) -> Result<bool> {
    loop {
        let job = open_job(link, id).await?;
        let (entries, name) = (reads::entries(link, job.id()).await?, job.id().to_string());
        if is_paused && entries.verdict().is_some() {
            return Err(Error::invalid("id", name, "is cancelled, and only ends"));
        }
        if is_paused {
            controls::amend(link, |all: &mut PausedJobs| all.0.insert(name.clone())).await?;
        }
        let is_changed = is_paused != (job.is_paused() || entries.is_paused());
        if is_changed && !link.commit_rows(job.actor().clone(), job.with_pause(is_paused, &entries)).await? {
            continue;
        }
        if is_paused
            && let Some(job) = reads::load(link, job.id()).await?.filter(StoredJob::is_paused)
            && let Some(rows) = slots_freed(link, &job).await?
        {
            link.commit_rows(job.actor().clone(), rows).await?;
        }
        if !is_paused {
            controls::amend(link, |all: &mut PausedJobs| all.0.remove(&name)).await?;
        }
        return Ok(is_changed);
    }
}

/// Returns the rows that give up the slots of a paused job, unless it has a run, or none to give up. Its children keep theirs.
pub(crate) async fn slots_freed(link: &StoreLink, job: &StoredJob) -> Result<Option<Rows>> {
    if job.history().claim.is_some() || !job.history().has_steps {
        return Ok(None);
    }
    let (entries, journal) = (reads::entries(link, job.id()).await?, job.journal());
    let unused = entries.places().filter(|(asked, _)| !entries.has_open_child(&asked.path()));
    let freed = unused.map(|(asked, _)| journal.freed(asked, false, None));
    let changes: Vec<_> = freed.flat_map(|(entry, told)| [told, journal.added(&entry)]).collect();
    Ok((!changes.is_empty()).then(|| {
        let mut rows = job.made_due();
        rows.extend(changes);
        rows
    }))
}

/// Returns the jobs that are paused, or about to be.
pub(crate) async fn all(link: &StoreLink) -> Result<Vec<StoredJob>> {
    let (mut paused, mut gone) = (Vec::new(), Vec::new());
    for name in controls::read::<PausedJobs>(link).await?.0 {
        let Ok(id) = name.parse() else { continue };
        match reads::load(link, &id).await?.filter(|job| !job.status().has_ended()) {
            Some(job) if job.is_paused() || reads::entries(link, &id).await?.is_paused() => {
                paused.push(job);
            }
            Some(_) => {}
            None => gone.push(name),
        }
    }
    if !gone.is_empty() {
        let remove = |all: &mut PausedJobs| gone.iter().filter(|name| all.0.remove(*name)).count() > 0;
        // A reader may lack the privilege to write.
        drop(controls::amend(link, remove).await);
    }
    Ok(paused)
}

/// Ends the time of a delay, of a sleep, of a wait with a timeout, or of a pause after a failure. Returns its name.
///
/// # Errors
/// `OVERLOADED` while the job has a run; `INVALID_ARGUMENT` unless `step` leaves exactly one such wait.
pub(crate) async fn end_wait(link: &StoreLink, id: &JobId, step: Option<&str>) -> Result<String> {
    loop {
        let (job, now) = (open_job(link, id).await?, link.now().await?.shown);
        if job.history().claim.is_some() {
            let message = format!(
                "the job {id} runs, or its silo has just ended; try again when its status is waiting"
            );
            return Err(Error::new(ErrorKind::Overloaded, message));
        }
        let entries = reads::entries(link, job.id()).await?;
        let all: Vec<_> = entries.times_after(now).collect();
        let names: Vec<_> = all.iter().map(|entry| entry.path().to_string()).collect();
        let chosen: Option<&Entry> = match (step, &all[..]) {
            (Some(step), _) => names.iter().position(|name| name == step).map(|place| all[place]),
            (None, [only]) => Some(only),
            (None, _) => None,
        };
        let record = job.record();
        let name = match (chosen, step) {
            (Some(entry), _) => entry.path().to_string(),
            (None, None) if job.has_failure_pause() => record.waits_for,
            (None, None) if job.row().state.is_delayed && !job.is_held() => "its delay".to_owned(),
            (None, Some(step)) if !all.is_empty() => {
                return Err(Error::invalid("step", step, &format!("must be one of {names:?}")));
            }
            (None, None) if !all.is_empty() => {
                return Err(Error::invalid(
                    "id",
                    id.to_string(),
                    &format!("has several waits; name one of {names:?}"),
                ));
            }
            (None, _) => {
                let problem = "waits for no time; a wait without a timeout ends by its signal or condition, or by a cancellation";
                return Err(Error::invalid("id", id.to_string(), problem));
            }
        };
        if link.commit_rows(job.actor().clone(), job.woken(chosen, now)).await? {
            return Ok(name);
        }
    }
}

async fn open_job(link: &StoreLink, id: &JobId) -> Result<StoredJob> {
    let job = lines::load(link, id, &|_, _| ()).await?.ok_or_else(|| lines::unknown(id))?.into_row()?;
    match job.status() {
        status if status.has_ended() => {
            Err(Error::invalid("id", id.to_string(), &format!("has ended as {}", status.as_str())))
        }
        _ => Ok(job),
    }
}
