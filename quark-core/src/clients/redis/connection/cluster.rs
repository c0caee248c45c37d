//! A connection to all nodes of a Redis Cluster. Each command is sent to the node that holds its key, and redirects are
//! followed.
//!
//! Replaces the cluster connection of the crate `redis`, in which a node that does not answer delays the commands to
//! all others. Here only the commands for that node's keys fail.

use std::collections::{BTreeMap, HashMap};
use std::future::Future;
use std::hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use ::redis::aio::{ConnectionLike as _, PubSub};
use ::redis::{Arg, Cmd, ErrorKind, Pipeline, RedisError, RedisResult, ServerError, Value};
use tokio::time::Instant;

use super::super::store_error::{StoreError, StoreResult};
use super::super::strict_answers::unexpected;
use super::cluster_slots::{SlotMap, slot_of};
use super::replies::{Exchange, Reply};
use super::single_server::ServerConnection;
use super::{ConnectionSettings, NODE_TIMEOUT, RESPONSE_TIMEOUT};
use crate::types::endpoint::Endpoint;

/// Time until another connection attempt to an unavailable node, and minimum time between two requests for the current
/// slots.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);
/// Maximum number of redirects of one command.
const MAX_REDIRECTS: usize = 3;
/// The pause before a command is repeated whose slot is being moved.
const MIGRATION_PAUSE: Duration = Duration::from_millis(25);

/// A connection to a cluster. Cheap to clone; clones share the connections to the nodes.
#[derive(Clone)]
pub(crate) struct ClusterConnection(Arc<ClusterInner>);

struct ClusterInner {
    settings: Arc<ConnectionSettings>,
    /// The slot whose node receives `TIME`, so that all timestamps come from the same clock.
    home: u16,
    map: Mutex<CachedSlots>,
    nodes: Mutex<HashMap<Endpoint, NodeState>>,
}

struct CachedSlots {
    slots: SlotMap,
    refreshed_at: Option<Instant>,
}

enum NodeState {
    Connected(ServerConnection),
    Unavailable { since: Instant, error: RedisError },
}

/// Commands for the keys of one slot, with their positions in the pipeline.
struct SlotBatch {
    /// `None` if any node can execute them.
    slot: Option<u16>,
    positions: Vec<usize>,
    commands: Pipeline,
}

/// A command that is still to be sent, by its position in the pipeline.
struct Pending {
    position: usize,
    /// The node that an `ASK` redirect named.
    ask: Option<Endpoint>,
}

impl ClusterConnection {
    pub(super) async fn connect(settings: Arc<ConnectionSettings>, home: &str) -> StoreResult<Self> {
        let map = Mutex::new(CachedSlots { slots: fetch_slots(&settings).await?, refreshed_at: None });
        let home = slot_of(home.as_bytes());
        Ok(Self(Arc::new(ClusterInner { settings, home, map, nodes: Mutex::default() })))
    }

    /// All nodes that hold keys.
    pub(super) fn primaries(&self) -> Vec<Endpoint> {
        self.0.map.lock().expect("no panic while locked").slots.primaries()
    }

    /// Executes a pipeline. Returns the response to each command, or the error of the batch that contained it.
    pub(super) async fn execute(&self, pipeline: &Pipeline, limit: Duration) -> Vec<RedisResult<Value>> {
        let batches = self.split_by_slot(pipeline);
        let responses =
            futures_util::future::join_all(batches.iter().map(|batch| self.send_batch(batch, limit))).await;
        let mut results: Vec<_> = (0..pipeline.len()).map(|_| Err(unexpected())).collect();
        for (batch, response) in batches.iter().zip(responses) {
            match response {
                Ok(values) => {
                    batch
                        .positions
                        .iter()
                        .zip(values)
                        .for_each(|(position, value)| results[*position] = Ok(value));
                }
                Err(error) => {
                    batch.positions.iter().for_each(|position| results[*position] = Err(error.clone()));
                }
            }
        }
        results
    }

