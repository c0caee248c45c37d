//! A message or a job on its way through its actor.
//!
//! Hosts run requests. So the silo calls the method itself, and the call names its errand behind the encoding, by a number that
//! only this silo knows.

use std::collections::HashMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};

use quark_core::{Delivered, Error, ErrorKind, Request, Result, host};
use tokio::sync::{Notify, watch};

use crate::actor::{Answer, Cancel, Failure};
use crate::delivery::messages::Attempt;
use crate::operation::Operation;
use crate::turn_changes::{Then, TurnChanges};

const MARK: &str = ";errand=";

pub(super) struct Errand {
    attempt: Attempt,
    operation: Operation,
    /// The message before it in its queue, if that was not stored yet.
    before: Option<Arc<Self>>,
    has_begun: AtomicBool,
    /// The turn of a message has succeeded, and waits for its commit.
    succeeded: Notify,
    /// That commit has failed.
    is_lost: AtomicBool,
    /// A stored commit has taken the message from its queue.
    is_over: AtomicBool,
    /// How the method of a job has ended, unless it has failed.
    has_returned: AtomicBool,
    is_refused: AtomicBool,
    is_cancelled: watch::Sender<bool>,
    on_cancel: Mutex<Option<Cancel>>,
}

impl Errand {
    pub(super) fn new(attempt: Attempt, before: Option<Arc<Self>>) -> Arc<Self> {
        Arc::new(Self {
            operation: attempt.operation(),
            attempt,
            before,
            has_begun: AtomicBool::new(false),
            succeeded: Notify::new(),
            is_lost: AtomicBool::new(false),
            is_over: AtomicBool::new(false),
            has_returned: AtomicBool::new(false),
            is_refused: AtomicBool::new(false),
            is_cancelled: watch::Sender::new(false),
            on_cancel: Mutex::new(None),
        })
    }

    pub(super) fn attempt(&self) -> &Attempt {
        &self.attempt
    }

    pub(super) fn operation(&self) -> &Operation {
        &self.operation
    }

    pub(super) fn has_begun(&self) -> bool {
        self.has_begun.load(Ordering::Acquire)
    }

    pub(super) fn set_succeeded(&self) {
        self.succeeded.notify_one();
    }

    pub(super) async fn succeeded(&self) {
        self.succeeded.notified().await;
    }

    pub(super) fn set_lost(&self) {
        self.is_lost.store(true, Ordering::Release);
    }

    pub(super) fn set_over(&self) {
        self.is_over.store(true, Ordering::Release);
    }

    pub(super) fn is_over(&self) -> bool {
        self.is_over.load(Ordering::Acquire)
    }

    /// Records the end of a job's method.
    pub(super) fn ended(&self, failure: Option<&Failure>) {
        self.has_returned.store(failure.is_none(), Ordering::Release);
        self.is_refused.store(failure.is_some_and(Failure::is_on_purpose), Ordering::Release);
    }

    pub(super) fn has_returned(&self) -> bool {
        self.has_returned.load(Ordering::Acquire)
    }

    pub(super) fn is_refused(&self) -> bool {
        self.is_refused.load(Ordering::Acquire)
    }

    /// Makes the commit of a job's turn depend on this run's claim. Returns the answer to use in place of `answer`.
    pub(super) fn guard(self: Arc<Self>, changes: &mut TurnChanges, answer: Answer) -> Answer {
        // After a deletion it gets no further turn, and must not begin again.
        let ends_job = changes.ends_job() || changes.then() == Some(Then::Delete);
        changes.rows().append(if ends_job { self.attempt.done() } else { self.attempt.held() });
        Box::new(move |stored| {
            match &stored {
                Ok(_) if ends_job => self.set_over(),
                // Another run may have the job, or nobody.
                Err(error) if error.kind() == ErrorKind::Conflict => self.cancel(),
                _ => {}
            }
            answer(stored);
        })
    }

