//! Deletes a silo's row in Redis. Measures the time until it is restored, and counts any evictions.

use std::time::Duration;

use redis::AsyncTypedCommands as _;
use redis::aio::MultiplexedConnection;
use tokio::time::sleep;

use crate::Result;
use crate::detect::cluster::{DetectionCluster, NAME, until, with_each};
use crate::detect::figures::{Figure, Measure, shown};
use crate::detect::watch::{LIMIT, passed};
use crate::record::now;
use crate::redis_connection::connect;

const FAULT: &str = "lost Redis row";
const GOAL: Duration = Duration::from_secs(10);
/// Evictions are counted until this long after the row is restored.
const AFTERWARDS: Duration = Duration::from_secs(1);

pub(crate) async fn lost_row(cluster: &mut DetectionCluster) -> (Vec<Figure>, Result<()>) {
    let (losses, ended) = with_each(cluster, async |cluster, silo| {
        let mut redis = connect(&*cluster.site.redis().lock().await).await?;
        let id = cluster.silo(silo).id().to_owned();
        let at = now();
        lose(&mut redis, &id).await?;
        let back = until(LIMIT, async || Ok(is_there(&mut redis, &id).await?.then(now))).await?;
        let took = back.map(|back| passed(at, back));
        sleep(AFTERWARDS).await;
        let evictions = cluster.departures(at).await?.len();
        println!("  row of {id} lost: back after {}, {evictions} evictions", shown(took));
        Ok((took, evictions))
    })
    .await;
    let among = format!("with {} rows lost", losses.len());
    let (times, evictions): (_, Vec<usize>) = losses.into_iter().unzip();
    let happened = evictions.iter().sum();
    let figure = |what, measure| Figure { fault: FAULT, what, measure };
    let figures = vec![
        figure("it is back", Measure::Times { goal: Some(GOAL), times }),
        figure("evictions meanwhile", Measure::Count { happened, among }),
    ];
    (figures, ended)
}

async fn lose(redis: &mut MultiplexedConnection, id: &str) -> Result<()> {
    let row = redis.del(row(id)).await?;
    let entry = redis.zrem(index(), id).await?;
    if (row, entry) == (1, 1) {
        return Ok(());
    }
    Err(format!("{id} had no row or no place in the index: DEL said {row}, ZREM {entry}").into())
}

/// Returns `true` if both the row and the index entry exist.
async fn is_there(redis: &mut MultiplexedConnection, id: &str) -> Result<bool> {
    Ok(redis.exists(row(id)).await? && redis.zscore(index(), id).await?.is_some())
}

fn row(id: &str) -> String {
    format!("{NAME}:silo:{id}")
}

fn index() -> String {
    format!("{NAME}:index")
}
