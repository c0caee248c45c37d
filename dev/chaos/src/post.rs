//! Messages and keyed calls for the actors of `actors.rs`, which the silos of both versions send in a mixed cluster.
//!
//! Each appends its id to the state of its actor, like a plain call. The number in the id decides the way.

use std::time::Duration;

use quark_actors::messages::{self, Enqueue as _, Letter};
use quark_actors::{ActorRef, Turn, actor};
use quark_core::Caller;

use crate::load::actor_and_number;
use crate::node::ACTOR_TYPE;

/// The argument that makes silos with actors send these.
pub(crate) const MESSAGES: &str = "--messages";
/// Follows the id of a silo in the ids of these calls.
pub(crate) const SUFFIX: &str = "-post";
const COURIERS: u32 = 4;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Way {
    Keyed,
    FromOutside,
    /// The reply is the number of the message among those of its courier. Each actor has one courier.
    FromTurn,
}

impl Way {
    pub(crate) fn of(number: u32) -> Self {
        [Self::Keyed, Self::FromOutside, Self::FromTurn, Self::FromTurn][number as usize % 4]
    }
}

/// Sends messages from its turns.
pub(crate) struct Courier;

#[actor(state = u64)]
impl Courier {
    async fn send(&self, sent: &mut Turn<u64>, to: String, call: String) -> quark_core::Result<u64> {
        sent.enqueue(letter(&to, &call))?;
        **sent += 1;
        Ok(**sent)
    }
}

fn letter(to: &str, call: &str) -> Letter {
    Letter::new((ACTOR_TYPE, to), "append", (call, 0))
}

/// Sends the message or keyed call with this id.
pub(crate) async fn send(caller: &Caller, call: &str, timeout: Duration) -> quark_core::Result<String> {
    let (index, number) = actor_and_number(call);
    let to = format!("a{index}");
    match Way::of(number) {
        Way::Keyed => {
            let actor = ActorRef::new(caller, ACTOR_TYPE, to).timeout(timeout);
            actor.idempotency_key(call).call("append", (call, 0)).await
        }
        Way::FromOutside => messages::enqueue(caller, letter(&to, call)).await.map(|()| "-".to_owned()),
        Way::FromTurn => {
            let courier = Courier::at(caller, format!("c{}", index % COURIERS)).retry();
            courier.send(to, call.to_owned()).await.map(|sent| sent.to_string())
        }
    }
}
