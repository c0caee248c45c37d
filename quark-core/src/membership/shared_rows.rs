//! The provider for Redis and PostgreSQL: silos find each other through rows in a store that they share.
//!
//! This file contains the handle that controls the agent.
//!
//! - `agent`: the task that runs as long as the silo. It sends heartbeats, feeds the failure detector and carries out
//!   its actions.
//! - `startup`: the steps of a start. `silo_id_claim` claims the silo id.
//! - `store`: the operations on the rows, which each store implements.
//! - `subscription`: the subscription to the membership channels.

pub(super) mod agent;
pub(super) mod change_log;
mod machine_check;
mod restored_copy;
mod silo_id_claim;
mod startup;
pub(super) mod store;
#[cfg(test)]
mod store_contract_tests;
pub(super) mod store_error;
pub(super) mod subscription;
pub(super) mod unreadable_rows;

use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::sync::{mpsc, oneshot};
use tokio::task::JoinSet;

use self::agent::AgentCommand;
use self::store::StoreBackend;
use self::store_error::StoreError;
use super::weight_and_drain::SiloUpdate;
use super::{MembershipConfig, Provider, ProviderFuture, Role, ViewPublisher};
use crate::silo_info::SiloInfo;
use crate::silo_info::probe_result::Prober;
use crate::types::error::{Error, ErrorKind, Result};

/// Timeout for announcing a leave: a connection attempt and a few round trips.
const LEAVE_TIMEOUT: Duration = Duration::from_secs(8);

/// Membership through the rows in a store.
pub(super) struct RowMembership<V> {
    backend: V,
    config: MembershipConfig,
    session: Mutex<Option<Session>>,
}

struct Session {
    commands: mpsc::Sender<AgentCommand>,
    /// Dropping the set aborts the tasks.
    _tasks: JoinSet<()>,
}

impl<V: StoreBackend> RowMembership<V> {
    pub(super) fn at(backend: V, config: MembershipConfig) -> Self {
        Self { backend, config, session: Mutex::new(None) }
    }

    /// The error of a start or an announcement that failed in the store.
    fn unavailable(&self, error: &StoreError) -> Error {
        let message = format!("{}: {error}{}", self.backend, self.backend.advice(error));
        Error::new(ErrorKind::MembershipUnavailable, message)
    }

    fn commands(&self) -> Result<mpsc::Sender<AgentCommand>> {
        let session = self.session.lock().expect("no panic while locked");
        let session =
            session.as_ref().ok_or_else(|| Error::new(ErrorKind::NotRunning, "membership is not running"))?;
        Ok(session.commands.clone())
    }
}

impl<V: StoreBackend> Provider for RowMembership<V> {
    fn start(&self, role: Role, views: ViewPublisher, prober: Arc<dyn Prober>) -> ProviderFuture<'_, u64> {
        Box::pin(self.begin(role, views, prober))
    }

    fn announce(&self, update: SiloUpdate) -> ProviderFuture<'_> {
        Box::pin(async move {
            let (reply, answer) = oneshot::channel();
            let ended = |()| Error::new(ErrorKind::NotRunning, "membership has ended");
            self.commands()?.send(AgentCommand::Announce(update, reply)).await.map_err(|_| ended(()))?;
            answer.await.map_err(|_| ended(()))?.map_err(|error| self.unavailable(&error))
        })
    }

    fn refresh(&self) -> ProviderFuture<'_> {
        Box::pin(async move {
            let (reply, answer) = oneshot::channel();
            let _ = self.commands()?.send(AgentCommand::Refresh(reply)).await;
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
                    .send(AgentCommand::Stop(reply))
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
            let _ = commands.try_send(AgentCommand::Suspect(silo.silo_id.clone(), silo.incarnation));
        }
    }
}
