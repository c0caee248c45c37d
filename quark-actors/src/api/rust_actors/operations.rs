//! Messages, jobs and keys, as the methods of Rust actors use them.

use quark_core::{Result, Text};

use super::interleaved_methods::Beside;
use super::turn::Turn;
use crate::host::Command;
use crate::rules::runs::Operation;
use crate::values::letter::Letter;

/// Writes typed letters: `Account::to("bob").deposit(5)`. Implemented by the attribute [`actor`](crate::actor).
pub trait Addressee {
    /// Has a method for each turn and job of the actor, which returns a [`Letter`].
    type Letters;

    /// Addresses the actor with this id, which need not exist yet.
    fn to(id: impl Into<Text>) -> Self::Letters;
}

/// What a [`Turn`] can do with messages and jobs. All of it is stored with the turn, or not at all.
pub trait Enqueue {
    /// Sends a message, or starts a job. It takes effect once. Messages to one actor are handled in the order of their sending.
    ///
    /// # Errors
    /// `INVALID_ARGUMENT` without a store that keeps messages, and for a letter that could never be handled;
    /// `PAYLOAD_TOO_LARGE` beyond 10,000 messages or 8 MiB in one turn.
    fn enqueue(&mut self, letter: Letter) -> Result<()>;

    /// Cancels the actor's jobs.
    fn cancel_jobs(&mut self);

    /// Makes this the last turn of its job, which ends in the same commit.
    ///
    /// # Errors
    /// `INVALID_ARGUMENT` outside of a job, in a task, and in a turn that has saved.
    fn finish_job(&mut self) -> Result<()>;
}

/// Tells a method for which operation it runs.
pub trait InOperation {
    /// Returns the call with a key, the message, the job or the reminder; `None` in other work, which is never repeated.
    fn operation(&self) -> Option<&Operation>;
}

impl<S> Enqueue for Turn<S> {
    fn enqueue(&mut self, letter: Letter) -> Result<()> {
        self.door.ask(Command::Enqueue(letter)).now().map(drop)
    }

    fn cancel_jobs(&mut self) {
        self.door.tell(Command::CancelJobs);
    }

    fn finish_job(&mut self) -> Result<()> {
        self.door.ask(Command::FinishJob).now().map(drop)
    }
}

impl<S> InOperation for Turn<S> {
    fn operation(&self) -> Option<&Operation> {
        self.operation.as_deref()
    }
}

impl<S> InOperation for Beside<S> {
    fn operation(&self) -> Option<&Operation> {
        self.operation.as_ref()
    }
}
