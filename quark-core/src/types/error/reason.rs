//! Why an error has occurred, where Quark acts on more than its kind.

/// Tells errors of one kind apart. The numbers are stored, and do not travel between silos unless they say so. Not a stable interface.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reason {
    /// A job has outlasted its timeout.
    JobTimeout = 1,
    /// A turn has outlasted `turn_timeout`.
    TurnTimeout,
    /// The deadline that a call inherits from its request has passed.
    NoTimeLeft,
    /// A write has reached the store after its time limit.
    ExpiredWrite,
    /// A task has not begun by the time of its `expires`.
    Expired = 7,
    /// Code has run to its end, and its result cannot be stored as it is. So its job sends no undos.
    UnfitResult,
    /// Code has waited for a job while a task holds its slot for that code. This one also reaches callers, as their inner error.
    WaitInSlot = 20,
    /// The run of a job has ended because the job only waits. This one is never stored.
    Suspended = 100,
}

impl Reason {
    /// Reads a stored number.
    #[must_use]
    pub fn from_number(number: i32) -> Option<Self> {
        use Reason::*;
        [JobTimeout, TurnTimeout, NoTimeLeft, ExpiredWrite, Expired, UnfitResult, WaitInSlot]
            .into_iter()
            .find(|reason| *reason as i32 == number)
    }
}
