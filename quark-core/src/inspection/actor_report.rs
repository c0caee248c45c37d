//! The report on a single actor: its owner, its position on the ring, and its state on the owner.

use serde::Serialize;
use serde_json::Value;
use serde_json::value::RawValue;

use super::poll::REQUEST_TIMEOUT;
use super::redaction;
use super::request_handler::{ACTOR_METHOD, DETAILS_METHOD, TYPE, to_json};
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
    /// What it does, what waits for it, and its state; null if a handler serves the type.
    details: Value,
    /// False if states, stacks and the values in errors are left out.
    has_values: bool,
    /// The reason why the owner did not answer.
    error: Option<String>,
}

impl ActorReport {
    pub(super) fn without_values(mut self) -> Self {
        redaction::remove_values(&mut self.details);
        Self { has_values: false, ..self }
    }
}

/// Locates an actor and requests its state from the owner.
///
/// # Errors
/// `INVALID_ARGUMENT` naming the type or the id.
pub(super) async fn find(caller: &Caller, actor_type: &str, actor_id: &str) -> Result<ActorReport> {
    let explanation = caller.explain(actor_type, actor_id)?;
    let (mut live, mut details, mut error) = (None, Value::Null, None);
    if let Some(owner) = explanation.owner.as_ref().filter(|owner| owner.version.is_some()) {
        let ask = |method: &'static str| {
            let request =
                caller.call((TYPE, owner.silo_id.as_str()), method, to_json(&(actor_type, actor_id)));
            request.to_silo(owner.silo_id.clone()).timeout(REQUEST_TIMEOUT).into_future()
        };
        let (description, more) = tokio::join!(ask(ACTOR_METHOD), ask(DETAILS_METHOD));
        details = more.ok().and_then(|answer| serde_json::from_slice(&answer).ok()).unwrap_or_default();
        match description {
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
        details,
        has_values: true,
        error,
    })
}
