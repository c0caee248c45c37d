//! Rules about how jobs end that are remembered.

use quark_actors::Refusal as _;
use quark_actors::jobs::{JobError, JobStatus};
use quark_actors::storage::queues::Queue;

use super::operations::{CRASHES, cancels_jobs, is_own, may_delete};
use super::runs::ROUND_TRIP;
use super::steps::new_outcomes;
use crate::actor::Declined;
use crate::event::{Event, Write};
use crate::flows::{self, JOB_TIMEOUT, Kind};
use crate::journals::JobRecord;
use crate::ledger::{Author, LetterId};
use crate::model::Model;
use crate::runs::{Ending, Work};

pub(super) fn record_of(model: &Model, job: LetterId) -> Option<&JobRecord> {
    model.journals().record(model.ledger().letters[&job].id?)
}

/// Returns the jobs that a write ends, with their records.
pub(super) fn ended<'a>(
    model: &'a Model,
    write: &'a Write,
) -> impl Iterator<Item = (LetterId, &'a JobRecord)> {
    model
        .journals()
        .new_records(write)
        .map(|record| (model.ledger().letter_of(record.job()).expect("it was stored").0, record))
}

/// Returns true if somebody has cancelled or dropped the job, or its time is over.
fn may_be_cancelled(model: &Model, job: LetterId) -> bool {
    let letter = &model.ledger().letters[&job];
    let is_late =
        |began| began + JOB_TIMEOUT <= model.time() + ROUND_TRIP || model.runs().has_unsure_clocks();
    letter.cancelled.is_some()
        || letter.departure.is_some()
        || flows::has_timeout(model, job) && letter.first_job_since.is_some_and(is_late)
}

pub(super) fn one_record(model: &Model, event: &Event) -> Option<String> {
    let Event::Written(write) = event else { return None };
    let (ledger, journals) = (model.ledger(), model.journals());
    if let Some(job) = write.mail.iter().find(|it| write.records.contains_key(&it.id)) {
        return Some(format!("{job:?} has a record"));
    }
    if let Some(job) = write
        .mail
        .iter()
        .find(|it| it.queue == Queue::ASIDE && write.journals.iter().any(|journal| journal.job == it.id))
    {
        return Some(format!("{job:?} is set aside"));
    }
    let own = ledger.letters.values().filter(|letter| letter.to == write.actor);
    let mut known = own.filter_map(|letter| journals.record(letter.id?));
    if let Some(changed) = known.find(|old| write.records.get(&old.job()) != Some(old)) {
        return Some(format!("{changed:?} has changed"));
    }
    let is_gone = |id| write.mail.iter().all(|it| it.id != id) && !write.records.contains_key(&id);
    let lost = ledger.waiting().find(|job| job.has_journal && is_gone(job.id))?;
    Some(format!("{lost:?} has left no record"))
}

pub(super) fn cancelled_for_a_reason(model: &Model, event: &Event) -> Option<String> {
    let Event::Written(write) = event else { return None };
    let ledger = model.ledger();
    let may_end = |parent| {
        may_be_cancelled(model, parent)
            || ended(model, write).any(|(job, _)| job == parent)
            || model.runs().count(Work::Job(parent), &[Ending::Refused, Ending::Failed, Ending::Interrupted])
                > 0
            || model.crashed_silos() >= CRASHES
            || model.has_strangers()
    };
    let wronged = write.mail.iter().find(|job| {
        let letter = &ledger.letters[&job.letter];
        if job.is_dismissed && letter.dismissed.is_none() {
            let is_dropped = may_delete(model, write) && is_own(model, job);
            return job.actor != write.actor || !(is_dropped || cancels_jobs(model, write));
        }
        let is_wanted =
            letter.is_unwanted || matches!(letter.author, Author::Parent(parent) if may_end(parent));
        job.is_cancelled && letter.cancelled.is_none() && !is_wanted
    });
    if let Some(job) = wronged {
        return Some(format!("{job:?} is cancelled"));
    }
    ended(model, write).find_map(|(job, record)| {
        let is_right = match record.status() {
            // A job may end in the commit that cancels it.
            JobStatus::Cancelled => may_be_cancelled(model, job) || cancels_jobs(model, write),
            _ => ledger.letters[&job].departure.is_none() || model.has_verdict(job),
        };
        (!is_right).then(|| format!("job {job} ends with {record:?}"))
    })
}

pub(super) fn nothing_begins_after_a_cancellation(model: &Model, event: &Event) -> Option<String> {
    match event {
        &Event::Cancelled { letter } => {
            let is_stored = model.ledger().waiting().any(|job| job.letter == letter && job.has_verdict)
                || model.ledger().letters[&letter].departure.is_some()
                || record_of(model, letter).is_some();
            (!is_stored).then(|| "the store knows nothing of it".into())
        }
        Event::Written(write) => {
            let is_cancelled = |job| model.ledger().find(job).is_some_and(|job| job.has_verdict);
            let (_, entry) = model
                .journals()
                .added(write)
                .find(|(job, entry)| entry.is_beginning() && is_cancelled(*job))?;
            Some(format!("{entry:?} is added"))
        }
        _ => None,
    }
}

pub(super) fn the_stored_outcome_is_told(model: &Model, event: &Event) -> Option<String> {
    match event {
        Event::JobAnswered { letter, result } => {
            let record = record_of(model, *letter);
            let is_right = record.is_some_and(|record| match (record.status(), result) {
                (JobStatus::Done, Ok(run)) => record.result.parse().ok() == *run,
                (JobStatus::Refused, Err(error)) => Declined::of(error).is_some(),
                (JobStatus::Failed, Err(error)) => matches!(JobError::of(error), Some(JobError::Failed(_))),
                (JobStatus::Cancelled, Err(error)) => JobError::of(error) == Some(JobError::Cancelled),
                _ => false,
            });
            (!is_right).then(|| format!("the store has {record:?}"))
        }
        Event::Written(write) => new_outcomes(model, write).find_map(|(_, step, entry)| {
            let Kind::Child(child) = step.plan.kind else { return None };
            let record = record_of(model, child.letter);
            let is_right = record.is_some_and(|record| {
                entry.is_error() == (record.status() != JobStatus::Done)
                    && entry.moment() == record.result.parse().ok()
            });
            (!is_right).then(|| format!("{entry:?} is stored for {record:?}"))
        }),
        _ => None,
    }
}

pub(super) fn no_child_is_left(model: &Model, event: &Event) -> Option<String> {
    let Event::Written(write) = event else { return None };
    write.journals.iter().filter(|journal| journal.has_ended).find_map(|journal| {
        let (parent, _) = model.ledger().letter_of(journal.job)?;
        let child = write.mail.iter().find(|job| {
            let letter = &model.ledger().letters[&job.letter];
            letter.author == Author::Parent(parent) && !job.has_verdict
        })?;
        Some(format!("{child:?} goes on"))
    })
}
