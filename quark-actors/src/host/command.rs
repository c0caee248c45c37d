//! What a running method can ask of Quark, what it gets back, and the ways to wait for that.

use std::ops::Range;

use bytes::Bytes;
use quark_core::{BoxFuture, Error, ErrorKind, Result, host};

use super::step::Step;
use crate::persist::turn_changes::{Then, Timer};
use crate::storage::queues::MessageId;
use crate::storage::transactions::Transaction;
use crate::values::collection_rows::{Item, MapKey, MapRange};
use crate::values::letter::Letter;
use crate::values::reminder::Schedule;

/// A request to a [`Door`](super::Door). A text is the name of the method, reminder, log or map. Changes are stored with their turn,
/// and their reply is [`Reply::Done`] unless it says otherwise. Only `Save` and the last four have to be waited for.
#[non_exhaustive]
pub enum Command<'a> {
    /// Calls a method at regular intervals while the actor lives.
    SetTimer(&'a str, Timer),
    /// Cancels the timer of a method, if there is one.
    CancelTimer(&'a str),
    /// Calls a method later, even if the actor has ended by then.
    Remind(&'a str, Schedule),
    /// Cancels a reminder, if there is one.
    CancelReminder(&'a str),
    /// Ends the actor after this turn.
    End(Then),
    /// Deletes the actor after this turn, with the outcomes of its jobs, its keys, and what was set aside.
    Forget,
    /// Sends a message or starts a job. The reply is [`Reply::Message`].
    Enqueue(Letter),
    /// Names the letter to send if a message of this turn is refused or given up.
    OnError(MessageId, Letter),
    /// Cancels the actor's jobs.
    CancelJobs,
    /// Makes this the last turn of its job.
    FinishJob,
    /// Makes this turn a step of its job, with this result. A host says so before the method runs, and again with the result.
    StoreStep(&'a Step, Bytes),
    /// Fails unless the outcome of this turn's atomic code would be kept now. That code is this step's, if one is given.
    #[doc(hidden)]
    CheckOutcome(Option<&'a Step>),
    /// The same just before the COMMIT of that code. After a success, nothing discards the outcome.
    #[doc(hidden)]
    KeepOutcome(Option<&'a Step>),
    /// Has the commit of this turn join a transaction of the application.
    #[doc(hidden)]
    Join(Transaction),
    /// Stores the changes so far with this state; `None` if that has not changed.
    Save(Option<Bytes>),
    /// Adds an entry to a log. The reply is [`Reply::Position`].
    Append(&'a str, Item),
    /// Drops the entries of a log before a position.
    Trim(&'a str, u64),
    /// Sets a value of a map.
    Set(&'a str, MapKey, Item),
    /// Removes a key from a map, if it is there.
    Remove(&'a str, MapKey),
    /// Removes all keys from a map.
    Clear(&'a str),
    /// Asks for the [`Reply::Positions`] of a log.
    Positions(&'a str),
    /// Reads [`Reply::Items`] from a position of a log, by default the first, up to a limit.
    Read(&'a str, Option<u64>, usize),
    /// Reads this many [`Reply::Items`] from the end of a log, the oldest first.
    Last(&'a str, usize),
    /// Reads the value of a key, as [`Reply::Items`] with one or none.
    Get(&'a str, MapKey),
    /// Reads [`Reply::Pairs`] of a map, in the order of their keys.
    Pairs(&'a str, MapRange),
}

impl Command<'_> {
    pub(super) fn only_reads(&self) -> bool {
        matches!(self, Self::Positions(_) | Self::Read(..) | Self::Last(..) | Self::Get(..) | Self::Pairs(..))
    }
}

/// The result of a [`Command`].
#[non_exhaustive]
pub enum Reply {
    /// The command has no result.
    Done,
    /// The message that was enqueued.
    Message(MessageId),
    /// The position of a new entry.
    Position(u64),
    /// The position of a log's first entry, and that of the next one.
    Positions(Range<u64>),
    /// Entries of a log, or a value of a map.
    Items(Vec<Item>),
    /// Keys and values of a map.
    Pairs(Vec<(MapKey, Item)>),
}

/// Takes the value out of the reply that a command is known to have.
macro_rules! reply_as {
    ($($variant:ident: $value:ty),*) => {$(
        impl From<Reply> for $value {
            fn from(reply: Reply) -> Self {
                let Reply::$variant(value) = reply else { unreachable!("the command has another reply") };
                value
            }
        }
    )*};
}

reply_as!(Position: u64, Positions: Range<u64>, Items: Vec<Item>, Pairs: Vec<(MapKey, Item)>);

/// The reply to a command that has been given. It can be awaited, or taken with one of these methods.
#[must_use = "the command may have failed"]
pub struct Pending(Result<Progress>);

pub(super) enum Progress {
    Ready(Reply),
    Waiting(BoxFuture<'static, Result<Reply>>),
}

impl Pending {
    pub(super) fn new(begun: Result<Progress>) -> Self {
        Self(begun)
    }

    /// Returns the error of a command that was not allowed, and so has changed nothing.
    #[must_use]
    pub fn rejection(&self) -> Option<&Error> {
        self.0.as_ref().err()
    }

    /// Returns the reply of a command that never waits.
    ///
    /// # Errors
    /// Those of the command; `INTERNAL` for one that does wait.
    pub fn now(self) -> Result<Reply> {
        match self.0? {
            Progress::Ready(reply) => Ok(reply),
            Progress::Waiting(_) => Err(Error::new(ErrorKind::Internal, "the command must be waited for")),
        }
    }

    /// Blocks until the reply is there. For hosts on the process-wide runtime, as is [`then`](Self::then).
    ///
    /// # Errors
    /// Those of the command, and of [`host::run`].
    pub fn wait(self) -> Result<Reply> {
        host::run(self.into_future())
    }

    /// Passes the reply to a function, which runs on the runtime and must not block.
    ///
    /// # Errors
    /// Those of [`host::handle`]. The function is then dropped.
    pub fn then(self, function: impl FnOnce(Result<Reply>) + Send + 'static) -> Result<()> {
        host::handle()?.spawn(async move { function(self.await) });
        Ok(())
    }
}

impl IntoFuture for Pending {
    type Output = Result<Reply>;
    type IntoFuture = BoxFuture<'static, Result<Reply>>;

    fn into_future(self) -> Self::IntoFuture {
        match self.0 {
            Ok(Progress::Waiting(reply)) => reply,
            _ => Box::pin(std::future::ready(self.now())),
        }
    }
}
