//! Quark's error type: a kind with a fixed number, a message, and whether the handler got the request.
//!
//! The wire and both bindings use these numbers; tests compare the lists in C and Python with [`ErrorKind::ALL`].

mod handler_code;
mod reason;
mod truncation;

use std::fmt;
use std::num::NonZero;

use bytes::Bytes;

pub use self::handler_code::HandlerCode;
pub use self::reason::Reason;
pub use self::truncation::{cut, one_line};
pub(crate) use self::truncation::{shortened, truncated};

/// `Result` with Quark's [`Error`].
pub type Result<T, E = Error> = std::result::Result<T, E>;

macro_rules! error_kinds {
    ($($(#[doc = $doc:literal])+ $variant:ident = $number:literal, $code:literal, $delivered:ident, $retryable:literal;)+) => {
        /// The kind of an error. The numbers are part of the wire protocol and of the C ABI: they never change, new
        /// ones are appended.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
        #[non_exhaustive]
        #[repr(i32)]
        pub enum ErrorKind { $($(#[doc = $doc])+ $variant = $number,)+ }

        impl ErrorKind {
            /// Every kind, ordered by number.
            pub const ALL: &'static [ErrorKind] = &[$(ErrorKind::$variant,)+];

            /// Returns the name, `TIMEOUT` for example.
            #[must_use]
            pub const fn code(self) -> &'static str { match self { $(ErrorKind::$variant => $code,)+ } }

            /// The delivery state assumed unless the error says otherwise.
            const fn usual_delivery(self) -> Delivered { match self { $(ErrorKind::$variant => Delivered::$delivered,)+ } }

            const fn usually_retryable(self) -> bool { match self { $(ErrorKind::$variant => $retryable,)+ } }

            /// Returns a one-sentence description.
            #[must_use]
            pub const fn description(self) -> &'static str { match self { $(ErrorKind::$variant => concat!($($doc),+),)+ } }
        }
    };
}

error_kinds! {
    /// An argument cannot be used; the message names it and its value.
    InvalidArgument = 1, "INVALID_ARGUMENT", No, false;
    /// Before start, after stop, or in a forked child.
    NotRunning = 2, "NOT_RUNNING", No, false;
    /// No silo in the view serves that actor type.
    NoSilo = 3, "NO_SILO", No, true;
    /// There was no link to the owner before the deadline.
    Unreachable = 4, "UNREACHABLE", No, true;
    /// The link broke after the request was sent.
    ConnectionLost = 5, "CONNECTION_LOST", Unknown, false;
    /// The deadline passed.
    Timeout = 6, "TIMEOUT", Unknown, false;
    /// The caller gave up.
    Cancelled = 7, "CANCELLED", Unknown, false;
    /// A bounded queue is full, or the system gives no thread.
    Overloaded = 8, "OVERLOADED", No, true;
    /// A payload, or the state of an actor, exceeds its limit; the message has both sizes.
    PayloadTooLarge = 9, "PAYLOAD_TOO_LARGE", No, false;
    /// The handler or method raised, refused, panicked, took too long or dropped the request.
    HandlerFailed = 10, "HANDLER_FAILED", Yes, false;
    /// The target has no handler for that actor type.
    NoHandler = 11, "NO_HANDLER", No, false;
    /// The target does not own the actor and could not pass the request on.
    NotOwner = 12, "NOT_OWNER", No, true;
    /// Redis or gossip cannot be reached, or refuses the silo.
    MembershipUnavailable = 13, "MEMBERSHIP_UNAVAILABLE", No, false;
    /// TLS or identity was refused, by either side.
    Unauthenticated = 14, "UNAUTHENTICATED", No, false;
    /// The peer sent an invalid message.
    Protocol = 15, "PROTOCOL", Unknown, false;
    /// A defect of Quark itself; never used for anything else.
    Internal = 16, "INTERNAL", Unknown, false;
    /// Another live silo has the id; the message names its endpoint.
    IdInUse = 17, "ID_IN_USE", No, false;
    /// The listen address is taken.
    AddressInUse = 18, "ADDRESS_IN_USE", No, false;
    /// The owner of the actor may be cut off from the cluster or evicted, and serves nothing at the moment.
    Isolated = 19, "ISOLATED", No, true;
    /// Two silos differ in their cluster, protocol, transport or store, or do not support the number of
    /// virtual nodes. Or the store has an earlier format than this release needs.
    Incompatible = 20, "INCOMPATIBLE", No, false;
    /// The call would wait for itself, or turns of actors would wait for each other; the message names them.
    Reentrant = 21, "REENTRANT", No, false;
    /// The actor could not start; the message has the reason.
    ActivationFailed = 22, "ACTIVATION_FAILED", No, true;
    /// Another object of the actor stored its state first; nothing of this turn is stored.
    Conflict = 23, "CONFLICT", Yes, false;
    /// The store for the states of actors is unavailable, slow, full or unusable.
    StorageUnavailable = 24, "STORAGE_UNAVAILABLE", Unknown, false;
}

impl ErrorKind {
    /// Returns the number on the wire and in the C ABI.
    #[must_use]
    pub const fn number(self) -> i32 {
        self as i32
    }

    /// Returns the kind with this number, if known.
    #[must_use]
    pub fn from_number(number: i32) -> Option<Self> {
        Self::ALL.iter().copied().find(|kind| kind.number() == number)
    }
}

impl fmt::Display for ErrorKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.code())
    }
}

/// Tells whether a request reached its handler.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[repr(i32)]
pub enum Delivered {
    /// Certainly not: it is safe to send it again.
    No = 1,
    /// Yes, exactly once.
    Yes = 2,
    /// Unknown: at most once.
    Unknown = 3,
}

impl Delivered {
    /// Returns `no`, `yes` or `unknown`.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::No => "no",
            Self::Yes => "yes",
            Self::Unknown => "unknown",
        }
    }

    /// Returns the value with this number on the wire.
    #[must_use]
    pub const fn from_number(number: i32) -> Option<Self> {
        match number {
            1 => Some(Self::No),
            2 => Some(Self::Yes),
            3 => Some(Self::Unknown),
            _ => None,
        }
    }
}

