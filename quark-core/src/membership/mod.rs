//! Cluster membership: discovery, failure detection and views.
//!
//! [`Membership`] is the handle for all providers: Redis, PostgreSQL, gossip, a static list, and the memory of a single process. A
//! provider performs the I/O and publishes immutable [`View`]s through a [`ViewPublisher`]. The rest of the core only
//! reads views, with one exception: it reports broken links to the provider, which then checks the silo early
//! ([`Membership::suspect`]).
//!
//! `weight_and_drain` has the methods of [`Membership`] that change the local silo.

mod config;
mod failure_detector;
#[cfg(feature = "gossip")]
mod gossip;
mod http2_prober;
mod isolation;
mod memory;
mod min_silos;
mod other_machines;
mod placement_candidates;
#[cfg(feature = "postgres")]
pub(crate) mod postgres;
mod probing;
mod provider;
#[cfg(feature = "redis")]
mod redis;
mod rejoin_backoff;
mod rings_by_type;
mod serving_lease;
#[cfg(any(feature = "redis", feature = "postgres"))]
mod shared_rows;
mod static_list;
mod successors;
mod url;
mod view;
mod view_and_health;
#[cfg(test)]
mod view_tests;
mod weight_and_drain;

#[cfg(any(test, quark_fuzzing))]
pub(crate) mod fuzzing {
    pub(crate) use super::gossip::fuzzing::{gossip_datagram, gossip_values};
    pub(crate) use super::redis::fuzzing::{redis_answers, redis_channels};
}

use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use tokio::sync::watch;
use tokio::task::JoinSet;

use self::http2_prober::Http2Prober;
#[cfg(feature = "redis")]
use self::redis::RedisBackend;
use crate::metrics::Durations;
use crate::process::fork::RunningGuard;
use crate::relay::Relay;
use crate::silo_info::SiloInfo;
use crate::silo_info::probe_result::{Probe, Prober};
use crate::telemetry::events::EventLog;
use crate::types::error::{Error, ErrorKind, Result};
use crate::types::health::Health;
use crate::types::names::{SiloId, check_zone_and_labels};

pub use self::config::MembershipConfig;
pub use self::provider::Role;
pub(crate) use self::provider::{Provider, ProviderFuture};
pub use self::url::MembershipUrl;
pub use self::view::{MembershipEvent, View};
pub(crate) use self::view_and_health::ViewPublisher;

/// The membership of a silo or client in a cluster. Can be used without a [`Silo`](crate::Silo).
///
/// Dropping it without [`stop`](Self::stop) ends its tasks without an announcement. The other silos then detect the
/// failure.
pub struct Membership {
    /// `None` after [`abort`](Self::abort).
    provider: Mutex<Option<Arc<dyn Provider>>>,
    prober: Arc<dyn Prober>,
    /// The sockets through the provider's database, if that can carry any.
    relay: Option<Relay>,
    min_silos: usize,
    start_timeout: Duration,
    /// Latencies of operations on the membership store.
    store_durations: Arc<Durations>,
    views: ViewPublisher,
    lifecycle: Mutex<MembershipPhase>,
    session: Mutex<Option<MembershipSession>>,
}

#[derive(Clone, Copy, PartialEq)]
enum MembershipPhase {
    New,
    Started,
    Stopped,
}

struct MembershipSession {
    /// `None` for a client.
    silo: Option<SiloId>,
    /// Updates the ranges that the draining silo keeps. Started by the first drain; dropping the set aborts the task.
    drain_updates: Option<JoinSet<()>>,
    /// Waits for `min_silos`.
    _waiting: JoinSet<()>,
    fork_guard: RunningGuard,
}

impl Membership {
    /// Creates a handle. No I/O is performed before [`start`](Self::start).
    ///
    /// # Errors
    /// `INVALID_ARGUMENT` if the configuration is invalid.
    pub fn new(url: &MembershipUrl, config: MembershipConfig) -> Result<Self> {
        config.validate()?;
        check_credentials(url, &config)?;
        let (min_silos, start_timeout) = (config.min_silos, config.start_timeout);
        min_silos::check_attainable(min_silos, url)?;
        let store_durations = Arc::<Durations>::default();
        let views = ViewPublisher::default();
        #[cfg_attr(not(feature = "postgres"), allow(unused_mut))]
        let mut relay = None;
        let provider: Arc<dyn Provider> = match url {
            #[cfg(feature = "redis")]
            MembershipUrl::Redis(url) => {
                let (credentials, durations) = (config.redis_credentials.clone(), store_durations.clone());
                let rows = RedisBackend::new(url.clone(), credentials, &config.cluster, durations)?;
                Arc::new(shared_rows::RowMembership::at(rows, config))
            }
            #[cfg(feature = "postgres")]
            MembershipUrl::Postgres(url) => {
                let rows = postgres::PostgresRows::new(
                    url.clone(),
                    &config,
                    store_durations.clone(),
                    views.clone(),
                )?;
                relay = Some(rows.relay().clone());
                Arc::new(shared_rows::RowMembership::at(rows, config))
            }
            #[cfg(not(feature = "postgres"))]
            MembershipUrl::Postgres(_) => return Err(lacks_feature(url, "postgres")),
            #[cfg(not(feature = "redis"))]
            MembershipUrl::Redis(_) => return Err(lacks_feature(url, "redis")),
            #[cfg(feature = "gossip")]
            MembershipUrl::Gossip { bind, seeds } => {
                Arc::new(gossip::GossipMembership::new(bind.clone(), seeds.clone(), config)?)
            }
            #[cfg(not(feature = "gossip"))]
            MembershipUrl::Gossip { .. } => return Err(lacks_feature(url, "gossip")),
            MembershipUrl::Static(silos) => {
                Arc::new(static_list::StaticMembership::new(silos.clone(), config.transports))
            }
            MembershipUrl::Memory { name, lag } => {
                Arc::new(memory::MemoryMembership::new(name, *lag, &config))
            }
        };
        Ok(Self {
            provider: Mutex::new(Some(provider)),
            prober: Arc::new(Http2Prober),
            relay,
            min_silos,
            start_timeout,
            store_durations,
            views,
            lifecycle: Mutex::new(MembershipPhase::New),
            session: Mutex::default(),
        })
    }

