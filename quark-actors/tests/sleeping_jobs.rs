//! What sleeping jobs cost a silo. It is a program of its own, because it counts the heap, to which SQLite's memory does not belong.
#![cfg(feature = "sqlite")]

use std::alloc::{GlobalAlloc, Layout, System};
use std::sync::atomic::{AtomicIsize, AtomicUsize, Ordering::Relaxed};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant, SystemTime};

use futures_util::{FutureExt as _, TryFutureExt as _};
use quark_actors::host::Options;
use quark_actors::messages::{self, Addressee as _};
use quark_actors::steps::{sleep, step};
use quark_actors::storage::commit::{Commit, CommitStore, Found, Outcome, RowChange};
use quark_actors::storage::jobs::{
    ExpiringJob, JobChange, JobCount, JobCursor, JobId, JobQuery, JobRow, JobStore, NewJob, ReadyCount,
    StoredEntry, WholeJob,
};
use quark_actors::storage::queues::{
    DueMessages, MessageId, PageSize, Queue, QueueStore, QueueSummary, StoredKey, StoredMessage,
};
use quark_actors::storage::{
    ActorKey, DueReminder, Record, Reminder, ReminderChange, ReminderStore, Store, Tag, commit_all, open,
};
use quark_actors::{Beside, Clock, LoopbackNetwork, Result, Silo, WithActors as _, actor};
use quark_core::{BoxFuture, Text};

const DAY: Duration = Duration::from_secs(24 * 3600);
/// The number of idle looks that are measured.
const LOOKS: usize = 8;
/// For up to this long, an audit that is about to begin keeps a stopped silo in memory.
const AUDIT_PAUSE: Duration = Duration::from_millis(2_200);

static HEAP: AtomicIsize = AtomicIsize::new(0);
/// The runs of the steps before and after the sleep.
static RUNS: [AtomicUsize; 2] = [const { AtomicUsize::new(0) }; 2];

struct CountingAllocator;

// SAFETY: `System` does the work.
unsafe impl GlobalAlloc for CountingAllocator {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        HEAP.fetch_add(layout.size().cast_signed(), Relaxed);
        // SAFETY: the caller's promises are passed on.
        unsafe { System.alloc(layout) }
    }

    unsafe fn dealloc(&self, block: *mut u8, layout: Layout) {
        HEAP.fetch_sub(layout.size().cast_signed(), Relaxed);
        // SAFETY: the caller's promises are passed on.
        unsafe { System.dealloc(block, layout) }
    }
}

#[global_allocator]
static ALLOCATOR: CountingAllocator = CountingAllocator;

struct Sleeper;

#[actor(state = u32)]
impl Sleeper {
    #[job]
    async fn rest(&self, job: Beside<u32>) -> Result<()> {
        step(&job, "before", || async { Ok(RUNS[0].fetch_add(1, Relaxed)) }).await?;
        sleep(&job, "night", DAY).await?;
        step(&job, "after", || async { Ok(RUNS[1].fetch_add(1, Relaxed)) }).await.map(drop)
    }
}

/// A store that counts the rows which are read, and whose clock may be ahead. A test clock would have the silo read all future times.
///
/// The operator's orders and the count of jobs are read at a pace of their own, so any number of those reads can fall between two
/// looks. The one row that each of them needs is left out.
#[derive(Clone)]
struct Watched {
    store: Arc<dyn Store>,
    ahead: Duration,
    rows: Arc<AtomicUsize>,
    /// The counts of jobs that have begun.
    counts: Arc<AtomicUsize>,
    /// The rows and the heap at the beginning of each look.
    looks: Arc<Mutex<Vec<(usize, isize)>>>,
}

