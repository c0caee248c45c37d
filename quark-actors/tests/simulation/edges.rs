//! Aims the traffic between a silo and its store at the instants in which the silo's timers fire.
//!
//! A job begins to wait with the answer to a write, so its suspension follows a known time later. Random delays alone would hardly
//! ever hit that instant.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::time::{Instant, sleep_until};

use crate::plan::{Feature, millis, one_in, up_to};
use crate::run::Run;

/// The longest time that one way takes without a fault.
const LONGEST_WAY: Duration = millis(20);
/// News for a job may be held back for longer, since no rule depends on when they come.
const LONGEST_FOR_NEWS: Duration = millis(120);

pub(crate) struct Edges {
    run: Arc<Run>,
    /// For each actor, the instant at which its job is suspended if it only waits from now on.
    suspensions: Mutex<BTreeMap<usize, Instant>>,
}

impl Edges {
    pub(crate) fn new(run: Arc<Run>) -> Self {
        Self { run, suspensions: Mutex::default() }
    }

    /// Records that the silo gets the answer to a write for these actors now.
    pub(crate) fn note_answer(&self, actors: &[usize]) {
        let edge = Instant::now() + self.run.plan().suspension();
        self.suspensions.lock().unwrap().extend(actors.iter().map(|actor| (*actor, edge)));
    }

    /// Takes the time of one way, to the store or back.
    pub(crate) async fn travel(&self) {
        let now = Instant::now();
        let next = self.suspensions.lock().unwrap().values().copied().filter(|edge| *edge > now).min();
        let edge = self.aim(next.filter(|_| one_in(2)), LONGEST_WAY);
        arrive(edge.unwrap_or_else(|| now + up_to(self.run.plan().latency))).await;
    }

    /// May hold back the news that the silo has read for an actor's job.
    pub(crate) async fn hold_news(&self, actor: usize) {
        let edge = self.suspensions.lock().unwrap().get(&actor).copied();
        if let Some(edge) = self.aim(edge, LONGEST_FOR_NEWS) {
            arrive(edge).await;
        }
    }

    fn aim(&self, edge: Option<Instant>, within: Duration) -> Option<Instant> {
        let now = Instant::now();
        let is_near = |edge: &Instant| now < *edge && *edge <= now + within;
        let edge = edge.filter(|edge| is_near(edge) && self.run.plan().has(Feature::Edges) && !one_in(4))?;
        self.run.count(Feature::Edges);
        Some(edge)
    }
}

async fn arrive(instant: Instant) {
    sleep_until(instant).await;
    // Shuffles what is ready at this instant.
    while one_in(3) {
        tokio::task::yield_now().await;
    }
}
