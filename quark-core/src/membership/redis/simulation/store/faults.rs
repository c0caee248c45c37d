//! Faults of the simulated store: outages, latency, data loss, and lost, duplicate or late messages.

use std::time::Duration;

use super::{SimulatedState, SimulatedStore, Snapshot, StoreData};
use crate::types::names::SiloId;

impl SimulatedStore {
    pub(in super::super) fn set_unavailable(&self, unavailable: bool) {
        let mut state = self.lock();
        state.unavailable = unavailable;
        if unavailable {
            state.subscribers.clear();
        }
    }

    pub(in super::super) fn is_unavailable(&self) -> bool {
        self.lock().unavailable
    }

    pub(in super::super) fn is_slow(&self) -> bool {
        self.lock().max_latency > Duration::from_millis(100)
    }

    pub(in super::super) fn set_latency(&self, most: Duration) {
        self.lock().max_latency = most;
    }

    pub(in super::super) fn set_bad_messages(&self, percent: u32) {
        self.lock().bad_message_percent = percent;
    }

    pub(in super::super) fn lose_messages(&self) {
        self.lock().drops_messages = true;
    }

    pub(in super::super) fn set_lost_responses(&self, per_mille: u32) {
        self.lock().lost_response_permille = per_mille;
    }

    pub(in super::super) fn set_unreachable(&self, client: &SiloId, unreachable: bool) {
        let mut state = self.lock();
        if unreachable {
            state.unreachable_for.insert(client.clone());
            state.subscribers.retain(|(subscriber, _)| subscriber != client);
        } else {
            state.unreachable_for.remove(client);
        }
    }

    pub(in super::super) fn is_unreachable(&self, client: &SiloId) -> bool {
        self.lock().unreachable_for.contains(client)
    }

    pub(in super::super) fn flush(&self) {
        self.lock().data = StoreData::default();
    }

    pub(in super::super) fn set_clock_back(&self) {
        self.lock().clock_began = tokio::time::Instant::now();
    }

    /// Keeps the index, as a restart of PostgreSQL does.
    pub(in super::super) fn lose_rows(&self) {
        self.lock().data.rows.clear();
    }

    pub(in super::super) fn snapshot(&self) -> Snapshot {
        Snapshot(self.lock().data.clone())
    }

    /// Simulates a failover to a replica with an earlier state. All connections are closed.
    pub(in super::super) fn fail_over_to(&self, snapshot: Snapshot) {
        let mut state = self.lock();
        state.data = snapshot.0;
        state.subscribers.clear();
    }

    /// Publishes a message to all subscribers.
    pub(in super::super) fn publish(&self, message: &str) {
        let mut state = self.lock();
        if state.drops_messages {
            return;
        }
        let SimulatedState { subscribers, random, bad_message_percent, work, .. } = &mut *state;
        work.messages += subscribers.len() as u64;
        subscribers.retain(|(_, subscriber)| !subscriber.is_closed());
        for (_, subscriber) in subscribers.iter() {
            let is_bad = random.u32(0..100) < *bad_message_percent;
            match random.u8(0..3) {
                0 if is_bad => {}
                1 if is_bad => {
                    for _ in 0..2 {
                        let _ = subscriber.send(message.to_owned());
                    }
                }
                _ if is_bad => {
                    let (subscriber, message) = (subscriber.clone(), message.to_owned());
                    let late = Duration::from_millis(random.u64(0..20_000));
                    tokio::spawn(async move {
                        tokio::time::sleep(late).await;
                        let _ = subscriber.send(message);
                    });
                }
                _ => drop(subscriber.send(message.to_owned())),
            }
        }
    }
}
