//! Provider for `redis://`: silos find each other through rows in Redis. Other programs depend on the keys, so their
//! names and contents must not change.
//!
//! This file contains the handle that controls the agent.
//!
//! - `agent`: the task that runs as long as the silo. It sends heartbeats, feeds the failure detector and carries out
//!   its actions.
//! - `silo_id_claim`: claims a silo id.
//! - `store`: the operations on the rows. `keys_and_commands` implements them for Redis, `connection`
//!   connects to a single server, sentinels or a cluster.
//! - `subscription`: the subscription to the membership channels.
//! - `storage_client`: commands for other data of the cluster, for use outside of this crate.

mod agent;
mod change_log;
mod connection;
#[cfg(any(test, quark_fuzzing))]
pub(super) mod fuzzing;
mod keys_and_commands;
mod lua_scripts;
mod silo_id_claim;
#[cfg(test)]
mod simulation;
mod storage_client;
mod store;
#[cfg(test)]
mod store_contract_tests;
mod store_error;
mod subscription;

use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures_util::FutureExt as _;
use tokio::sync::{mpsc, oneshot};
use tokio::task::JoinSet;
use tokio::time::Instant;

pub use self::storage_client::{RedisClient, RedisCommand, RedisConnection, RedisValue};

use self::agent::{RedisAgent, RedisAgentCommand, check_beside_originals, find_originals};
use self::keys_and_commands::RedisBackend;
use self::store::{MembershipStore, StoreBackend};
use self::store_error::{StoreError, StoreResult};
use self::subscription::ChannelBuffer;
use super::failure_detector::{FailureDetector, SiloRow};
use super::probing::{Monitor, PROBE_INTERVAL};
use super::weight_and_drain::SiloUpdate;
use super::{MembershipConfig, Provider, ProviderFuture, RedisUrl, Role, ViewPublisher};
use crate::metrics::Durations;
use crate::silo_info::probe_result::Prober;
use crate::silo_info::{DEFAULT_VIRTUAL_NODES, SiloInfo};
use crate::telemetry::MEMBERSHIP;
use crate::types::backoff::Backoff;
use crate::types::error::{Error, ErrorKind, Result};

/// Time that a start waits for the subscription. A silo works without one, but sees changes later.
const SUBSCRIPTION_TIMEOUT: Duration = Duration::from_secs(1);
/// Timeout for announcing a leave: a connection attempt and a few round trips.
const LEAVE_TIMEOUT: Duration = Duration::from_secs(8);
/// Minimum number of probe rounds per heartbeat.
const PROBE_ROUNDS_PER_HEARTBEAT: u32 = 5;
/// Capacity of the agent's command channel. Suspicions are dropped if it is full, because the agent probes regularly
/// anyway.
const COMMAND_CAPACITY: usize = 256;

pub(super) fn redis_membership(
    url: RedisUrl,
    config: MembershipConfig,
    durations: Arc<Durations>,
) -> Result<Arc<dyn Provider>> {
    let backend = RedisBackend::new(url, config.redis_credentials.clone(), &config.cluster, durations)?;
    Ok(Arc::new(RedisMembership::at(backend, config)))
}

/// Membership through rows in Redis, or in its simulation.
struct RedisMembership<V> {
    backend: V,
    config: MembershipConfig,
    session: Mutex<Option<RedisSession>>,
}

struct RedisSession {
    commands: mpsc::Sender<RedisAgentCommand>,
    /// Dropping the set aborts the tasks.
    _tasks: JoinSet<()>,
}

enum StartError {
    /// Another attempt cannot succeed.
    Permanent(Error),
    /// Another attempt may succeed.
    Retryable(StoreError),
}

impl From<Error> for StartError {
    fn from(error: Error) -> Self {
        Self::Permanent(error)
    }
}

impl From<StoreError> for StartError {
    fn from(error: StoreError) -> Self {
        Self::Retryable(error)
    }
}

impl<V: StoreBackend> RedisMembership<V> {
    fn at(backend: V, config: MembershipConfig) -> Self {
        Self { backend, config, session: Mutex::new(None) }
    }

