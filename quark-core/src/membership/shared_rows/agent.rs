//! The background task of the provider. It sends heartbeats, feeds the failure detector with rows, messages and
//! probe results, carries out the detector's actions, and publishes views.
//!
//! This file contains the event loop. The agent owns the connection and replaces it after any error, with backoff,
//! because a connection that timed out or leads to a read-only replica does not recover. The last view remains valid
//! while the store is unavailable. A silo that was evicted, or may have been, does not serve until it is a member again.

mod heartbeat;
mod original_silos;
mod reconnect;
mod rejoin;
mod row_reads;
mod votes_and_evictions;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::{mpsc, oneshot};
use tokio::time::{Instant, Interval, MissedTickBehavior};

pub(in crate::membership) use self::heartbeat::{MAX_OVERDUE, max_write_interval};
pub(in crate::membership) use self::original_silos::{SCAN_COUNT, check_beside_originals, find_originals};
pub(in crate::membership) use self::votes_and_evictions::VOTE_TTL;

use self::original_silos::SCAN_INTERVAL;
use self::reconnect::StoreConnection;
use super::store::{MembershipStore, StoreBackend};
use super::store_error::StoreError;
use super::subscription::{ChannelBuffer, pause_after_events};
use crate::membership::failure_detector::SiloRow;
use crate::membership::probing::{Monitor, MonitorEvent};
use crate::membership::view_and_health::STORE_PART;
use crate::membership::weight_and_drain::SiloUpdate;
use crate::membership::{MembershipConfig, ViewPublisher};
use crate::silo_info::SiloInfo;
use crate::silo_info::probe_result::Prober;
use crate::types::names::SiloId;

/// Capacity of the agent's command channel. Suspicions are dropped if it is full, because the agent probes regularly
/// anyway.
pub(super) const COMMAND_CAPACITY: usize = 256;

type StoreResultSender = oneshot::Sender<Result<(), StoreError>>;

/// A request from the provider's handle.
pub(super) enum AgentCommand {
    Announce(SiloUpdate, StoreResultSender),
    Refresh(StoreResultSender),
    Stop(StoreResultSender),
    Suspect(SiloId, u64),
}

pub(super) struct Agent<V: StoreBackend> {
    backend: V,
    config: MembershipConfig,
    /// The details of the local silo; `None` for a client.
    local: Option<SiloInfo>,
    monitor: Monitor,
    prober: Arc<dyn Prober>,
    /// Another process that runs a later incarnation of the local silo's id, if one is known.
    replacement: Option<Arc<SiloInfo>>,
    channel_events: Arc<ChannelBuffer>,
    views: ViewPublisher,
    connection: StoreConnection<V::Store>,
    /// The version of the change log up to which all rows have been read. `None` if all must be read.
    synced_version: Option<i64>,
    /// A message said that rows have changed.
    has_unread_changes: bool,
    /// The local silo has joined again, and has not read the rows of the others since.
    is_newcomer: bool,
    /// When the current batch of channel messages was taken from the buffer. `None` once it has been handled.
    events_taken_at: Option<Instant>,
    /// The earliest moment to handle the next batch of messages.
    next_events_at: Instant,
    /// The local silo's row has changed and not been announced.
    is_announcement_pending: bool,
    /// Heartbeats reread all rows in rotation, a few at a time. The rotation continues after this silo.
    last_verified: Option<SiloId>,
    /// Position and time of the next step of the scan for original silos. `None` if no scan is running.
    scan: Option<(<V::Store as MembershipStore>::Cursor, Instant)>,
}

impl<V: StoreBackend> Agent<V> {
    pub(super) fn new(
        backend: V,
        config: MembershipConfig,
        local: Option<SiloInfo>,
        monitor: Monitor,
        prober: Arc<dyn Prober>,
        channel_events: Arc<ChannelBuffer>,
        views: ViewPublisher,
    ) -> Self {
        Self {
            backend,
            config,
            local,
            monitor,
            prober,
            replacement: None,
            channel_events,
            views,
            connection: StoreConnection::default(),
            synced_version: None,
            has_unread_changes: false,
            is_newcomer: false,
            events_taken_at: None,
            next_events_at: Instant::now(),
            is_announcement_pending: false,
            last_verified: None,
            scan: None,
        }
    }

