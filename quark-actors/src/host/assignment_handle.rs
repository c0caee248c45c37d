//! A handle to one running assignment, which does not name the type of its host: saves for it, and checks what it wants stored.

use std::sync::Arc;

use bytes::Bytes;
use quark_core::host::RetryAdvice;
use quark_core::{Error, ErrorKind, Result};

use super::collections::Collections;
use super::save_target::SaveTarget;
use super::step::Step;
use crate::persist::turn_changes::{Then, TurnChanges};
use crate::persist::type_context::silo_ended;
use crate::rules::actors::{Answer, Success};
use crate::rules::runs::JobRun;
use crate::rules::runs::code::Fate;
use crate::storage::queues::{MessageId, Queue};
use crate::storage::transactions::Transaction;
use crate::storage::{ActorKey, no_transactions};
use crate::values::letter::{Letter, OutgoingMessage};

/// Does the work of the commands of a `Door`, and of the methods of [`HostAssignment`](super::HostAssignment) with the same names.
pub(super) struct AssignmentHandle {
    target: Arc<dyn SaveTarget>,
    number: u64,
    /// The job that takes this turn.
    job: Option<Arc<JobRun>>,
    has_atomic_tasks: bool,
}

impl AssignmentHandle {
    pub(super) fn new(
        target: Arc<dyn SaveTarget>,
        number: u64,
        job: Option<Arc<JobRun>>,
        has_atomic_tasks: bool,
    ) -> Self {
        Self { target, number, job, has_atomic_tasks }
    }

    pub(super) fn save(
        &self,
        state: Option<Bytes>,
        changes: &mut TurnChanges,
        answer: impl FnOnce(Result<()>) + Send + 'static,
    ) {
        // A save that is refused must leave the changes to the end of the turn.
        if let Err(error) = self.target.check_may_save() {
            return answer(Err(error));
        }
        let (taken, confirm) = (changes.take_stored(), changes.confirmation());
        let (mut changes, answer): (_, Answer) = (taken, Box::new(|saved| answer(saved.map(|_| confirm()))));
        let answer = guarded(self.job.clone(), &mut changes, answer);
        self.target.clone().save(
            self.number,
            Success::new(self.target.context().policy(), state, changes),
            answer,
        );
    }

    pub(super) fn check_may_save(&self) -> Result<()> {
        self.target.check_may_save()
    }

    pub(super) fn collections(&self, changes: &TurnChanges) -> Collections {
        Collections::of_turn(self.target.clone(), changes.edits(|| self.target.index()))
    }

    /// Same as [`collections`](Self::collections), unless the assignment was given up before it got its index, which is then not its own.
    pub(super) fn collections_in_time(&self, changes: &TurnChanges) -> Result<Collections> {
        let is_first_use = changes.used_edits().is_none();
        let collections = self.collections(changes);
        if is_first_use {
            self.check_in_time()?;
        }
        Ok(collections)
    }

    /// # Errors
    /// `HANDLER_FAILED` if the assignment was given up.
    pub(super) fn check_in_time(&self) -> Result<()> {
        if self.target.is_with_host(self.number) {
            return Ok(());
        }
        let ActorKey { actor_type, actor_id } = self.target.key();
        let message = format!("{actor_type}/{actor_id} took too long and was given up; nothing is stored");
        Err(Error::new(ErrorKind::HandlerFailed, message))
    }

    pub(super) fn is_job(&self, method: &str) -> bool {
        self.target.context().operations().is_job(method)
    }

    /// # Errors
    /// `INVALID_ARGUMENT` for a job.
    pub(super) fn check_is_no_job(&self, method: &str) -> Result<()> {
        let problem = "is a job, which no timer can start; call a method that sends it";
        if self.is_job(method) { Err(Error::invalid("method", method, problem)) } else { Ok(()) }
    }

    pub(super) fn check_reminders(&self) -> Result<()> {
        self.target.context().check_reminders()
    }