/// Passes methods on to a part of the store. The function counts the rows of a result.
macro_rules! pass_on {
    ($part:ident: $($name:ident($($argument:ident: $kind:ty),*) -> $result:ty, $rows:expr;)*) => {$(
        fn $name(&self, $($argument: $kind),*) -> BoxFuture<'static, Result<$result>> {
            let (rows, count): (_, fn(&$result) -> usize) = (self.rows.clone(), $rows);
            $part!(self.store).$name($($argument),*).inspect_ok(move |read| _ = rows.fetch_add(count(read), Relaxed)).boxed()
        }
    )*};
}
macro_rules! records {
    ($store:expr) => {
        $store
    };
}
macro_rules! commits {
    ($store:expr) => {
        $store.commits().unwrap()
    };
}
macro_rules! queues {
    ($store:expr) => {
        $store.commits().unwrap().queues().unwrap()
    };
}
macro_rules! jobs {
    ($store:expr) => {
        $store.commits().unwrap().jobs().unwrap()
    };
}
macro_rules! reminders {
    ($store:expr) => {
        $store.reminders().unwrap()
    };
}

impl Store for Watched {
    pass_on! { records:
        id() -> String, |_| 0;
        load(actor: ActorKey) -> Option<Record>, |_| 1;
        save(actor: ActorKey, over: Option<Tag>, record: Record) -> bool, |_| 0;
        delete(actor: ActorKey, over: Tag) -> bool, |_| 0;
        list(kind: Option<Text>, after: Option<ActorKey>, most: usize) -> Vec<(ActorKey, Record)>, Vec::len;
    }

    fn reminders(&self) -> Option<&dyn ReminderStore> {
        Some(self)
    }

    fn commits(&self) -> Option<Arc<dyn CommitStore>> {
        Some(Arc::new(self.clone()))
    }
}

impl CommitStore for Watched {
    fn read(&self, actor: ActorKey) -> BoxFuture<'static, Result<Found>> {
        self.rows.fetch_add(usize::from(&*actor.actor_type != "quark.control"), Relaxed);
        commits!(self.store).read(actor)
    }

    fn commit(&self, batch: Vec<Commit>, expires: SystemTime) -> BoxFuture<'static, Vec<Result<Outcome>>> {
        commits!(self.store).commit(batch, expires)
    }

    fn queues(&self) -> Option<&dyn QueueStore> {
        Some(self)
    }

    fn jobs(&self) -> Option<&dyn JobStore> {
        Some(self)
    }

    fn maintain(&self, partitions: Vec<u16>) -> BoxFuture<'static, ()> {
        self.looks.lock().unwrap().push((self.rows.load(Relaxed), HEAP.load(Relaxed)));
        commits!(self.store).maintain(partitions)
    }
}

impl QueueStore for Watched {
    pass_on! { queues:
        load_key(actor: ActorKey, name: Text) -> Option<StoredKey>, |_| 1;
        list_keys(after: Option<(ActorKey, StoredKey)>, most: usize) -> Vec<(ActorKey, StoredKey)>, Vec::len;
        due_messages(actor: ActorKey, now: SystemTime, size: PageSize) -> DueMessages, |due| due.queues.len().max(1);
        read_queue(actor: ActorKey, queue: Queue, after: Option<u64>, most: usize) -> Vec<(u64, StoredMessage)>, Vec::len;
        due_queues(parts: Vec<u16>, until: SystemTime, after: Option<QueueSummary>, most: usize) -> Vec<QueueSummary>, Vec::len;
        list_queues(parts: Vec<u16>, after: Option<(ActorKey, Queue)>, most: usize) -> Vec<QueueSummary>, Vec::len;
    }
}

impl JobStore for Watched {
    pass_on! { jobs:
        load_job(actor: ActorKey, id: Option<MessageId>) -> Option<WholeJob>, |_| 1;
        find_jobs(query: JobQuery, after: Option<JobCursor>, most: usize) -> Vec<JobRow>, Vec::len;
        read_entries(job: JobId, after: u64, most: usize) -> Vec<(u64, StoredEntry)>, Vec::len;
        expiring_jobs(partitions: Vec<u16>, until: SystemTime, most: usize) -> Vec<ExpiringJob>, Vec::len;
        count_ready(now: SystemTime) -> Vec<ReadyCount>, Vec::len;
    }