    /// Repeats failed attempts until the deadline, because Redis may be slow when many silos start. Each step
    /// of a start can be repeated.
    async fn begin(&self, role: Role, views: ViewPublisher, prober: Arc<dyn Prober>) -> Result<u64> {
        let deadline = Instant::now() + self.config.start_timeout;
        let mut backoff = Backoff::for_stores();
        loop {
            let error = match self.try_begin(role.clone(), &views, &prober, deadline).await {
                Ok(incarnation) => return Ok(incarnation),
                Err(StartError::Permanent(error)) => return Err(error),
                Err(StartError::Retryable(error)) => error,
            };
            let wait = backoff.next_wait();
            if error.is_permanent() || Instant::now() + wait >= deadline {
                return Err(self.unavailable(&error));
            }
            tracing::debug!(target: MEMBERSHIP, %error, "redis failed during the start; trying again");
            tokio::time::sleep(wait).await;
        }
    }

    async fn try_begin(
        &self,
        role: Role,
        views: &ViewPublisher,
        prober: &Arc<dyn Prober>,
        deadline: Instant,
    ) -> std::result::Result<u64, StartError> {
        let (views, prober) = (views.clone(), prober.clone());
        let store = self.connect_with_retries(deadline).await?;
        self.check_permissions(&store, &role).await?;

        let local_id = role.id().clone();
        // A weight other than the default is refused if there are original silos, so none may be overlooked.
        let exhaustive = matches!(&role, Role::Member(info) if info.virtual_nodes != DEFAULT_VIRTUAL_NODES);
        let originals = find_originals(&store, exhaustive).await?;
        let local = match role {
            Role::Member(info) => Some(self.join(&store, info, &originals, &*prober, deadline).await?),
            Role::Observer(_) => None,
        };
        let incarnation = local.as_ref().map_or(0, |info| info.incarnation);

        let mut tasks = JoinSet::new();
        let channel_events = Arc::new(ChannelBuffer::default());
        let mut start = |work| drop(tasks.spawn(self.backend.wrap_task(work)));
        start(subscription::listen(self.backend.clone(), channel_events.clone()).boxed());
        let limit = SUBSCRIPTION_TIMEOUT.min(deadline.saturating_duration_since(Instant::now()));
        let _ = tokio::time::timeout(limit, channel_events.subscribed()).await;

        let detector = FailureDetector::new(local.clone(), self.config.missing_row_grace);
        let probe_interval = PROBE_INTERVAL.min(self.config.heartbeat / PROBE_ROUNDS_PER_HEARTBEAT);
        let monitor =
            Monitor::new(local_id, detector, prober.clone(), self.config.probe_timeout, probe_interval);
        let lease = local.is_some().then(|| views.lease().clone());
        let mut agent = RedisAgent::new(
            self.backend.clone(),
            self.config.clone(),
            local,
            monitor,
            prober,
            channel_events,
            views,
        );
        agent.begin(store, originals, deadline).await?;
        let (sender, commands) = mpsc::channel(COMMAND_CAPACITY);
        start(agent.run(commands).boxed());
        if let Some(lease) = lease {
            start(lease.renew_periodically().boxed());
        }
        *self.session.lock().expect("no panic while locked") =
            Some(RedisSession { commands: sender, _tasks: tasks });
        Ok(incarnation)
    }

    /// Connects to Redis, with retries until the deadline. Permanent errors are returned at once.
    async fn connect_with_retries(&self, deadline: Instant) -> Result<V::Store> {
        let mut backoff = Backoff::for_stores();
        let mut error = StoreError::timed_out();
        loop {
            match tokio::time::timeout_at(deadline, self.backend.connect()).await {
                Ok(Ok(store)) => return Ok(store),
                Ok(Err(latest)) => error = latest,
                // The previous error is more informative than a timeout.
                Err(_) => return Err(self.unavailable(&error)),
            }
            let wait = backoff.next_wait();
            if error.is_permanent() || Instant::now() + wait >= deadline {
                return Err(self.unavailable(&error));
            }
            tracing::debug!(target: MEMBERSHIP, %error, "cannot connect to redis yet; trying again");
            tokio::time::sleep(wait).await;
        }
    }

