//! The one way in which a running method asks anything of Quark. The rules for all languages:
//!
//! 1. Only a turn or a hook changes anything. An interleaved method or a job reads what is stored.
//! 2. A turn or a hook that was given up gets an error for every command: the actor has gone on without it.
//! 3. A message, a call with a key, a step, the last turn of a job and a turn with a transaction have one commit, so they cannot save.
//! 4. Timers start no jobs.
//! 5. In a message, a job and a call with a key, only an explicit refusal refuses. Any other error may be over by the next attempt.
//!
//! Two more rules concern requests that do not come through here: a cancelled job gets no turn and, unless its host interrupts it,
//! makes no call; and a method cannot ask for a turn within its own (`engine/actors/interleave/run.rs`).

use std::sync::{Mutex, MutexGuard};

use bytes::Bytes;
use futures_util::TryFutureExt as _;
use quark_core::{BoxFuture, Delivered, Error, ErrorKind, Result};
use tokio::sync::oneshot;

use super::assignment::{Host, HostAssignment};
use super::assignment_handle::AssignmentHandle;
use super::collections::Collections;
use super::command::{Command, Pending, Progress, Reply};
use crate::persist::turn_changes::{Savepoint, TurnChanges};
use crate::rules::runs::Operation;
use crate::values::refusal::is_refusal;

/// Takes the commands of one run of a method or hook, and collects its changes.
pub struct Door {
    handle: AssignmentHandle,
    /// The collections of an interleaved method or a job; `None` in a turn or a hook.
    beside: Option<Collections>,
    needs_explicit_refusal: bool,
    changes: Mutex<TurnChanges>,
}

impl Door {
    /// Opens the door for the work of an assignment.
    #[must_use]
    pub fn of<H: Host>(assignment: &HostAssignment<H>) -> Self {
        Self {
            handle: assignment.handle(),
            beside: assignment.is_interleaved().then(|| assignment.collections(&TurnChanges::default())),
            needs_explicit_refusal: assignment.operation().is_some_and(Operation::needs_explicit_refusal),
            changes: Mutex::default(),
        }
    }

    /// Carries out a command, or begins to. A read sees the turn's changes up to now, whenever its reply is taken.
    pub fn ask(&self, command: Command<'_>) -> Pending {
        Pending::new(self.begin(command))
    }

    /// Carries out a change that fails only in a turn that was given up, which hears of that at its end.
    pub fn tell(&self, command: Command<'_>) {
        drop(self.begin(command));
    }

    fn begin(&self, command: Command<'_>) -> Result<Progress> {
        if !command.only_reads() {
            self.check_may_change()?;
        }
        let (handle, mut changes) = (&self.handle, self.changes());
        if self.beside.is_none() {
            handle.check_in_time()?;
        }
        let collections = || self.beside.clone().map_or_else(|| handle.collections_in_time(&changes), Ok);
        match command {
            Command::SetTimer(method, timer) => {
                handle.check_is_no_job(method)?;
                changes.set_timer(method, timer)?;
            }
            Command::CancelTimer(method) => changes.cancel_timer(method),
            Command::Remind(method, schedule) => {
                handle.check_reminders()?;
                changes.remind(method, schedule)?;
            }
            Command::CancelReminder(name) => changes.cancel_reminder(name),
            Command::End(then) => changes.end(then),
            Command::Forget => handle.forget(&mut changes),
            Command::Enqueue(letter) => return ready(Reply::Message(handle.enqueue(&mut changes, letter)?)),
            Command::OnError(message, instead) => handle.on_error(&mut changes, message, instead)?,
            Command::CancelJobs => handle.cancel_jobs(&mut changes),
            Command::FinishJob if changes.has_saved() => return Err(save_in_last_turn()),
            Command::FinishJob => handle.finish_job(&mut changes)?,
            Command::StoreStep(step, result) => handle.store_step(&mut changes, step, result)?,
            Command::CheckOutcome(step) => handle.check_outcome(step)?,
            Command::KeepOutcome(step) => handle.keep_outcome(step)?,
            Command::Join(transaction) => handle.join(&mut changes, transaction)?,
            Command::Save(state) => return self.save(state, &mut changes),
            Command::Append(log, entry) => {
                return ready(Reply::Position(collections()?.append(log, &entry)?));
            }
            Command::Trim(log, before) => collections()?.trim(log, before)?,
            Command::Set(map, key, value) => collections()?.set(map, &key, &value)?,
            Command::Remove(map, key) => collections()?.remove(map, &key)?,
            Command::Clear(map) => collections()?.clear(map)?,
            Command::Positions(log) => return ready(Reply::Positions(collections()?.positions(log)?)),
            Command::Read(log, start, limit) => {
                return later(collections()?.read(log, start, limit), Reply::Items);
            }
            Command::Last(log, count) => return later(collections()?.last(log, count), Reply::Items),
            Command::Get(map, key) => {
                return later(collections()?.get(map, key), |value| {
                    Reply::Items(value.into_iter().collect())
                });
            }
            Command::Pairs(map, range) => return later(collections()?.pairs(map, range), Reply::Pairs),
        }
        ready(Reply::Done)
    }