    pub(super) fn enqueue(&self, changes: &mut TurnChanges, letter: Letter) -> Result<MessageId> {
        changes.rows().enqueue(&self.seal(letter)?, Queue::of(&self.target.key()))
    }

    pub(super) fn on_error(
        &self,
        changes: &mut TurnChanges,
        message: MessageId,
        instead: Letter,
    ) -> Result<()> {
        changes.rows().on_error(message, self.seal(instead)?)
    }

    pub(super) fn cancel_jobs(&self, changes: &mut TurnChanges) {
        if self.target.context().check_queues().is_ok() {
            changes.rows().cancel_jobs();
        }
    }

    pub(super) fn forget(&self, changes: &mut TurnChanges) {
        changes.end(Then::Delete);
        if self.target.context().check_queues().is_ok() {
            changes.forget();
        }
    }

    pub(super) fn finish_job(&self, changes: &mut TurnChanges) -> Result<()> {
        if self.job.is_none() {
            return Err(Error::new(ErrorKind::InvalidArgument, "only the turn of a job can be its last one"));
        }
        if self.target.context().is_task() && !self.has_atomic_tasks {
            let message = "a task has no last turn, which would end it without its result; return instead";
            return Err(Error::new(ErrorKind::InvalidArgument, message).with_retry_advice(RetryAdvice::Never));
        }
        changes.end_job();
        Ok(())
    }

    pub(super) fn store_step(&self, changes: &mut TurnChanges, step: &Step, result: Bytes) -> Result<()> {
        step.store_with(self.job.as_ref(), self.number, changes, result)
    }

    pub(super) fn check_outcome(&self, step: Option<&Step>) -> Result<()> {
        let undecided = self.job.as_ref().filter(|job| !job.code().commits(self.number));
        undecided.map_or(Ok(()), |job| check_atomic_value(job, step))
    }

    /// The commit begins before the check, so that a stop is either seen here, or sees the commit.
    pub(super) fn keep_outcome(&self, step: Option<&Step>) -> Result<()> {
        let Some(job) = &self.job else { return Ok(()) };
        job.code().begin_commit(self.number);
        check_atomic_value(job, step).inspect_err(|_| job.code().end_commit(self.number))
    }

    pub(super) fn join(&self, changes: &mut TurnChanges, transaction: Transaction) -> Result<()> {
        if !self.target.context().link().is_ok_and(|link| link.transactions().is_some()) {
            return Err(no_transactions());
        }
        self.target.check_may_join().inspect_err(|_| self.job.iter().for_each(|job| job.leave()))?;
        if changes.rows().transaction().is_some() {
            let message = "a turn has one transaction; make the method that calls both atomic";
            return Err(Error::new(ErrorKind::InvalidArgument, message));
        }
        changes.rows().join(transaction);
        Ok(())
    }

    /// Checks a letter of the actor.
    fn seal(&self, letter: Letter) -> Result<OutgoingMessage> {
        let (context, author) = (self.target.context(), self.target.key());
        context.check_queues()?;
        let letter = letter.seal(Some(&author), context.caller().ok_or_else(silo_ended)?)?;
        if letter.to().actor_type == author.actor_type {
            context.check_message(&letter.body)?;
        }
        Ok(letter)
    }
}

fn check_atomic_value(job: &JobRun, step: Option<&Step>) -> Result<()> {
    match step {
        Some(step) => step.check_atomic_value(),
        None if job.ended_code().fate() == Fate::Kept => Ok(()),
        None => {
            job.stop_without_outcome();
            Err(job.cancelled_error())
        }
    }
}

/// Makes the commit of a turn depend on the claim of its job, if it has one. Returns the answer to use in place of `answer`.
pub(super) fn guarded(job: Option<Arc<JobRun>>, changes: &mut TurnChanges, answer: Answer) -> Answer {
    let Some(job) = job else { return answer };
    let decided = job.guard(changes);
    Box::new(move |stored| {
        decided(&stored);
        answer(stored);
    })
}
