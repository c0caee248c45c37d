//! Agents: cluster members that run only the membership part of a silo. Each has a listener that closes every
//! connection at once, which counts as an answer to a probe.

use std::sync::Arc;
use std::time::{Duration, Instant};

use quark_core::{Endpoint, Membership, MembershipConfig, MembershipUrl, Role, SiloInfo, View};
use tokio::net::TcpListener;
use tokio::sync::Semaphore;
use tokio::task::{JoinHandle, JoinSet};

use crate::Result;

/// The time limit for all agents to see a change.
const LIMIT: Duration = Duration::from_secs(180);

/// The default settings, with a longer start timeout, because many agents start at once on two cores.
fn config() -> MembershipConfig {
    let mut config = MembershipConfig::default();
    config.start_timeout = LIMIT;
    config
}

pub(crate) struct Agent {
    pub(crate) id: String,
    membership: Membership,
    listener: JoinHandle<()>,
}

impl Agent {
    pub(crate) async fn start(id: String, url: MembershipUrl) -> Result<Self> {
        let listening = TcpListener::bind("127.0.0.1:0").await?;
        let endpoint: Endpoint = listening.local_addr()?.into();
        let listener = tokio::spawn(async move {
            loop {
                // `accept` fails while the process is out of file descriptors, so retry after a pause.
                if listening.accept().await.is_err() {
                    tokio::time::sleep(Duration::from_millis(10)).await;
                }
            }
        });
        let membership = Membership::new(&url, config())?;
        let mut info = SiloInfo::new(id.parse()?, endpoint);
        // Without actor types, no rings are built. A thousand rings of a thousand silos would take all of
        // this process's time. Their cost is measured separately.
        info.actor_types = Some(Vec::new());
        membership.start(Role::Member(info)).await?;
        Ok(Self { id, membership, listener })
    }

    pub(crate) fn views(&self) -> u64 {
        self.membership.view().version()
    }

    /// Waits for a view that satisfies `wanted`. Returns its arrival time, or `None` after [`LIMIT`].
    fn sees<F: Fn(&View) -> bool + Send + Sync + 'static>(
        &self,
        wanted: F,
    ) -> impl Future<Output = Option<Instant>> + use<F> {
        let mut views = self.membership.watch();
        async move {
            let seen = async { views.wait_for(|view| wanted(view)).await.is_ok() };
            tokio::time::timeout(LIMIT, seen).await.is_ok_and(|seen| seen).then(Instant::now)
        }
    }

    /// Leaves the cluster and tells the others.
    pub(crate) async fn leave(self) -> Result<()> {
        Ok(self.membership.stop().await?)
    }

    /// Simulates a crash. The agent's endpoint refuses connections from now on.
    pub(crate) async fn die(self) {
        self.listener.abort();
        let _ = self.listener.await;
    }
}

/// The maximum number of agents that start at once. Each reads the rows of all others, and they share one process.
const STARTING: usize = 250;

/// Starts all agents, at most [`STARTING`] at once.
pub(crate) async fn start_all(
    ids: impl Iterator<Item = String>,
    url: impl Fn(&str) -> MembershipUrl,
) -> Result<Vec<Agent>> {
    let mut starting = JoinSet::new();
    let permits = Arc::new(Semaphore::new(STARTING));
    for id in ids {
        let (url, permits) = (url(&id), permits.clone());
        starting.spawn(async move {
            let _permit = permits.acquire().await?;
            Agent::start(id, url).await
        });
    }
    let mut agents = Vec::new();
    while let Some(started) = starting.join_next().await {
        agents.push(started??);
    }
    agents.sort_by(|one, other| one.id.cmp(&other.id));
    Ok(agents)
}

/// Waits until each agent has had a view that satisfies `wanted`. Call it before the change to be timed. Returns the
/// time at which the last agent got such a view, or `None` if an agent never did.
pub(crate) fn watch(
    agents: &[Agent],
    wanted: impl Fn(&View) -> bool + Clone + Send + Sync + 'static,
) -> JoinHandle<Option<Instant>> {
    let mut watching = JoinSet::new();
    for agent in agents {
        watching.spawn(agent.sees(wanted.clone()));
    }
    tokio::spawn(async move {
        let mut last = Some(Instant::now());
        while let Some(seen) = watching.join_next().await {
            last = last.and_then(|last| Some(last.max(seen.ok().flatten()?)));
        }
        last
    })
}

/// The number of views that all agents have published so far.
pub(crate) fn views(agents: &[Agent]) -> u64 {
    agents.iter().map(Agent::views).sum()
}