    /// Returns a number that identifies the node which holds a key.
    pub(crate) fn node_number(&self, key: &str) -> u64 {
        let map = self.0.map.lock().expect("no panic while locked");
        BuildHasherDefault::<DefaultHasher>::default().hash_one(map.slots.owner(slot_of(key.as_bytes())))
    }

    /// Sends each node its commands as one pipeline. Repeats only those that a node refused because their slot has moved or
    /// is moving.
    pub(super) async fn execute_once(&self, commands: &[Cmd], replicas: u16) -> Vec<Reply> {
        let deadline = Instant::now() + RESPONSE_TIMEOUT;
        let mut results: Vec<_> = commands.iter().map(|_| Reply::NotSent(StoreError::timed_out())).collect();
        let mut pending: Vec<_> =
            (0..commands.len()).map(|position| Pending { position, ask: None }).collect();
        for round in 0.. {
            let mut by_node = BTreeMap::<Endpoint, Vec<Pending>>::new();
            for one in pending.drain(..) {
                let slot = self.slot_of_command(&commands[one.position]);
                match one.ask.clone().map_or_else(|| self.owner(slot), Ok) {
                    Ok(node) => by_node.entry(node).or_default().push(one),
                    Err(error) => results[one.position] = Reply::NotSent(error.into()),
                }
            }
            let sent = by_node.iter().map(|(node, own)| self.send_once(node, own, commands, replicas));
            for ((node, own), replies) in by_node.iter().zip(futures_util::future::join_all(sent).await) {
                for (one, reply) in own.iter().zip(replies) {
                    pending.extend(self.next_attempt(one.position, &reply, node));
                    results[one.position] = reply;
                }
            }
            if pending.is_empty() || Instant::now() >= deadline {
                break;
            }
            pending.sort_by_key(|one| one.position);
            if round > 0 {
                tokio::time::sleep(MIGRATION_PAUSE).await;
            }
        }
        results
    }

    fn slot_of_command(&self, command: &Cmd) -> Option<u16> {
        match route_of(command) {
            CommandRoute::Key(key) => Some(slot_of(key)),
            CommandRoute::Home => Some(self.0.home),
            CommandRoute::Anywhere => None,
        }
    }

    /// Returns the next attempt of a command that `node` has redirected or put off.
    fn next_attempt(&self, position: usize, reply: &Reply, node: &Endpoint) -> Option<Pending> {
        let Reply::Refused(error) = reply else { return None };
        let error = error.server_error()?;
        if error.code() == "TRYAGAIN" {
            return Some(Pending { position, ask: None });
        }
        let Redirect { slot, node, is_ask } = parse_redirect(&error, node)?;
        if !is_ask {
            self.0.map.lock().expect("no panic while locked").slots.moved(slot, node.clone());
        }
        Some(Pending { position, ask: is_ask.then_some(node) })
    }

    async fn send_once(
        &self,
        node: &Endpoint,
        own: &[Pending],
        commands: &[Cmd],
        replicas: u16,
    ) -> Vec<Reply> {
        let connection = match self.connection_to(node).await {
            Ok(connection) => connection,
            Err(error) => {
                let error = self.mark_unavailable(node, error);
                // After a failover, another node holds the slots.
                self.refresh_slots(Instant::now() + NODE_TIMEOUT).await;
                return own.iter().map(|_| Reply::NotSent(error.clone().into())).collect();
            }
        };
        let with_asking = |one: &Pending| {
            one.ask
                .as_ref()
                .map(|_| ::redis::cmd("ASKING"))
                .into_iter()
                .chain([commands[one.position].clone()])
        };
        let exchange = Exchange::new(own.iter().flat_map(with_asking), replicas);
        let responses = connection.exchange(&exchange).await;
        let responses =
            responses.map_err(|error| match error.is_connection_dropped() && !error.is_timeout() {
                // The node may only have closed an idle connection.
                true => {
                    self.0.nodes.lock().expect("no panic while locked").remove(node);
                    error
                }
                false => self.mark_unavailable(node, error),
            });
        let mut all = exchange.replies(responses).into_iter();
        let replies: Vec<_> = own.iter().filter_map(|one| all.nth(usize::from(one.ask.is_some()))).collect();
        let is_down = |reply: &Reply| match reply {
            Reply::Refused(error) => error.server_error().is_some_and(|error| error.code() == "CLUSTERDOWN"),
            Reply::Done(_) => false,
            Reply::NotSent(_) | Reply::InDoubt(_) => true,
        };
        if replies.iter().any(is_down) {
            self.refresh_slots(Instant::now() + NODE_TIMEOUT).await;
        }
        replies
    }

