//! Configuration of the membership and its validation.

use std::time::Duration;

use crate::clients::{PostgresCredentials, RedisCredentials};
use crate::silo_info::common_transport::Transports;
use crate::types::error::{Error, Result};

const DEFAULT_CLUSTER: &str = "quark";

/// Configuration of the membership.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct MembershipConfig {
    /// The cluster's name, `[A-Za-z0-9._-]{1,64}`. Default `quark`.
    pub cluster: String,
    /// Also true if it was set to the default.
    pub(crate) is_cluster_set: bool,
    /// Time until a silo's row in Redis or PostgreSQL expires without a heartbeat. Default 30 s.
    pub ttl: Duration,
    /// Interval between heartbeats, which rewrite the row. Default 10 s.
    pub heartbeat: Duration,
    /// Time for which the row of an unresponsive silo must be missing before the silo is evicted. Gossip uses half of
    /// this time. Default 15 s.
    pub missing_row_grace: Duration,
    /// Time after which a start fails with `MEMBERSHIP_UNAVAILABLE`. Default 10 s.
    pub start_timeout: Duration,
    /// Timeout for a probe of a silo's endpoint. Default 2 s.
    pub probe_timeout: Duration,
    /// Number of silos, including itself, that a silo must have seen at the same time before it owns and
    /// serves actors. Default 1.
    pub min_silos: usize,
    /// Interval between gossip rounds. Default 250 ms.
    pub gossip_interval: Duration,
    /// Allows gossip beyond this machine. Gossip datagrams are neither encrypted nor signed. Default false.
    pub allow_plaintext: bool,
    /// Supplies the credentials for Redis if the URL has none. Default none.
    pub redis_credentials: Option<RedisCredentials>,
    /// Supplies the credentials for PostgreSQL if the URL has no password. Default none.
    pub postgres_credentials: Option<PostgresCredentials>,
    /// Transports of all silos in a `static://` list, which names only ids and endpoints. Silos and clients set this to
    /// their own transports. Default HTTP/2.
    pub transports: Transports,
}

impl Default for MembershipConfig {
    fn default() -> Self {
        Self {
            cluster: DEFAULT_CLUSTER.to_owned(),
            is_cluster_set: false,
            ttl: Duration::from_secs(30),
            heartbeat: Duration::from_secs(10),
            missing_row_grace: Duration::from_secs(15),
            start_timeout: Duration::from_secs(10),
            probe_timeout: Duration::from_secs(2),
            min_silos: 1,
            gossip_interval: Duration::from_millis(250),
            allow_plaintext: false,
            redis_credentials: None,
            postgres_credentials: None,
            transports: Transports::HTTP2,
        }
    }
}

impl MembershipConfig {
    /// Returns false if the cluster has its name only by default.
    pub(crate) fn names_cluster(&self) -> bool {
        self.is_cluster_set || self.cluster != DEFAULT_CLUSTER
    }

    pub(super) fn validate(&self) -> Result<()> {
        crate::types::names::check_cluster(&self.cluster)?;
        crate::types::argument_checks::check_range("min_silos", self.min_silos, 1, 100_000)?;
        let positive = [
            ("ttl", self.ttl),
            ("heartbeat", self.heartbeat),
            ("start_timeout", self.start_timeout),
            ("probe_timeout", self.probe_timeout),
            ("gossip_interval", self.gossip_interval),
        ];
        for (name, value) in positive {
            if value.is_zero() {
                return Err(Error::invalid(name, value, "must be greater than zero"));
            }
        }
        if self.heartbeat >= self.ttl {
            return Err(Error::invalid(
                "heartbeat",
                self.heartbeat,
                &format!("must be less than ttl={:?}", self.ttl),
            ));
        }
        Ok(())
    }
}