    fn count_jobs(&self, with_ended: bool) -> BoxFuture<'static, Result<Vec<JobCount>>> {
        self.counts.fetch_add(1, Relaxed);
        let (rows, counted) = (self.rows.clone(), jobs!(self.store).count_jobs(with_ended));
        counted.inspect_ok(move |read| _ = rows.fetch_add(read.len().saturating_sub(1), Relaxed)).boxed()
    }
}

impl ReminderStore for Watched {
    pass_on! { reminders:
        save_with_reminders(actor: ActorKey, over: Option<Tag>, record: Record, changes: Vec<ReminderChange>) -> bool, |_| 0;
        load_reminder(actor: ActorKey, name: Text) -> Option<Reminder>, |_| 1;
        update_reminder(actor: ActorKey, reminder: Reminder) -> bool, |_| 0;
        next_reminders(parts: Vec<u16>, most: usize) -> Vec<DueReminder>, Vec::len;
        list_reminders(kind: Option<Text>, after: Option<(ActorKey, Text)>, most: usize) -> Vec<(ActorKey, Reminder)>, Vec::len;
    }

    fn now(&self) -> BoxFuture<'static, Result<SystemTime>> {
        let ahead = self.ahead;
        reminders!(self.store).now().map_ok(move |now| now + ahead).boxed()
    }
}

struct World {
    store: Arc<dyn Store>,
    network: LoopbackNetwork,
}

impl World {
    async fn silo(&self, id: &str, clock: Clock, ahead: Duration) -> (Silo, Watched) {
        let (rows, counts, looks) = Default::default();
        let watched = Watched { store: self.store.clone(), ahead, rows, counts, looks };
        let options = Options { store: Some(Arc::new(watched.clone())), clock, ..Options::default() };
        let builder =
            Silo::builder(id).membership("memory://sleepers".parse().unwrap()).network(&self.network);
        (builder.actor_with(options, |_| Sleeper).start().await.unwrap(), watched)
    }

    /// Has the job of the actor `0` suspended, and returns the changes that make such a job.
    async fn first_sleeper(&self) -> Vec<JobChange> {
        let clock = Clock::for_tests();
        let (silo, _) = self.silo("first", clock.clone(), Duration::ZERO).await;
        messages::enqueue(&silo, Sleeper::to("0").rest()).await.unwrap();
        clock.advance(Duration::from_secs(60)).await;
        silo.stop(Duration::from_secs(30)).await.unwrap();
        let job = jobs!(self.store).load_job(ActorKey::new("Sleeper", "0"), None).await.unwrap();
        let WholeJob { row, arguments, body, .. } = job.unwrap();
        assert!(row.due() > Some(SystemTime::now() + DAY / 2), "{row:?} is not suspended");
        let entries = jobs!(self.store).read_entries(row.id, 0, 100).await.unwrap();
        let start =
            JobChange::Start(NewJob { start: row.start, arguments, body, delayed_until: None, expiry: None });
        let entries = entries.into_iter().map(|(_, entry)| JobChange::Add { entry, news_read: 0 });
        [start, JobChange::Update { state: row.state, result: None }].into_iter().chain(entries).collect()
    }

    async fn copy(&self, changes: &[JobChange], numbers: std::ops::Range<usize>) {
        let copy = |number: usize| {
            let actor = ActorKey::new("Sleeper", number.to_string());
            let job = JobId::new(actor.clone(), MessageId::random());
            let rows =
                changes.iter().map(|change| RowChange::Job(job.clone(), Box::new(change.clone()))).collect();
            Commit { actor, record: None, conditions: Vec::new(), rows }
        };
        for first in numbers.clone().step_by(1_000) {
            let commits = (first..numbers.end.min(first + 1_000)).map(copy).collect();
            assert!(commit_all(self.store.clone(), commits).await.unwrap().iter().all(Outcome::is_stored));
        }
    }