    /// Reads all rows for the first time and publishes the first view.
    pub(super) async fn begin(
        &mut self,
        store: V::Store,
        originals: Vec<SiloRow>,
        deadline: Instant,
    ) -> Result<(), StoreError> {
        self.connection.store = Some(store.clone());
        // The following read covers all messages received so far.
        let _ = self.channel_events.take();
        self.read_rows_before_serving(&store, deadline).await?;
        let originals: BTreeSet<_> = originals
            .iter()
            .filter_map(|row| match row {
                SiloRow::Readable(info) => Some(info.silo_id.clone()),
                _ => None,
            })
            .collect();
        if !originals.is_empty() {
            self.read_rows(&store, originals).await?;
        }
        self.publish();
        if self.local.is_some() {
            self.views.lease().grant();
        }
        Ok(())
    }

    /// Runs until a stop or until the handle is dropped.
    pub(super) async fn run(mut self, mut commands: mpsc::Receiver<AgentCommand>) {
        let mut next_heartbeat = Instant::now() + self.heartbeat_delay();
        // The first scan starts at once, in case no other silo has scanned yet.
        let mut scans = interval(SCAN_INTERVAL);
        let (channel_events, lease) = (self.channel_events.clone(), self.views.lease().clone());
        loop {
            // The order is fixed so that simulations are deterministic. Rare events come first.
            let done = tokio::select! {
                biased;
                () = tokio::time::sleep_until(next_heartbeat) => {
                    let due = Instant::now() + self.heartbeat_delay();
                    let sent = self.send_heartbeat().await;
                    // If heartbeats outlast their interval, the next one must not be due at once, or no other event would have its turn.
                    next_heartbeat = due.max(Instant::now() + self.config.heartbeat / 10);
                    sent
                }
                _ = scans.tick() => self.start_scan(),
                () = lease.expired() => self.recover_lease().await,
                () = tokio::time::sleep_until(self.connection.retry_at), if self.connection.store.is_none() => self.connect().await,
                command = commands.recv() => match command {
                    Some(AgentCommand::Stop(reply)) => {
                        let _ = reply.send(self.leave().await);
                        return;
                    }
                    Some(AgentCommand::Announce(update, reply)) => {
                        let result = match self.announce(update).await {
                            // If this connection fails, the update is sent over the next one.
                            Err(error) if self.connection.store.is_some() => self.drop_connection(error).await,
                            result => result,
                        };
                        let _ = reply.send(result);
                        Ok(())
                    }
                    Some(AgentCommand::Refresh(reply)) => {
                        let result = match self.refresh().await {
                            // A new connection begins with a read of all rows.
                            Err(error) if self.connection.store.is_some() => self.drop_connection(error).await,
                            result => result,
                        };
                        self.publish();
                        let _ = reply.send(result);
                        Ok(())
                    }
                    Some(AgentCommand::Suspect(id, incarnation)) => {
                        self.monitor.detector.suspect(&id, incarnation);
                        // A client also reads all changes, because new silos may have replaced the suspect.
                        self.has_unread_changes |= self.local.is_none();
                        Ok(())
                    }
                    None => return,
                },
                event = self.monitor.next_event() => self.handle_monitor_event(event).await,
                () = channel_events.arrived(self.next_events_at) => self.handle_channel_events().await,
                () = sleep_until_some(self.scan.as_ref().map(|(_, at)| *at)) => self.continue_scan().await,
            };
            if let Err(error) = done {
                let _ = self.drop_connection(error).await;
            }
            self.apply_actions().await;
            if let Some(events_taken_at) = self.events_taken_at.take() {
                let pause = pause_after_events(events_taken_at.elapsed());
                self.next_events_at = Instant::now() + pause;
            }
        }
    }

    /// Waits for an operation of the store and handles probe events meanwhile, so that a slow store does not hold up probing.
    async fn await_store<T>(&mut self, operation: impl Future<Output = T>) -> T {
        let mut operation = std::pin::pin!(operation);
        loop {
            tokio::select! {
                biased;
                result = &mut operation => return result,
                event = self.monitor.next_event() => match event {
                    MonitorEvent::ProbeFinished(probe) => self.monitor.handle_probe(probe),
                    MonitorEvent::RoundDue => self.monitor.start_probe_round(self.connection.store.is_some()),
                },
            }
        }
    }

