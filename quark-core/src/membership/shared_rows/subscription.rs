//! Maintains the subscription to the two membership channels and collects their messages for the agent.
//!
//! The listener notices a silent connection, and subscribes again.
//! Messages only speed things up: lost, duplicate or forged ones do not change the outcome.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::sync::Notify;
use tokio::time::Instant;

use super::store::{StoreBackend, Subscription};
use crate::telemetry::MEMBERSHIP;
use crate::types::backoff::Backoff;
use crate::types::names::SiloId;

/// Time that a start waits for the subscription. A silo works without one, but sees changes later.
pub(super) const SUBSCRIPTION_TIMEOUT: Duration = Duration::from_secs(1);
/// Minimum and maximum delay between two batches of channel messages. A single join is seen at once, and the
/// start of a whole cluster results in few views instead of one per silo.
const EVENT_DELAY: (Duration, Duration) = (Duration::from_millis(50), Duration::from_millis(500));
/// The delay as a multiple of how long the last messages took to handle, to relieve a busy store.
const EVENT_DELAY_FACTOR: u32 = 10;
/// Maximum number of buffered messages of each kind. If it is exceeded, the agent reads the change log.
const MAX_IDS: usize = 1_024;
const PING_INTERVAL: Duration = Duration::from_secs(5);

/// Messages that the agent has not handled yet. Bounded; duplicates are merged.
#[derive(Default)]
pub(super) struct ChannelBuffer {
    events: Mutex<ChannelEvents>,
    arrived: Notify,
    subscribed: Notify,
}

#[derive(Default)]
pub(in crate::membership) struct ChannelEvents {
    pub(in crate::membership) joined: BTreeSet<SiloId>,
    pub(in crate::membership) left: BTreeSet<SiloId>,
    pub(in crate::membership) suspected: BTreeSet<(SiloId, u64)>,
    /// Messages may be missing, because the subscription is new or a set was full.
    pub(in crate::membership) is_incomplete: bool,
}

impl ChannelBuffer {
    /// Waits until `not_before`, then until there are messages.
    pub(super) async fn arrived(&self, not_before: Instant) {
        tokio::time::sleep_until(not_before).await;
        self.arrived.notified().await;
    }

    /// Waits for the first subscription.
    pub(super) async fn subscribed(&self) {
        self.subscribed.notified().await;
    }

    pub(super) fn take(&self) -> ChannelEvents {
        std::mem::take(&mut *self.events.lock().expect("no panic while locked"))
    }

    fn change(&self, change: impl FnOnce(&mut ChannelEvents)) {
        change(&mut self.events.lock().expect("no panic while locked"));
        self.arrived.notify_one();
    }
}

impl ChannelEvents {
    pub(in crate::membership) fn add(&mut self, payload: &str) {
        // Splits at the first colon, because ids can contain colons.
        let Some((kind, rest)) = payload.split_once(':') else { return };
        match kind {
            "join" => self.is_incomplete |= !insert_bounded(&mut self.joined, SiloId::new(rest).ok()),
            "leave" => self.is_incomplete |= !insert_bounded(&mut self.left, SiloId::new(rest).ok()),
            "suspect" => self.is_incomplete |= !insert_bounded(&mut self.suspected, parse_suspicion(rest)),
            _ => {}
        }
    }
}

/// Parses the rest of a `suspect:` message, `<incarnation>:<silo id>`.
fn parse_suspicion(text: &str) -> Option<(SiloId, u64)> {
    let (incarnation, id) = text.split_once(':')?;
    Some((SiloId::new(id).ok()?, incarnation.parse().ok()?))
}

/// Returns false if the set is full.
fn insert_bounded<T: Ord>(set: &mut BTreeSet<T>, item: Option<T>) -> bool {
    let has_capacity = set.len() < MAX_IDS;
    if let Some(item) = item.filter(|_| has_capacity) {
        set.insert(item);
    }
    has_capacity
}

/// Subscribes, and resubscribes whenever the connection is lost.
pub(super) async fn listen<V: StoreBackend>(backend: V, buffer: Arc<ChannelBuffer>) {
    let mut backoff = Backoff::for_stores();
    let mut is_unavailable = false;
    loop {
        let started_at = Instant::now();
        match backend.subscribe().await {
            Ok(subscription) => {
                is_unavailable = false;
                buffer.change(|events| events.is_incomplete = true);
                buffer.subscribed.notify_one();
                receive(subscription, &buffer).await;
            }
            // A lost connection is logged only if it cannot be replaced.
            Err(error) => {
                if !std::mem::replace(&mut is_unavailable, true) {
                    tracing::warn!(target: MEMBERSHIP, %error, "cannot watch the members in {}; changes are seen later until it works again", V::NAME);
                }
            }
        }
        if started_at.elapsed() > PING_INTERVAL {
            backoff.reset();
        }
        tokio::time::sleep(backoff.next_wait()).await;
    }
}

async fn receive(mut subscription: impl Subscription, buffer: &ChannelBuffer) {
    let mut ping = tokio::time::interval_at(Instant::now() + PING_INTERVAL, PING_INTERVAL);
    loop {
        tokio::select! {
            biased;
            _ = ping.tick() => {
                if !subscription.is_alive().await {
                    return;
                }
            }
            message = subscription.next() => match message {
                Some(payload) => buffer.change(|events| events.add(&payload)),
                None => return,
            },
        }
    }
}

/// The delay before the agent handles more messages, given how long the last batch took.
pub(super) fn pause_after_events(took: Duration) -> Duration {
    (took * EVENT_DELAY_FACTOR).clamp(EVENT_DELAY.0, EVENT_DELAY.1)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn messages_are_split_at_the_first_colon_and_invalid_ones_are_ignored() {
        let mut events = ChannelEvents::default();
        for payload in ["join:a:b{c}", "leave:x", "suspect:7:a:b", "suspect:x:y", "leave:", "hello", ""] {
            events.add(payload);
        }
        assert!(events.joined.contains("a:b{c}") && events.left.contains("x") && events.left.len() == 1);
        assert_eq!(events.suspected, BTreeSet::from([("a:b".parse().unwrap(), 7)]));
        assert!(!events.is_incomplete);
    }

    #[test]
    fn excess_messages_are_dropped_and_marked_as_missing() {
        let mut events = ChannelEvents::default();
        (0..=MAX_IDS).for_each(|i| events.add(&format!("join:{i}")));
        assert!(events.joined.len() == MAX_IDS && events.is_incomplete);
    }
}
