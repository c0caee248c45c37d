//! The run of a due reminder. It begins in its actor's turn, with the newest stored reminder, because an earlier turn may have changed that.

use std::sync::Arc;
use std::time::{Duration, SystemTime};

use bytes::Bytes;
use prost::Message as _;
use quark_core::{Error, ErrorKind, Result, Text, host};

use super::notice::{Notice, with_verdict};
use super::suspects::{LATE, Suspects};
use crate::operation::{
    Ending, Event, History, Holder, Operation, OperationKind, Run, RunContext, State, run_context,
};
use crate::persist::MAX_DRIFT;
use crate::reminder::{RunningReminder, next_occurrence};
use crate::storage::{ActorKey, Reminder};
use crate::type_context::TypeContext;

/// Without a time limit in the policy, a reminder that does not repeat is set aside once it is this late, and has failed this often.
const DEFAULT_LIMIT: (Duration, u32) = (Duration::from_secs(24 * 3600), 10);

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

pub(crate) struct ReminderRun {
    context: Arc<TypeContext>,
    run: Run,
    call: DueCall,
    operation: Operation,
    method: Text,
    late: Duration,
    key_watch: Box<dyn Fn() -> bool + Send + Sync>,
}

impl ReminderRun {
    /// Returns the reminder that a notice names, unless its turn has nothing to do. It comes without a run if only its next
    /// occurrence is to be stored. `amend` replaces the stored reminder, and returns false if its time has changed meanwhile.
    pub(crate) async fn begin<F: Future<Output = Result<bool>>>(
        context: &Arc<TypeContext>,
        actor: ActorKey,
        notice: Bytes,
        key_watch: impl Fn() -> bool + Send + Sync + 'static,
        amend: impl FnOnce(Reminder) -> F,
    ) -> Result<Option<(RunningReminder, Option<Self>)>> {
        let unreadable = |_| Error::new(ErrorKind::Protocol, "the notice of a reminder cannot be read");
        let (notice, options) = (Notice::decode(notice).map_err(unreadable)?, context.options());
        let Some(store) = options.store.as_ref().and_then(|store| store.reminders()) else { return Ok(None) };
        let (found, due) = (store.load_reminder(actor.clone(), notice.name().into()).await?, notice.due());
        // The reminder may have been cancelled, rescheduled or set aside, or the notice may be a duplicate from another silo.
        let is_due = |reminder: &Reminder| reminder.due == due && reminder.problem.is_empty();
        let Some(mut reminder) = found.filter(is_due) else { return Ok(None) };
        let now = store.now().await? + options.clock.ahead();
        let (late, (missed, next)) =
            (now.duration_since(due).unwrap_or_default(), next_occurrence(due, reminder.every, now));

        let may_have_crashed = notice.may_follow_crash(late >= LATE);
        let mut history =
            History { crashes: if may_have_crashed { reminder.crashes } else { 0 }, ..notice.history() };
        history.is_given_up |= match context.operations().retry_policy.time_limit() {
            Some(limit) => history.has_failed_for(limit),
            None => next.is_none() && late >= DEFAULT_LIMIT.0 && history.attempts >= DEFAULT_LIMIT.1,
        };
        let operation = Operation::reminder(&actor, &reminder.name, due, history.attempts);
        let mut run = Run::new(OperationKind::Reminder, history);
        let found = Event::Found { holder: Holder::default(), has_crashed: false, is_late: may_have_crashed };
        run.on(found, &rules(context, false));

        let (ActorKey { actor_type, actor_id }, name) = (&actor, reminder.name.clone());
        if let State::Recording(Ending::GivenUp(error)) = run.state() {
            let problem = if error.message().is_empty() { "it failed" } else { error.message() };
            if next.is_some() && run.history().crashes == 0 {
                tracing::error!(target: quark_core::HANDLER, %actor_type, %actor_id, reminder = %name, problem = %host::one_line(&problem), "a reminder is given up until its next time");
                return Ok(Some((RunningReminder::new(reminder, next, None), None)));
            }
            tracing::error!(target: quark_core::HANDLER, %actor_type, %actor_id, reminder = %name, problem = %host::one_line(&problem), "a reminder is set aside until its actor sets it again");
            return amend(Reminder { problem: problem.into(), ..reminder }).await.map(|_| None);
        }
        // Its row names no holder, so a claim is a crash that is counted in advance.
        let (crashes, mut permit) = (if may_have_crashed { reminder.crashes + 1 } else { 0 }, None);
        if let Some(caller) = context.caller().filter(|_| may_have_crashed) {
            permit = host::silo_data::<Suspects>(caller).admit(reminder.crashes, false).await?;
        }
        if std::mem::replace(&mut reminder.crashes, crashes) != crashes && !amend(reminder.clone()).await? {
            return Ok(None);
        }
        // The method must not find that its time has not come yet.
        if let Some(early) = due.duration_since(context.now()).ok().filter(|early| *early < MAX_DRIFT) {
            tokio::time::sleep(early).await;
        }
        [Event::Recorded, Event::Begun].into_iter().for_each(|event| run.on(event, &rules(context, false)));
        let (call, method) = (DueCall { reminder: name, due, missed }, reminder.method.clone());
        let this = Self {
            context: context.clone(),
            run,
            call,
            operation,
            method,
            late,
            key_watch: Box::new(key_watch),
        };
        Ok(Some((RunningReminder::new(reminder, next, permit), Some(this))))
    }

    pub(crate) fn call(&self) -> &DueCall {
        &self.call
    }

    pub(crate) fn operation(&self) -> &Operation {
        &self.operation
    }

    pub(crate) fn method(&self) -> &Text {
        &self.method
    }

    pub(crate) fn late(&self) -> Duration {
        self.late
    }

    /// The same as [`failed`](Self::failed), for a method that has succeeded.
    pub(crate) fn not_stored(mut self, error: Error) -> Error {
        self.run.on(Event::HandedIn { has_succeeded: true }, &rules(&self.context, false));
        self.failed(error)
    }

    /// Returns the error for the scanner, which tells it when to call again.
    pub(crate) fn failed(mut self, error: Error) -> Error {
        self.run.on(Event::Failed(error.clone()), &rules(&self.context, (self.key_watch)()));
        let mut history = self.run.history().clone();
        match self.run.ending() {
            Some(Ending::Repeat(_)) => {}
            Some(Ending::GivenUp(reason)) => {
                history.add_attempt(reason);
                history.is_given_up = true;
            }
            _ => return error,
        }
        with_verdict(error, history, self.run.pause().unwrap_or_default())
    }
}

/// The setting `give_up_after` is that of messages and jobs.
fn rules(context: &TypeContext, has_used_key: bool) -> RunContext<'_> {
    RunContext { give_up_after: None, ..run_context(context, has_used_key) }
}
