//! Provider for `redis://`: silos find each other through rows in Redis. Other programs depend on the keys, so their
//! names and contents must not change.
//!
//! This file contains the handle that controls the agent.
//!
//! - `agent`: the task that runs as long as the silo. It sends heartbeats, feeds the failure detector and carries out
//!   its actions.
//! - `startup`: the steps of a start. `silo_id_claim` claims the silo id.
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
mod startup;
mod storage_client;
mod store;
#[cfg(test)]
mod store_contract_tests;
mod store_error;
mod subscription;

use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::sync::{mpsc, oneshot};
use tokio::task::JoinSet;

pub use self::storage_client::{RedisClient, RedisCommand, RedisConnection, RedisValue};

use self::agent::RedisAgentCommand;
use self::keys_and_commands::RedisBackend;
use self::store::StoreBackend;
use self::store_error::StoreError;
use super::weight_and_drain::SiloUpdate;
use super::{MembershipConfig, Provider, ProviderFuture, RedisUrl, Role, ViewPublisher};
use crate::metrics::Durations;
use crate::silo_info::SiloInfo;
use crate::silo_info::probe_result::Prober;
use crate::types::error::{Error, ErrorKind, Result};

/// Timeout for announcing a leave: a connection attempt and a few round trips.
const LEAVE_TIMEOUT: Duration = Duration::from_secs(8);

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

impl<V: StoreBackend> RedisMembership<V> {
    fn at(backend: V, config: MembershipConfig) -> Self {
        Self { backend, config, session: Mutex::new(None) }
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
            // The session is removed first, so that the tasks end even if the announcement fails.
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
