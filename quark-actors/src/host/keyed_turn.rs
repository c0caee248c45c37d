//! The turn of a call with a key: its answer is remembered in its one commit.
//!
//! The host gets a stand-in for the request, and answers that at once. The request itself is answered after the commit.

use std::sync::Arc;

use bytes::Bytes;
use quark_core::{Delivered, Error, ErrorKind, Request, Result, host};
use tokio::sync::oneshot;

use crate::engine::actors::directory::{Runner, Slot};
use crate::persist::type_context::{Stage, TypeContext};
use crate::rules::actors::{Answer, Success};
use crate::rules::runs::Operation;
use crate::rules::runs::keys::KeyedAttempt;

pub(super) struct KeyedTurn {
    attempt: KeyedAttempt,
    operation: Operation,
    request: Request,
    answered: oneshot::Receiver<Result<Bytes>>,
}

impl KeyedTurn {
    /// Returns the turn, and the request for its host.
    pub(super) fn begin(
        attempt: KeyedAttempt,
        operation: Operation,
        mut request: Request,
    ) -> (Self, Request) {
        let (sender, answered) = oneshot::channel();
        let stand_in = host::stand_in(&mut request, |answer| drop(sender.send(answer)));
        (Self { attempt, operation, request, answered }, stand_in)
    }

    pub(super) fn operation(&self) -> &Operation {
        &self.operation
    }

    pub(super) fn succeed<R: Runner>(self, slot: &Arc<Slot<R>>, number: u64, mut success: Success) {
        self.with_answer(slot, move |slot, attempt, result, request| {
            success.changes.rows().append(attempt.remember(&result));
            let answer = answer(attempt, slot.context(), request, result);
            slot.tell(|actor, cx| actor.done(cx, number, success, answer));
        });
    }

    /// `changed` as in a [`Failure`](crate::rules::actors::Failure).
    pub(super) fn refuse<R: Runner>(self, slot: &Arc<Slot<R>>, number: u64, changed: bool) {
        self.with_answer(slot, move |slot, attempt, result, request| {
            let rows = attempt.remember(&result);
            let answer = answer(attempt, slot.context(), request, result);
            slot.tell(|actor, cx| actor.done_without_state(cx, number, changed, rows, answer));
        });
    }

    /// Returns the function that answers for a turn which stores nothing.
    pub(super) fn fail(self, context: Arc<TypeContext>) -> impl FnOnce(Error) {
        move |error| self.request.refuse(unremembered(&self.attempt, &context, error))
    }

    /// Goes on as soon as the host has answered the stand-in, which it nearly always has.
    fn with_answer<R: Runner>(
        self,
        slot: &Arc<Slot<R>>,
        then: impl FnOnce(&Arc<Slot<R>>, KeyedAttempt, Result<Bytes>, Request) + Send + 'static,
    ) {
        let Self { attempt, request, mut answered, .. } = self;
        if let Ok(answer) = answered.try_recv() {
            return then(slot, attempt, answer, request);
        }
        let later = slot.clone();
        slot.context().spawn(async move {
            let answer =
                answered.await.unwrap_or_else(|_| Err("the request was dropped without an answer".into()));
            then(&later, attempt, answer, request);
        });
    }
}

/// Returns the function that gives a request its remembered answer, once that is stored.
pub(super) fn answer(
    attempt: KeyedAttempt,
    context: &Arc<TypeContext>,
    mut request: Request,
    result: Result<Bytes>,
) -> Answer {
    let context = context.clone();
    Box::new(move |stored| match (stored, result) {
        (Err(error), _) => request.refuse(unremembered(&attempt, &context, error)),
        (Ok(_), Ok(reply)) => drop(request.reply(reply)),
        (Ok(_), Err(error)) => request.refuse(error.marked_as_refusal().with_explicit_refusal(true)),
    })
}

/// An error that is not remembered says nothing about an earlier attempt.
fn unremembered(attempt: &KeyedAttempt, context: &TypeContext, error: Error) -> Error {
    if context.has_reached(Stage::Leaving) && error.kind() == ErrorKind::HandlerFailed {
        // The stop may have cut the turn off. As after a kill, the caller repeats the call at the next owner.
        Error::new(ErrorKind::NotRunning, error.message()).with_delivered(Delivered::Unknown)
    } else if attempt.key().is_in_doubt() {
        error.with_delivered(Delivered::Unknown)
    } else {
        error
    }
}
