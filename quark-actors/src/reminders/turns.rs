//! Runs due reminders as turns of their actor.

use std::sync::Arc;
use std::time::SystemTime;

use bytes::Bytes;
use prost::Message as _;
use quark_core::{Error, ErrorKind, Request, Result, Text, host};

use super::ReminderOp;
use super::notice::Notice;
use super::retries::{Verdict, decide};
use super::schedule::next_occurrence;
use crate::activation::Activation;
use crate::host::{DueCall, Host, Job, Work};
use crate::persist::Task;
use crate::storage::{Reminder, ReminderStore};

/// The reminder that triggered a turn. It remains due unless the turn is stored.
pub(crate) struct RunningReminder {
    reminder: Reminder,
    /// The next due time; `None` if the reminder ends with this call.
    next: Option<SystemTime>,
    /// The turn itself sets or cancels this reminder, so the end of its call changes nothing.
    is_replaced: bool,
}

impl RunningReminder {
    /// Takes note of changes that the turn saves.
    pub(crate) fn see(&mut self, ops: &[ReminderOp]) {
        self.is_replaced |= ops.iter().any(|op| *op.name() == self.reminder.name);
    }

    /// Adds the change that reschedules or deletes the reminder to the last ones of its turn.
    pub(crate) fn finish(mut self, ops: &mut Vec<ReminderOp>) {
        self.see(ops);
        if !self.is_replaced {
            ops.push(match self.next {
                Some(due) => ReminderOp::Repeat(Reminder { due, crashes: 0, ..self.reminder }),
                None => ReminderOp::Cancel(self.reminder.name),
            });
        }
    }
}

impl<H: Host> Activation<H> {
    /// # Errors
    /// `INVALID_ARGUMENT` if there is no store, or it does not support reminders.
    pub(crate) fn check_reminders(&self) -> Result<()> {
        let problem = match &self.actor_type().options.store {
            None => "reminders need a store: give the silo storage=, such as sqlite:PATH or redis://HOST",
            Some(store) if store.reminders().is_none() => "this store keeps no reminders",
            Some(_) => return Ok(()),
        };
        Err(Error::new(ErrorKind::InvalidArgument, format!("storage: {problem}")))
    }

    /// Returns the store's time plus the offset of a test clock.
    async fn store_time(&self, reminders: &dyn ReminderStore) -> Result<SystemTime> {
        Ok(reminders.now().await? + self.actor_type().options.clock.ahead())
    }

    /// Calls the method of a reminder in the turn that has begun, if the reminder is still due.
    pub(crate) fn begin_reminder(self: &Arc<Self>, generation: u32, number: u64, mut request: Request) {
        let this = self.clone();
        self.actor_type().spawn(async move {
            let found = this.load_due_reminder(generation, &request).await;
            let Some(mut state) = this.current(generation) else { return };
            let refused = match found {
                Ok(Some((reminder, missed, next))) => {
                    let call = DueCall { reminder: reminder.name.clone(), due: reminder.due, missed };
                    let (method, arguments) = (reminder.method.clone(), reminder.arguments.clone());
                    host::redirect(&mut request, method, arguments, reminder.encoding.clone());
                    host::set_turn(&mut request, number);
                    state.reminder = Some(Box::new(RunningReminder { reminder, next, is_replaced: false }));
                    let object = state.object();
                    drop(state);
                    let job = Job::new(this.clone(), object, generation, Work::Turn(request), None);
                    return job.with_due_call(call).run();
                }
                Ok(None) => None,
                Err(error) => Some(error),
            };
            drop(state);
            match refused {
                None => drop(request.reply(Bytes::new())),
                Some(error) => request.refuse(error),
            }
            this.skip_turn();
            this.run_next();
        });
    }

    /// Loads the due reminder, with its number of missed occurrences and its next due time. `None` if there is nothing to
    /// call.
    async fn load_due_reminder(
        self: &Arc<Self>,
        generation: u32,
        request: &Request,
    ) -> Result<Option<(Reminder, u64, Option<SystemTime>)>> {
        let unreadable = |_| Error::new(ErrorKind::Protocol, "the notice of a reminder cannot be read");
        let notice = Notice::decode(request.payload().clone()).map_err(unreadable)?;
        let (due, failures) = (notice.due(), notice.failures());
        let store = self.actor_type().options.store.clone();
        let Some(reminders) = store.as_ref().and_then(|store| store.reminders()) else { return Ok(None) };
        let found = reminders.load_reminder(self.key(), notice.name.into()).await?;
        // The reminder may have been cancelled, rescheduled or set aside, or the notice may be a duplicate from another silo.
        let is_due = |reminder: &Reminder| reminder.due == due && reminder.problem.is_empty();
        let Some(mut reminder) = found.filter(is_due) else { return Ok(None) };
        let now = self.store_time(reminders).await?;
        match decide(&reminder, now.duration_since(due).unwrap_or_default(), &failures) {
            Verdict::Call => {}
            Verdict::Count(crashes) => {
                reminder.crashes = crashes;
                if !self.amend(generation, reminder.clone()).await? {
                    return Ok(None);
                }
            }
            Verdict::SetAside(problem) => {
                self.set_aside(generation, reminder, problem).await?;
                return Ok(None);
            }
        }
        self.actor_type().metrics.reminded(now.duration_since(due).unwrap_or_default());
        let (missed, following) = next_occurrence(due, reminder.every, now);
        Ok(Some((reminder, missed, following)))
    }

    async fn set_aside(self: &Arc<Self>, generation: u32, reminder: Reminder, problem: Text) -> Result<()> {
        let problem = if problem.is_empty() { "it failed".into() } else { problem };
        tracing::error!(target: quark_core::HANDLER, actor_type = %self.actor_type().name, actor_id = %self.id(), reminder = %reminder.name, %problem, "a reminder is set aside until its actor sets it again");
        self.amend(generation, Reminder { problem, ..reminder }).await.map(drop)
    }

    /// Replaces a reminder. Returns false if its time has changed meanwhile.
    async fn amend(self: &Arc<Self>, generation: u32, reminder: Reminder) -> Result<bool> {
        let (sender, receiver) = tokio::sync::oneshot::channel();
        if let Some(state) = self.current(generation) {
            self.write(state, Task::Amend(Box::new(reminder)), move |amended| {
                drop(sender.send(amended));
                None
            });
        } else {
            drop(sender);
        }
        receiver.await.unwrap_or(Ok(false))
    }
}
