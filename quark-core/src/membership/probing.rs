//! The monitor that the providers with a failure detector share. It schedules and runs probes, passes their results to the
//! failure detector, and computes the health.

use std::sync::Arc;
use std::time::{Duration, SystemTime};

use tokio::sync::Semaphore;
use tokio::task::JoinSet;
use tokio::time::{Instant, Interval, MissedTickBehavior};

use super::failure_detector::{Action, FailureDetector};
use super::isolation::Isolation;
use super::rejoin_backoff::RejoinBackoff;
use super::view_and_health::{UNRESPONSIVE_PART, describe_unresponsive};
use crate::silo_info::machine::ADVICE;
use crate::silo_info::probe_result::{Probe, Prober};
use crate::silo_info::{SiloInfo, SiloStatus};
use crate::telemetry::MEMBERSHIP;
use crate::types::beat::Beat;
use crate::types::health::Health;
use crate::types::names::SiloId;

/// Number of silos that the local silo probes regularly: those that follow it in the order of ids.
const PROBED_SUCCESSORS: usize = 2;
const MAX_CONCURRENT_PROBES: usize = 64;
/// Maximum interval between two rounds of probes.
pub(super) const PROBE_INTERVAL: Duration = Duration::from_secs(2);
/// Minimum number of probe rounds per heartbeat.
pub(super) const PROBE_ROUNDS_PER_HEARTBEAT: u32 = 5;
/// Maximum number of gossip rounds between two rounds of probes.
#[cfg(feature = "gossip")]
pub(super) const GOSSIP_ROUNDS_PER_PROBE_ROUND: u32 = 8;

/// Results that arrive later than this after the probe's deadline are discarded and the probe is repeated, because the
/// process was suspended.
const MAX_PROCESSING_DELAY: Duration = Duration::from_secs(1);

pub(super) struct FinishedProbe {
    silo: Arc<SiloInfo>,
    outcome: Probe,
    deadline: Instant,
    finished_at: Instant,
}

pub(super) enum MonitorEvent {
    ProbeFinished(FinishedProbe),
    RoundDue,
}

/// The monitor of one silo or client.
pub(super) struct Monitor {
    pub(super) detector: FailureDetector,
    local_id: SiloId,
    prober: Arc<dyn Prober>,
    probe_timeout: Duration,
    probes: JoinSet<FinishedProbe>,
    permits: Arc<Semaphore>,
    rounds: Interval,
    actions: Vec<Action>,
    isolation: Isolation,
    isolated_since: Option<SystemTime>,
    /// Start of the period in which some members do not answer.
    unresponsive_since: Option<SystemTime>,
    /// If true, a refused probe also proves that the silo's host can be reached.
    refusals_are_contact: bool,
    rejoin: RejoinBackoff,
    created_at: Instant,
}

impl Monitor {
    pub(super) fn new(
        local_id: SiloId,
        detector: FailureDetector,
        prober: Arc<dyn Prober>,
        probe_timeout: Duration,
        probe_interval: Duration,
    ) -> Self {
        let mut rounds = tokio::time::interval_at(Instant::now() + probe_interval, probe_interval);
        rounds.set_missed_tick_behavior(MissedTickBehavior::Delay);
        Self {
            detector,
            local_id,
            prober,
            probe_timeout,
            probes: JoinSet::new(),
            permits: Arc::new(Semaphore::new(MAX_CONCURRENT_PROBES)),
            rounds,
            actions: Vec::new(),
            isolation: Isolation::default(),
            isolated_since: None,
            unresponsive_since: None,
            refusals_are_contact: false,
            rejoin: RejoinBackoff::new(),
            created_at: Instant::now(),
        }
    }

    /// Has the rounds of probes follow the silo's beat.
    pub(super) fn on_beat(mut self, beat: Beat) -> Self {
        self.rounds.reset_at(beat.next(self.rounds.period()));
        self
    }

    /// Counts refused probes as contact with the silo's host. For providers without a server, where no other evidence
    /// exists.
    pub(super) fn count_refusals_as_contact(self) -> Self {
        Self { refusals_are_contact: true, ..self }
    }

    /// The monitor's clock, which the failure detector uses too.
    pub(super) fn now(&self) -> Duration {
        self.created_at.elapsed()
    }

