//! Benchmarks of handovers and reminders. The silos share one process, and each sample covers all actors.

use std::sync::Arc;
use std::time::{Duration, Instant};

use futures_util::{StreamExt as _, stream};
use quark_actors::host::Options;
use quark_actors::{Clock, Result, Schedule, Silo, Turn, WithActors as _, actor, storage};
use tokio::sync::Semaphore;

use crate::load::Load;
use crate::meter::Meter;
use crate::stores;

const HOUR: Duration = Duration::from_secs(3600);

/// An actor that adds a permit to the semaphore whenever its reminder fires.
struct Device(Arc<Semaphore>);

#[actor(state = String)]
impl Device {
    async fn fill(&self, state: &mut Turn<String>, size: usize) -> usize {
        std::mem::replace(&mut **state, "7".repeat(size)).len()
    }

    async fn schedule(&self, turn: &mut Turn<String>) -> Result<()> {
        turn.remind("ring", Schedule::after(HOUR))
    }

    async fn ring(&self, _state: &mut Turn<String>) {
        self.0.add_permits(1);
    }
}

async fn start(name: &str, options: Options, rung: Arc<Semaphore>) -> Silo {
    let url = stores::url("redis").expect("a Redis").parse().expect("a URL");
    let silo = Silo::builder(name).membership(url).cluster(cluster());
    silo.actor_with(options, move |_| Device(rung.clone())).start().await.expect("a silo")
}

fn cluster() -> String {
    format!("bench-{}", std::process::id())
}

/// Calls all actors, `depth` at a time.
async fn call_all<F: Future<Output = ()>>(load: &Load, silo: &Silo, call: impl Fn(DeviceRef) -> F) {
    stream::iter(load.ids()).for_each_concurrent(load.depth, |id| call(Device::at(silo, id))).await;
}

/// Measures work that touches each actor once.
async fn measure(load: &Load, work: impl Future<Output = ()>) {
    let meter = Meter::of_many(load.clone(), load.actors as u64);
    let (begun, began) = (meter.begin(), Instant::now());
    work.await;
    meter.record(began.elapsed());
    meter.report(&begun);
}

/// Replaces a silo. All its live actors are deactivated and handed over with their states.
pub(crate) async fn move_all(load: Load) {
    let start = |name| start(name, Options::default(), Arc::new(Semaphore::new(0)));
    let (old, mut new, size) = (start("old").await, None, load.payload);
    call_all(&load, &old, async |device| assert_eq!(device.fill(size).await, Ok(0))).await;
    measure(&load, async {
        new = Some(start("new").await);
        old.stop(HOUR).await;
    })
    .await;
    let new = new.expect("started above");
    call_all(&load, &new, async |device| assert_eq!(device.fill(size).await, Ok(size))).await;
}

/// Starts a silo after a downtime in which every actor's reminder became due. The suffix of `subject` names the store.
pub(crate) async fn remind_all(load: Load, subject: &str) {
    let url = stores::url(subject).expect("a store").parse().expect("a URL");
    let (store, clock) = (storage::open(&url, &cluster()).expect("a store"), Clock::for_tests());
    let options = |clock| Options { store: Some(store.clone()), clock, ..Options::default() };
    let rung = Arc::new(Semaphore::new(0));
    let before = start("before", options(Clock::default()), rung.clone()).await;
    call_all(&load, &before, async |device| device.schedule().await.expect("a reminder")).await;
    before.stop(HOUR).await;
    clock.advance(HOUR).await;
    measure(&load, async {
        let _after = start("after", options(clock), rung.clone()).await;
        let _all = rung.acquire_many(load.actors as u32).await.expect("an open semaphore");
    })
    .await;
}
