//! Test clusters: members with real endpoints on any provider, and functions that wait for changes of their views.

use std::net::TcpListener;
use std::ops::Deref;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use quark_core::{
    Endpoint, Membership, MembershipConfig, MembershipUrl, Result, Role, SiloId, SiloInfo, View,
};

/// Limit for every wait; far above the normal time, for busy machines.
pub(crate) const LIMIT: Duration = Duration::from_secs(20);

/// The membership provider.
#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Kind {
    Redis,
    Postgres,
    Gossip,
    Memory,
    Static,
}

/// A separate cluster for each test.
pub(crate) struct Cluster {
    kind: Kind,
    /// The Redis URL, or the name of the in-memory store.
    place: String,
    /// Gossip addresses of earlier members.
    seeds: Vec<String>,
    pub(crate) config: MembershipConfig,
}

impl Cluster {
    pub(crate) fn new(kind: Kind) -> Self {
        match kind {
            Kind::Redis => Self::at(kind, redis_url()),
            Kind::Postgres => Self::at(kind, postgres_url()),
            _ => Self::at(kind, unique("place")),
        }
    }

    /// Creates a cluster in this Redis.
    pub(crate) fn in_redis(url: &str) -> Self {
        Self::at(Kind::Redis, url.to_owned())
    }

    fn at(kind: Kind, place: String) -> Self {
        let mut config = MembershipConfig::default();
        config.cluster = unique("test");
        config.ttl = Duration::from_millis(1_500);
        config.heartbeat = Duration::from_millis(300);
        config.missing_row_grace = Duration::from_millis(500);
        config.start_timeout = Duration::from_secs(5);
        config.probe_timeout = Duration::from_secs(1);
        config.gossip_interval = Duration::from_millis(100);
        Self { kind, place, seeds: Vec::new(), config }
    }

    /// Returns another cluster on the same Redis, gossip seeds or in-memory store.
    pub(crate) fn neighbour(&self) -> Self {
        let mut config = self.config.clone();
        config.cluster = unique("test");
        Self { kind: self.kind, place: self.place.clone(), seeds: self.seeds.clone(), config }
    }

    pub(crate) fn url(&self) -> MembershipUrl {
        let url = match self.kind {
            Kind::Redis | Kind::Postgres => self.place.clone(),
            Kind::Memory => format!("memory://{}", self.place),
            Kind::Static => "static://".to_owned(),
            Kind::Gossip => {
                let seeds = self.seeds.iter().map(|seed| format!("seed={seed}")).collect::<Vec<_>>();
                format!("gossip://127.0.0.1:0?{}", seeds.join("&"))
            }
        };
        url.parse().expect("the URL of a test is right")
    }

    pub(crate) fn handle(&self) -> Membership {
        Membership::new(&self.url(), self.config.clone()).expect("the configuration of a test is right")
    }

    pub(crate) async fn member(&mut self, id: &str) -> Member {
        self.try_member(info(id, &listener())).await.expect("the silo starts")
    }

    /// Starts a silo with this description; the caller provides the endpoint.
    pub(crate) async fn try_start(&mut self, info: SiloInfo) -> Result<(Membership, u64)> {
        let id = info.silo_id.clone();
        let membership = self.handle();
        let incarnation = membership.start(Role::Member(info)).await?;
        let own = membership.silo(id.as_str()).expect("a silo sees itself");
        self.seeds.extend(own.labels.get("quark.gossip").cloned());
        Ok((membership, incarnation))
    }

    /// Starts a silo with the endpoint described by `info`.
    pub(crate) async fn try_member(&mut self, (info, listener): (SiloInfo, Listening)) -> Result<Member> {
        let (membership, incarnation) = self.try_start(info.clone()).await?;
        Ok(Member { membership, incarnation, endpoint: info.endpoint, _listener: listener })
    }

    pub(crate) async fn observer(&self) -> Membership {
        let membership = self.handle();
        let incarnation =
            membership.start(Role::Observer(SiloId::new_client())).await.expect("the client starts");
        assert_eq!(incarnation, 0);
        membership
    }
}

/// A member of the cluster without a transport: it has a membership, and a listener accepts probes at its endpoint.
pub(crate) struct Member {
    pub(crate) membership: Membership,
    pub(crate) incarnation: u64,
    pub(crate) endpoint: Endpoint,
    _listener: Listening,
}

