//! The owner's side of a [remote turn](crate::engine::actors::interleave::RemoteTurn). It takes the place of the host for that assignment.

use bytes::Bytes;
use prost::Message as _;
use quark_core::{Delivered, Error, ErrorKind, Request, Result};
use tokio::sync::oneshot;

use super::assignment::{Host, HostAssignment, Work};
use super::runner::HostSlot;
use super::save_target::SaveTarget as _;
use crate::engine::actors::interleave::PATIENCE;
use crate::engine::actors::interleave::wire::{RUN, WireChanges, WireLent, WireWish, claim_of};
use crate::persist::type_context::silo_ended;
use crate::rules::actors::Failure;
use crate::values::refusal::respond;

/// Runs the turn of a [`LEND`](crate::engine::actors::interleave::wire::LEND) on its borrower.
pub(super) async fn lend<H: Host>(mut assignment: HostAssignment<H>) {
    let Some(Work::Turn(request)) = assignment.take_work() else { return };
    let (slot, number) = (assignment.slot().clone(), assignment.number());
    let (context, claim) = (slot.context(), claim_of(&request));
    let (cancel, cancelled) = oneshot::channel::<()>();
    assignment.on_cancel(move || drop(cancel));
    let state = assignment.state();
    let returned = async {
        slot.tell(|actor, cx| actor.lend(cx, number, claim))?;
        let loan = WireWish::decode(request.payload().clone()).unwrap_or_default().loan;
        let (state, schema) = state.map_or((None, 0), |state| (Some(state.data), state.schema));
        let lent =
            WireLent { loan, assignment: number, state, schema, index: Some(slot.index()) }.encode_to_vec();
        let caller = context.caller().ok_or_else(silo_ended)?;
        let call = caller.call((context.name().clone(), slot.id().clone()), RUN, lent);
        let call = call.to_silo(request.caller().clone()).timeout(context.options().turn_timeout + PATIENCE);
        let ended = |problem| Error::new(ErrorKind::ConnectionLost, problem).with_delivered(Delivered::Yes);
        tokio::select! {
            biased;
            returned = call => WireChanges::read(returned?),
            _ = cancelled => Err(ended("the loan was cancelled")),
            () = request.abandoned() => Err(ended("the borrower is gone")),
        }
    };
    let next = match returned.await {
        Ok(Ok(success)) => {
            assignment.succeed(|stored| respond(request, stored.map(|()| Bytes::new())), success)
        }
        Ok(Err(failure)) => assignment.failed(|error| request.refuse(error), failure),
        // The actor has done nothing wrong.
        Err(error) => assignment
            .failed(|error| request.refuse(error), Failure::refusal(error.with_delivered(Delivered::Yes))),
    };
    next.into_iter().for_each(HostAssignment::run);
}

/// Handles [`SAVE`](crate::engine::actors::interleave::wire::SAVE).
pub(crate) fn save_remote_turn<H: Host>(slot: Option<HostSlot<H>>, request: Request) {
    let number = WireChanges::assignment_of(request.payload().clone());
    let (Some(slot), Ok(Ok(success))) = (slot, WireChanges::read(request.payload().clone())) else {
        return request.refuse(Error::new(ErrorKind::HandlerFailed, "the loan has ended; nothing is stored"));
    };
    let answer = Box::new(move |saved: Result<bool>| respond(request, saved.map(|_| Bytes::new())));
    slot.tell(|actor, cx| actor.save(cx, number, success, answer));
}