impl fmt::Display for Delivered {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

/// Any error of Quark.
///
/// Moving it is cheap (one pointer). `Display` prints `CODE: message`.
#[derive(Clone, PartialEq, Eq)]
pub struct Error(Box<ErrorInner>);

#[derive(Clone, Eq)]
struct ErrorInner {
    kind: ErrorKind,
    message: String,
    delivered: Delivered,
    retryable: bool,
    view_version: Option<NonZero<u64>>,
    data: Bytes,
    is_refusal: bool,
    is_explicit_refusal: bool,
    retry_advice: Option<RetryAdvice>,
    reason: Option<Reason>,
    handler_code: Option<HandlerCode>,
    /// False if the code has come with the error of a call.
    is_own_code: bool,
}

/// What the error of a message, a job or a reminder says about its next attempt. It does not leave its silo.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RetryAdvice {
    /// The method asks for this pause, and has not failed.
    After(std::time::Duration),
    /// There is to be none.
    Never,
    /// The method ends its process, so the attempt counts as a crash.
    Crash,
}

impl PartialEq for ErrorInner {
    /// Compares what a caller can read, which the marks of a refusal are not.
    fn eq(&self, other: &Self) -> bool {
        (self.kind, self.delivered, self.retryable, self.view_version)
            == (other.kind, other.delivered, other.retryable, other.view_version)
            && (&self.message, &self.data, self.handler_code)
                == (&other.message, &other.data, other.handler_code)
    }
}

impl Error {
    /// Creates an error with the default delivery state and retryability of `kind`.
    #[must_use]
    #[cold]
    pub fn new(kind: ErrorKind, message: impl Into<String>) -> Self {
        Self(Box::new(ErrorInner {
            kind,
            message: message.into(),
            delivered: kind.usual_delivery(),
            retryable: kind.usually_retryable(),
            view_version: None,
            data: Bytes::new(),
            is_refusal: false,
            is_explicit_refusal: false,
            retry_advice: None,
            reason: None,
            handler_code: None,
            is_own_code: false,
        }))
    }

    /// Creates an `INVALID_ARGUMENT` error, `argument=value: problem`. Long values are shortened and secrets left out.
    #[must_use]
    #[cold]
    pub fn invalid(argument: &str, value: impl fmt::Debug, problem: &str) -> Self {
        Self::new(ErrorKind::InvalidArgument, format!("{argument}={}: {problem}", shortened(&value)))
    }

    /// Creates the error with which a handler fails its request on purpose. The caller gets `HANDLER_FAILED`, with the
    /// message and this [`handler_code`](Self::handler_code).
    #[must_use]
    pub fn of_handler(code: HandlerCode, message: impl Into<String>) -> Self {
        let mut error = Self::new(ErrorKind::HandlerFailed, message).with_received_code(code as i32);
        (error.0.is_own_code, error.0.is_refusal) = (true, !code.is_fault_of_service());
        error
    }

