//! Finds the primary of a service through its sentinels. They are asked again for each connection, because a failover
//! changes the primary.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use tokio::task::JoinSet;

use super::super::store_error::{StoreError, StoreResult};
use super::single_server::{RedisDialer, ServerConnection};
use super::{ConnectionSettings, NODE_TIMEOUT, RESPONSE_TIMEOUT};
use crate::clients::url::redis::Login;
use crate::types::endpoint::Endpoint;

/// The pause between two questions of a [`PrimaryWatch`].
const WATCH_INTERVAL: Duration = Duration::from_millis(250);

/// Notices that the sentinels name another primary. After a planned failover, the former one keeps its connections for some
/// seconds, and accepts writes that are then lost.
///
/// It asks again and again, because the user of the sentinels need not have the right to subscribe.
#[derive(Clone)]
pub(in super::super) struct PrimaryWatch {
    is_replaced: Arc<AtomicBool>,
    _task: Arc<JoinSet<()>>,
}

impl PrimaryWatch {
    pub(super) fn start(
        settings: Arc<ConnectionSettings>,
        service: String,
        login: Option<Login>,
        primary: Endpoint,
    ) -> Self {
        let (is_replaced, mut task) = (Arc::<AtomicBool>::default(), JoinSet::new());
        let flag = is_replaced.clone();
        task.spawn(async move {
            for sentinel in settings.seeds.in_rotation().iter().cycle() {
                if wait_for_successor(&settings, sentinel, &service, login.as_ref(), &primary).await.is_ok() {
                    return flag.store(true, Ordering::Relaxed);
                }
                tokio::time::sleep(WATCH_INTERVAL).await;
            }
        });
        Self { is_replaced, _task: Arc::new(task) }
    }

    pub(in super::super) fn is_replaced(&self) -> bool {
        self.is_replaced.load(Ordering::Relaxed)
    }
}

/// Returns when a sentinel names another server than `primary`, and that server confirms its role.
async fn wait_for_successor(
    settings: &ConnectionSettings,
    sentinel: &Endpoint,
    service: &str,
    login: Option<&Login>,
    primary: &Endpoint,
) -> StoreResult<()> {
    let mut connection = settings.dialer.connect(sentinel, login, 0, NODE_TIMEOUT).await?;
    loop {
        let named = ask_for_primary(&mut connection, service).await?;
        if named != *primary {
            return connect_primary(settings, &named).await.map(drop);
        }
        tokio::time::sleep(WATCH_INTERVAL).await;
    }
}

/// Connects to the primary that a sentinel reports, if the server confirms its role.
pub(super) async fn primary(
    settings: &ConnectionSettings,
    service: &str,
    login: Option<&Login>,
) -> StoreResult<(Endpoint, ServerConnection)> {
    let ConnectionSettings { dialer, seeds, .. } = settings;
    let sentinels = seeds.in_rotation();
    let (mut primary_error, mut sentinel_error, mut permanent) =
        (StoreError::timed_out(), StoreError::timed_out(), 0);
    for sentinel in &sentinels {
        let primary = match query_primary(dialer, sentinel, service, login).await {
            Ok(primary) => primary,
            Err(error) => {
                permanent += usize::from(error.is_permanent());
                sentinel_error = sentinel_error.or(error.at(sentinel));
                continue;
            }
        };
        match connect_primary(settings, &primary).await {
            Ok(connection) => return Ok((primary, connection)),
            Err(error) => primary_error = primary_error.or(error.at(&primary)),
        }
    }
    // The error is permanent only if every sentinel failed permanently: an unavailable sentinel may know a service that
    // the others do not.
    Err(primary_error.or(if permanent == sentinels.len() {
        sentinel_error
    } else {
        sentinel_error.into_transient()
    }))
}

/// Asks a sentinel for the address of the primary.
async fn query_primary(
    dialer: &RedisDialer,
    sentinel: &Endpoint,
    service: &str,
    login: Option<&Login>,
) -> StoreResult<Endpoint> {
    ask_for_primary(&mut dialer.connect(sentinel, login, 0, NODE_TIMEOUT).await?, service).await
}

async fn ask_for_primary(sentinel: &mut ServerConnection, service: &str) -> StoreResult<Endpoint> {
    let mut command = ::redis::cmd("SENTINEL");
    command.arg("GET-MASTER-ADDR-BY-NAME").arg(service);
    let address: Option<(String, u16)> = command.query_async(sentinel).await?;
    let (host, port) = address.ok_or_else(|| {
        StoreError::with_message(format!("this sentinel knows no service {service:?}"), true)
    })?;
    Endpoint::new(&host, port).map_err(|error| {
        StoreError::with_message(
            format!("this sentinel reports an invalid address of the primary: {error}"),
            false,
        )
    })
}

/// Connects to a primary and verifies its role, because a sentinel's information may be outdated.
async fn connect_primary(settings: &ConnectionSettings, primary: &Endpoint) -> StoreResult<ServerConnection> {
    let login = settings.login().await?;
    let database = settings.url.database;
    let mut connection = settings.dialer.connect(primary, login.as_ref(), database, RESPONSE_TIMEOUT).await?;
    let role: Vec<::redis::Value> = ::redis::cmd("ROLE").query_async(&mut connection).await?;
    match role.into_iter().next().map(::redis::from_redis_value::<String>) {
        Some(Ok(role)) if role == "master" => Ok(connection),
        _ => Err(StoreError::with_message(
            "a sentinel reports this server as the primary, but it is not one at the moment".to_owned(),
            false,
        )),
    }
}