    /// Ends this run of a job.
    pub(super) fn cancel(&self) {
        self.is_cancelled.send_replace(true);
        let cancel = self.on_cancel.lock().expect("no panic while locked").take();
        cancel.into_iter().for_each(|cancel| cancel());
    }

    pub(super) fn set_cancel(&self, cancel: Cancel) {
        *self.on_cancel.lock().expect("no panic while locked") = Some(cancel);
        if self.is_cancelled() {
            self.cancel();
        }
    }

    /// Returns the way to cancel a job that cannot be interrupted: its further calls fail.
    pub(super) fn call_stopper(&self, request: &Request) -> Cancel {
        let (stop, error) = (host::call_stopper(request), self.cancelled_error());
        Box::new(move || stop(error.with_delivered(Delivered::No)))
    }

    pub(super) fn is_cancelled(&self) -> bool {
        *self.is_cancelled.borrow()
    }

    pub(super) async fn cancelled(&self) {
        let _ = self.is_cancelled.subscribe().wait_for(|is_cancelled| *is_cancelled).await;
    }

    /// # Errors
    /// `INVALID_ARGUMENT` after the job's last turn; `CANCELLED` if this run holds the job no more.
    pub(super) fn check_may_take_turn(&self) -> Result<()> {
        let name = self.attempt.method();
        if self.is_over() {
            return Err(Error::new(
                ErrorKind::InvalidArgument,
                format!("the job {name} has taken its last turn"),
            ));
        }
        if self.is_cancelled() { Err(self.cancelled_error()) } else { Ok(()) }
    }

    pub(super) fn cancelled_error(&self) -> Error {
        let message =
            format!("the job {} was cancelled, or begins again on another silo", self.attempt.method());
        Error::new(ErrorKind::Cancelled, message)
    }
}

/// The errands whose calls are under way.
#[derive(Default)]
pub(super) struct Errands(Mutex<HashMap<u64, Arc<Errand>>>);

/// Keeps an errand among the [`Errands`].
pub(super) struct Listed<'a>(&'a Errands, u64);

impl Errands {
    fn lock(&self) -> MutexGuard<'_, HashMap<u64, Arc<Errand>>> {
        self.0.lock().expect("no panic while locked")
    }

    pub(super) fn list(&self, errand: Arc<Errand>) -> Listed<'_> {
        let number = fastrand::u64(..);
        self.lock().insert(number, errand);
        Listed(self, number)
    }

    pub(super) fn has(&self, number: u64) -> bool {
        self.lock().contains_key(&number)
    }

    /// Returns an errand whose method begins. It is cancelled instead if the message before it has to run again.
    pub(super) fn begin(&self, number: u64) -> Option<Arc<Errand>> {
        let errand = self.lock().remove(&number)?;
        if errand.before.as_ref().is_some_and(|before| before.is_lost.load(Ordering::Acquire)) {
            errand.cancel();
            return None;
        }
        errand.has_begun.store(true, Ordering::Release);
        Some(errand)
    }
}

impl Listed<'_> {
    /// Returns the name of an encoding with the errand's number.
    pub(super) fn behind(&self, encoding: &str) -> String {
        format!("{encoding}{MARK}{};", self.1)
    }
}

impl Drop for Listed<'_> {
    fn drop(&mut self) {
        self.0.lock().remove(&self.1);
    }
}

/// Reverses [`Listed::behind`].
pub(super) fn split(encoding: &str) -> Option<(&str, u64)> {
    let (encoding, number) = encoding.strip_suffix(';')?.split_once(MARK)?;
    Some((encoding, number.parse().ok().filter(|_| !encoding.contains(';'))?))
}

pub(super) fn is_errand(request: &Request) -> bool {
    split(&request.envelope().encoding).is_some()
}

/// The error for the call of an errand whose actor is not, or no longer, on the silo that has read it.
pub(super) fn elsewhere() -> Error {
    Error::new(ErrorKind::NotOwner, "the actor has moved or was deleted since its message was read")
}
