//! Gives tasks to an actor's [`RecordWriter`](crate::persist::RecordWriter), and carries out its actions.

use std::sync::{Arc, MutexGuard};

use bytes::Bytes;
use quark_core::{Delivered, Error, ErrorKind, Result};

use super::{Activation, ActivationState};
use crate::clock::WorkGuard;
use crate::host::{Host, Job};
use crate::lifecycle::EndReason;
use crate::persist::{Action, Change, Context, Draft, Finding, Task};
use crate::reminders::{ReminderOp, reader};
use crate::storage::ActorKey;

/// Goes on when a task has ended. Returns the actor's next job.
pub(crate) type Waiter<H> = Box<dyn FnOnce(Result<bool>) -> Option<Job<H>> + Send>;

impl<H: Host> Activation<H> {
    pub(crate) fn key(&self) -> ActorKey {
        ActorKey::new(self.actor_type.name.clone(), self.id().clone())
    }

    pub(super) fn context(&self) -> Context<'_> {
        let max_payload = self.actor_type.caller.get().map_or(usize::MAX, quark_core::Caller::max_payload);
        Context { policy: &self.actor_type.policy, actor_id: self.id(), max_payload }
    }

    /// Does a task, then calls `then` without the lock. Returns the job of `then` if there was nothing to wait for; otherwise
    /// that job goes to the host.
    pub(crate) fn write(
        self: &Arc<Self>,
        mut state: MutexGuard<'_, ActivationState<H>>,
        mut task: Task,
        then: impl FnOnce(Result<bool>) -> Option<Job<H>> + Send + 'static,
    ) -> Option<Job<H>> {
        let Some(result) = state.writer.at_once(&self.context(), &mut task) else {
            state.writer.push(task, Box::new(then));
            self.drive(state);
            return None;
        };
        self.drive(state);
        then(result)
    }

    /// Stores the actor's state in the middle of a turn. `None` stands for an unchanged one.
    pub(crate) fn save(
        self: &Arc<Self>,
        generation: u32,
        encoded: Option<Bytes>,
        reminders: Vec<ReminderOp>,
        answer: impl FnOnce(Result<()>) + Send + 'static,
    ) {
        let Some(mut state) = self.current(generation) else { return answer(Err(self.abandoned_error())) };
        if let Some(called) = &mut state.reminder {
            called.see(&reminders);
        }
        let this = self.clone();
        self.write(state, Task::Save(Change { state: encoded.into(), reminders }), move |saved| {
            let has_store = this.actor_type.policy.has_store;
            if let Some(mut state) = this.current(generation).filter(|_| saved.is_err() && has_store) {
                state.lifecycle.end(EndReason::Failed);
            }
            answer(saved.map(drop));
            // The turn may have ended without waiting for its save.
            this.advance()
        })
        .into_iter()
        .for_each(Job::run);
    }

    /// Lets the writer go on after its pause.
    pub(crate) fn wake_writer(self: &Arc<Self>) {
        let mut state = self.lock();
        state.writer.wake();
        self.drive(state);
    }

    /// Carries out the actions of the writer, without the lock.
    fn drive(self: &Arc<Self>, mut state: MutexGuard<'_, ActivationState<H>>) {
        let mut next = state.writer.next(&self.context());
        drop(state);
        while let Some(action) = next {
            match action {
                Action::Read => self.actor_type.spawn(self.clone().read()),
                Action::Commit(draft) => {
                    let work = draft.is_background().then(|| self.actor_type.alarm.work());
                    self.actor_type.spawn(self.clone().commit(draft, work));
                }
                Action::Answer(waiter, result) => waiter(result).into_iter().for_each(Job::run),
                Action::WakeAfter(delay) => {
                    let due = self.actor_type.now() + delay;
                    if self.actor_type.writers.push(self, due) {
                        self.actor_type.wake_at(due);
                    }
                }
                Action::ReportLoss(error) => {
                    tracing::error!(target: quark_core::HANDLER, actor_type = %self.actor_type.name, actor_id = %self.id(), %error, "the last changes of an actor are lost");
                }
            }
            next = self.lock().writer.next(&self.context());
        }
    }

    async fn read(self: Arc<Self>) {
        let found = match self.actor_type.link() {
            Some(link) => link.read(self.key()).await,
            None => Err(silo_ended()),
        };
        let mut state = self.lock();
        state.writer.read_ended(&self.context(), found);
        self.drive(state);
    }

    /// `background` makes a test clock wait for a commit that it has caused.
    async fn commit(self: Arc<Self>, draft: Draft, background: Option<WorkGuard>) {
        let actor_type = &self.actor_type;
        let Some(caller) = actor_type.caller.get() else { return };
        let sent = match actor_type.link() {
            Some(link) => link.commit(self.key(), caller.id().as_str().into(), draft).await,
            None => Err(silo_ended()),
        };
        if let Ok((_, Some(first_due))) = sent {
            reader::notify(caller, &actor_type.options.clock, self.key().partition(), first_due);
        }
        let mut state = self.lock();
        match state.writer.commit_ended(&self.context(), sent.map(|(outcome, _)| outcome)) {
            Some(Finding::SetBack) => actor_type.store_health.report_rollback(),
            Some(Finding::Conflict { winner, ends_object }) => {
                if ends_object {
                    state.lifecycle.end(EndReason::Failed);
                }
                if let Some(winner) = winner {
                    actor_type.concessions.concede(caller, self.id().clone(), winner);
                }
            }
            None => {}
        }
        self.drive(state);
        if background.is_some() {
            self.run_next();
            actor_type.handover.actor_ended(&self.ring_key);
            actor_type.remove_if_unused(&self);
        }
    }
}

/// A silo that was dropped is like a killed one: its remaining turns store nothing.
fn silo_ended() -> Error {
    Error::new(ErrorKind::NotRunning, "the silo has ended").with_delivered(Delivered::No)
}
