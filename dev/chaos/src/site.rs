//! The environment of a cluster: a namespace for each process, the servers that membership or actors use, and the
//! membership URLs.

use std::path::PathBuf;

use quark_testbed::{HUB_ADDRESS, Network, Place, Redis, Undo};
use tokio::sync::Mutex;

use crate::Result;
use crate::replicated::{Replicated, Route};

const GOSSIP_PORT: u16 = 7946;

/// The kind of membership.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum MembershipKind {
    Redis,
    Gossip,
    Postgres,
}

impl MembershipKind {
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Redis => "redis",
            Self::Gossip => "gossip",
            Self::Postgres => "postgres",
        }
    }
}

/// The namespaces and the Redis of one cluster. Must be dropped after the processes in them.
pub(crate) struct Site {
    membership: MembershipKind,
    /// The number of silos, which come first in `places`.
    silos: usize,
    redis: Option<Mutex<Redis>>,
    postgres: Option<Mutex<Replicated>>,
    route: Route,
    places: Vec<Place>,
    network: Network,
}

impl Site {
    /// Creates the namespaces. Starts a Redis if membership uses it or a `data` folder is given. With that folder, each
    /// write is synced to disk before it is acknowledged. Starts a PostgreSQL if membership uses it or a `route` is given.
    pub(crate) fn new(
        membership: MembershipKind,
        data: Option<PathBuf>,
        route: Option<Route>,
        silos: usize,
        clients: usize,
    ) -> Result<Self> {
        let network = Network::new()?;
        let needs_redis = membership == MembershipKind::Redis || data.is_some();
        let data = data.map(|folder| folder.display().to_string());
        let durable =
            data.iter().flat_map(|data| ["--appendonly", "yes", "--appendfsync", "always", "--dir", data]);
        let server =
            needs_redis.then(|| Redis::start_in(&network.hub(), &durable.collect::<Vec<_>>())).transpose()?;
        let places = (0..silos + clients).map(|_| network.add_place()).collect::<std::io::Result<_>>()?;
        let needs_postgres = membership == MembershipKind::Postgres || route.is_some();
        let route = route.unwrap_or(Route::Direct);
        let postgres = needs_postgres.then(|| Replicated::start(&network.hub(), route)).transpose()?;
        let (redis, postgres) = (server.map(Mutex::new), postgres.map(Mutex::new));
        Ok(Self { membership, silos, redis, postgres, route, places, network })
    }

    /// Fails if the log of a PostgreSQL shows that its clients went wrong.
    pub(crate) async fn check_logs(&self) -> Result<()> {
        match &self.postgres {
            Some(postgres) => postgres.lock().await.check_logs(),
            None => Ok(()),
        }
    }

    pub(crate) fn postgres(&self) -> &Mutex<Replicated> {
        self.postgres.as_ref().expect("only called for clusters with PostgreSQL")
    }

    /// The namespace and address of the process with this number.
    pub(crate) fn place(&self, number: usize) -> &Place {
        &self.places[number]
    }

    /// The namespace of the servers.
    pub(crate) fn hub(&self) -> Place {
        self.network.hub()
    }

    /// The membership URL of the process with this number.
    pub(crate) fn url(&self, number: usize) -> String {
        match self.membership {
            MembershipKind::Redis => Self::redis_url(),
            MembershipKind::Postgres => self.route.url(),
            MembershipKind::Gossip => self.gossip_url(number),
        }
    }

    /// The URL of the Redis, for the processes.
    pub(crate) fn redis_url() -> String {
        format!("redis://{HUB_ADDRESS}")
    }

    /// The seeds are the other silos, whose addresses do not change.
    fn gossip_url(&self, number: usize) -> String {
        let others = (0..self.silos).filter(|other| *other != number);
        let at = |place: usize| format!("{}:{GOSSIP_PORT}", self.places[place].address());
        let seeds: Vec<String> = others.map(|other| format!("seed={}", at(other))).collect();
        format!("gossip://{}?{}", at(number), seeds.join("&"))
    }

    pub(crate) fn redis(&self) -> &Mutex<Redis> {
        self.redis.as_ref().expect("only called for clusters with Redis")
    }

    /// Partitions a namespace from all others, including Redis, until the result is dropped.
    pub(crate) fn cut_off(&self, place: &Place) -> Result<Undo> {
        Ok(self.network.cut_off(place)?)
    }
}