    /// Handles a probe event. While some silos do not answer, also sends a heartbeat, because the local silo may be the
    /// isolated one. If no peer can confirm a failure, checks in the store which peers still write.
    async fn handle_monitor_event(&mut self, event: MonitorEvent) -> Result<(), StoreError> {
        let had_unresponsive = self.monitor.detector.has_unresponsive();
        let is_new = match event {
            MonitorEvent::ProbeFinished(probe) => {
                self.monitor.handle_probe(probe);
                !had_unresponsive
            }
            MonitorEvent::RoundDue => {
                self.monitor.start_probe_round(self.connection.store.is_some());
                true
            }
        };
        if !self.monitor.detector.has_unresponsive() || !is_new {
            return Ok(());
        }
        self.send_heartbeat().await?;
        let now = self.monitor.now();
        if self.monitor.detector.needs_confirmation_by_store(now) {
            self.confirm_failures_by_store().await
        } else {
            Ok(())
        }
    }

    /// Publishes changes and carries out the actions of the failure detector until there are none left.
    async fn apply_actions(&mut self) {
        loop {
            self.publish();
            let actions = self.monitor.take_actions();
            if actions.is_empty() && !self.has_unread_changes {
                break;
            }
            if let Err(error) = self.perform_actions(actions).await {
                let _ = self.drop_connection(error).await;
            }
        }
        let outage = self.connection.outage.as_ref().filter(|_| self.connection.store.is_none());
        let health = self.monitor.health(outage.map(|(since, reason)| (STORE_PART, reason.as_str(), *since)));
        if health.is_isolated() {
            self.views.lease().revoke();
        }
        self.views.set_health(health);
    }

    fn publish(&mut self) {
        if self.monitor.detector.take_changed() {
            self.views.publish(self.monitor.detector.silos().cloned());
        }
    }

    /// Handles channel messages. Reads all other changes too, so that the next heartbeat finds none. If the local silo
    /// is suspected, writes to the store to show that it is alive.
    async fn handle_channel_events(&mut self) -> Result<(), StoreError> {
        self.events_taken_at = Some(Instant::now());
        let events = self.channel_events.take();
        self.has_unread_changes =
            events.is_incomplete || !events.joined.is_empty() || !events.left.is_empty();
        events.joined.into_iter().for_each(|id| self.monitor.detector.on_join(id));
        events.left.into_iter().for_each(|id| self.monitor.detector.on_leave(id));
        events
            .suspected
            .iter()
            .for_each(|(id, incarnation)| self.monitor.detector.on_peer_suspicion(id, *incarnation));
        let is_suspected = self
            .local
            .as_ref()
            .is_some_and(|local| events.suspected.iter().any(|(id, _)| *id == local.silo_id));
        if is_suspected { self.send_heartbeat().await } else { Ok(()) }
    }

    async fn announce(&mut self, update: SiloUpdate) -> Result<(), StoreError> {
        let Some(local) = &mut self.local else { return Ok(()) };
        update.apply(local);
        // Remains set if the announcement below fails.
        self.is_announcement_pending = true;
        self.monitor.detector.set_local(local.clone());
        self.publish();
        if self.connection.store.is_none() {
            // Connects without waiting for the backoff, because the store may be back already.
            self.connect().await?;
        }
        let store = self.connection.store.clone().ok_or_else(StoreError::timed_out)?;
        self.rewrite_own_row(&store).await
    }

    async fn refresh(&mut self) -> Result<(), StoreError> {
        let store = self.connection.store.clone().ok_or_else(StoreError::timed_out)?;
        self.read_changes(&store, BTreeSet::new()).await
    }

    async fn leave(&mut self) -> Result<(), StoreError> {
        let Some(local) = &self.local else { return Ok(()) };
        let store = match self.connection.store.clone() {
            Some(store) => store,
            None => self.backend.connect().await?,
        };
        if self.monitor.detector.is_evicted() {
            return Ok(());
        }
        match store.end_incarnation(local).await {
            Err(error) if error.is_disconnect() => self.backend.connect().await?.end_incarnation(local).await,
            result => result,
        }
    }
}

/// Ticks at once and then every `period`. A late tick delays the following ones.
fn interval(period: Duration) -> Interval {
    let mut interval = tokio::time::interval(period);
    interval.set_missed_tick_behavior(MissedTickBehavior::Delay);
    interval
}

/// Sleeps until `at`, or forever if it is `None`.
async fn sleep_until_some(at: Option<Instant>) {
    match at {
        Some(at) => tokio::time::sleep_until(at).await,
        None => std::future::pending().await,
    }
}
