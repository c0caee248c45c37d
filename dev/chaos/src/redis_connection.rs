//! Connects to a Redis of the testbed, which may be in a network namespace.

use std::time::Duration;

use quark_testbed::Redis;
use redis::aio::MultiplexedConnection;
use redis::{AsyncConnectionConfig, RedisConnectionInfo};

use crate::Result;

/// The time limit for a reply.
const LIMIT: Duration = Duration::from_secs(5);

pub(crate) async fn connect(server: &Redis) -> Result<MultiplexedConnection> {
    let stream = server.connect()?;
    stream.set_nonblocking(true)?;
    let stream = tokio::net::TcpStream::from_std(stream)?;
    // Nothing is sent at first, because a suspended server would not answer.
    let info = RedisConnectionInfo::default().set_skip_set_lib_name();
    let config = AsyncConnectionConfig::new().set_response_timeout(Some(LIMIT));
    let (connection, driver) = MultiplexedConnection::new_with_config(&info, stream, config).await?;
    tokio::spawn(driver);
    Ok(connection)
}