    /// Returns the code that the handler has given to its failure, if any.
    #[must_use]
    pub fn handler_code(&self) -> Option<HandlerCode> {
        self.0.handler_code
    }

    /// Sets the handler's code of an error that comes from the wire or from a store. Not a stable interface.
    #[doc(hidden)]
    #[must_use]
    pub fn with_received_code(mut self, number: i32) -> Self {
        self.0.handler_code = HandlerCode::from_number(number);
        self
    }

    /// Drops the code of another handler, which concerns a call of this one and would mislead its caller.
    pub(crate) fn without_received_code(self) -> Self {
        if self.0.is_own_code { self } else { self.with_received_code(0) }
    }

    /// Sets whether the handler got the request. This does not change [`is_retryable`](Self::is_retryable).
    #[must_use]
    pub fn with_delivered(mut self, delivered: Delivered) -> Self {
        self.0.delivered = delivered;
        self
    }

    /// Sets whether the call can be retried.
    #[must_use]
    pub fn with_retryable(mut self, retryable: bool) -> Self {
        self.0.retryable = retryable;
        self
    }

    /// Sets the version of the view that led to the error; 0 means none.
    #[must_use]
    pub fn with_view_version(mut self, view_version: u64) -> Self {
        self.0.view_version = NonZero::new(view_version);
        self
    }

    /// Adds machine-readable data, which travels with the error like the payload of a reply.
    #[must_use]
    pub fn with_data(mut self, data: impl Into<Bytes>) -> Self {
        self.0.data = data.into();
        self
    }

    /// Marks the answer of an actor that declines a request on purpose, so that its silo counts no failure.
    #[doc(hidden)]
    #[must_use]
    pub fn marked_as_refusal(mut self) -> Self {
        self.0.is_refusal = self.kind() == ErrorKind::HandlerFailed;
        self
    }

    pub(crate) fn is_refusal(&self) -> bool {
        self.0.is_refusal
    }

    /// Marks a refusal that no repetition would change. This mark reaches the caller, also on another silo.
    #[doc(hidden)]
    #[must_use]
    pub fn with_explicit_refusal(mut self, is_explicit: bool) -> Self {
        self.0.is_explicit_refusal = is_explicit && self.kind() == ErrorKind::HandlerFailed;
        self
    }

    /// See [`with_explicit_refusal`](Self::with_explicit_refusal).
    #[doc(hidden)]
    #[must_use]
    pub fn is_explicit_refusal(&self) -> bool {
        self.0.is_explicit_refusal
    }

    /// Returns the machine-readable data; usually empty.
    #[must_use]
    pub fn data(&self) -> &Bytes {
        &self.0.data
    }

    /// Sets what the error says about the next attempt of its operation. For hosts.
    #[doc(hidden)]
    #[must_use]
    pub fn with_retry_advice(mut self, advice: RetryAdvice) -> Self {
        self.0.retry_advice = Some(advice);
        self
    }

    /// Returns what [`with_retry_advice`](Self::with_retry_advice) has set.
    #[doc(hidden)]
    #[must_use]
    pub fn retry_advice(&self) -> Option<RetryAdvice> {
        self.0.retry_advice
    }

    /// Sets the [`reason`](Self::reason). Not a stable interface.
    #[doc(hidden)]
    #[must_use]
    pub fn with_reason(mut self, reason: impl Into<Option<Reason>>) -> Self {
        self.0.reason = reason.into();
        self
    }

    /// Returns what tells this error from others of its kind. Not a stable interface.
    #[doc(hidden)]
    #[must_use]
    pub fn reason(&self) -> Option<Reason> {
        self.0.reason
    }

    /// Returns the error for the caller of a method that did not catch this one. Any code but `HANDLER_FAILED` would mislead
    /// that caller about its own request, so it becomes the [`inner`](Self::inner) error.
    #[must_use]
    pub fn uncaught(self) -> Self {
        if self.kind() == ErrorKind::HandlerFailed {
            return self.without_received_code();
        }
        let (code, message, delivered) = (self.kind().number(), self.message(), self.delivered().as_str());
        let mut data =
            serde_json::json!({ "cause": { "code": code, "message": message, "delivered": delivered } });
        if self.reason() == Some(Reason::WaitInSlot) {
            data["cause"]["reason"] = (Reason::WaitInSlot as i32).into();
        }
        Self::new(ErrorKind::HandlerFailed, self.to_string()).with_data(data.to_string())
    }

