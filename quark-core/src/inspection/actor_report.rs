//! The report on a single actor: its owner, its position on the ring, and its state on the owner.

use serde::Serialize;
use serde_json::value::RawValue;

use super::request_handler::{ACTOR_METHOD, TYPE, to_json};
use crate::caller::Caller;
use crate::types::error::Result;

/// The location and state of an actor.
#[derive(Serialize)]
pub(super) struct ActorReport {
    actor_type: String,
    actor_id: String,
    /// `None` if no silo serves the type.
    owner: Option<String>,
    endpoint: Option<String>,
    /// The actor's position on the ring.
    position: u32,
    /// The number of silos that serve the type.
    serving: usize,
    /// True if the type is placed by consistent hash; otherwise calls may go to other silos.
    is_placed_by_ring: bool,
    next_owners: Vec<String>,
    /// The owner's description of the actor; `None` if the actor is not live there.
    live: Option<Box<RawValue>>,
    /// The reason why the owner did not answer.
    error: Option<String>,
}

/// Locates an actor and requests its state from the owner.
///
/// # Errors
/// `INVALID_ARGUMENT` naming the type or the id.
pub(super) async fn find(caller: &Caller, actor_type: &str, actor_id: &str) -> Result<ActorReport> {
    let explanation = caller.explain(actor_type, actor_id)?;
    let (mut live, mut error) = (None, None);
    if let Some(owner) = explanation.owner.as_ref().filter(|owner| owner.version.is_some()) {
        let request =
            caller.call((TYPE, owner.silo_id.as_str()), ACTOR_METHOD, to_json(&(actor_type, actor_id)));
        match request.to_silo(owner.silo_id.clone()).timeout(super::cluster_watch::REQUEST_TIMEOUT).await {
            Ok(answer) => live = serde_json::from_slice::<Option<Box<RawValue>>>(&answer).ok().flatten(),
            Err(problem) => error = Some(problem.to_string()),
        }
    }
    let name = |info: &std::sync::Arc<crate::silo_info::SiloInfo>| info.silo_id.to_string();
    Ok(ActorReport {
        actor_type: actor_type.to_owned(),
        actor_id: actor_id.to_owned(),
        owner: explanation.owner.as_ref().map(name),
        endpoint: explanation.owner.as_ref().map(|owner| owner.endpoint.to_string()),
        position: explanation.position,
        serving: explanation.serving,
        is_placed_by_ring: explanation.is_placed_by_ring,
        next_owners: explanation.next_owners.iter().map(name).collect(),
        live,
        error,
    })
}
