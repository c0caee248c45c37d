//! When work that has failed is repeated, and when it is given up. No I/O or clocks.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use quark_core::host::{Reason, RetryAdvice};
use quark_core::{Error, ErrorKind, MAX_TIMEOUT, Result};

/// Returns true for the error with which the silo ends a turn that has outlasted its time.
pub(crate) fn is_turn_timeout(error: &Error) -> bool {
    error.reason() == Some(Reason::TurnTimeout)
}

/// Returns true if a wait for a job was refused, also in a method that was called. Each further attempt would meet the same.
pub(crate) fn is_refused_wait(error: &Error) -> bool {
    error.reason().or_else(|| error.inner()?.reason()) == Some(Reason::WaitInSlot)
}

/// Longer times are cut to this, so that dates do not overflow.
const LONGEST: Duration = MAX_TIMEOUT.saturating_mul(100);
/// The share by which a pause may be shorter, so that work which has failed together is not repeated together.
const JITTER: f64 = 0.2;
/// The first and the longest pause if no policy names them.
const PAUSES: (Duration, Duration) = (Duration::from_secs(1), Duration::from_secs(60));

type Never = Arc<dyn Fn(&Error) -> bool + Send + Sync>;

/// The policy by which the messages, jobs and reminders of an actor type are repeated after a failure.
///
/// A policy inherits what it leaves out. That of a step inherits from its task or type, and that of a child from the child's own. A task
/// inherits five attempts with pauses from 10 s to 10 min, and an actor type any number of attempts with pauses from 1 s to 1 min.
///
/// ```
/// use std::time::Duration;
///
/// use quark_actors::messages::Retry;
/// use quark_actors::{Turn, actor};
///
/// struct Mailer;
///
/// #[actor(retry_policy = Retry::new().attempts(5).pauses(Duration::from_secs(10), Duration::from_secs(600)))]
/// impl Mailer {
///     async fn send(&self, _: &mut Turn<()>) {}
/// }
/// ```
#[derive(Clone, Default)]
#[must_use]
pub struct Retry {
    attempts: Option<u32>,
    give_up_after: Option<Duration>,
    first_pause: Option<Duration>,
    longest_pause: Option<Duration>,
    never: Option<Never>,
    /// See [`never_named`](Self::never_named).
    never_names: Vec<String>,
}

impl Retry {
    /// Returns a policy that inherits everything.
    pub fn new() -> Self {
        Self::default()
    }

    /// Gives up when the method has failed this often, so 1 means no repetition. `u32::MAX` sets no limit.
    pub fn attempts(self, attempts: u32) -> Self {
        Self { attempts: Some(attempts), ..self }
    }

    /// Gives up at a failure that comes this long after the first one. `Duration::MAX` sets no limit.
    ///
    /// Without [`attempts`](Self::attempts), the policy then inherits no limit of attempts.
    pub fn give_up_after(self, time: Duration) -> Self {
        Self { give_up_after: Some(time.min(LONGEST)), ..self }
    }

    /// Sets the first pause, and the longest. Each is twice the one before.
    pub fn pauses(self, first: Duration, longest: Duration) -> Self {
        self.some_pauses(Some(first), Some(longest))
    }

    /// The same for a host that may leave out either. Not a stable interface.
    #[doc(hidden)]
    pub fn some_pauses(self, first: Option<Duration>, longest: Option<Duration>) -> Self {
        let [first_pause, longest_pause] = [first, longest].map(|pause| pause.map(|it| it.min(LONGEST)));
        Self { first_pause, longest_pause, ..self }
    }

    /// Gives up at once if this is true for the error of a method, or if an inherited `never` is.
    pub fn never(self, is_final: impl Fn(&Error) -> bool + Send + Sync + 'static) -> Self {
        Self { never: Some(Arc::new(is_final)), ..self }
    }

    /// Fills in what this policy leaves out from another one. Not a stable interface.
    #[doc(hidden)]
    pub fn inheriting(self, base: &Self) -> Self {
        let never = match (self.never, base.never.clone()) {
            (Some(own), Some(other)) => {
                Some(Arc::new(move |error: &Error| says(&own, error) || says(&other, error)) as Never)
            }
            (own, other) => own.or(other),
        };
        Self {
            // A time limit would mean nothing if five inherited attempts ended long before it.
            attempts: self.attempts.or(self.give_up_after.map(|_| u32::MAX)).or(base.attempts),
            give_up_after: self.give_up_after.or(base.give_up_after),
            first_pause: self.first_pause.or(base.first_pause),
            longest_pause: self
                .longest_pause
                .or(base.longest_pause.map(|longest| longest.max(self.first_pause.unwrap_or_default()))),
            never,
            never_names: self.never_names,
        }
    }

