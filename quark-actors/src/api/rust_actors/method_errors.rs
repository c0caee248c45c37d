//! Turns the errors, panics and timeouts of Rust methods into the errors that their callers see.

use std::any::type_name;
use std::hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher};
use std::mem::discriminant;
use std::panic::AssertUnwindSafe;
use std::task::Poll;

use futures_util::FutureExt as _;
use quark_core::{Error, ErrorKind, Result};

use crate::host::{Door, Host, HostAssignment};
use crate::rules::runs::Operation;
use crate::values::retry::RetryLater;

/// The reason why a method gave no reply. A method may return it, to choose between a refusal and a failure.
#[derive(Debug)]
pub enum MethodError {
    /// There is no such method, or it does not take these arguments. Nothing ran.
    Rejected(Error),
    /// The method declined the request. Any other error that a method returns means this.
    Refused(Error),
    /// The method panicked, took too long, or says that it has failed. `on_failure` applies, and the supervisor is told.
    Failed(Error),
}

impl MethodError {
    pub(super) fn is_failure(&self, door: &Door) -> bool {
        match self {
            Self::Rejected(_) => false,
            Self::Refused(error) => error.retry_advice().is_some() || !door.is_refused_by(error),
            Self::Failed(_) => true,
        }
    }

    pub(crate) fn into_inner(self) -> Error {
        let (Self::Rejected(error) | Self::Refused(error) | Self::Failed(error)) = self;
        error
    }
}

impl From<Error> for MethodError {
    fn from(error: Error) -> Self {
        Self::Refused(error)
    }
}

impl From<RetryLater> for MethodError {
    fn from(later: RetryLater) -> Self {
        Self::Failed(later.into())
    }
}

/// The errors that methods can return.
#[doc(hidden)]
#[diagnostic::on_unimplemented(
    message = "an actor's method cannot return the error `{Self}`",
    note = "give it `#[derive(Refusal)]`, or implement `From<{Self}>` for `quark_actors::Error`"
)]
pub trait IntoMethodError {
    /// Converts the error.
    fn into_method_error(self) -> MethodError;
}

#[diagnostic::do_not_recommend]
impl<E> IntoMethodError for E
where
    Error: From<E>,
{
    fn into_method_error(self) -> MethodError {
        MethodError::Refused(Error::from(self))
    }
}

impl IntoMethodError for MethodError {
    fn into_method_error(self) -> MethodError {
        self
    }
}

/// Returns true for the `Err` of any `Result`. A bound on `T` could say this, but would exclude all other types.
pub(super) fn is_err<T>(value: &T) -> bool {
    let path = |name: &'static str| name.split('<').next();
    let hasher = BuildHasherDefault::<DefaultHasher>::new();
    path(type_name::<T>()) == path(type_name::<Result<(), ()>>())
        && hasher.hash_one(discriminant(value)) == hasher.hash_one(discriminant(&Err::<(), ()>(())))
}

/// Finds the error in a value that may be a `Result` under another name, for messages and jobs, whose values nobody reads. In
/// `(&Returned(&value)).check()`, the compiler prefers the first trait where it applies.
#[doc(hidden)]
pub mod returned {
    use serde::Serialize;

    use super::{MethodError, is_err};
    use crate::values::refusal::Refusal;

    /// The value that a method has returned.
    pub struct Returned<'a, T>(pub &'a T);

    /// For a `Result` whose error is a refusal.
    pub trait WithRefusal {
        /// Returns the refusal.
        fn check(&self) -> Result<(), MethodError>;
    }

    impl<T, E: Refusal> WithRefusal for Returned<'_, Result<T, E>> {
        fn check(&self) -> Result<(), MethodError> {
            self.0.as_ref().map(drop).map_err(|refusal| MethodError::Refused(refusal.to_error()))
        }
    }

    /// For any other value.
    pub trait WithoutRefusal {
        /// Returns an error for any other `Err`.
        fn check(&self) -> Result<(), MethodError>;
    }

    impl<T: Serialize> WithoutRefusal for &Returned<'_, T> {
        fn check(&self) -> Result<(), MethodError> {
            if !is_err(self.0) {
                return Ok(());
            }
            let shown = serde_json::to_string(self.0).unwrap_or_default();
            Err(MethodError::Refused(format!("the method returned `Err`: {shown}").into()))
        }
    }
}

