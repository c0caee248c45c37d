//! The turn of a message, or of a call with a key: its answer decides what is stored, in its one commit.
//!
//! The host gets a stand-in for the request, and answers that at once. The request itself is answered after the commit.

use std::sync::{Arc, Weak};

use bytes::Bytes;
use quark_core::{Delivered, Error, ErrorKind, Request, Result, host};
use tokio::sync::oneshot;

use super::errand::Errand;
use super::job::Host;
use super::slot::Slot;
use crate::actor::{Answer, Failure, Success};
use crate::delivery::keys::KeyedAttempt;
use crate::operation::Operation;
use crate::rows::Rows;

pub(super) enum Subject {
    Key(KeyedAttempt, Operation),
    Message(Arc<Errand>),
}

pub(super) struct OneCommit {
    subject: Subject,
    request: Request,
    answered: oneshot::Receiver<Result<Bytes>>,
}

impl OneCommit {
    /// Returns the turn, and the request for its host.
    pub(super) fn begin(subject: Subject, mut request: Request) -> (Self, Request) {
        let (sender, answered) = oneshot::channel();
        let stand_in = host::stand_in(&mut request, |answer| drop(sender.send(answer)));
        (Self { subject, request, answered }, stand_in)
    }

    pub(super) fn operation(&self) -> &Operation {
        match &self.subject {
            Subject::Key(_, operation) => operation,
            Subject::Message(errand) => errand.operation(),
        }
    }

    pub(super) fn succeed<H: Host>(self, slot: &Arc<Slot<H>>, number: u64, mut success: Success) {
        self.with_answer(slot, move |slot, subject, answer, request| {
            let (rows, errand) = match &subject {
                Subject::Key(attempt, _) => (attempt.remember(&answer), None),
                Subject::Message(errand) => (errand.attempt().done(), Some(errand.clone())),
            };
            success.changes.rows().append(rows);
            let answer = subject.answer(slot, request, answer, None);
            slot.tell(|actor, cx| actor.done(cx, number, success, answer));
            errand.inspect(|errand| errand.set_succeeded());
        });
    }

    pub(super) fn refuse<H: Host>(self, slot: &Arc<Slot<H>>, number: u64, refusal: Failure) {
        self.with_answer(slot, move |slot, subject, answer, request| {
            let rows = match &subject {
                Subject::Key(attempt, _) => attempt.remember(&answer),
                Subject::Message(errand) => errand.attempt().given_up(&refusal.error),
            };
            let answer = subject.answer(slot, request, answer, Some(refusal.error));
            slot.tell(|actor, cx| actor.done_without_state(cx, number, refusal.changed, rows, answer));
        });
    }

    /// Returns the function that answers for a turn which stores nothing.
    pub(super) fn fail<H: Host>(self, slot: &Arc<Slot<H>>) -> impl FnOnce(Error) + use<H> {
        let slot = Arc::downgrade(slot);
        move |error| self.request.refuse(self.subject.unremembered(error, &slot))
    }

    /// Goes on as soon as the host has answered the stand-in, which it nearly always has.
    fn with_answer<H: Host>(
        self,
        slot: &Arc<Slot<H>>,
        then: impl FnOnce(&Arc<Slot<H>>, Subject, Result<Bytes>, Request) + Send + 'static,
    ) {
        let Self { subject, request, mut answered } = self;
        if let Ok(answer) = answered.try_recv() {
            return then(slot, subject, answer, request);
        }
        let later = slot.clone();
        slot.directory().spawn(async move {
            let answer =
                answered.await.unwrap_or_else(|_| Err("the request was dropped without an answer".into()));
            then(&later, subject, answer, request);
        });
    }
}

impl Subject {
    /// Gives a remembered answer, after the commit of `rows`.
    pub(super) fn repeat<H: Host>(
        self,
        slot: &Arc<Slot<H>>,
        number: u64,
        request: Request,
        (answer, rows): (Result<Bytes>, Rows),
    ) {
        let answer = self.answer(slot, request, answer, None);
        slot.tell(|actor, cx| actor.done_without_state(cx, number, false, rows, answer));
    }

    fn answer<H: Host>(
        self,
        slot: &Arc<Slot<H>>,
        mut request: Request,
        answer: Result<Bytes>,
        refusal: Option<Error>,
    ) -> Answer {
        let slot = Arc::downgrade(slot);
        Box::new(move |stored| {
            if let Err(error) = stored {
                if let Self::Message(errand) = &self {
                    errand.set_lost();
                }
                return request.refuse(self.unremembered(error, &slot));
            }
            if let Self::Message(errand) = &self {
                errand.set_over();
                refusal.inspect(|error| errand.attempt().report_given_up(error));
            }
            match answer {
                Ok(reply) => drop(request.reply(reply)),
                Err(error) => request.refuse(error.marked_as_refusal().with_explicit_refusal(true)),
            }
        })
    }

    /// An error that is not remembered says nothing about an earlier attempt.
    fn unremembered<H: Host>(&self, error: Error, slot: &Weak<Slot<H>>) -> Error {
        let is_leaving = slot.upgrade().is_none_or(|slot| slot.directory().is_leaving());
        match self {
            // The stop may have cut the turn off. As after a kill, the caller repeats the call at the next owner.
            Self::Key(..) if is_leaving && error.kind() == ErrorKind::HandlerFailed => {
                Error::new(ErrorKind::NotRunning, error.message()).with_delivered(Delivered::Unknown)
            }
            Self::Key(attempt, _) if attempt.key().is_in_doubt() => error.with_delivered(Delivered::Unknown),
            _ => error,
        }
    }
}