    /// Names the kinds of errors after which a host gives up at once. Unlike a function, a child can be given these. Not a stable interface.
    #[doc(hidden)]
    pub fn never_named(self, never_names: Vec<String>) -> Self {
        Self { never_names, ..self }
    }

    /// Returns it as it is stored with a child; `None` if its `never` is a function.
    pub(crate) fn stored(&self) -> Option<StoredRetry> {
        let millis = |time: Duration| time.as_micros().div_ceil(1_000) as u64;
        self.never.is_none().then(|| StoredRetry {
            attempts: self.attempts,
            give_up_after_ms: self.give_up_after.map(millis),
            first_pause_ms: self.first_pause.map_or(0, millis),
            longest_pause_ms: self.longest_pause.map_or(0, millis),
            never: self.never_names.clone(),
        })
    }

    /// Checks the values. A silo does so when it starts.
    ///
    /// # Errors
    /// `INVALID_ARGUMENT` that names `attempts` or `pauses`.
    pub fn check(&self) -> Result<()> {
        if self.attempts == Some(0) {
            return Err(Error::invalid("attempts", 0, "must be 1 or more, because it includes the first"));
        }
        if let Some(first) = self.first_pause
            && let longest = self.longest_pause.unwrap_or(first)
            && (first.is_zero() || first > longest)
        {
            let pauses = (first.as_secs_f64(), longest.as_secs_f64());
            return Err(Error::invalid(
                "pauses",
                pauses,
                "the first must be above 0, and not above the longest",
            ));
        }
        Ok(())
    }

    pub(crate) fn is_used_up_by(&self, failures: u32) -> bool {
        self.max_attempts().is_some_and(|attempts| failures >= attempts)
    }

    /// Returns the limit of attempts, if it has one. Not a stable interface.
    #[doc(hidden)]
    #[must_use]
    pub fn max_attempts(&self) -> Option<u32> {
        self.attempts.filter(|attempts| *attempts < u32::MAX)
    }

    pub(crate) fn time_limit(&self) -> Option<Duration> {
        self.give_up_after
    }

    /// Returns the last error of work that is given up at a time limit. It says so if the policy names attempts, but not that limit.
    pub(crate) fn cut_short(&self, error: Error, limit: Duration, failures: u32) -> Error {
        let Some(attempts) = self.max_attempts().filter(|_| self.give_up_after.is_none()) else {
            return error;
        };
        let message = format!(
            "{} (given up after {failures} of {attempts} attempts, because give_up_after={} s has passed; set a longer one in the retry policy)",
            error.message(),
            limit.as_secs_f64()
        );
        let named = Error::new(error.kind(), message).with_data(error.data().clone());
        named.with_delivered(error.delivered()).with_reason(error.reason())
    }

    /// Returns the pause that follows this many earlier ones. `chance`, from 0 to 1, shortens it.
    pub(crate) fn pause(&self, earlier: u32, chance: f64) -> Duration {
        let first = self.first_pause.unwrap_or(PAUSES.0);
        let longest = self.longest_pause.unwrap_or(PAUSES.1.max(first));
        let pause = first.saturating_mul(1 << earlier.min(31)).min(longest).mul_f64(1.0 - JITTER * chance);
        Duration::new(pause.as_secs(), pause.subsec_millis() * 1_000_000)
    }

    /// Marks the error of a method if it is [never](Self::never) repeated.
    pub(crate) fn judge(&self, error: Error) -> Error {
        if error.retry_advice().is_none() && self.never.as_ref().is_some_and(|never| says(never, &error)) {
            return error.with_retry_advice(RetryAdvice::Never);
        }
        error
    }
}

/// A function that panics says no.
fn says(never: &Never, error: &Error) -> bool {
    std::panic::catch_unwind(std::panic::AssertUnwindSafe(|| never(error))).unwrap_or(false)
}

