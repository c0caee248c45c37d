//! Provider for `gossip://`: silos exchange their state over UDP, without a server.
//!
//! The chitchat library distributes the state and detects silos whose heartbeat stops. This file contains the provider,
//! which starts a silo, updates its details and announces its leave.
//!
//! - `own_address`, `first_contact` and `silo_id_claim`: the steps of a start.
//! - `agent`: the task that runs as long as the silo and publishes views.
//! - `chitchat_node`: the interface to chitchat. `udp_socket` supplies its sockets.
//! - `peer_reports`: converts the state of all peers to input for the failure detector.

mod agent;
mod chitchat_node;
mod first_contact;
#[cfg(any(test, quark_fuzzing))]
pub(super) mod fuzzing;
mod message_filter;
mod own_address;
mod peer_reports;
mod seed_addresses;
mod send_buffer;
mod silo_id_claim;
mod size_limits;
mod udp_socket;

use std::net::SocketAddr;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::sync::{mpsc, oneshot};
use tokio::task::JoinSet;
use tokio::time::Instant;

use self::agent::{COMMAND_CAPACITY, GossipAgent, GossipAgentCommand};
use self::chitchat_node::GossipNode;
use self::first_contact::FIRST_CONTACT_TIMEOUT;
use self::own_address::advertised_address;
use self::seed_addresses::GossipSeeds;
use self::silo_id_claim::unix_millis;
use self::size_limits::{check_drain_size, check_size};
use self::udp_socket::BoundTransport;
use super::weight_and_drain::SiloUpdate;
use super::{MembershipConfig, Provider, ProviderFuture, Role, ViewPublisher};
use crate::silo_info::probe_result::Prober;
use crate::silo_info::task_definitions::TaskDefinitions;
use crate::silo_info::{SiloInfo, SiloStatus};
use crate::types::endpoint::Endpoint;
use crate::types::error::{Error, ErrorKind, Result};
use crate::types::names::SiloId;

/// Number of leave announcements.
const LEAVE_ANNOUNCEMENTS: usize = 3;
/// Delay after each leave announcement.
const LEAVE_INTERVAL: Duration = Duration::from_millis(50);

pub(super) struct GossipMembership {
    bind: Endpoint,
    seeds: Vec<Endpoint>,
    config: MembershipConfig,
    session: Mutex<Option<GossipSession>>,
}

struct GossipSession {
    node: Arc<GossipNode>,
    /// `None` for a client.
    local: Option<SiloInfo>,
    commands: mpsc::Sender<GossipAgentCommand>,
    views: ViewPublisher,
    /// Dropping the set aborts the tasks.
    _tasks: JoinSet<()>,
}

/// The gossip node, the updated details of the local silo, and the agent's command channel.
type LocalUpdate = (Arc<GossipNode>, SiloInfo, mpsc::Sender<GossipAgentCommand>);

impl GossipMembership {
    /// # Errors
    /// `INVALID_ARGUMENT` for gossip beyond this machine without `allow_plaintext`.
    pub(super) fn new(bind: Endpoint, seeds: Vec<Endpoint>, config: MembershipConfig) -> Result<Self> {
        if bind.is_loopback() || config.allow_plaintext {
            return Ok(Self { bind, seeds, config, session: Mutex::new(None) });
        }
        let problem = "gossips beyond this machine, in datagrams that are neither encrypted nor signed; \
                       set allow_plaintext to accept that";
        Err(Error::invalid("membership", format!("gossip://{bind}"), problem))
    }

