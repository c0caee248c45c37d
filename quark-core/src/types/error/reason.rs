//! Why an error has occurred, where Quark acts on more than its kind.

use super::{Error, ErrorKind};

/// Tells errors of one kind apart. The numbers are stored, and do not travel between silos. Not a stable interface.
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
    /// A silo does not know the method of a call.
    UnknownMethod,
    /// A silo knows no calls with a key.
    KeysUnsupported,
    /// A task has not begun by the time of its `expires`.
    Expired,
    /// The run of a job has ended because the job only waits. This one is never stored.
    Suspended = 100,
}

impl Reason {
    /// Reads a stored number.
    #[must_use]
    pub fn from_number(number: i32) -> Option<Self> {
        use Reason::*;
        [JobTimeout, TurnTimeout, NoTimeLeft, ExpiredWrite, UnknownMethod, KeysUnsupported, Expired]
            .into_iter()
            .find(|reason| *reason as i32 == number)
    }

    /// Finds the reason in the message of an error that an earlier release has stored or sent. Those messages can no longer change.
    #[must_use]
    pub fn of_earlier_release(error: &Error) -> Option<Self> {
        let message = error.message();
        let encoding = || message.strip_prefix("encoding=")?.split(": ").next();
        match error.kind() {
            ErrorKind::Cancelled
                if message.starts_with("was cancelled, because it has not ended within timeout=") =>
            {
                Some(Self::JobTimeout)
            }
            ErrorKind::InvalidArgument if message.starts_with("method=\"quark.") => Some(Self::UnknownMethod),
            // A key travels behind the name of the encoding, which a message may shorten.
            ErrorKind::InvalidArgument if encoding()?.contains([';', '…']) => Some(Self::KeysUnsupported),
            _ => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_messages_of_earlier_releases_give_their_reasons() {
        let timed_out = "was cancelled, because it has not ended within timeout=2";
        for (error, reason) in [
            (Error::new(ErrorKind::Cancelled, timed_out), Some(Reason::JobTimeout)),
            (Error::new(ErrorKind::HandlerFailed, timed_out), None),
            (Error::invalid("method", "quark.ask", "is reserved"), Some(Reason::UnknownMethod)),
            (Error::invalid("method", "add", "is private"), None),
            (Error::invalid("encoding", "json;key=7", "must be json"), Some(Reason::KeysUnsupported)),
            (Error::invalid("encoding", "raw", "must be json; see the manual"), None),
        ] {
            assert_eq!(Reason::of_earlier_release(&error), reason, "{error}");
        }
    }
}