impl fmt::Debug for Retry {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Retry")
            .field("attempts", &self.attempts)
            .field("give_up_after", &self.give_up_after)
            .field("pauses", &(self.first_pause, self.longest_pause))
            .finish_non_exhaustive()
    }
}

/// A [`Retry`] within a stored job. A pause of 0 is left out.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct StoredRetry {
    #[prost(uint32, optional, tag = "1")]
    attempts: Option<u32>,
    #[prost(uint64, optional, tag = "2")]
    give_up_after_ms: Option<u64>,
    #[prost(uint64, tag = "3")]
    first_pause_ms: u64,
    #[prost(uint64, tag = "4")]
    longest_pause_ms: u64,
    #[prost(string, repeated, tag = "5")]
    pub(crate) never: Vec<String>,
}

impl From<&StoredRetry> for Retry {
    fn from(stored: &StoredRetry) -> Self {
        let [first, longest] = [stored.first_pause_ms, stored.longest_pause_ms]
            .map(|millis| (millis > 0).then(|| Duration::from_millis(millis)));
        let give_up_after = stored.give_up_after_ms.map(|millis| Duration::from_millis(millis).min(LONGEST));
        Self { attempts: stored.attempts, give_up_after, ..Self::new().some_pauses(first, longest) }
    }
}

/// The error with which a message, a job or a reminder asks to run again later. That counts only towards `give_up_after`.
///
/// ```
/// use std::time::Duration;
///
/// use quark_actors::messages::RetryLater;
///
/// fn check(is_busy: bool) -> quark_actors::Result<()> {
///     if is_busy { Err(RetryLater::after(Duration::from_secs(30)).into()) } else { Ok(()) }
/// }
/// ```
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[must_use]
pub struct RetryLater(Duration);

impl RetryLater {
    /// Asks for the next attempt after this pause, or after 0.1 s if it is shorter.
    pub fn after(pause: Duration) -> Self {
        Self(pause.min(LONGEST))
    }

    /// The same for a time on the system's clock.
    pub fn at(time: std::time::SystemTime) -> Self {
        Self::after(time.duration_since(std::time::SystemTime::now()).unwrap_or_default())
    }
}

impl From<RetryLater> for Error {
    fn from(RetryLater(pause): RetryLater) -> Self {
        let message = format!("RetryLater: after={}", pause.as_secs_f64());
        Self::new(ErrorKind::HandlerFailed, message).with_retry_advice(RetryAdvice::After(pause))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    fn of_task() -> Retry {
        Retry::new().attempts(5).pauses(10 * SECOND, 600 * SECOND)
    }

    #[test]
    fn a_policy_inherits_what_it_leaves_out_also_when_it_was_stored() {
        for pass in [|own| own, |own: Retry| Retry::from(&own.stored().unwrap())] {
            let numbers = |own| {
                let policy = pass(own).inheriting(&of_task());
                (policy.max_attempts(), policy.pause(0, 0.0).as_secs(), policy.pause(30, 0.0).as_secs())
            };
            assert_eq!(numbers(Retry::new()), (Some(5), 10, 600));
            assert_eq!(numbers(Retry::new().attempts(3)), (Some(3), 10, 600));
            assert_eq!(numbers(Retry::new().attempts(u32::MAX)), (None, 10, 600));
            assert_eq!(numbers(Retry::new().pauses(SECOND, 2 * SECOND)), (Some(5), 1, 2));
            assert_eq!(numbers(Retry::new().some_pauses(Some(900 * SECOND), None)), (Some(5), 900, 900));
            assert_eq!(numbers(Retry::new().some_pauses(None, Some(SECOND))), (Some(5), 1, 1));
            assert_eq!(numbers(Retry::new().give_up_after(SECOND)), (None, 10, 600));
            assert_eq!(numbers(Retry::new().give_up_after(SECOND).attempts(2)), (Some(2), 10, 600));
        }
    }

    #[test]
    fn never_adds_to_the_inherited_one() {
        let base = of_task().never(|error| error.message() == "charged");
        let policy = Retry::new().never(|error| error.message() == "invalid").inheriting(&base);
        let is_final = |text: &str| policy.judge(text.into()).retry_advice() == Some(RetryAdvice::Never);
        assert_eq!(["charged", "invalid", "busy"].map(is_final), [true, true, false]);
    }
}