    async fn begin(&self, mut role: Role, views: ViewPublisher, prober: Arc<dyn Prober>) -> Result<u64> {
        let local_id = role.id().clone();
        if let Role::Member(info) = &mut role {
            if check_size(info).is_err() {
                // They only show clashes, which is not worth a refusal to start.
                info.tasks = TaskDefinitions::default();
            }
            check_size(info)?;
        }
        let deadline = Instant::now() + self.config.start_timeout;
        let (socket, address_in_use) = self.bind_with_fallback().await?;
        let seeds = Arc::new(GossipSeeds::new(self.seeds.clone()));
        let _ = tokio::time::timeout(FIRST_CONTACT_TIMEOUT, seeds.resolve()).await;
        let address = advertised_address(socket.address(), &role, &seeds.addresses()).await;
        seeds.set_local([socket.addresses(), &[address]].concat());
        let mut tasks = JoinSet::new();
        tasks.spawn(seeds.clone().resolve_periodically());

        let mut no_contact_since = None;
        let (node, local) = match role {
            Role::Member(info) => {
                let node = self.start_node(&info.silo_id, unix_millis(), address, &socket).await?;
                no_contact_since = self.contact_seeds_or_start_alone(&node, &seeds, address_in_use).await?;
                let (node, info) = self.join(node, info, address, &socket, &seeds, &*prober).await?;
                (node, Some(info))
            }
            Role::Observer(_) => {
                let node = self.shared_node(GossipNode::of_client(socket, self.config.clone()).await)?;
                self.contact_seeds_or_fail(&node, &seeds, deadline).await?;
                (node, None)
            }
        };

        let incarnation = local.as_ref().map_or(0, |info| info.incarnation);
        let (sender, commands) = mpsc::channel(COMMAND_CAPACITY);
        let lease = local.is_some().then(|| views.lease().clone());
        let mut agent = GossipAgent::new(
            node.clone(),
            seeds,
            local.clone(),
            &self.config,
            views.clone(),
            local_id,
            prober,
        );
        agent.set_no_contact_since(no_contact_since);
        agent.begin().await;
        tasks.spawn(agent.run(commands));
        if let Some(lease) = lease {
            tasks.spawn(lease.renew_periodically());
        }
        let session = GossipSession { node, local, commands: sender, views, _tasks: tasks };
        *self.session.lock().expect("no panic while locked") = Some(session);
        Ok(incarnation)
    }

    async fn start_node(
        &self,
        id: &SiloId,
        generation: u64,
        address: SocketAddr,
        socket: &Arc<BoundTransport>,
    ) -> Result<Arc<GossipNode>> {
        self.shared_node(
            GossipNode::of_silo(id, generation, address, socket.clone(), self.config.clone()).await,
        )
    }

    fn shared_node(&self, node: Result<GossipNode, String>) -> Result<Arc<GossipNode>> {
        Ok(Arc::new(node.map_err(|error| self.unavailable(&error))?))
    }

    fn unavailable(&self, why: &str) -> Error {
        let url = super::MembershipUrl::Gossip { bind: self.bind.clone(), seeds: self.seeds.clone() };
        Error::new(ErrorKind::MembershipUnavailable, format!("{url}: {why}"))
    }

    /// Applies an update to the local silo. Returns `None` if there is no local silo.
    ///
    /// # Errors
    /// `INVALID_ARGUMENT` if the result does not fit into a datagram.
    fn update_local(&self, update: SiloUpdate) -> Result<Option<LocalUpdate>> {
        let mut session = self.session.lock().expect("no panic while locked");
        let Some(session) = session.as_mut() else { return Ok(None) };
        let Some(local) = session.local.as_mut() else { return Ok(None) };
        let mut changed = local.clone();
        update.apply(&mut changed);
        check_drain_size(&changed)?;
        local.clone_from(&changed);
        Ok(Some((session.node.clone(), changed, session.commands.clone())))
    }
}

impl Provider for GossipMembership {
    fn start(&self, role: Role, views: ViewPublisher, prober: Arc<dyn Prober>) -> ProviderFuture<'_, u64> {
        Box::pin(self.begin(role, views, prober))
    }

    fn announce(&self, update: SiloUpdate) -> ProviderFuture<'_> {
        Box::pin(async move {
            if let Some((_, local, commands)) = self.update_local(update)? {
                // The agent publishes the update, because only the agent knows the current incarnation.
                let (done, done_receiver) = oneshot::channel();
                let _ = commands.send(GossipAgentCommand::UpdateLocal(local, done)).await;
                let _ = done_receiver.await;
            }
            Ok(())
        })
    }

    fn stop(&self) -> ProviderFuture<'_> {
        Box::pin(async move {
            let leaving = self.update_local(SiloUpdate::Status(SiloStatus::Dead)).ok().flatten();
            let Some(session) = self.session.lock().expect("no panic while locked").take() else {
                return Ok(());
            };
            if let Some((node, mut local, _)) = leaving {
                // The silo may have rejoined since its start.
                local.incarnation = session.views.incarnation();
                node.publish_silo(&local).await;
                for _ in 0..LEAVE_ANNOUNCEMENTS {
                    node.gossip_with_all().await;
                    tokio::time::sleep(LEAVE_INTERVAL).await;
                }
            }
            let GossipSession { node, _tasks: mut tasks, .. } = session;
            tasks.shutdown().await;
            node.shut_down().await;
            Ok(())
        })
    }

    fn suspect(&self, silo: &SiloInfo) {
        if let Some(session) = &*self.session.lock().expect("no panic while locked") {
            let _ = session
                .commands
                .try_send(GossipAgentCommand::Suspect(silo.silo_id.clone(), silo.incarnation));
        }
    }
}
