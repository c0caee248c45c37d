//! A handle to one running step, which does not name the type of its host: saves for it, and checks what it wants stored.

use std::sync::Arc;

use bytes::Bytes;
use quark_core::{Error, ErrorKind, Result};

use super::collections::Collections;
use super::errand::Errand;
use super::job::Host;
use super::loans::Loan;
use super::slot::{ActorOf, Slot, silo_ended};
use crate::actor::Answer;
use crate::letter::{Addressed, Letter};
use crate::shelves::{Index, ItemChanges};
use crate::storage::commit::RowChange;
use crate::storage::queues::{MessageId, Queue};
use crate::storage::{ActorKey, Committer};
use crate::turn_changes::TurnChanges;

/// Does the work of the commands of a `Door`, and of the methods of [`Job`](super::Job) with the same names.
pub(crate) struct Saver {
    target: Arc<dyn SaveTarget>,
    number: u64,
    /// The job that takes this turn.
    errand: Option<Arc<Errand>>,
}

impl Saver {
    pub(super) fn new(target: Arc<dyn SaveTarget>, number: u64, errand: Option<Arc<Errand>>) -> Self {
        Self { target, number, errand }
    }

    pub(crate) fn save(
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
        let answer = match self.errand.clone() {
            Some(errand) => errand.guard(&mut changes, answer),
            None => answer,
        };
        self.target.clone().save(self.number, state, changes, answer);
    }

    pub(crate) fn check_may_save(&self) -> Result<()> {
        self.target.check_may_save()
    }

    pub(crate) fn collections(&self, changes: &TurnChanges) -> Collections {
        Collections::of_turn(self.target.clone(), changes.edits(|| self.target.index()))
    }

    /// Same as [`collections`](Self::collections), unless the step was given up before it got its index, which is then not its own.
    pub(crate) fn collections_in_time(&self, changes: &TurnChanges) -> Result<Collections> {
        let is_first_use = changes.used_edits().is_none();
        let collections = self.collections(changes);
        if is_first_use {
            self.check_in_time()?;
        }
        Ok(collections)
    }

    /// # Errors
    /// `HANDLER_FAILED` if the step was given up.
    pub(crate) fn check_in_time(&self) -> Result<()> {
        if self.target.is_with_host(self.number) {
            return Ok(());
        }
        let ActorKey { actor_type, actor_id } = self.target.place().key();
        let message = format!("{actor_type}/{actor_id} took too long and was given up; nothing is stored");
        Err(Error::new(ErrorKind::HandlerFailed, message))
    }

    /// # Errors
    /// `INVALID_ARGUMENT` for an interleaved method or a job.
    pub(crate) fn check_is_turn(&self, method: &str) -> Result<()> {
        let problem = "is interleaved or a job, and timers and reminders call only methods that take turns";
        if self.target.place().runs_beside(method) {
            Err(Error::invalid("method", method, problem))
        } else {
            Ok(())
        }
    }

    pub(crate) fn check_reminders(&self) -> Result<()> {
        self.target.place().check_reminders()
    }

    pub(crate) fn enqueue(&self, changes: &mut TurnChanges, letter: Letter) -> Result<MessageId> {
        let (letter, sender, queue) = self.target.place().seal(letter)?;
        changes.rows().enqueue(&letter, sender, queue)
    }

    pub(crate) fn on_error(
        &self,
        changes: &mut TurnChanges,
        message: MessageId,
        instead: Letter,
    ) -> Result<()> {
        changes.rows().on_error(message, self.target.place().seal(instead)?.0)
    }

    pub(crate) fn cancel_jobs(&self, changes: &mut TurnChanges) {
        if self.target.place().has_queues() {
            changes.rows().push(RowChange::Clear { queue: Queue::JOBS, sender: None });
        }
    }

    pub(crate) fn finish_job(&self, changes: &mut TurnChanges) -> Result<()> {
        if self.errand.is_none() {
            return Err(Error::new(ErrorKind::InvalidArgument, "only the turn of a job can be its last one"));
        }
        changes.end_job();
        Ok(())
    }
}

