//! Repeats calls that have a key, until their deadline.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use tokio::sync::Notify;
use tokio::time::Instant;

use super::callback_calls::{CallProgress, ResultCallback};
use super::router::Router;
use crate::requests::inherited_context;
use crate::types::argument_checks::MAX_TIMEOUT;
use crate::types::backoff::Backoff;
use crate::types::call_key::CallKey;
use crate::types::envelope::Envelope;
use crate::types::error::{Delivered, Error, ErrorKind, Result, not_running};

const PAUSES: Backoff = Backoff::new(Duration::from_millis(10), Duration::from_millis(500));

/// What the attempts of one call have in common.
struct Attempts {
    key: CallKey,
    deadline: Instant,
    /// The time limit of the next attempt.
    left: Duration,
    pauses: Backoff,
}

impl Attempts {
    fn new(router: &Router, key: CallKey, timeout: Option<Duration>) -> Result<Self> {
        key.check()?;
        let left = timeout.unwrap_or(router.engine().config().default_timeout).min(MAX_TIMEOUT);
        Ok(Self { key, deadline: Instant::now() + left, left, pauses: PAUSES })
    }

    /// Makes attempts until one ends in a way that another would too. `failed` is the error of one that was made before.
    async fn run<F: Future<Output = Result<Bytes>>>(
        mut self,
        router: &Router,
        mut failed: Option<Error>,
        mut attempt: impl FnMut(&CallKey, Duration) -> F,
    ) -> Result<Bytes> {
        loop {
            if let Some(error) = failed.take()
                && !self.pause(router, &error).await
            {
                return Err(self.last_error(error));
            }
            match attempt(&self.key, self.left).await {
                Ok(reply) => return Ok(reply),
                Err(error) => failed = Some(error),
            }
        }
    }

    /// Waits for the time of the next attempt. Returns false if there is none.
    async fn pause(&mut self, router: &Router, error: &Error) -> bool {
        if error.delivered() == Delivered::Unknown {
            self.key.set_in_doubt();
        }
        let pause = self.pauses.next_wait();
        let again = Instant::now() + pause;
        // An attempt without time for its answer would end in doubt, and its timeout would hide the cause.
        if !may_pass(router, error) || again + pause >= self.deadline {
            return false;
        }
        tokio::time::sleep_until(again).await;
        self.left = self.deadline.saturating_duration_since(Instant::now());
        !self.left.is_zero()
    }

    fn last_error(&self, error: Error) -> Error {
        let is_in_doubt = self.key.is_in_doubt() || error.delivered() == Delivered::Unknown;
        // Only the actor's silo knows whether the method's own error is a remembered one, and it was told of the doubt.
        match is_in_doubt && error.kind() != ErrorKind::HandlerFailed {
            true => error.with_delivered(Delivered::Unknown).with_retryable(false),
            false => error,
        }
    }
}

/// Makes attempts, each with the key and the time that is left, until one ends in a way that another would too.
pub(crate) async fn repeat<F: Future<Output = Result<Bytes>>>(
    router: &Router,
    key: CallKey,
    timeout: Option<Duration>,
    attempt: impl FnMut(&CallKey, Duration) -> F,
) -> Result<Bytes> {
    Attempts::new(router, key, timeout)?.run(router, None, attempt).await
}

/// Returns true for the errors that a crash, a move, an update or an outage of the store causes.
fn may_pass(router: &Router, error: &Error) -> bool {
    use ErrorKind::*;
    router.engine().is_running()
        && matches!(
            error.kind(),
            ActivationFailed
                | Conflict
                | ConnectionLost
                | Incompatible
                | Isolated
                | NoHandler
                | NoSilo
                | NotOwner
                | NotRunning
                | Overloaded
                | StorageUnavailable
                | Unreachable
        )
}

/// Makes a call with a key.
pub(crate) async fn call(
    router: &Router,
    mut envelope: Envelope,
    key: CallKey,
    timeout: Option<Duration>,
) -> Result<Bytes> {
    envelope.of_step = router.step_keys().contains(key.text());
    repeat(router, key, timeout, |key, left| attempt(router, with_key(router, &envelope, key), left)).await
}

