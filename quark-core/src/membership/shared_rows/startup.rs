//! Starts a silo or client: connects, checks permissions, claims the id and spawns the agent. Retries until
//! `start_timeout`.

use std::sync::Arc;

use futures_util::FutureExt as _;
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio::time::Instant;

use super::agent::{Agent, COMMAND_CAPACITY, check_beside_originals, find_originals};
use super::machine_check::MachineCheck;
use super::store::{MembershipStore, StoreBackend};
use super::store_error::{StoreError, StoreResult};
use super::subscription::{self, ChannelBuffer, SUBSCRIPTION_TIMEOUT};
use super::{RowMembership, Session, restored_copy, silo_id_claim};
use crate::membership::failure_detector::{FailureDetector, SiloRow};
use crate::membership::probing::{Monitor, PROBE_INTERVAL, PROBE_ROUNDS_PER_HEARTBEAT};
use crate::membership::{Role, ViewPublisher};
use crate::silo_info::probe_result::Prober;
use crate::silo_info::{DEFAULT_VIRTUAL_NODES, SiloInfo};
use crate::telemetry::MEMBERSHIP;
use crate::types::backoff::Backoff;
use crate::types::error::{Error, ErrorKind, Result};

enum StartError {
    /// Another attempt cannot succeed.
    Permanent(Error),
    /// Another attempt may succeed.
    Retryable(StoreError),
    /// The deadline has cut the attempt short.
    OutOfTime,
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

impl<V: StoreBackend> RowMembership<V> {
    /// Repeats failed attempts until the deadline, because the store may be slow when many silos start. Each step
    /// of a start can be repeated.
    pub(super) async fn begin(
        &self,
        role: Role,
        views: ViewPublisher,
        prober: Arc<dyn Prober>,
    ) -> Result<u64> {
        let deadline = Instant::now() + self.config.start_timeout;
        let mut backoff = Backoff::for_stores();
        let mut error = StoreError::timed_out();
        loop {
            error = match self.try_begin(role.clone(), &views, &prober, deadline).await {
                Ok(incarnation) => return Ok(incarnation),
                Err(StartError::Permanent(error)) => return Err(error),
                Err(StartError::Retryable(error)) => error,
                // The error of the attempt before says more.
                Err(StartError::OutOfTime) => return Err(self.unavailable(&error)),
            };
            let wait = backoff.next_wait();
            if error.is_permanent() || Instant::now() + wait >= deadline {
                return Err(self.unavailable(&error));
            }
            tracing::debug!(target: MEMBERSHIP, %error, "{} failed during the start; trying again", V::NAME);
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
        let connected = tokio::time::timeout_at(deadline, self.backend.connect()).await;
        let store = connected.map_err(|_| StartError::OutOfTime)??;
        self.check_permissions(&store, &role).await?;
        restored_copy::check(&store, &role, &self.config, &*prober).await?;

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
            Monitor::new(local_id, detector, prober.clone(), self.config.probe_timeout, probe_interval)
                .on_beat(views.lease().beat());
        let lease = local.is_some().then(|| views.lease().clone());
        let mut agent = Agent::new(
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
            Some(Session { commands: sender, _tasks: tasks });
        Ok(incarnation)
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
        let mut machines = MachineCheck::new(store, &self.config, prober);
        if let Some(error) = machines.before_joining(&info).await? {
            return Err(error.into());
        }
        let claimed = silo_id_claim::claim(store, &mut info, &self.config, prober, deadline).await;
        claimed.map_err(|failure| match failure {
            silo_id_claim::ClaimError::Store(error) => error.into(),
            silo_id_claim::ClaimError::InUse(other) => {
                let place = if other.is_on_other_loopback() { " of another machine" } else { "" };
                let in_use = format!("silo {:?} lives at {}{place}", info.silo_id, other.endpoint);
                StartError::Permanent(Error::new(ErrorKind::IdInUse, in_use))
            }
        })?;
        if let Some(error) = machines.after_joining(&info).await? {
            store.end_incarnation(&info).await?;
            return Err(error.into());
        }
        Ok(info)
    }
}
