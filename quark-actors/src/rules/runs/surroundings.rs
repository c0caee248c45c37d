//! What the runs of messages, jobs and reminders ask of their type and their silo.

use std::borrow::Cow;
use std::fmt::Display;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use quark_core::host::RetryAdvice;
use quark_core::{Caller, Delivered, Error, ErrorKind, SiloId};

use super::run::{Context, Run};
use crate::persist::type_context::{Stage, TypeContext};
use crate::storage::ActorKey;
use crate::values::task_slots::TaskSlots;

/// Tells whether work that was read from the store may still begin. Clones share it.
#[derive(Clone, Default)]
pub(crate) struct Reading(Arc<AtomicBool>);

impl Reading {
    /// Records that the store may have changed: the actor has moved, or a commit has dropped work or is lost.
    pub(crate) fn outdate(&self) {
        self.0.store(true, Ordering::Release);
    }

    pub(crate) fn is_outdated(&self) -> bool {
        self.0.load(Ordering::Acquire)
    }
}

/// Returns the surroundings of an event of a run.
pub(crate) fn run_context(context: &TypeContext, has_used_key: bool) -> Context<'_> {
    let operations = context.operations();
    Context {
        retry: Cow::Borrowed(&operations.retry_policy),
        give_up_after: Some(operations.give_up_after),
        keep_keys: operations.keep_keys,
        now: context.now(),
        // Tests count on exact pauses.
        chance: if context.options().clock.is_test_clock() { 0.0 } else { fastrand::f64() },
        has_used_key,
    }
}

/// Returns true for an error of work that a stop has cut off, or whose calls find no silo because this is the last one.
pub(super) fn may_be_due_to_stop(context: &TypeContext, error: &Error) -> bool {
    let is_last = |own: Option<&SiloId>| {
        let view = context.caller().map(Caller::view);
        view.is_some_and(|view| view.ring_of_actors(context.name()).silos().all(|id| Some(id) == own))
    };
    // The last worker stays in its ring while its tasks end, and the signal that stops it may reach their subprocesses too.
    let is_closed = context.task_slots().is_some_and(TaskSlots::is_closed);
    !matches!(error.retry_advice(), Some(RetryAdvice::After(_) | RetryAdvice::Crash))
        && (context.has_reached(Stage::CutOff)
            || !context.is_serving() && is_last(None)
            || is_closed && is_last(context.caller().map(Caller::id)))
}

/// Returns true for the error with which a method is rejected before its code has begun.
pub(super) fn is_unfit_call(error: &Error) -> bool {
    (error.kind(), error.delivered()) == (ErrorKind::InvalidArgument, Delivered::No)
}

/// Returns what follows the error of work that is set aside.
pub(super) fn remark_on_keys(run: &Run, has_used_key: bool) -> &'static str {
    match run.failure().is_none() && run.history().crashes == 0 && has_used_key {
        true => "; if a call with a key was refused, that refusal is remembered, and a retry gets it again",
        false => "",
    }
}

/// Logs that a run has ended with a new hold. `what` is the word for its work.
pub(super) fn report_hold(what: &str, actor: &ActorKey, method: &str, id: impl Display, reason: &str) {
    let ActorKey { actor_type, actor_id } = actor;
    tracing::error!(target: quark_core::HANDLER, %actor_type, %actor_id, method, %id, reason,
        "a {what} is held, because its code does not fit what it has stored; it resumes after a rollback or a fix");
}