    /// Logs the eviction of a silo and its reason, unless the silo was shutting down anyway.
    pub(super) fn log_eviction(&self, silo: &SiloInfo, views: &super::ViewPublisher) {
        let SiloInfo { silo_id, endpoint, incarnation, .. } = silo;
        let why = match self.detector.listens_at(silo) {
            _ if silo.status == SiloStatus::ShuttingDown => return,
            true => "this silo listens at its address",
            false if silo.needed_relay().is_some() && self.prober.uses_relay() => {
                "it neither answers through the database nor writes its row"
            }
            false if silo.is_on_other_loopback() => &format!(
                "it has ended, or cannot be reached on the loopback address of another machine; {ADVICE}"
            ),
            false => "it does not answer",
        };
        tracing::warn!(target: MEMBERSHIP, silo = %silo_id, %endpoint, incarnation, "silo evicted: {why}");
        // Only the evicting silo knows this: the others may see a clean stop in the same way.
        views.evictions().lost(silo_id.as_str());
    }

    /// Handles the eviction of the local silo.
    pub(super) fn schedule_rejoin(&mut self, local: Option<&SiloInfo>) {
        if let Some(local) = local {
            tracing::warn!(target: MEMBERSHIP, silo = %local.silo_id, incarnation = local.incarnation,
                "this silo was evicted: it stops serving and joins again");
        }
        self.rejoin.schedule();
    }

    /// Delays the next attempt to rejoin after a failed one.
    pub(super) fn postpone_rejoin(&mut self) {
        self.rejoin.postpone();
    }

    pub(super) fn is_rejoin_due(&self) -> bool {
        self.detector.is_evicted() && self.rejoin.is_due()
    }

    /// Completes a rejoin, which gave the local silo a new incarnation.
    pub(super) fn rejoined(&mut self, info: SiloInfo) {
        tracing::warn!(target: MEMBERSHIP, silo = %info.silo_id, incarnation = info.incarnation, "joined again");
        self.rejoin.record_join();
        self.detector.rejoined(info);
    }

    fn probe(&mut self, silo: Arc<SiloInfo>) {
        let (timeout, permits) = (self.probe_timeout, self.permits.clone());
        let (prober, local_id) = (self.prober.clone(), self.local_id.clone());
        self.probes.spawn(async move {
            let _permit = permits.acquire().await;
            let deadline = Instant::now() + timeout;
            let outcome = prober.probe(&local_id, &silo, timeout).await;
            FinishedProbe { silo, outcome, deadline, finished_at: Instant::now() }
        });
    }

    /// Waits for a finished probe or the next round. Cancel-safe.
    pub(super) async fn next_event(&mut self) -> MonitorEvent {
        tokio::select! {
            biased;
            Some(Ok(probe)) = self.probes.join_next() => MonitorEvent::ProbeFinished(probe),
            _ = self.rounds.tick() => MonitorEvent::RoundDue,
        }
    }

    pub(super) fn handle_probe(
        &mut self,
        FinishedProbe { silo, outcome, deadline, finished_at }: FinishedProbe,
    ) {
        if finished_at > deadline + MAX_PROCESSING_DELAY {
            self.detector.discard_probe(&silo);
            return self.start_probes();
        }
        if outcome == Probe::Answered || (outcome == Probe::Refused && self.refusals_are_contact) {
            self.isolation.record_answer(finished_at - self.created_at, &silo.silo_id);
        }
        let suspects = self.detector.suspect_count();
        self.detector.observe_probe(self.now(), &silo, outcome);
        if self.detector.suspect_count() > suspects {
            self.detector.probe_beyond(&silo.silo_id);
        }
        self.start_probes();
    }

    /// Returns the actions of the failure detector other than probes, which are started here.
    pub(super) fn take_actions(&mut self) -> Vec<Action> {
        self.start_probes();
        std::mem::take(&mut self.actions)
    }

    fn start_probes(&mut self) {
        for action in self.detector.take_actions() {
            match action {
                Action::Probe(silo) => self.probe(silo),
                other => self.actions.push(other),
            }
        }
    }

