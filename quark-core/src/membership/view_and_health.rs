//! Publishes a provider's views, and combines its health with the problems of the local silo.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, SystemTime};

use tokio::sync::watch;

use super::serving_lease::Lease;
use super::{MembershipEvent, View};
use crate::silo_info::SiloInfo;
use crate::telemetry::events::EventLog;
use crate::types::health::Health;

/// Delay before an unresponsive silo degrades the health. Most such silos are evicted sooner.
pub(super) const HEALTH_REPORT_DELAY: Duration = Duration::from_secs(1);
/// The part named in [`Health::Degraded`] if members do not answer.
pub(super) const UNRESPONSIVE_PART: &str = "silos";
/// The same if Redis or PostgreSQL cannot be reached.
pub(super) const STORE_PART: &str = "membership store";
/// Maximum number of unresponsive members that are named in the health.
const MAX_NAMED_SILOS: usize = 3;

/// Publishes views, health and the state of the lease. Numbers the views consecutively, regardless of the provider.
#[derive(Clone)]
pub(crate) struct ViewPublisher {
    pub(super) views: watch::Sender<Arc<View>>,
    pub(super) health: watch::Sender<Health>,
    inputs: Arc<Mutex<HealthInputs>>,
    pub(super) lease: Arc<Lease>,
    pub(super) incarnation: Arc<AtomicU64>,
    evictions: Arc<EventLog>,
}

/// The inputs from which the health is computed.
#[derive(Default)]
struct HealthInputs {
    provider: Health,
    /// The reason why the local silo does not serve yet, and the start of the wait.
    waiting: Option<(String, SystemTime)>,
    /// The reason why others cannot reach the local silo.
    unreachable: Option<(String, SystemTime)>,
    /// The reason why links cannot go through the database.
    relay: Option<(String, SystemTime)>,
    /// Problems of the program's own actors, by type.
    actors: BTreeMap<String, (String, SystemTime)>,
}

impl Default for ViewPublisher {
    fn default() -> Self {
        Self {
            views: watch::Sender::new(Arc::default()),
            health: watch::Sender::default(),
            inputs: Arc::default(),
            lease: Arc::default(),
            incarnation: Arc::default(),
            evictions: Arc::default(),
        }
    }
}

impl ViewPublisher {
    pub(crate) fn current(&self) -> Arc<View> {
        self.views.borrow().clone()
    }

    /// The silos that the local one has evicted.
    pub(super) fn evictions(&self) -> &EventLog {
        &self.evictions
    }

    /// The lease under which the local silo serves.
    pub(crate) fn lease(&self) -> &Arc<Lease> {
        &self.lease
    }

    pub(crate) fn incarnation(&self) -> u64 {
        self.incarnation.load(Ordering::Acquire)
    }

    /// Sets the incarnation after a rejoin.
    pub(crate) fn set_incarnation(&self, incarnation: u64) {
        self.incarnation.store(incarnation, Ordering::Release);
    }

    pub(crate) fn health(&self) -> Health {
        self.health.borrow().clone()
    }

    /// Sets the health of the provider.
    pub(crate) fn set_health(&self, health: Health) {
        self.update_health(|inputs| inputs.provider = health);
    }

    /// Sets or clears the reason why the local silo does not serve yet.
    pub(super) fn set_waiting(&self, reason: Option<String>) {
        self.update_health(|inputs| {
            let since = inputs.waiting.take().map_or_else(SystemTime::now, |(_, since)| since);
            inputs.waiting = reason.map(|reason| (reason, since));
        });
    }

    /// Sets or clears the reason why others cannot reach the local silo.
    pub(super) fn set_unreachable(&self, reason: Option<String>) {
        self.update_health(|inputs| {
            let since = inputs.unreachable.take().map_or_else(SystemTime::now, |(_, since)| since);
            inputs.unreachable = reason.map(|reason| (reason, since));
        });
    }

    /// Sets or clears the reason why links cannot go through the database.
    pub(super) fn set_relay_trouble(&self, reason: Option<String>) {
        self.update_health(|inputs| {
            let since = inputs.relay.take().map_or_else(SystemTime::now, |(_, since)| since);
            inputs.relay = reason.map(|reason| (reason, since));
        });
    }

    /// Sets or clears the problem of an actor type.
    pub(super) fn set_actor_problem(&self, actor_type: &str, reason: Option<String>) {
        self.update_health(|inputs| {
            let since = inputs.actors.remove(actor_type).map_or_else(SystemTime::now, |(_, since)| since);
            inputs.actors.extend(reason.map(|reason| (actor_type.to_owned(), (reason, since))));
        });
    }

    fn update_health(&self, change: impl FnOnce(&mut HealthInputs)) {
        let mut inputs = self.inputs.lock().expect("no panic while locked");
        change(&mut inputs);
        let degraded = |part: &str, (reason, since): &(String, SystemTime)| Health::Degraded {
            part: part.to_owned(),
            reason: reason.clone(),
            since: *since,
        };
        let health = match (&inputs.provider, &inputs.waiting, inputs.actors.values().next()) {
            (Health::Healthy, Some(waiting), _) => degraded("min_silos", waiting),
            (Health::Healthy, None, Some(problem)) => degraded("actors", problem),
            (health, ..) => health.clone(),
        };
        // It explains why silos do not answer, and is itself explained by an outage of the database.
        let is_worse = |health: &Health| match health {
            Health::Degraded { part, .. } => part == STORE_PART,
            _ => health.is_isolated(),
        };
        let relay = inputs.relay.as_ref().filter(|_| !is_worse(&health));
        let health = relay.map_or(health, |trouble| degraded("links", trouble));
        let unreachable = inputs.unreachable.as_ref().filter(|_| !health.is_isolated());
        let health = unreachable.map_or(health, |problem| degraded("advertise", problem));
        self.health.send_if_modified(|current| {
            let is_new = *current != health;
            if is_new {
                crate::telemetry::health_changed(&health);
                *current = health;
            }
            is_new
        });
    }

    /// Publishes a view of these silos, unless only heartbeats changed. Returns the changes.
    pub(crate) fn publish(&self, silos: impl IntoIterator<Item = Arc<SiloInfo>>) -> Vec<MembershipEvent> {
        let mut events = Vec::new();
        self.views.send_if_modified(|current| {
            let next = current.next(silos);
            events = next.events_since(current);
            let publish = !events.is_empty() || current.version() == 0;
            if publish {
                for event in &events {
                    event.log();
                }
                *current = Arc::new(next);
            }
            publish
        });
        events
    }
}

/// Describes silos that do not answer, with the names of the first few. Returns `None` if there are none.
pub(super) fn describe_unresponsive<'a>(silos: impl Iterator<Item = &'a Arc<SiloInfo>>) -> Option<String> {
    let silos: Vec<_> = silos.map(|silo| silo.silo_id.as_str()).collect();
    let named = silos[..silos.len().min(MAX_NAMED_SILOS)].join(", ");
    match silos.len().saturating_sub(MAX_NAMED_SILOS) {
        _ if silos.is_empty() => None,
        0 => Some(format!("no answer from {named}")),
        more => Some(format!("no answer from {named} and {more} more")),
    }
}
