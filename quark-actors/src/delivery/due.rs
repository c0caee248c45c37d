//! Decides about the notice of a reminder, with the newest stored one, in the turn of its actor.

use std::time::{Duration, SystemTime};

use bytes::Bytes;
use prost::Message as _;
use quark_core::{Error, ErrorKind, Result, Text};

use super::notice::Notice;
use super::retries::{Verdict, decide};
use super::suspects::Suspects;
use crate::clock::Clock;
use crate::schedule::{RunningReminder, next_occurrence};
use crate::storage::{ActorKey, Reminder, ReminderStore};

/// The reminder for which a method is called.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DueCall {
    /// The reminder's name.
    pub reminder: Text,
    /// The time at which it was due, according to the store's clock.
    pub due: SystemTime,
    /// The number of later occurrences that were missed.
    pub missed: u64,
}

/// A reminder whose method is to be called now.
pub(crate) struct Due {
    pub(crate) call: DueCall,
    pub(crate) running: RunningReminder,
    pub(crate) late: Duration,
}

/// Returns the reminder that a notice names, unless there is nothing to call. `amend` replaces the stored one, and returns false
/// if its time has changed meanwhile.
pub(crate) async fn look_up<F: Future<Output = Result<bool>>>(
    store: Option<&dyn ReminderStore>,
    clock: &Clock,
    suspects: &Suspects,
    actor: ActorKey,
    notice: Bytes,
    amend: impl FnOnce(Reminder) -> F,
) -> Result<Option<Due>> {
    let unreadable = |_| Error::new(ErrorKind::Protocol, "the notice of a reminder cannot be read");
    let notice = Notice::decode(notice).map_err(unreadable)?;
    let (due, failures) = (notice.due(), notice.failures());
    let Some(store) = store else { return Ok(None) };
    let found = store.load_reminder(actor.clone(), notice.name.into()).await?;
    // The reminder may have been cancelled, rescheduled or set aside, or the notice may be a duplicate from another silo.
    let is_due = |reminder: &Reminder| reminder.due == due && reminder.problem.is_empty();
    let Some(mut reminder) = found.filter(is_due) else { return Ok(None) };
    let now = store.now().await? + clock.ahead();
    let late = now.duration_since(due).unwrap_or_default();
    let verdict = decide(&reminder, late, &failures);
    let permit = match verdict {
        Verdict::Count(crashes) if crashes > 0 => suspects.admit(reminder.crashes).await?,
        _ => None,
    };
    match verdict {
        Verdict::Call => {}
        Verdict::Count(crashes) => {
            reminder.crashes = crashes;
            if !amend(reminder.clone()).await? {
                return Ok(None);
            }
        }
        Verdict::SetAside(problem) => {
            let problem = if problem.is_empty() { "it failed".into() } else { problem };
            tracing::error!(target: quark_core::HANDLER, actor_type = %actor.actor_type, actor_id = %actor.actor_id, reminder = %reminder.name, problem = %quark_core::host::one_line(&problem), "a reminder is set aside until its actor sets it again");
            return amend(Reminder { problem, ..reminder }).await.map(|_| None);
        }
    }
    let (missed, next) = next_occurrence(due, reminder.every, now);
    let call = DueCall { reminder: reminder.name.clone(), due, missed };
    Ok(Some(Due { call, running: RunningReminder::new(reminder, next, permit), late }))
}
