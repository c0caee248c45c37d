//! Runs due reminders as turns of their actor.

use std::sync::Arc;
use std::time::SystemTime;

use bytes::Bytes;
use prost::Message as _;
use quark_core::{Error, ErrorKind, Request, Result, Text, host};

use super::notice::Notice;
use super::retries::{Verdict, decide};
use super::schedule::next_occurrence;
use super::{ReminderOp, ReminderOps, reader};
use crate::activation::{Activation, ActivationState};
use crate::host::{DueCall, Host, Job, Work};
use crate::storage::{Record, Reminder, ReminderChange, ReminderStore, Store, Tag};

/// Reminder changes for the next save. Few actors have any.
pub(crate) struct PendingReminders {
    /// The reminder that triggered the running turn.
    called: Option<RunningReminder>,
    /// Reminder changes requested during activation.
    from_activation: Vec<ReminderOp>,
}

impl PendingReminders {
    pub(crate) fn of_start(from_activation: Vec<ReminderOp>) -> Option<Box<Self>> {
        (!from_activation.is_empty()).then(|| Box::new(Self { called: None, from_activation }))
    }
}

struct RunningReminder {
    reminder: Reminder,
    /// The next due time; `None` if the reminder ends with this call.
    next: Option<SystemTime>,
    /// The turn itself sets or cancels this reminder, so the end of its call changes nothing.
    is_replaced: bool,
}

impl RunningReminder {
    /// Returns the change that reschedules or deletes the reminder after its call.
    fn done(self) -> Option<ReminderChange> {
        let name = self.reminder.name.clone();
        let change = match self.next {
            Some(due) => ReminderChange::Set(Reminder { due, crashes: 0, ..self.reminder }),
            None => ReminderChange::Cancel(name),
        };
        (!self.is_replaced).then_some(change)
    }
}

impl<H: Host> ActivationState<H> {
    /// Returns the reminder changes to store with a turn. `is_over` is false for a save within the turn.
    pub(crate) fn take_reminder_ops(&mut self, ops: Vec<ReminderOp>, is_over: bool) -> ReminderOps {
        let Some(mut pending) = self.reminders.take() else { return ReminderOps { done: None, ops } };
        let from_activation = std::mem::take(&mut pending.from_activation);
        let mut ops = ReminderOps { done: None, ops: from_activation.into_iter().chain(ops).collect() };
        if let Some(called) = &mut pending.called {
            called.is_replaced |= ops.concerns(&called.reminder.name);
        }
        if is_over {
            ops.done = pending.called.and_then(RunningReminder::done);
        } else {
            self.reminders = Some(pending);
        }
        ops
    }

    /// Clears the reminder that triggered the turn. It remains due unless the turn was stored.
    pub(crate) fn end_reminder(&mut self) {
        self.reminders.take_if(|pending| {
            pending.called = None;
            pending.from_activation.is_empty()
        });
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

    /// Stores a state together with reminder changes.
    pub(crate) async fn save_with_reminder_ops(
        &self,
        store: &dyn Store,
        over: Option<Tag>,
        record: Record,
        ops: ReminderOps,
    ) -> Result<bool> {
        let Some(reminders) = store.reminders().filter(|_| !ops.is_empty()) else {
            return store.save(self.key(), over, record).await;
        };
        let now = self.store_time(reminders).await?;
        let changes = ops.into_changes(now, &self.actor_type().options.encoding);
        let next = changes.iter().filter_map(|change| match change {
            ReminderChange::Set(reminder) => Some(reminder.due.duration_since(now).unwrap_or_default()),
            ReminderChange::Cancel(_) => None,
        });
        let next = next.min();
        let is_saved = reminders.save_with_reminders(self.key(), over, record, changes).await?;
        if let (true, Some(next), Some(caller)) = (is_saved, next, self.actor_type().caller.get()) {
            reader::notify(caller, &self.actor_type().options.clock, self.key().partition(), next);
        }
        Ok(is_saved)
    }

    /// Returns the store's time plus the offset of a test clock.
    async fn store_time(&self, reminders: &dyn ReminderStore) -> Result<SystemTime> {
        Ok(reminders.now().await? + self.actor_type().options.clock.ahead())
    }

    /// Calls the method of a reminder in the turn that has begun, if the reminder is still due.
    pub(crate) fn begin_reminder(self: &Arc<Self>, generation: u32, number: u64, mut request: Request) {
        let this = self.clone();
        self.actor_type().spawn(async move {
            let found = this.load_due_reminder(&request).await;
            let Some(mut state) = this.current(generation) else { return };
            let refused = match found {
                Ok(Some((reminder, missed, next))) => {
                    let call = DueCall { reminder: reminder.name.clone(), due: reminder.due, missed };
                    let (method, arguments) = (reminder.method.clone(), reminder.arguments.clone());
                    host::redirect(&mut request, method, arguments, reminder.encoding.clone());
                    host::set_turn(&mut request, number);
                    let from_activation =
                        state.reminders.take().map_or_else(Vec::new, |pending| pending.from_activation);
                    let called = Some(RunningReminder { reminder, next, is_replaced: false });
                    state.reminders = Some(Box::new(PendingReminders { called, from_activation }));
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
        &self,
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
                if !reminders.update_reminder(self.key(), reminder.clone()).await? {
                    return Ok(None);
                }
            }
            Verdict::SetAside(problem) => {
                self.set_aside(reminders, reminder, problem).await?;
                return Ok(None);
            }
        }
        self.actor_type().metrics.reminded(now.duration_since(due).unwrap_or_default());
        let (missed, following) = next_occurrence(due, reminder.every, now);
        Ok(Some((reminder, missed, following)))
    }

    async fn set_aside(
        &self,
        reminders: &dyn ReminderStore,
        reminder: Reminder,
        problem: Text,
    ) -> Result<()> {
        let problem = if problem.is_empty() { "it failed".into() } else { problem };
        tracing::error!(target: quark_core::HANDLER, actor_type = %self.actor_type().name, actor_id = %self.id(), reminder = %reminder.name, %problem, "a reminder is set aside until its actor sets it again");
        reminders.update_reminder(self.key(), Reminder { problem, ..reminder }).await.map(drop)
    }
}
