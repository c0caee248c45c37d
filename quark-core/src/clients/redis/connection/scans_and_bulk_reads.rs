//! Reads that span all nodes of a Redis Cluster: key scans, many keys at once, and one command to every server. Nodes
//! that do not answer are skipped.

use ::redis::aio::ConnectionLike as _;
use ::redis::{Cmd, RedisError, RedisResult, Value};
use futures_util::future::join_all;
use tokio::time::Instant;

use super::super::store_error::StoreResult;
use super::super::strict_answers::{List, unexpected};
use super::{CommandConnection, NODE_TIMEOUT};
use crate::types::endpoint::Endpoint;

/// The position of a scan. In a cluster the nodes are scanned one after the other.
#[derive(Default)]
pub(crate) struct ScanCursor {
    position: u64,
    /// The remaining nodes, the current one last. `None` at the start, and for a single server.
    nodes: Option<Vec<Endpoint>>,
}

impl CommandConnection {
    /// One step of a scan for keys that match `pattern`. Returns the keys and the next position, or `None` at the end.
    pub(crate) async fn scan(
        &self,
        cursor: ScanCursor,
        pattern: &str,
        count: usize,
    ) -> StoreResult<(Vec<Value>, Option<ScanCursor>)> {
        let mut scan = ::redis::cmd("SCAN");
        scan.arg(cursor.position).arg("MATCH").arg(pattern).arg("COUNT").arg(count);
        let cluster = match self {
            Self::Cluster(cluster) => cluster,
            Self::Single(connection) => {
                let (position, List(keys)) = scan.query_async(&mut connection.clone()).await?;
                return Ok((keys, (position != 0).then_some(ScanCursor { position, nodes: None })));
            }
        };
        let mut nodes = cursor.nodes.unwrap_or_else(|| cluster.primaries());
        let Some(node) = nodes.last() else { return Ok((Vec::new(), None)) };
        let mut pipeline = ::redis::pipe();
        pipeline.add_command(scan);
        let response = cluster.send(node, &pipeline, Instant::now() + NODE_TIMEOUT).await;
        let (position, List(keys)) = match response.ok().and_then(|mut responses| responses.pop()) {
            Some(response) => {
                ::redis::from_redis_value(response.extract_error()?).map_err(RedisError::from)?
            }
            // The keys of an unavailable node are skipped.
            None => (0, List(Vec::new())),
        };
        if position == 0 {
            nodes.pop();
        }
        Ok((keys, (!nodes.is_empty()).then_some(ScanCursor { position, nodes: Some(nodes) })))
    }

    /// Sends a command to each server that holds keys. Leaves out cluster nodes that do not answer.
    pub(crate) async fn query_all_servers(&self, command: Cmd) -> StoreResult<Vec<Value>> {
        let mut pipeline = ::redis::pipe();
        pipeline.add_command(command);
        let responses = match self {
            Self::Single(connection) => connection.clone().req_packed_commands(&pipeline, 0, 1).await?,
            Self::Cluster(cluster) => {
                let (nodes, deadline) = (cluster.primaries(), Instant::now() + NODE_TIMEOUT);
                let asked = nodes.iter().map(|node| cluster.send(node, &pipeline, deadline));
                join_all(asked).await.into_iter().flatten().flatten().collect()
            }
        };
        Ok(responses.into_iter().map(Value::extract_error).collect::<RedisResult<_>>()?)
    }

    /// Reads string values. A key that is missing or has another type yields nil. The value is `None` if the cluster
    /// node that holds the key does not answer in time, which does not affect the keys of other nodes.
    pub(crate) async fn strings(&self, keys: &[String]) -> StoreResult<Vec<Option<Value>>> {
        let cluster = match self {
            Self::Single(connection) => {
                let List(values) =
                    ::redis::cmd("MGET").arg(keys).query_async(&mut connection.clone()).await?;
                if values.len() != keys.len() {
                    return Err(unexpected().into());
                }
                return Ok(values.into_iter().map(Some).collect());
            }
            Self::Cluster(cluster) => cluster,
        };
        let mut pipeline = ::redis::pipe();
        for key in keys {
            pipeline.cmd("MGET").arg(key);
        }
        let read = |response: RedisResult<Value>| match response {
            Ok(value) => {
                let (value,) = ::redis::from_redis_value(value.extract_error()?).map_err(RedisError::from)?;
                Ok(Some(value))
            }
            Err(_) => Ok(None),
        };
        cluster.execute(&pipeline, NODE_TIMEOUT).await.into_iter().map(read).collect()
    }
}