    pub(crate) fn relay(&self) -> Option<&Relay> {
        self.relay.as_ref()
    }

    /// Replaces the default prober.
    pub(crate) fn with_prober(self, prober: Arc<dyn Prober>) -> Self {
        Self { prober, ..self }
    }

    /// Joins the cluster as a silo or an observer. Returns the silo's incarnation, or 0 for observers.
    ///
    /// The first view is available when this returns. It contains the local silo, which does not serve before there are
    /// [`min_silos`](MembershipConfig::min_silos). Must be called within a tokio runtime.
    ///
    /// # Errors
    /// - `INVALID_ARGUMENT` for an invalid zone or label.
    /// - `MEMBERSHIP_UNAVAILABLE`, `ID_IN_USE` or `INCOMPATIBLE`.
    /// - `NOT_RUNNING` if it was started before.
    pub async fn start(&self, mut role: Role) -> Result<u64> {
        if let Role::Member(info) = &role {
            check_zone_and_labels(info.zone.as_deref(), &info.labels)?;
        }
        {
            let mut lifecycle = self.lifecycle.lock().expect("no panic while locked");
            if *lifecycle != MembershipPhase::New {
                return Err(Error::new(ErrorKind::NotRunning, "membership was started before"));
            }
            *lifecycle = MembershipPhase::Started;
        }
        let silo = match &mut role {
            Role::Member(info) => {
                min_silos::set_initial_status(self.min_silos, info);
                Some(info.silo_id.clone())
            }
            Role::Observer(_) => None,
        };
        let provider = self.provider()?;
        let incarnation = provider.start(role, self.views.clone(), self.prober.clone()).await?;
        self.views.incarnation.fetch_max(incarnation, Ordering::AcqRel);
        let waiting = match silo {
            Some(_) => self.begin_waiting_for_min_silos(&provider).await,
            None => JoinSet::new(),
        };
        *self.session() = Some(MembershipSession {
            silo,
            drain_updates: None,
            _waiting: waiting,
            fork_guard: RunningGuard::new(),
        });
        Ok(incarnation)
    }

    /// Leaves the cluster and ends all tasks. Has no effect before the start or if already stopped.
    ///
    /// # Errors
    /// `MEMBERSHIP_UNAVAILABLE` if the leave could not be announced in the store. The other silos then detect the failure.
    pub async fn stop(&self) -> Result<()> {
        {
            let mut lifecycle = self.lifecycle.lock().expect("no panic while locked");
            if *lifecycle != MembershipPhase::Started {
                return Ok(());
            }
            *lifecycle = MembershipPhase::Stopped;
        }
        let _fork_guard = self.session().take().map(|session| session.fork_guard);
        match self.provider() {
            Ok(provider) => provider.stop().await,
            Err(_ended) => Ok(()),
        }
    }

