//! The argument `tasks` of `quark.start_tasks_12`. `schema.sql` declares the type whose fields are listed here. No I/O.

use quark_core::postgres::{Parameter, Records, record_literal};

use crate::storage::new_tasks::NewTask;
use crate::storage::to_millis;

fn with_fields<T>(task: &NewTask, take: impl FnOnce(&[&dyn Parameter]) -> T) -> T {
    let actor = task.id.actor();
    take(&[
        &(task.position as i64),
        &&task.id.message().0.to_be_bytes()[..],
        &actor.actor_type.as_str(),
        &task.has_chosen_id.then_some(actor.actor_id.as_str()),
        &task.key.as_deref(),
        &i32::from(task.priority),
        &(task.delay.as_millis() as i64),
        &task.delay_until.map(to_millis),
        &task.queue.as_str(),
        &task.fairness_key.as_str(),
        &&task.arguments[..],
        &&task.terms[..],
    ])
}

/// Returns it for the store's own connection.
pub(super) fn records(tasks: &[NewTask]) -> Records {
    let mut all = Records::default();
    tasks.iter().for_each(|task| with_fields(task, |fields| all.push(fields)));
    all
}

/// Returns it as a string, which any driver of an application can pass. Not a stable interface.
#[must_use]
pub fn postgres_tasks(tasks: &[NewTask]) -> String {
    let element = |task| with_fields(task, record_literal).replace('\\', "\\\\").replace('"', "\\\"");
    format!("{{{}}}", tasks.iter().map(|task| format!("\"{}\"", element(task))).collect::<Vec<_>>().join(","))
}