    /// Groups commands by slot. Commands that any node can execute join the batch of their predecessor, so that they
    /// stay in order.
    fn split_by_slot(&self, pipeline: &Pipeline) -> Vec<SlotBatch> {
        let mut batches: Vec<SlotBatch> = Vec::new();
        let mut last = None;
        for (position, command) in pipeline.cmd_iter().enumerate() {
            let slot = self.slot_of_command(command).or(last);
            last = slot;
            let known = batches.iter().position(|batch| batch.slot == slot);
            let batch = known.unwrap_or_else(|| {
                batches.push(SlotBatch { slot, positions: Vec::new(), commands: ::redis::pipe() });
                batches.len() - 1
            });
            batches[batch].positions.push(position);
            batches[batch].commands.add_command(command.clone());
        }
        batches
    }

    async fn send_batch(&self, batch: &SlotBatch, limit: Duration) -> RedisResult<Vec<Value>> {
        let deadline = Instant::now() + limit;
        let mut owner = self.owner(batch.slot)?;
        let mut responses = match self.send(&owner, &batch.commands, deadline).await {
            Ok(responses) => responses,
            Err(error) => {
                // After a failover another node holds the slot.
                self.refresh_slots(deadline).await;
                let new_owner = self.owner(batch.slot)?;
                if new_owner == owner {
                    return Err(error);
                }
                owner = new_owner;
                self.send(&owner, &batch.commands, deadline).await?
            }
        };
        let mut answered = owner.clone();
        for (command, response) in batch.commands.cmd_iter().zip(&mut responses) {
            if answered != owner && is_wait(command) {
                // The preceding write was redirected, so `WAIT` must go to the node that executed the write.
                let mut wait = ::redis::pipe();
                wait.add_command(command.clone());
                *response = self.send(&answered, &wait, deadline).await?.pop().ok_or_else(unexpected)?;
            } else {
                answered = self.follow_redirects(&owner, command, response, deadline).await?;
            }
        }
        Ok(responses)
    }

    /// Repeats a command at another node as long as the response is a redirect. Returns the node that answered.
    async fn follow_redirects(
        &self,
        queried: &Endpoint,
        command: &Cmd,
        response: &mut Value,
        deadline: Instant,
    ) -> RedisResult<Endpoint> {
        let mut queried = queried.clone();
        for _ in 0..MAX_REDIRECTS {
            let Value::ServerError(error) = &*response else { break };
            let Some(Redirect { slot, node, is_ask }) = parse_redirect(error, &queried) else { break };
            let mut retry = ::redis::pipe();
            match is_ask {
                true => retry.cmd("ASKING").ignore(),
                false => {
                    self.0.map.lock().expect("no panic while locked").slots.moved(slot, node.clone());
                    &mut retry
                }
            };
            retry.add_command(command.clone());
            *response = self.send(&node, &retry, deadline).await?.pop().ok_or_else(unexpected)?;
            queried = node;
        }
        Ok(queried)
    }

