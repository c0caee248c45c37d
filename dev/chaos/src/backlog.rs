//! `backlog`: lets messages pile up behind one that fails, and measures another sender and the memory of the silo.
//!
//! Two silos in this process have a store each, and only one gets the backlog. They take turns in being measured, so that other
//! work on the machine slows both alike.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use quark_actors::host::Options;
use quark_actors::messages::{Addressee as _, Enqueue as _};
use quark_actors::storage::{Store, open};
use quark_actors::{Turn, WithActors as _, actor};
use quark_core::Silo;
use quark_testbed::{Folder, Redis};
use tokio::sync::watch;

use crate::Result;
use crate::actors::Storage;
use crate::queues;
use crate::trend::Sample;

/// The messages of one turn.
const BATCH: u64 = 500;
const ROUNDS: usize = 21;
const ROUND_LIMIT: Duration = Duration::from_secs(120);
const LEAST_RATIO: f64 = 0.8;
/// Room for the caches of SQLite and of the allocator, in MiB: 16 bytes for each of a million messages.
const MOST_GROWTH: f64 = 16.0;

#[derive(Default)]
struct Counts {
    handled: watch::Sender<u64>,
    failures: AtomicU64,
}

struct Inbox(Arc<Counts>);

#[actor(state = u64)]
impl Inbox {
    async fn send(&self, turn: &mut Turn<u64>, count: u64, fails: bool) -> quark_core::Result<()> {
        (0..count).try_for_each(|_| turn.enqueue(Inbox::to("receiver").take(fails)))
    }

    async fn take(&self, taken: &mut Turn<u64>, fails: bool) -> quark_core::Result<()> {
        if fails {
            self.0.failures.fetch_add(1, Ordering::Relaxed);
            return Err("as requested".into());
        }
        **taken += 1;
        self.0.handled.send_replace(**taken);
        Ok(())
    }
}

/// A silo with a store of its own.
struct Subject {
    silo: Silo,
    store: Arc<dyn Store>,
    counts: Arc<Counts>,
    _place: (Folder, Option<Redis>),
}

impl Subject {
    async fn start(storage: Storage, name: &str) -> Result<Self> {
        let (folder, redis) =
            (Folder::new(), (storage == Storage::Redis).then(|| Redis::start(&[])).transpose()?);
        let url = storage.url(folder.path(), &redis.as_ref().map(Redis::url).unwrap_or_default());
        let (store, counts) = (open(&url.parse()?, "quark")?, Arc::<Counts>::default());
        let (options, shared) =
            (Options { store: Some(store.clone()), ..Options::default() }, counts.clone());
        let silo = Silo::builder(name)
            .membership(format!("memory://{name}").parse()?)
            .listen("127.0.0.1:0".parse()?)
            .actor_with(options, move |_| Inbox(shared.clone()));
        Ok(Self { silo: silo.start().await?, store, counts, _place: (folder, redis) })
    }

    /// Returns the messages per second that another sender gets through to the same receiver.
    async fn rate(&self) -> Result<f64> {
        let (mut handled, began) = (self.counts.handled.subscribe(), Instant::now());
        let all = *handled.borrow() + BATCH;
        Inbox::at(&self.silo, "other").send(BATCH, false).await?;
        let done = tokio::time::timeout(ROUND_LIMIT, handled.wait_for(|handled| *handled >= all)).await;
        drop(done.map_err(|_| "the messages of the other sender are held up")??);
        Ok(BATCH as f64 / began.elapsed().as_secs_f64())
    }

    async fn pile_up(&self, count: u64) -> Result<()> {
        let sender = Inbox::at(&self.silo, "blocked");
        sender.send(1, true).await?;
        for sent in (0..count).step_by(BATCH as usize) {
            sender.send(BATCH.min(count - sent), false).await?;
        }
        Ok(())
    }
}

pub(crate) async fn run(storage: Storage, count: u64) -> Result<()> {
    let memory = || Sample::take(std::process::id(), 0.0).map(|sample| sample.memory);
    let (free, blocked) = (Subject::start(storage, "free").await?, Subject::start(storage, "blocked").await?);
    println!("== {count} messages behind a failing one, in {}", storage.name());
    let (.., even) = compare(&free, &blocked).await?;
    let before = memory()?;
    blocked.pile_up(count).await?;
    let (without, with, ratio) = compare(&free, &blocked).await?;
    let after = memory()?;
    let queues = queues::list(&blocked.store).await?;
    let waiting = queues.iter().map(|queue| queue.length).max().unwrap_or_default();
    println!(
        "  waiting: {waiting}; attempts at the first: {}",
        blocked.counts.failures.load(Ordering::Relaxed)
    );
    println!("  another sender: {with:.0} messages/s with the backlog, {without:.0} without");
    println!("  ratio, the median of {ROUNDS} rounds: {ratio:.2} (before the backlog: {even:.2})");
    println!("  memory: {before:.1} MiB before, {after:.1} MiB with the backlog");
    for subject in [free, blocked] {
        subject.silo.stop(Duration::from_secs(10)).await;
    }
    if waiting != count + 1 {
        Err(format!("{waiting} messages wait, not {}", count + 1).into())
    } else if ratio < LEAST_RATIO {
        Err(format!("the ratio is below {LEAST_RATIO}").into())
    } else if after - before > MOST_GROWTH {
        Err(format!("the memory has grown by more than {MOST_GROWTH} MiB").into())
    } else {
        Ok(())
    }
}

/// Returns the medians of the rates of both, and of the ratio of the second to the first.
async fn compare(first: &Subject, second: &Subject) -> Result<(f64, f64, f64)> {
    let mut rounds = Vec::new();
    for _ in 0..ROUNDS {
        rounds.push((first.rate().await?, second.rate().await?));
    }
    let median = |figure: fn(&(f64, f64)) -> f64| {
        let mut figures: Vec<f64> = rounds.iter().map(figure).collect();
        figures.sort_by(f64::total_cmp);
        figures[ROUNDS / 2]
    };
    Ok((median(|round| round.0), median(|round| round.1), median(|round| round.1 / round.0)))
}