    fn session(&self) -> MutexGuard<'_, Option<MembershipSession>> {
        self.session.lock().expect("no panic while locked")
    }

    fn provider(&self) -> Result<Arc<dyn Provider>> {
        let provider = self.provider.lock().expect("no panic while locked");
        provider.clone().ok_or_else(|| Error::new(ErrorKind::NotRunning, "the membership has ended"))
    }

    /// Ends all tasks without an announcement. The other silos then detect the failure.
    pub(crate) fn abort(&self) {
        drop(self.session().take());
        drop(self.provider.lock().expect("no panic while locked").take());
    }

    /// The current view. Does not block.
    #[must_use]
    pub fn view(&self) -> Arc<View> {
        self.views.current()
    }

    /// Returns a receiver that is notified of new views. It can skip views if they arrive faster than they are read;
    /// use [`View::events_since`] to find all changes.
    #[must_use]
    pub fn watch(&self) -> watch::Receiver<Arc<View>> {
        self.views.views.subscribe()
    }

    /// The current incarnation of the local silo. It changes if the silo rejoins after an eviction. 0 for observers and
    /// before the start.
    #[must_use]
    pub fn incarnation(&self) -> u64 {
        self.views.incarnation()
    }

    /// Returns true if the local silo may serve the actors that it owns. That is not the case while it is isolated or
    /// evicted, or has not yet verified its membership after the process was suspended. Does not block.
    #[must_use]
    pub fn may_serve(&self) -> bool {
        self.views.lease.is_valid()
    }

    /// The beat of the silo's periodic work.
    pub(crate) fn beat(&self) -> crate::types::beat::Beat {
        self.views.lease.beat()
    }

    /// Returns true if the local silo may not serve, and that is not only because it has yet to check its membership.
    pub(crate) fn is_lease_revoked(&self) -> bool {
        self.views.lease.is_revoked()
    }

    /// Returns a receiver that is notified of each loss and each recovery of the lease.
    pub(crate) fn watch_lease(&self) -> watch::Receiver<serving_lease::LeaseState> {
        self.views.lease.watch()
    }

    /// Number of times that the local silo had to stop serving.
    pub(crate) fn lease_losses(&self) -> u64 {
        self.views.lease.losses()
    }

    pub(crate) fn store_durations(&self) -> &Durations {
        &self.store_durations
    }

    /// The current health. Does not block.
    #[must_use]
    pub fn health(&self) -> Health {
        self.views.health()
    }

    /// Sets or clears a problem with one of this silo's actor types. The problem appears in the health.
    pub(crate) fn set_actor_problem(&self, actor_type: &str, reason: Option<String>) {
        self.views.set_actor_problem(actor_type, reason);
    }

    /// Sets or clears the reason why others cannot reach the local silo. It appears in the health.
    pub(crate) fn set_unreachable(&self, reason: Option<String>) {
        self.views.set_unreachable(reason);
    }

    /// The silos that the local one has evicted.
    pub(crate) fn evictions(&self) -> &EventLog {
        self.views.evictions()
    }

    /// Returns true if a silo answers at its endpoint within `limit`. This has no effect on the membership.
    pub(crate) async fn reaches(&self, from: &SiloId, silo: &SiloInfo, limit: Duration) -> bool {
        self.prober.probe(from, silo, limit).await == Probe::Answered
    }

    /// Fails if the local silo could not work with one of another machine in the view. For gossip: the other providers check that
    /// before they join.
    pub(crate) async fn check_other_machines(&self, own: &SiloInfo, limit: Duration) -> Result<()> {
        let silos = self.silos();
        let Some(other) = silos.iter().find(|other| other_machines::needs_check(own, other)) else {
            return Ok(());
        };
        other_machines::obstacle(own, other, &*self.prober, limit).await.map_or(Ok(()), Err)
    }

    /// Returns a receiver that is notified of changes to the health.
    #[must_use]
    pub fn watch_health(&self) -> watch::Receiver<Health> {
        self.views.health.subscribe()
    }

    /// The silos of the current view.
    #[must_use]
    pub fn silos(&self) -> Vec<Arc<SiloInfo>> {
        self.view().silos().cloned().collect()
    }

    /// Looks up a silo in the current view.
    #[must_use]
    pub fn silo(&self, id: &str) -> Option<Arc<SiloInfo>> {
        self.view().silo(id).cloned()
    }

    /// The owner of an actor in the current view.
    #[must_use]
    pub fn owner(&self, actor_type: &str, actor_id: &str) -> Option<SiloId> {
        self.view().owner(actor_type, actor_id).cloned()
    }

    /// Rereads the members, so that the view includes silos that have just joined.
    pub(crate) async fn refresh(&self) -> Result<()> {
        self.provider()?.refresh().await
    }

    /// Reports a broken link or a failed connection to a silo, which is then checked early. Does not block.
    pub fn suspect(&self, silo: &SiloInfo) {
        if let Ok(provider) = self.provider() {
            provider.suspect(silo);
        }
    }
}

#[cfg(not(all(feature = "redis", feature = "postgres", feature = "gossip")))]
fn lacks_feature(url: &MembershipUrl, feature: &str) -> Error {
    Error::invalid(
        "membership",
        url,
        &format!("needs quark-core's feature `{feature}`, which this build lacks"),
    )
}

/// Checks that the credentials of a configuration can be used with this URL.
fn check_credentials(url: &MembershipUrl, config: &MembershipConfig) -> Result<()> {
    let problem = match url {
        MembershipUrl::Redis(url) => url.login.is_some().then_some("the membership URL has a password too"),
        _ => Some("the membership is not in Redis"),
    };
    if let Some(problem) = problem.filter(|_| config.redis_credentials.is_some()) {
        return Err(Error::invalid("redis_credentials", "", problem));
    }
    if config.postgres_credentials.is_some() && !matches!(url, MembershipUrl::Postgres(_)) {
        return Err(Error::invalid("postgres_credentials", "", "the membership is not in PostgreSQL"));
    }
    Ok(())
}
