//! The run of a due reminder. It begins in its actor's turn, with the newest stored reminder, because an earlier turn may have changed that.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use prost::Message as _;
use quark_core::{Error, ErrorKind, Result, Text, host};

use super::notice::{Notice, with_report};
use super::{cron_jobs, declared_crons};
use crate::base::cron::Cron;
use crate::engine::runs::suspects::{LATE, Suspects};
use crate::persist::MAX_DRIFT;
use crate::persist::turn_changes::TurnChanges;
use crate::persist::type_context::TypeContext;
use crate::rules::runs::{
    Ending, Event, History, Holder, Operation, OperationKind, Run, RunContext, State, run_context,
};
use crate::storage::{ActorKey, Reminder};
use crate::values::reminder::{DueCall, RunningReminder, next_cron_time, next_occurrence};

/// Without a time limit in the policy, a reminder that does not repeat is set aside once it is this late, and has failed this often.
const DEFAULT_LIMIT: (Duration, u32) = (Duration::from_secs(24 * 3600), 10);

/// What the turn of a due reminder does.
pub(crate) enum DueWork {
    Call(Box<ReminderRun>),
    /// It calls no method, and stores these changes with the reminder's next time.
    Store(TurnChanges),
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
    /// Returns the reminder that a notice names, unless its turn has nothing to do. `amend` replaces the stored reminder,
    /// and returns false if its time has changed meanwhile.
    pub(crate) async fn begin<F: Future<Output = Result<bool>>>(
        context: &Arc<TypeContext>,
        actor: ActorKey,
        notice: Bytes,
        key_watch: impl Fn() -> bool + Send + Sync + 'static,
        amend: impl FnOnce(Reminder) -> F,
    ) -> Result<Option<(RunningReminder, DueWork)>> {
        let unreadable = |_| Error::new(ErrorKind::Protocol, "the notice of a reminder cannot be read");
        let (notice, options) = (Notice::decode(notice).map_err(unreadable)?, context.options());
        let Some(store) = options.store.as_ref().and_then(|store| store.reminders()) else { return Ok(None) };
        let (found, due) = (store.load_reminder(actor.clone(), notice.name().into()).await?, notice.due());
        // The reminder may have been cancelled, rescheduled or set aside, or the notice may be a duplicate from another silo.
        let is_due = |reminder: &Reminder| reminder.due == due && reminder.problem.is_empty();
        let Some(mut reminder) = found.filter(is_due) else { return Ok(None) };
        let now = store.now().await? + options.clock.ahead();
        let (cron, method) = match Cron::split(&reminder.method) {
            Ok((cron, method)) => (cron, Text::from(method)),
            Err(error) => return amend(set_aside(&actor, reminder, error.message())).await.map(|_| None),
        };
        cron.iter().for_each(|cron| context.check_meaning(cron));
        let (missed, next) = match &cron {
            Some(cron) => next_cron_time(due, cron, now),
            None => next_occurrence(due, reminder.every, now),
        };
        let (late, name) = (now.duration_since(due).unwrap_or_default(), reminder.name.clone());
        let call = DueCall { reminder: name.clone(), due, missed };
        let without_call = |reminder, next, changes| {
            Ok(Some((RunningReminder::new(reminder, method.clone(), next, None), DueWork::Store(changes))))
        };
        if cron.is_some() && declared_crons::has_ended(context, &name).await? {
            return without_call(reminder, None, TurnChanges::default());
        }
        let starts_job = cron_jobs::starts_job(context, &method);
        let is_schedule = cron.is_some() || (next.is_some() && starts_job);
        if is_schedule && options.clock.skips_schedules() {
            return without_call(reminder, next, TurnChanges::default());
        }
        // The method or the job must not find that its time has not come yet.
        if let Some(early) = due.duration_since(context.now()).ok().filter(|early| *early < MAX_DRIFT) {
            tokio::time::sleep(early).await;
        }
        if starts_job {
            let changes = cron_jobs::start(context, &actor, (&reminder, &*method), &call, next).await?;
            return without_call(reminder, next, changes);
        }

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

        let ActorKey { actor_type, actor_id } = &actor;
        if let State::Recording(Ending::GivenUp(error)) = run.state() {
            let problem = if error.message().is_empty() { "it failed" } else { error.message() };
            if next.is_some() && run.history().crashes == 0 {
                tracing::error!(target: quark_core::HANDLER, %actor_type, %actor_id, reminder = %name, problem = %host::one_line(&problem), "a reminder is given up until its next time");
                return without_call(reminder, next, TurnChanges::default());
            }
            return amend(set_aside(&actor, reminder, problem)).await.map(|_| None);
        }
        // Its row names no holder, so a claim is a crash that is counted in advance.
        let (crashes, mut permit) = (if may_have_crashed { reminder.crashes + 1 } else { 0 }, None);
        if let Some(caller) = context.caller().filter(|_| may_have_crashed) {
            permit = host::silo_data::<Suspects>(caller).admit(reminder.crashes, false).await?;
        }
        if std::mem::replace(&mut reminder.crashes, crashes) != crashes && !amend(reminder.clone()).await? {
            return Ok(None);
        }
        // The note costs a commit, which would double those of a million actors that each have an interval.
        if let Some(link) = context.link().ok().filter(|link| link.has_queues() && cron.is_some())
            && let Some(note) = declared_crons::note_of_run(&name, now, next)
        {
            drop(link.commit_rows(actor.clone(), vec![note].into()).await);
        }
        [Event::Recorded, Event::Begun].into_iter().for_each(|event| run.on(event, &rules(context, false)));
        let running = RunningReminder::new(reminder, method.clone(), next, permit);
        let this = Self {
            context: context.clone(),
            run,
            call,
            operation,
            method,
            late,
            key_watch: Box::new(key_watch),
        };
        Ok(Some((running, DueWork::Call(Box::new(this)))))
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
        with_report(error, history, self.run.pause().unwrap_or_default())
    }
}

fn set_aside(actor: &ActorKey, reminder: Reminder, problem: &str) -> Reminder {
    let ActorKey { actor_type, actor_id } = actor;
    tracing::error!(target: quark_core::HANDLER, %actor_type, %actor_id, reminder = %reminder.name, problem = %host::one_line(&problem), "a reminder is set aside until its actor sets it again");
    Reminder { problem: problem.into(), ..reminder }
}

/// The setting `give_up_after` is that of messages and jobs.
fn rules(context: &TypeContext, has_used_key: bool) -> RunContext<'_> {
    RunContext { give_up_after: None, ..run_context(context, has_used_key) }
}
