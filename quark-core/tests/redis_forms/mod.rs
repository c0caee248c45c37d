//! Redis in all supported deployments: single servers that refuse commands, sentinels with failovers, clusters, TLS,
//! and users with restricted rights. Numbered rows, as in `row_13_…`, are those of the table in dev/FAULTS.md.
//!
//! Each test starts its own servers.

mod acl;
mod cluster;
mod credentials;
mod refusals;
mod sentinel;
mod servers;
mod tls;

use std::time::Duration;

use quark_core::{Error, ErrorKind, Health, Membership, Role, SiloId};
use quark_testbed::InTime as _;

use crate::support::{Cluster, LIMIT, info, listener};

/// Waits until the silo's health is degraded and names this reason.
async fn degraded(membership: &Membership, reason: &str) {
    let mut health = membership.watch_health();
    let told = |health: &Health| health.as_str() == "degraded" && health.to_string().contains(reason);
    let waited = tokio::time::timeout(LIMIT, health.wait_for(told)).await;
    if waited.is_err() {
        quark_testbed::out_of_time(format!(
            "health is {} instead of degraded: {reason}",
            membership.health()
        ));
    }
}

async fn healthy(membership: &Membership) {
    let mut health = membership.watch_health();
    let waited = tokio::time::timeout(LIMIT, health.wait_for(|health| health.as_str() == "healthy")).await;
    if waited.is_err() {
        quark_testbed::out_of_time(format!("health is {} instead of healthy", membership.health()));
    }
}

/// Returns the error of a start that must fail immediately, even with a long time limit.
async fn refused_at_once(mut cluster: Cluster) -> Error {
    cluster.config.start_timeout = Duration::from_secs(3600);
    tokio::time::timeout(LIMIT, refused(cluster)).await.in_time("the start is refused")
}

async fn refused(mut cluster: Cluster) -> Error {
    let info = info("refused", &listener()).0;
    let error = cluster.try_start(info).await.err().expect("the start is refused");
    assert_eq!(error.kind(), ErrorKind::MembershipUnavailable, "{error}");
    error
}

/// Returns the error of starting a client, which writes nothing to Redis.
async fn refused_client(cluster: &Cluster) -> Error {
    let membership = cluster.handle();
    let error = membership.start(Role::Observer(SiloId::new_client())).await.unwrap_err();
    assert_eq!(error.kind(), ErrorKind::MembershipUnavailable, "{error}");
    error
}

fn key(cluster: &Cluster, rest: &str) -> String {
    format!("{}:{rest}", cluster.config.cluster)
}
