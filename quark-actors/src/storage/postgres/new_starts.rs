//! The argument `starts` of `quark.store_starts`. `schema.sql` declares the type whose fields are listed here. No I/O.

use std::time::SystemTime;

use quark_core::postgres::{Parameter, Records};

use crate::storage::jobs::{Expiry, JobStart};
use crate::storage::new_starts::NewStart;
use crate::storage::to_millis;

fn with_fields<T>(start: &NewStart, take: impl FnOnce(&[&dyn Parameter]) -> T) -> T {
    let (actor, job_of_key) = (start.id.actor(), start.job_of_key.map(|job| job.0.to_be_bytes()));
    let JobStart { is_task, method, encoding, priority, queue, fairness_key, .. } = &start.start;
    let (expires_after, expires_at) = match start.expiry {
        Some(Expiry::At(time)) => (None, Some(to_millis(time))),
        Some(expiry @ Expiry::AfterDue(due, after)) => {
            (Some(after.as_millis() as i64), Some(to_millis(expiry.time(due))))
        }
        after => (after.map(|after| to_millis(after.time(SystemTime::UNIX_EPOCH))), None),
    };
    take(&[
        &&start.id.message().0.to_be_bytes()[..],
        &actor.actor_type.as_str(),
        &start.has_chosen_id.then_some(actor.actor_id.as_str()),
        is_task,
        &(!is_task).then_some(method.as_str()),
        &(!is_task).then_some(encoding.as_str()),
        &start.is_tracked,
        &start.key.as_deref(),
        &job_of_key.as_ref().map(|job| &job[..]),
        &i32::from(*priority),
        &(start.delay.as_millis() as i64),
        &start.delay_until.map(to_millis),
        &start.needs_admission,
        &queue.as_str(),
        &fairness_key.as_str(),
        &&start.arguments[..],
        &start.terms.as_deref(),
        &i32::from(actor.partition()),
        &expires_after,
        &expires_at,
    ])
}

/// Returns it for the store's own connection.
pub(super) fn records(starts: &[NewStart]) -> Records {
    let mut all = Records::default();
    starts.iter().for_each(|start| with_fields(start, |fields| all.push(fields)));
    all
}

/// Returns it as a string, which any driver of an application can pass. Not a stable interface.
#[must_use]
pub fn postgres_starts(starts: &[NewStart]) -> String {
    records(starts).literal()
}