    /// Detects missing permissions before anything is written. Other errors are ignored here, because they will occur
    /// again.
    async fn check_permissions(&self, store: &V::Store, role: &Role) -> StoreResult<()> {
        let subscribing = tokio::time::timeout(SUBSCRIPTION_TIMEOUT, self.backend.subscribe());
        let commands = async {
            match role {
                Role::Member(info) => store.check_permissions(&info.silo_id).await,
                Role::Observer(_) => Ok(()),
            }
        };
        let (subscription, done) = tokio::join!(subscribing, commands);
        let errors = [subscription.ok().and_then(Result::err), done.err()];
        errors.into_iter().flatten().find(StoreError::is_permanent).map_or(Ok(()), Err)
    }

    async fn join(
        &self,
        store: &V::Store,
        mut info: SiloInfo,
        originals: &[SiloRow],
        prober: &dyn Prober,
        deadline: Instant,
    ) -> std::result::Result<SiloInfo, StartError> {
        check_beside_originals(&info, originals)?;
        let claimed = silo_id_claim::claim(store, &mut info, &self.config, prober, deadline).await;
        claimed.map_err(|failure| match failure {
            silo_id_claim::ClaimError::Store(error) => error.into(),
            silo_id_claim::ClaimError::InUse(other) => {
                let in_use = format!("silo {:?} lives at {}", info.silo_id, other.endpoint);
                StartError::Permanent(Error::new(ErrorKind::IdInUse, in_use))
            }
        })?;
        Ok(info)
    }

    /// The error of a start or an announcement that failed in Redis.
    fn unavailable(&self, error: &StoreError) -> Error {
        let (mut message, cluster) = (format!("{}: {error}", self.backend), &self.config.cluster);
        if error.is_permission_denied() {
            message += &format!(", with the keys ~{cluster}:* and the channels &{cluster}:*");
        }
        Error::new(ErrorKind::MembershipUnavailable, message)
    }

    fn commands(&self) -> Result<mpsc::Sender<RedisAgentCommand>> {
        let session = self.session.lock().expect("no panic while locked");
        let session =
            session.as_ref().ok_or_else(|| Error::new(ErrorKind::NotRunning, "membership is not running"))?;
        Ok(session.commands.clone())
    }
}

impl<V: StoreBackend> Provider for RedisMembership<V> {
    fn start(&self, role: Role, views: ViewPublisher, prober: Arc<dyn Prober>) -> ProviderFuture<'_, u64> {
        Box::pin(self.begin(role, views, prober))
    }

    fn announce(&self, update: SiloUpdate) -> ProviderFuture<'_> {
        Box::pin(async move {
            let (reply, answer) = oneshot::channel();
            let ended = |()| Error::new(ErrorKind::NotRunning, "membership has ended");
            self.commands()?.send(RedisAgentCommand::Announce(update, reply)).await.map_err(|_| ended(()))?;
            answer.await.map_err(|_| ended(()))?.map_err(|error| self.unavailable(&error))
        })
    }

    fn refresh(&self) -> ProviderFuture<'_> {
        Box::pin(async move {
            let (reply, answer) = oneshot::channel();
            let _ = self.commands()?.send(RedisAgentCommand::Refresh(reply)).await;
            answer
                .await
                .unwrap_or_else(|_| Err(StoreError::timed_out()))
                .map_err(|error| self.unavailable(&error))
        })
    }

    fn stop(&self) -> ProviderFuture<'_> {
        Box::pin(async move {
            // Removed first, so that the tasks end even if the announcement fails.
            let Some(session) = self.session.lock().expect("no panic while locked").take() else {
                return Ok(());
            };
            let (reply, answer) = oneshot::channel();
            let leaving = async {
                session
                    .commands
                    .send(RedisAgentCommand::Stop(reply))
                    .await
                    .map_err(|_| StoreError::timed_out())?;
                answer.await.map_err(|_| StoreError::timed_out())?
            };
            let result = tokio::time::timeout(LEAVE_TIMEOUT, leaving).await;
            result.unwrap_or_else(|_| Err(StoreError::timed_out())).map_err(|error| self.unavailable(&error))
        })
    }

    fn suspect(&self, silo: &SiloInfo) {
        if let Ok(commands) = self.commands() {
            let _ = commands.try_send(RedisAgentCommand::Suspect(silo.silo_id.clone(), silo.incarnation));
        }
    }
}