    /// Returns the most rows that an idle look of a new silo reads, and the heap that the silo holds between its looks.
    async fn idle_costs(&self) -> (usize, isize) {
        tokio::time::sleep(AUDIT_PAUSE).await;
        let before = HEAP.load(Relaxed);
        // It takes over from another, because the silo with the lowest id reads all queues once, for its audit.
        let (other, _) = self.silo("elder", Clock::default(), Duration::ZERO).await;
        let (silo, watched) = self.silo("idle", Clock::default(), Duration::ZERO).await;
        other.stop(Duration::from_secs(30)).await.unwrap();
        drop(other);
        tokio::time::sleep(AUDIT_PAUSE).await;
        let first = watched.looks.lock().unwrap().len() + 1;
        let began = Instant::now();
        let look = async || {
            let before = watched.looks.lock().unwrap().len();
            while watched.looks.lock().unwrap().len() == before {
                quark_testbed::keep_waiting(began, Duration::from_secs(120), "the silo looks and counts");
                // A notice that names no partition begins a look, which would otherwise come after 10 s.
                silo.call(("quark.reminders", "all"), "quark.soon", Vec::new()).await.unwrap();
                tokio::time::sleep(Duration::from_millis(50)).await;
            }
        };
        while watched.looks.lock().unwrap().len() <= first + LOOKS {
            look().await;
        }
        // The measured looks include a whole count, which has ended when the next begins.
        let counts = watched.counts.load(Relaxed);
        while watched.counts.load(Relaxed) < counts + 2 {
            look().await;
        }
        look().await;
        let looks = watched.looks.lock().unwrap().split_off(first);
        silo.stop(Duration::from_secs(30)).await.unwrap();
        let rows = looks.windows(2).map(|pair| pair[1].0 - pair[0].0).max().unwrap();
        (rows, looks[LOOKS / 2..].iter().map(|(_, heap)| heap - before).min().unwrap())
    }
}

#[tokio::test]
async fn idle_reads_cost_a_silo_no_more_rows_or_memory_with_many_sleeping_jobs_and_all_wake() {
    let folder = std::env::temp_dir().join(format!("quark-sleepers-{}", std::process::id()));
    std::fs::create_dir_all(&folder).unwrap();
    let url = format!("sqlite:{}", folder.join("states.db").display());
    let world =
        World { store: open(&url.parse().unwrap(), "quark").unwrap(), network: LoopbackNetwork::new() };
    let (rows, mut costs, mut jobs) = (world.first_sleeper().await, Vec::new(), 1);
    for count in [1_000, if quark_testbed::is_deep() { 1_000_000 } else { 3_000 }] {
        world.copy(&rows, std::mem::replace(&mut jobs, count)..count).await;
        let (rows, heap) = world.idle_costs().await;
        println!(
            "{count} sleeping jobs: an idle look reads up to {rows} rows, and the silo holds {heap} bytes"
        );
        costs.push((rows, heap));
    }
    assert!(costs[1].0 <= costs[0].0 * 11 / 10 && costs[1].1 < costs[0].1 + 32_000, "{costs:?}");
    assert_eq!(RUNS[1].load(Relaxed), 0, "no job wakes early");

    let (began, before, mut peak) = (Instant::now(), HEAP.load(Relaxed), 0);
    let (silo, watched) = world.silo("morning", Clock::default(), 2 * DAY).await;
    let (mut woken, mut last_progress, mut tenths) = (0, Instant::now(), Vec::new());
    while woken < jobs {
        tokio::time::sleep(Duration::from_millis(200)).await;
        peak = peak.max(HEAP.load(Relaxed) - before);
        if std::mem::replace(&mut woken, RUNS[1].load(Relaxed)) < woken {
            last_progress = Instant::now();
        }
        tenths.resize(woken * 10 / jobs, began.elapsed());
        quark_testbed::keep_waiting(
            last_progress,
            Duration::from_secs(120),
            format!("more than {woken} of {jobs} jobs wake"),
        );
    }
    let rows = watched.rows.load(Relaxed);
    println!(
        "{jobs} jobs have woken, a tenth each after {tenths:.1?}, with {rows} rows read and up to {peak} bytes"
    );
    silo.stop(Duration::from_secs(30)).await.unwrap();
    assert_eq!(RUNS.each_ref().map(|runs| runs.load(Relaxed)), [1, jobs]);
    std::fs::remove_dir_all(folder).unwrap();
}