/// Runs a method until the silo cancels its assignment. A panic is a failure.
pub(super) async fn until_cancelled<H: Host, T>(
    assignment: &mut HostAssignment<H>,
    method: impl Future<Output = Result<T, MethodError>> + Unpin,
) -> Result<T, MethodError> {
    let mut method = AssertUnwindSafe(method).catch_unwind();
    // Most methods never wait, and need no way to be cancelled.
    let ended = match std::future::poll_fn(|cx| Poll::Ready(method.poll_unpin(cx))).await {
        Poll::Ready(ended) => ended,
        Poll::Pending => {
            let (cancel, cancelled) = tokio::sync::oneshot::channel();
            assignment.on_cancel(move || cancel.send(()).unwrap_or(()));
            tokio::select! {
                biased;
                ended = method => ended,
                Ok(()) = cancelled => return Err(interrupted()),
            }
        }
    };
    ended.unwrap_or_else(|panic| Err(panicked(&*panic)))
}

pub(super) fn interrupted() -> MethodError {
    let message = "the method was cancelled, because its silo stops or it took too long";
    MethodError::Failed(Error::new(ErrorKind::HandlerFailed, message))
}

pub(super) fn panicked(panic: &(dyn std::any::Any + Send)) -> MethodError {
    let text = panic.downcast_ref::<&str>().copied();
    let text = text.or_else(|| panic.downcast_ref::<String>().map(String::as_str));
    let message = format!("the actor panicked: {}", text.unwrap_or("(no message)"));
    MethodError::Failed(Error::new(ErrorKind::HandlerFailed, message))
}

/// Maps errors of the actor's own calls to `HANDLER_FAILED`, because their delivery state would mislead its caller.
/// `not_stored`, the error of the actor's save, passes unchanged.
pub(super) fn caller_error(
    error: MethodError,
    not_stored: Option<&Error>,
    operation: Option<&Operation>,
) -> Error {
    let has_caller = !operation.is_some_and(Operation::drops_result);
    match error {
        MethodError::Rejected(error) => error,
        // A message that passes the error of its call on must not take the advice for its own.
        MethodError::Refused(error) | MethodError::Failed(error)
            if has_caller && error.retry_advice().is_some() =>
        {
            Error::new(error.kind(), error.message()).with_data(error.data().clone())
        }
        MethodError::Refused(error) | MethodError::Failed(error) if not_stored == Some(&error) => error,
        MethodError::Refused(error) | MethodError::Failed(error) => {
            error.retry_advice().into_iter().fold(error.uncaught(), Error::with_retry_advice)
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use quark_core::Error;
    use quark_core::host::RetryAdvice;

    use super::{IntoMethodError as _, MethodError, Operation, RetryLater, caller_error, is_err};
    use crate::storage::ActorKey;

    #[test]
    fn retry_later_keeps_its_advice_in_every_spelling_but_not_for_a_caller() {
        let (actor, pause) = (ActorKey::new("Mailer", "ann"), Duration::from_secs(30));
        let reminder = Operation::reminder(&actor, "send", std::time::UNIX_EPOCH, 0);
        let keyed = Operation::keyed_call(&actor, "send", "17");
        let later = RetryLater::after(pause);
        for (operation, advice) in
            [(Some(&reminder), Some(RetryAdvice::After(pause))), (Some(&keyed), None), (None, None)]
        {
            for error in
                [later.into_method_error(), Error::from(later).into_method_error(), MethodError::from(later)]
            {
                let error = caller_error(error, None, operation);
                assert_eq!((error.message(), error.retry_advice()), ("RetryLater: after=30", advice));
            }
        }
    }

    #[test]
    fn only_the_err_of_a_result_is_one() {
        assert!(is_err(&Err::<String, ()>(())) && is_err(&Err::<u8, Box<str>>("no".into())));
        assert!(!is_err(&Ok::<String, ()>(String::new())) && !is_err(&Ok::<_, ()>(Err::<(), ()>(()))));
        assert!(!is_err(&Some(1)) && !is_err(&None::<u8>) && !is_err(&1) && !is_err(&(Err::<(), ()>(()), 1)));
    }
}