    /// Sends commands to a node. If it does not answer before the deadline, it is marked as unavailable.
    pub(super) async fn send(
        &self,
        node: &Endpoint,
        commands: &Pipeline,
        deadline: Instant,
    ) -> RedisResult<Vec<Value>> {
        let sending = async {
            let mut connection = self.connection_to(node).await?;
            connection.req_packed_commands(commands, 0, commands.len()).await
        };
        let timed_out = |_| Err(std::io::Error::from(std::io::ErrorKind::TimedOut).into());
        let response = tokio::time::timeout_at(deadline, sending).await.unwrap_or_else(timed_out);
        response.map_err(|error| self.mark_unavailable(node, error))
    }

    /// Returns the connection to a node. Connects on first use, and again after a pause if the node was unavailable.
    fn connection_to(&self, node: &Endpoint) -> impl Future<Output = RedisResult<ServerConnection>> + Send {
        let known = match self.0.nodes.lock().expect("no panic while locked").get(node) {
            Some(NodeState::Connected(connection)) => Some(Ok(connection.clone())),
            Some(NodeState::Unavailable { since, error }) if since.elapsed() < RETRY_INTERVAL => {
                Some(Err(error.clone()))
            }
            _ => None,
        };
        let (inner, node) = (self.0.clone(), node.clone());
        async move {
            if let Some(known) = known {
                return known;
            }
            let settings = &inner.settings;
            let login = settings.login().await.map_err(StoreError::into_redis_error)?;
            let opened = settings.dialer.connect(&node, login.as_ref(), 0, NODE_TIMEOUT).await;
            let connection = opened.map_err(StoreError::into_redis_error)?;
            let connected = NodeState::Connected(connection.clone());
            inner.nodes.lock().expect("no panic while locked").insert(node, connected);
            Ok(connection)
        }
    }

    /// Drops the connection to a node and adds the node's address to the error.
    fn mark_unavailable(&self, node: &Endpoint, error: RedisError) -> RedisError {
        let mut nodes = self.0.nodes.lock().expect("no panic while locked");
        if let Some(NodeState::Unavailable { since, error }) = nodes.get(node)
            && since.elapsed() < RETRY_INTERVAL
        {
            return error.clone();
        }
        let error = format!("{node}: {}", StoreError::from(error));
        let error = RedisError::from((ErrorKind::Io, "a node of the cluster is unavailable", error));
        nodes.insert(node.clone(), NodeState::Unavailable { since: Instant::now(), error: error.clone() });
        error
    }

    fn owner(&self, slot: Option<u16>) -> RedisResult<Endpoint> {
        let connected = |nodes: &HashMap<Endpoint, NodeState>| {
            nodes
                .iter()
                .find(|(_, node)| matches!(node, NodeState::Connected(_)))
                .map(|(node, _)| node.clone())
        };
        let any = || connected(&self.0.nodes.lock().expect("no panic while locked"));
        let map = self.0.map.lock().expect("no panic while locked");
        let owner = slot.map_or_else(any, |slot| map.slots.owner(slot).cloned());
        let owner = owner.or_else(|| map.slots.primaries().into_iter().next());
        owner.ok_or_else(|| (ErrorKind::Io, "no node of the cluster is known").into())
    }

    /// Fetches the current slots and waits for them until the deadline. After that the request continues in the
    /// background, for later commands.
    async fn refresh_slots(&self, deadline: Instant) {
        {
            let mut map = self.0.map.lock().expect("no panic while locked");
            if map.refreshed_at.is_some_and(|refreshed_at| refreshed_at.elapsed() < RETRY_INTERVAL) {
                return;
            }
            map.refreshed_at = Some(Instant::now());
        }
        let inner = self.0.clone();
        let refresh = tokio::spawn(async move {
            if let Ok(slots) = fetch_slots(&inner.settings).await {
                inner.map.lock().expect("no panic while locked").slots = slots;
            }
        });
        let _ = tokio::time::timeout_at(deadline, refresh).await;
    }
}

enum CommandRoute<'a> {
    Key(&'a [u8]),
    Home,
    Anywhere,
}