pub(super) trait SaveTarget: Send + Sync {
    fn save(self: Arc<Self>, number: u64, state: Option<Bytes>, changes: TurnChanges, answer: Answer);
    fn check_may_save(&self) -> Result<()>;
    fn is_with_host(&self, number: u64) -> bool;
    fn place(&self) -> &dyn Place;
    /// Returns the index of the collections as the turn finds it.
    fn index(&self) -> Index;
    /// Returns what earlier turns have changed in collections, as far as the store may lack it.
    fn unstored_items(&self) -> Vec<Arc<ItemChanges>>;
    /// Has the actor read its record again after this turn.
    fn distrust(self: Arc<Self>);
}

/// An actor on this silo.
pub(super) trait Place {
    fn check_reminders(&self) -> Result<()>;
    fn has_queues(&self) -> bool;
    fn runs_beside(&self, method: &str) -> bool;
    fn key(&self) -> ActorKey;
    fn item_store(&self) -> Result<Committer>;
    fn max_state(&self) -> usize;
    /// Checks a letter of the actor. Returns it with its sender and its queue.
    fn seal(&self, letter: Letter) -> Result<(Addressed, Queue, Queue)>;
}

impl<H: Host> Place for Slot<H> {
    fn check_reminders(&self) -> Result<()> {
        self.directory().check_reminders()
    }

    fn has_queues(&self) -> bool {
        self.directory().check_queues().is_ok()
    }

    fn runs_beside(&self, method: &str) -> bool {
        self.directory().runs_beside(method)
    }

    fn key(&self) -> ActorKey {
        Self::key(self)
    }

    fn item_store(&self) -> Result<Committer> {
        self.directory().item_store()
    }

    fn max_state(&self) -> usize {
        self.directory().policy.max_state
    }

    fn seal(&self, letter: Letter) -> Result<(Addressed, Queue, Queue)> {
        let (directory, author) = (self.directory(), self.key());
        directory.check_queues()?;
        let letter = letter.seal(Some(&author), directory.caller().ok_or_else(silo_ended)?)?;
        let (sender, to) = (Queue::of(&author), letter.to());
        let is_job = to.actor_type == author.actor_type && directory.queue_for(&letter.body)? == Queue::JOBS;
        // Its own jobs go where `cancel_jobs` finds them. Those for others keep their order with earlier messages.
        let queue = if is_job && to == author { Queue::JOBS } else { sender.clone() };
        Ok((letter, sender, queue))
    }
}

impl<H: Host> SaveTarget for Slot<H> {
    fn save(self: Arc<Self>, number: u64, state: Option<Bytes>, changes: TurnChanges, answer: Answer) {
        let success = self.directory().success(state, changes);
        self.tell(|actor, cx| actor.save(cx, number, success, answer));
    }

    fn check_may_save(&self) -> Result<()> {
        self.read(ActorOf::<H>::check_may_save)
    }

    fn is_with_host(&self, number: u64) -> bool {
        self.read(|actor| actor.is_with_host(number))
    }

    fn place(&self) -> &dyn Place {
        self
    }

    fn index(&self) -> Index {
        self.read(ActorOf::<H>::newest_index).map(Arc::unwrap_or_clone).unwrap_or_default()
    }

    fn unstored_items(&self) -> Vec<Arc<ItemChanges>> {
        self.read(ActorOf::<H>::unstored_items)
    }

    fn distrust(self: Arc<Self>) {
        self.tell(|actor, _| actor.distrust_object());
    }
}

impl<H: Host> SaveTarget for Loan<H> {
    fn save(self: Arc<Self>, _number: u64, state: Option<Bytes>, changes: TurnChanges, answer: Answer) {
        Self::save(&self, self.directory().success(state, changes), answer);
    }

    fn check_may_save(&self) -> Result<()> {
        Ok(())
    }

    /// Only the owner knows. The loan has its own index, so its reads stay right.
    fn is_with_host(&self, _number: u64) -> bool {
        true
    }

    fn place(&self) -> &dyn Place {
        self.slot()
    }

    fn index(&self) -> Index {
        self.lent_index().clone()
    }

    /// A loan begins when all earlier turns are stored.
    fn unstored_items(&self) -> Vec<Arc<ItemChanges>> {
        Vec::new()
    }

    /// The owner finds out by its own next read or write.
    fn distrust(self: Arc<Self>) {}
}
