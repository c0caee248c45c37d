//! The Rust silo of the demo. It runs the same actors as the Python silos.

use std::time::{Duration, SystemTime};

use quark_actors::{Silo, Turn, WithActors as _, actor};
use serde::{Deserialize, Serialize};

use crate::Result;

/// The state of a counter.
#[derive(Default, Serialize, Deserialize)]
pub(crate) struct Tally {
    /// The creation time of this state. Distinguishes it from earlier, lost states of the same counter.
    since: u64,
    count: u64,
}

/// The reply of a counter.
#[derive(Serialize, Deserialize)]
pub(crate) struct Counted {
    pub(crate) silo: String,
    pub(crate) since: u64,
    pub(crate) count: u64,
}

pub(crate) struct Counter {
    silo: String,
}

#[actor(state = Tally)]
impl Counter {
    async fn increment(&self, tally: &mut Turn<Tally>) -> Counted {
        let count = tally.count;
        // If turns overlapped, another one would now read the same count.
        tokio::task::yield_now().await;
        if tally.since == 0 {
            let now = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default();
            tally.since = u64::try_from(now.as_nanos()).unwrap_or(u64::MAX);
        }
        tally.count = count + 1;
        Counted { silo: self.silo.clone(), since: tally.since, count: tally.count }
    }
}

pub(crate) async fn run(id: &str, url: &str, cluster: &str) -> Result<()> {
    let name = id.to_owned();
    let silo = Silo::builder(id)
        .cluster(cluster)
        .membership(url.parse()?)
        .actor(move |_counter| Counter { silo: name.clone() })
        .start()
        .await?;
    // The parent process reads this line, and closes standard input to make the silo leave.
    let gossip = silo.view().silo(id).and_then(|info| info.labels.get("quark.gossip").cloned());
    println!("ready {} {}", silo.endpoint(), gossip.unwrap_or_else(|| "-".to_owned()));
    let closed = std::thread::spawn(|| std::io::copy(&mut std::io::stdin(), &mut std::io::sink()));
    while !closed.is_finished() {
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    silo.stop(Duration::from_secs(5)).await;
    Ok(())
}