    /// Probes the silos that are due. During an outage of Redis or gossip, probes all members, because only their
    /// answers show whether the local silo is isolated.
    pub(super) fn start_probe_round(&mut self, store_available: bool) {
        self.detector.probe_successors(PROBED_SUCCESSORS);
        self.detector.recheck_suspects(self.now());
        // In large clusters, probing all members can take longer than the interval, so it is skipped while many probes
        // are pending.
        if !store_available && self.probes.len() < MAX_CONCURRENT_PROBES {
            let others: Vec<_> =
                self.detector.silos().filter(|silo| silo.silo_id != self.local_id).cloned().collect();
            others.into_iter().for_each(|silo| self.probe(silo));
        }
        self.start_probes();
    }

    /// Returns true if at least half of the members are alive according to `is_live` or a recent probe. If it is
    /// exactly half, the smallest id must be among them.
    pub(super) fn has_quorum(&self, is_live: impl Fn(&SiloId) -> bool) -> bool {
        let now = self.now();
        let answers = |id: &SiloId| is_live(id) || self.isolation.has_answered(now, id);
        super::isolation::has_quorum(&self.local_id, &self.ids(), answers)
    }

    fn ids(&self) -> Vec<SiloId> {
        self.detector.silos().map(|silo| silo.silo_id.clone()).collect()
    }

    /// Computes the health. `outage` describes an outage of Redis or gossip: the name of the affected part, the reason,
    /// and when the outage began.
    pub(super) fn health(&mut self, outage: Option<(&str, &str, SystemTime)>) -> Health {
        let now = self.now();
        self.isolation.set_store_available(now, outage.is_none());
        let is_isolated = self.detector.is_silo()
            && self.isolation.may_be_isolated(now)
            && self.isolation.is_isolated(now, &self.local_id, &self.ids());
        if is_isolated || self.detector.is_evicted() {
            let since = *self.isolated_since.get_or_insert_with(SystemTime::now);
            return Health::Isolated { since };
        }
        self.isolated_since = None;
        let unresponsive = describe_unresponsive(self.detector.unresponsive(now));
        self.unresponsive_since =
            unresponsive.as_ref().map(|_| self.unresponsive_since.unwrap_or_else(SystemTime::now));
        let unresponsive = unresponsive.as_deref().zip(self.unresponsive_since);
        let unresponsive = unresponsive.map(|(reason, since)| (UNRESPONSIVE_PART, reason, since));
        outage.or(unresponsive).map_or(Health::Healthy, |(part, reason, since)| Health::Degraded {
            part: part.to_owned(),
            reason: reason.to_owned(),
            since,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures_util::FutureExt as _;
    use futures_util::future::BoxFuture;

    use crate::membership::failure_detector::SiloRow;

    /// A prober whose probes all time out, and report that with a delay.
    struct DelayedTimeout(Duration);

    impl Prober for DelayedTimeout {
        fn probe(&self, _: &SiloId, _: &SiloInfo, timeout: Duration) -> BoxFuture<'static, Probe> {
            let delay = timeout + self.0;
            async move {
                tokio::time::sleep(delay).await;
                Probe::Silent
            }
            .boxed()
        }
    }

    async fn has_suspects_after_probes_delayed_by(delay: Duration) -> bool {
        let silo = |id: &str| SiloInfo::new(id.parse().unwrap(), format!("{id}:1").parse().unwrap());
        let mut detector = FailureDetector::new(Some(silo("a")), Duration::from_secs(15));
        for id in ["b", "c"] {
            detector.observe_row(Duration::ZERO, &id.parse().unwrap(), SiloRow::Readable(Arc::new(silo(id))));
        }
        let second = Duration::from_secs(1);
        let mut monitor =
            Monitor::new("a".parse().unwrap(), detector, Arc::new(DelayedTimeout(delay)), second, second);
        for _ in 0..20 {
            match monitor.next_event().await {
                MonitorEvent::ProbeFinished(probe) => monitor.handle_probe(probe),
                MonitorEvent::RoundDue => monitor.start_probe_round(true),
            }
        }
        monitor.detector.has_unresponsive()
    }

    #[tokio::test(start_paused = true)]
    async fn a_timeout_during_a_suspension_of_the_process_is_discarded() {
        assert!(has_suspects_after_probes_delayed_by(Duration::ZERO).await);
        assert!(!has_suspects_after_probes_delayed_by(Duration::from_secs(2)).await);
    }
}
