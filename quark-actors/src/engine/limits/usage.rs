//! Who holds the slots of a limit, and who waits.

use prost::Message as _;
use quark_core::Result;
use serde::Serialize;

use crate::persist::StoreLink;
use crate::rules::jobs::{PlaceEvent, Places};
use crate::storage::queues::Queue;
use crate::storage::{ActorKey, to_millis};
use crate::values::limit::shown;

/// The most jobs that are named, of those that hold and of those that wait.
const MAX_NAMED: usize = 20;

/// One key of a limit.
#[derive(Serialize)]
pub struct LimitUsage {
    name: String,
    at_once: Option<u32>,
    rate: Option<u32>,
    /// In seconds.
    per: f64,
    /// What counts towards the rate now.
    used: u64,
    holding: usize,
    holders: Vec<String>,
    waiting: u64,
    waiters: Vec<String>,
}

impl LimitUsage {
    pub(crate) async fn read(link: &StoreLink, actor: &ActorKey, state: &[u8]) -> Result<Self> {
        let mut places = Places::read(&actor.actor_id, state)?;
        let queues = link.queues_of(actor, usize::MAX).await?;
        let first = link.read_queue(actor.clone(), Queue::ASKING, None, MAX_NAMED).await?;
        let (numbers, used) = (places.numbers(), places.used(to_millis(link.now().await?.shown)));
        Ok(Self {
            name: shown(&actor.actor_id).to_owned(),
            at_once: numbers.at_once,
            rate: numbers.rate,
            per: numbers.per_ms as f64 / 1e3,
            used,
            holding: places.holding(),
            holders: places.holders().take(MAX_NAMED).cloned().collect(),
            waiting: queues
                .iter()
                .find(|listed| listed.queue == Queue::ASKING)
                .map_or(0, |listed| listed.length),
            waiters: first
                .into_iter()
                .filter_map(|(_, row)| Some(PlaceEvent::decode(row.body).ok()?.job))
                .collect(),
        })
    }
}