    fn save(&self, state: Option<Bytes>, changes: &mut TurnChanges) -> Result<Progress> {
        self.handle.check_may_save()?;
        if changes.ends_job() {
            return Err(save_in_last_turn());
        }
        if changes.is_step() || changes.rows().transaction().is_some() {
            let what = if changes.is_step() { "a step" } else { "an atomic method" };
            let message = format!("save() is not possible in {what}, which is stored once, at its end");
            return Err(Error::new(ErrorKind::InvalidArgument, message).with_delivered(Delivered::Yes));
        }
        let (sender, receiver) = oneshot::channel();
        self.handle.save(state, changes, |saved| drop(sender.send(saved)));
        let gone = |_| Err(Error::new(ErrorKind::NotRunning, "the silo ended during the save"));
        later(Box::pin(receiver.unwrap_or_else(gone)), |()| Reply::Done)
    }

    /// Checks that the run may change its actor, for a host that keeps the new state itself.
    ///
    /// # Errors
    /// `INVALID_ARGUMENT` in an interleaved method or a job.
    pub fn check_may_change(&self) -> Result<()> {
        let problem = "an interleaved method or a job changes its actor only in a turn that it takes (in C, see quark_turn_ask)";
        if self.beside.is_some() { Err(Error::new(ErrorKind::InvalidArgument, problem)) } else { Ok(()) }
    }

    /// Returns true if a method of the actor is a job.
    pub(crate) fn is_job(&self, method: &str) -> bool {
        self.handle.is_job(method)
    }

    /// Returns true in a message, a job and a call with a key.
    #[must_use]
    pub fn needs_explicit_refusal(&self) -> bool {
        self.needs_explicit_refusal
    }

    /// Returns true if a method that returns this error refuses its request, and false if it has failed.
    #[must_use]
    pub fn is_refused_by(&self, error: &Error) -> bool {
        !self.needs_explicit_refusal || is_refusal(error)
    }

    /// See [`TurnChanges::read_error`].
    #[must_use]
    pub fn read_error(&self) -> Option<Error> {
        self.changes().read_error()
    }

    /// Marks how far the changes have come, for a savepoint of the application's transaction. Not a stable interface.
    #[doc(hidden)]
    #[must_use]
    pub fn savepoint(&self) -> Savepoint {
        self.changes().savepoint()
    }

    /// Takes back the messages, reminders and timers since then. Returns true if a collection has changed, which stays so.
    #[doc(hidden)]
    #[must_use]
    pub fn roll_back(&self, to: Savepoint) -> bool {
        self.changes().roll_back(to)
    }

    /// Returns the changes with which to complete the assignment.
    #[must_use]
    pub fn into_changes(self) -> TurnChanges {
        self.changes.into_inner().expect("no panic while locked")
    }

    fn changes(&self) -> MutexGuard<'_, TurnChanges> {
        self.changes.lock().expect("no panic while locked")
    }
}

fn ready(reply: Reply) -> Result<Progress> {
    Ok(Progress::Ready(reply))
}

fn later<T: 'static>(work: BoxFuture<'static, Result<T>>, reply: fn(T) -> Reply) -> Result<Progress> {
    Ok(Progress::Waiting(Box::pin(work.map_ok(reply))))
}

fn save_in_last_turn() -> Error {
    let message = "save() is not possible in the last turn of a job, which is stored once, at its end";
    Error::new(ErrorKind::InvalidArgument, message).with_delivered(Delivered::Yes)
}
