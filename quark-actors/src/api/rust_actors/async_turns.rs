//! Turns of interleaved methods that await. The turn passes to the method's own task, and comes back to be stored.

use std::panic::AssertUnwindSafe;

use bytes::Bytes;
use futures_util::FutureExt as _;
use quark_core::host::RequestScope;
use quark_core::{Error, Result};
use tokio::sync::oneshot;

use super::actor_trait::Actor;
use super::commit_and_rollback::end_turn;
use super::interleaved_methods::{Beside, Ticket, no_turn};
use super::method_errors::{MethodError, interrupted, panicked};
use super::turn::Turn;
use super::{Live, RustAssignment};

/// Same as [`Beside::in_turn`] for a closure that awaits, so that a job can read and write a collection in one turn. The actor's
/// other turns wait meanwhile. If the future is dropped, the turn stores nothing more.
///
/// ```
/// use quark_actors::collections::Map;
/// use quark_actors::{Beside, Result, in_turn};
///
/// const SEEN: Map<String, u64> = Map::new("seen");
///
/// async fn count(beside: &Beside<()>, user: &str) -> Result<()> {
///     in_turn(beside, async |turn| {
///         let seen = SEEN.get(turn, user).await?.unwrap_or(0);
///         SEEN.insert(turn, user, &(seen + 1))
///     })
///     .await?
/// }
/// ```
///
/// # Errors
/// Those of [`Beside::in_turn`]; `REENTRANT` within another turn of the same method.
pub async fn in_turn<S, T>(beside: &Beside<S>, change: impl AsyncFnOnce(&mut Turn<S>) -> T) -> Result<T> {
    let (sender, receiver) = oneshot::channel();
    beside.turns.take(Ticket::Async(sender));
    let Given { mut held, scope, cancelled } = receiver.await.unwrap_or_else(|_| Err(no_turn()))?;
    let scope = RequestScope::current().map_or_else(|| scope.clone(), |outer| scope.inside(&outer));
    let (turn, _) = held.0.as_mut().expect("it is held until it is given back");
    let ended = tokio::select! {
        biased;
        ended = AssertUnwindSafe(scope.wrap(change(&mut *turn))).catch_unwind() => ended.map_err(|panic| panicked(&*panic)),
        Ok(()) = cancelled => Err(interrupted()),
    };
    let (value, ended) = match ended {
        Ok(value) => {
            turn.__returned(&value);
            (Some(value), Ok(Bytes::new()))
        }
        Err(error) => (None, Err(error)),
    };
    if let Err(error) = held.give_back(ended).await.unwrap_or_else(|_| Err(no_turn())) {
        *beside.not_stored.lock().expect("no panic while locked") = Some(error.clone());
        return Err(error);
    }
    value.ok_or_else(no_turn)
}

/// A turn on its way to the method that has asked for it.
pub(crate) struct Given<S> {
    held: Held<S>,
    scope: RequestScope,
    cancelled: oneshot::Receiver<()>,
}

/// The turn, how its closure has ended, and the way to tell the method whether it is stored.
type Back<S> = (Turn<S>, Result<Bytes, MethodError>, oneshot::Sender<Result<Bytes>>);

/// Gives the turn back as refused if it is dropped.
struct Held<S>(Option<(Turn<S>, oneshot::Sender<Back<S>>)>);

impl<S> Held<S> {
    fn give_back(&mut self, ended: Result<Bytes, MethodError>) -> oneshot::Receiver<Result<Bytes>> {
        let (answer, stored) = oneshot::channel();
        if let Some((turn, actor)) = self.0.take() {
            drop(actor.send((turn, ended, answer)));
        }
        stored
    }
}

impl<S> Drop for Held<S> {
    fn drop(&mut self) {
        if self.0.is_some() {
            drop(self.give_back(Err(MethodError::Rejected(Error::from("the method has left its turn")))));
        }
    }
}

/// Passes a turn to its method, and ends it when it comes back.
pub(super) async fn give<A: Actor>(
    mut assignment: RustAssignment,
    live: &Live<A>,
    turn: Turn<A::State>,
    method: oneshot::Sender<Result<Given<A::State>>>,
) -> Option<RustAssignment> {
    let ((actor, back), (cancel, cancelled)) = (oneshot::channel(), oneshot::channel());
    assignment.on_cancel(move || cancel.send(()).unwrap_or(()));
    drop(method.send(Ok(Given {
        held: Held(Some((turn, actor))),
        scope: assignment.take_scope()?,
        cancelled,
    })));
    let (turn, ended, answer) = back.await.ok()?;
    end_turn(assignment, live, turn, ended, |stored| drop(answer.send(stored)))
}