/// Returns the route of a command. The command must use at most one key.
fn route_of(command: &Cmd) -> CommandRoute<'_> {
    let argument = |at| match command.args_iter().nth(at) {
        Some(Arg::Simple(bytes)) => bytes,
        _ => &[][..],
    };
    match argument(0) {
        // Nodes forward messages to all others. `WAIT` applies to the preceding write.
        b"PUBLISH" | b"WAIT" => CommandRoute::Anywhere,
        b"TIME" => CommandRoute::Home,
        b"INFO" if argument(1) == b"server" => CommandRoute::Home,
        b"EVAL" | b"EVALSHA" => CommandRoute::Key(argument(3)),
        _ => CommandRoute::Key(argument(1)),
    }
}

fn is_wait(command: &Cmd) -> bool {
    matches!(command.args_iter().next(), Some(Arg::Simple(b"WAIT")))
}

pub(super) struct Redirect {
    slot: u16,
    pub(super) node: Endpoint,
    /// An `ASK` redirect: the slot is being moved, and this key has moved already.
    is_ask: bool,
}

/// Parses `MOVED 3999 127.0.0.1:6381` and `ASK 3999 127.0.0.1:6381`. An empty host means the host of the node that sent
/// the redirect.
pub(super) fn parse_redirect(error: &ServerError, queried: &Endpoint) -> Option<Redirect> {
    let is_ask = match error.code() {
        "MOVED" => false,
        "ASK" => true,
        _ => return None,
    };
    let (slot, node) = error.details()?.split_once(' ')?;
    let (host, port) = node.rsplit_once(':')?;
    let host = if host.is_empty() { queried.host() } else { host };
    let node = Endpoint::new(host, port.parse().ok()?).ok()?;
    Some(Redirect { slot: slot.parse().ok()?, node, is_ask })
}

/// Fetches the current slots from the first seed or known node that answers.
async fn fetch_slots(settings: &ConnectionSettings) -> StoreResult<SlotMap> {
    let mut reported_error = StoreError::timed_out();
    for seed in settings.seeds.in_rotation() {
        match fetch_slots_from(settings, &seed).await {
            Ok(slots) => {
                settings.seeds.set_learned(slots.nodes());
                return Ok(slots);
            }
            Err(error) => reported_error = reported_error.or(error.at(&seed)),
        }
    }
    Err(reported_error)
}

async fn fetch_slots_from(settings: &ConnectionSettings, seed: &Endpoint) -> StoreResult<SlotMap> {
    let login = settings.login().await?;
    let mut connection = settings.dialer.connect(seed, login.as_ref(), 0, NODE_TIMEOUT).await?;
    let mut query = ::redis::cmd("CLUSTER");
    let ranges = tokio::time::timeout(NODE_TIMEOUT, query.arg("SLOTS").query_async(&mut connection)).await;
    let slots = SlotMap::parse(ranges.map_err(|_| StoreError::timed_out())??, seed);
    match slots.primaries().is_empty() {
        true => Err(StoreError::with_message("this node knows no node that holds keys".to_owned(), false)),
        false => Ok(slots),
    }
}

/// Subscribes at a random primary. Any will do, because messages published at one node reach all others.
pub(super) async fn connect_subscriber(settings: &ConnectionSettings) -> StoreResult<PubSub> {
    let mut primaries = fetch_slots(settings).await?.primaries();
    fastrand::shuffle(&mut primaries);
    let mut reported_error = StoreError::timed_out();
    for node in &primaries {
        let login = settings.login().await?;
        let opening = settings.dialer.connect_pubsub(node, login.as_ref());
        match tokio::time::timeout(NODE_TIMEOUT, opening)
            .await
            .unwrap_or_else(|_| Err(StoreError::timed_out()))
        {
            Ok(subscriber) => return Ok(subscriber),
            Err(error) => reported_error = reported_error.or(error.at(node)),
        }
    }
    Err(reported_error)
}