/// Returns the request of an attempt. A handler remembers nothing, so a step calls it without the key, at least once.
fn with_key(router: &Router, envelope: &Envelope, key: &CallKey) -> Result<Box<Envelope>> {
    if router.view().has_handler(&envelope.actor_type) {
        return match envelope.of_step {
            true => Ok(envelope.clone().into()),
            false => Err(key_for_handler(router, &envelope.actor_type)),
        };
    }
    Ok(Envelope { encoding: key.behind(&envelope.encoding), ..envelope.clone() }.into())
}

async fn attempt(router: &Router, request: Result<Box<Envelope>>, left: Duration) -> Result<Bytes> {
    router.call(request?, Some(left)).await.and_then(|mut response| response.take_result())
}

pub(crate) fn key_for_handler(router: &Router, actor_type: &str) -> Error {
    router.view().no_actors(actor_type, "take calls with a key")
}

/// A call with a key that reports to a callback.
pub(crate) struct KeyedCall {
    done: Mutex<Option<ResultCallback>>,
    cancelled: Notify,
}

/// Ends a call whose task is dropped, as when the silo stops.
struct Running(Arc<KeyedCall>);

impl Drop for Running {
    fn drop(&mut self) {
        self.0.end(|| Err(not_running().with_delivered(Delivered::Unknown)));
    }
}

impl KeyedCall {
    /// Sends the first attempt, in order with other calls. Only further ones need a task.
    pub(crate) fn begin(
        router: &Arc<Router>,
        mut envelope: Envelope,
        key: CallKey,
        timeout: Option<Duration>,
        done: ResultCallback,
    ) -> CallProgress {
        envelope.of_step = router.step_keys().contains(key.text());
        let first = |attempts: Attempts| Ok((with_key(router, &envelope, &attempts.key)?, attempts));
        let (request, attempts) = match Attempts::new(router, key, timeout).and_then(first) {
            Ok(first) => first,
            Err(error) => {
                done(Err(error));
                return CallProgress::Ended;
            }
        };
        let this = Arc::new(Self { done: Mutex::new(Some(done)), cancelled: Notify::new() });
        let (running, context, left) = (Running(this.clone()), inherited_context::current(), attempts.left);
        let owner = router.clone();
        let ended = move |result: Result<Bytes>| match result {
            Err(error) if may_pass(&owner, &error) => {
                owner.engine().clone().spawn(inherited_context::inheriting(context, async move {
                    let again = |key: &CallKey, left| attempt(&owner, with_key(&owner, &envelope, key), left);
                    tokio::select! {
                        biased;
                        () = running.0.cancelled.notified() => {}
                        result = attempts.run(&owner, Some(error), again) => drop(running.0.end(|| result)),
                    }
                    drop(running);
                }));
            }
            result => drop(running.0.end(|| result.map_err(|error| attempts.last_error(error)))),
        };
        let first = router.call_with(request, Some(left), Box::new(ended));
        CallProgress::Keyed(this, Box::new(first))
    }

    /// Stands for a call that is not made, because it holds its job. It fails with the error of `held`.
    pub(crate) fn held(
        router: &Router,
        held: impl Future<Output = Error> + Send + 'static,
        done: ResultCallback,
    ) -> CallProgress {
        let this = Arc::new(Self { done: Mutex::new(Some(done)), cancelled: Notify::new() });
        let running = Running(this.clone());
        router.engine().spawn(async move {
            let error = held.await;
            running.0.end(|| Err(error));
            drop(running);
        });
        CallProgress::Keyed(this, Box::new(CallProgress::Ended))
    }

    /// Returns false if the call had already ended.
    pub(crate) fn cancel(&self) -> bool {
        let was_running = self.end(|| Err(Error::new(ErrorKind::Cancelled, "the caller gave up")));
        self.cancelled.notify_one();
        was_running
    }

    fn end(&self, result: impl FnOnce() -> Result<Bytes>) -> bool {
        let done = self.done.lock().expect("no panic while locked").take();
        done.map(|done| done(result())).is_some()
    }
}