impl Member {
    /// Ends the membership and closes the endpoint without notifying others.
    pub(crate) fn crash(self) {}

    /// Closes the endpoint but keeps the membership.
    pub(crate) fn deaf(self) -> Membership {
        self.membership
    }
}

impl Deref for Member {
    type Target = Membership;
    fn deref(&self) -> &Membership {
        &self.membership
    }
}

/// An endpoint that accepts connections as long as a clone of this exists.
#[derive(Clone)]
pub(crate) struct Listening(Arc<TcpListener>);

impl Deref for Listening {
    type Target = TcpListener;
    fn deref(&self) -> &TcpListener {
        &self.0
    }
}

pub(crate) fn listener() -> Listening {
    let listener = TcpListener::bind("127.0.0.1:0").expect("loopback has a free port");
    listener.set_nonblocking(true).expect("a socket can be non-blocking");
    let listener = Arc::new(listener);
    let held = Arc::downgrade(&listener);
    std::thread::spawn(move || {
        // For a probe, a connection that is accepted and closed counts as an answer.
        while let Some(listener) = held.upgrade() {
            while listener.accept().is_ok() {}
            drop(listener);
            std::thread::sleep(Duration::from_millis(2));
        }
    });
    Listening(listener)
}

/// Describes a silo that listens on `listener`.
pub(crate) fn info(id: &str, listener: &Listening) -> (SiloInfo, Listening) {
    let address = listener.local_addr().expect("the listener is bound");
    let info = SiloInfo::new(id.parse().expect("a valid id"), address.into());
    (info, listener.clone())
}

/// Waits until `holds` is true for the view, and returns the view.
pub(crate) async fn until(membership: &Membership, what: &str, holds: impl Fn(&View) -> bool) -> Arc<View> {
    let mut views = membership.watch();
    let waited = tokio::time::timeout(LIMIT, views.wait_for(|view| holds(view))).await;
    match waited {
        Ok(view) => view.expect("the handle lives").clone(),
        Err(_) => quark_testbed::out_of_time(format!("{what}; the view has {:?}", ids(&membership.view()))),
    }
}

/// Waits until the view consists of exactly these silos.
pub(crate) async fn sees(membership: &Membership, expected: &[&str]) -> Arc<View> {
    until(membership, &format!("the view has {expected:?}"), |view| ids(view) == expected).await
}

/// Calls `check` repeatedly until it returns a value.
pub(crate) async fn eventually<T, F: Future<Output = Option<T>>>(what: &str, check: impl Fn() -> F) -> T {
    let began = Instant::now();
    let mut ticks = tokio::time::interval(Duration::from_millis(20));
    while began.elapsed() < LIMIT {
        if let Some(found) = check().await {
            return found;
        }
        ticks.tick().await;
    }
    quark_testbed::out_of_time(what)
}

pub(crate) fn ids(view: &View) -> Vec<&str> {
    view.silos().map(|info| info.silo_id.as_str()).collect()
}

pub(crate) fn unique(prefix: &str) -> String {
    static COUNT: AtomicU64 = AtomicU64::new(0);
    let nanos = std::time::SystemTime::UNIX_EPOCH.elapsed().expect("the clock is set").as_nanos();
    format!("{prefix}-{}-{nanos}-{}", std::process::id(), COUNT.fetch_add(1, Ordering::Relaxed))
}

/// Returns the URL of PostgreSQL from the environment.
pub(crate) fn postgres_url() -> String {
    std::env::var("QUARK_TEST_POSTGRES").expect(
        "QUARK_TEST_POSTGRES is not set: these tests need a PostgreSQL; `cargo xtask test` starts one",
    )
}

/// Returns the Redis URL from the environment.
pub(crate) fn redis_url() -> String {
    std::env::var("QUARK_TEST_REDIS").expect(
        "QUARK_TEST_REDIS is not set: these tests need a Redis server, such as QUARK_TEST_REDIS=redis://127.0.0.1:6379",
    )
}

/// Opens a connection for inspecting the data in Redis.
pub(crate) async fn raw(url: &str) -> redis::aio::MultiplexedConnection {
    let client = redis::Client::open(url).expect("a valid URL");
    client
        .get_multiplexed_async_connection()
        .await
        .unwrap_or_else(|error| panic!("no Redis at {url}: {error}"))
}
