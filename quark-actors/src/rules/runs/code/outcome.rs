//! Whether the outcome of code is kept. No I/O, clocks or locks.
//!
//! Plain code is judged when it has ended, and atomic code just before its COMMIT. Both are functions here, so they cannot differ.
//!
//! 1. **Code whose run was stopped has no outcome.** But the end of a cancelled job stores, for a retry, that of a step which has
//!    ended without knowing. A child without steps that was cancelled for its parent, and has returned without knowing, is done.
//! 2. **Neither has code that has learned of its timeout or of its lost race**, because it may have left its work half done.
//! 3. **Any other value after the timeout counts as a timeout.** That of a step with an undo is kept, because its effect could not be
//!    undone otherwise. So is that of an actor's method, which another attempt would only fetch again.
//! 4. **A decision to keep is final.** While the commit of atomic code is under way, [nothing gives it up](super::JobCode::begin_commit).

/// What is known of one attempt and its timeout. It only moves down this list.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Lateness {
    #[default]
    InTime,
    /// It has ended after its timeout.
    Late,
    /// Its function has learned of its timeout.
    Told,
}

impl Lateness {
    pub(crate) fn reach(&mut self, other: Self) {
        *self = other.max(*self);
    }
}

/// What is known of code that has ended.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct EndedCode {
    /// A limit, a cancellation, a takeover or a stop has ended its run.
    pub(crate) is_stopped: bool,
    /// It has learned that nobody wants its result.
    pub(crate) knows_of_loss: bool,
    pub(crate) lateness: Lateness,
    /// It has returned a value, and is a step with an undo or the plain method of an actor.
    pub(crate) may_be_late: bool,
}

/// What becomes of the outcome of code.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Fate {
    Kept,
    /// Its attempt has failed.
    TimedOut,
    /// Its step is cancelled.
    Unwanted,
    /// The ending of its run says what follows.
    Stopped,
}

impl EndedCode {
    pub(crate) fn fate(self) -> Fate {
        match self.lateness {
            _ if self.is_stopped => Fate::Stopped,
            _ if self.knows_of_loss => Fate::Unwanted,
            Lateness::InTime => Fate::Kept,
            Lateness::Late if self.may_be_late => Fate::Kept,
            Lateness::Late | Lateness::Told => Fate::TimedOut,
        }
    }
}

#[cfg(test)]
mod tests;