    /// Returns the error of the call that made an actor's method fail, also through further actors.
    #[must_use]
    pub fn inner(&self) -> Option<Self> {
        let data: serde_json::Value = serde_json::from_slice(self.data()).ok()?;
        let cause = data.get("cause")?;
        let kind = ErrorKind::from_number(cause["code"].as_i64()?.try_into().ok()?)?;
        let delivered =
            [Delivered::No, Delivered::Yes].into_iter().find(|known| cause["delivered"] == known.as_str());
        let reason = cause["reason"].as_i64().and_then(|number| Reason::from_number(number.try_into().ok()?));
        Some(
            Self::new(kind, cause["message"].as_str()?)
                .with_reason(reason)
                .with_delivered(delivered.unwrap_or(Delivered::Unknown)),
        )
    }

    /// Returns the kind.
    #[must_use]
    pub fn kind(&self) -> ErrorKind {
        self.0.kind
    }

    /// Returns the message, which is meant for people.
    #[must_use]
    pub fn message(&self) -> &str {
        &self.0.message
    }

    /// Returns whether the handler got the request.
    #[must_use]
    pub fn delivered(&self) -> Delivered {
        self.0.delivered
    }

    /// For `NOT_OWNER`: the version of the view in which the refusing silo is not the owner. Each silo numbers its own
    /// views, and the numbers only grow.
    #[must_use]
    pub fn view_version(&self) -> Option<u64> {
        self.0.view_version.map(NonZero::get)
    }

    /// Returns true if the same call may succeed when repeated, without the risk of running twice.
    #[must_use]
    pub fn is_retryable(&self) -> bool {
        self.0.retryable
    }
}

/// The error for calls on anything that has not started or has stopped.
pub(crate) fn not_running() -> Error {
    Error::new(ErrorKind::NotRunning, "the silo is not running")
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.kind(), self.message())
    }
}

impl fmt::Debug for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{self} (delivered: {}, retryable: {})", self.delivered(), self.is_retryable())
    }
}

impl std::error::Error for Error {}

/// Lets async Rust handlers fail with a plain string, which becomes `HANDLER_FAILED`.
impl From<String> for Error {
    fn from(message: String) -> Self {
        Self::new(ErrorKind::HandlerFailed, message)
    }
}

impl From<&str> for Error {
    fn from(message: &str) -> Self {
        Self::new(ErrorKind::HandlerFailed, message)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_argument_that_holds_a_secret_is_not_repeated() {
        for secret in [
            "-----BEGIN PRIVATE KEY-----\nS3cret",
            "redis://ann:S3cret@h",
            "postgresql://ann:S3cret@h/shop",
            "host=db password=S3cret",
        ] {
            assert_eq!(Error::invalid("listen", secret, "is wrong").message(), "listen=…: is wrong");
        }
        for other in ["static://a@h:1", "redis://ann:***@h/0", "redis://h:1"] {
            assert!(Error::invalid("membership", other, "is wrong").message().contains(other));
        }
    }

    #[test]
    fn the_numbers_are_those_of_the_contract() {
        let order = [
            "INVALID_ARGUMENT",
            "NOT_RUNNING",
            "NO_SILO",
            "UNREACHABLE",
            "CONNECTION_LOST",
            "TIMEOUT",
            "CANCELLED",
            "OVERLOADED",
            "PAYLOAD_TOO_LARGE",
            "HANDLER_FAILED",
            "NO_HANDLER",
            "NOT_OWNER",
            "MEMBERSHIP_UNAVAILABLE",
            "UNAUTHENTICATED",
            "PROTOCOL",
            "INTERNAL",
            "ID_IN_USE",
            "ADDRESS_IN_USE",
            "ISOLATED",
            "INCOMPATIBLE",
            "REENTRANT",
            "ACTIVATION_FAILED",
            "CONFLICT",
            "STORAGE_UNAVAILABLE",
        ];
        let ours: Vec<_> = ErrorKind::ALL.iter().map(|kind| (kind.number(), kind.code())).collect();
        let theirs: Vec<_> = (1..).zip(order).collect();
        assert_eq!(ours, theirs);
        assert!(ErrorKind::from_number(0).is_none() && ErrorKind::from_number(25).is_none());
    }
}
