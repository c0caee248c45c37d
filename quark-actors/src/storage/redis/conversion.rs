//! The step from format 1, which has jobs in queues, to format 2.
//!
//! Redis cannot keep an earlier silo from writing. But such a silo reads the format every few seconds, and then uses the store no more.

use std::time::{Duration, SystemTime};

use bytes::Bytes;
use quark_core::{RedisCommand, RedisValue, Result};

use super::connection::LazyConnection;
use super::format::{FORMAT, conversion_key, store_key};
use super::mail_format::parse;
use crate::storage::jobs::Conversion;
use crate::storage::{from_millis, to_millis};

/// The time within which every earlier silo has noticed the new format.
const NOTICE: Duration = Duration::from_secs(15);
const OLD_FORMAT: &[u8] = b"1 ";

pub(super) async fn stage(cluster: &str, connection: &LazyConnection) -> Result<Conversion> {
    Ok(match read(cluster, connection).await? {
        [Some(store), _] if store.starts_with(OLD_FORMAT) => Conversion::NotBegun,
        [_, Some(_)] => Conversion::Begun,
        [_, None] => Conversion::Done,
    })
}

/// Raises the format, unless another silo has. Returns the time for which earlier silos may still write.
pub(super) async fn fence(
    cluster: &str,
    connection: &LazyConnection,
    replicas: u16,
    now: SystemTime,
) -> Result<Duration> {
    let [store, began] = read(cluster, connection).await?;
    if let Some(id) = store.as_ref().and_then(|store| store.strip_prefix(OLD_FORMAT)) {
        // In this order, so that a store with the new format never seems to be converted.
        let begin = RedisCommand::new("SET").arg(conversion_key(cluster)).arg(to_millis(now).to_string());
        let raise = RedisCommand::new("SET")
            .arg(store_key(cluster))
            .arg(format!("{FORMAT} {}", String::from_utf8_lossy(id)));
        for command in [begin, raise] {
            write(command, connection, replicas).await?;
        }
        return Ok(NOTICE);
    }
    let began = began.and_then(|began| parse(&began)).map_or(SystemTime::UNIX_EPOCH, from_millis);
    Ok(NOTICE.saturating_sub(now.duration_since(began).unwrap_or_default()))
}

pub(super) async fn end(cluster: &str, connection: &LazyConnection, replicas: u16) -> Result<()> {
    write(RedisCommand::new("DEL").arg(conversion_key(cluster)), connection, replicas).await
}

async fn read(cluster: &str, connection: &LazyConnection) -> Result<[Option<Bytes>; 2]> {
    let keys = [store_key(cluster), conversion_key(cluster)];
    let values = connection.read(keys.map(|key| RedisCommand::new("GET").arg(key)).into()).await?;
    let string = |value: &RedisValue| connection.answers().string(value).map(Option::<&Bytes>::cloned);
    Ok([string(&values[0])?, string(&values[1])?])
}

async fn write(command: RedisCommand, connection: &LazyConnection, replicas: u16) -> Result<()> {
    connection.send(vec![command], replicas).await.into_iter().try_for_each(|result| result.map(drop))
}
