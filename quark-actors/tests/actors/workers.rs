//! How soon a worker begins, and what it asks of its store. Time is simulated.

use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicUsize};
use std::sync::{Arc, Mutex};
use std::time::{Duration, SystemTime};

use futures_util::future::{self, FutureExt as _};
use futures_util::stream::{self, BoxStream, StreamExt as _};
use quark_actors::host::{Options, TaskSlots};
use quark_actors::jobs::{JobHandle, Jobs};
use quark_actors::messages::{InOperation as _, Letter, Retry};
use quark_actors::steps::child_step;
use quark_actors::storage::commit::{Commit, CommitStore, Found, Outcome, RowChange};
use quark_actors::storage::jobs::{JobChange, JobStore};
use quark_actors::storage::queues::QueueStore;
use quark_actors::storage::{ActorKey, MemoryStore, Record, ReminderStore, Store, Tag, forward};
use quark_actors::tasks::{Task, WithTasks as _};
use quark_actors::{
    __add_type, Beside, BoxFuture, Delivered, Error, ErrorKind, LoopbackNetwork, Result, Silo, Text, actor,
};
use quark_core::hints::{Hint, HintChannel, Hints};
use quark_core::host::RetryAdvice;
use tokio::sync::broadcast;
use tokio::time::{Instant, sleep};

const SECOND: Duration = Duration::from_secs(1);

/// What the processes of a test share.
struct World {
    memory: MemoryStore,
    air: broadcast::Sender<String>,
    loses_hints: AtomicBool,
    is_full: AtomicBool,
    hangs_in_deletions: AtomicBool,
    has_batches: AtomicBool,
    commits: AtomicUsize,
    /// When each job has begun.
    runs: Mutex<Vec<Instant>>,
}

struct Air(Arc<World>);

impl HintChannel for Air {
    fn send(&self, text: String) -> future::BoxFuture<'_, bool> {
        let _ = (!self.0.loses_hints.load(Relaxed)).then(|| self.0.air.send(text));
        future::ready(true).boxed()
    }

    fn listen(&self) -> future::BoxFuture<'_, Option<BoxStream<'static, String>>> {
        let next = async |mut texts: broadcast::Receiver<_>| Some((texts.recv().await.ok()?, texts));
        future::ready(Some(stream::unfold(self.0.air.subscribe(), next).boxed())).boxed()
    }
}

/// The store as one process has it.
#[derive(Clone)]
struct Connection(Arc<World>, Hints);

impl Store for Connection {
    forward!(|this| this.0.memory => id, load, save, delete, list);

    fn reminders(&self) -> Option<&dyn ReminderStore> {
        self.0.memory.reminders()
    }

    fn commits(&self) -> Option<Arc<dyn CommitStore>> {
        Some(Arc::new(self.clone()))
    }
}

impl CommitStore for Connection {
    fn read(&self, actor: ActorKey) -> BoxFuture<'static, Result<Found>> {
        self.0.memory.read(actor)
    }

    fn commit(&self, batch: Vec<Commit>, expires: SystemTime) -> BoxFuture<'static, Vec<Result<Outcome>>> {
        self.0.commits.fetch_add(1, Relaxed);
        let deletes =
            |row: &RowChange| matches!(row, RowChange::Job(_, change) if **change == JobChange::Forget);
        if self.0.is_full.load(Relaxed) {
            let full = Error::new(ErrorKind::StorageUnavailable, "full").with_delivered(Delivered::No);
            return sleep(SECOND / 1_000).map(move |()| vec![Err(full); batch.len()]).boxed();
        } else if self.0.hangs_in_deletions.load(Relaxed) && batch[0].rows.iter().any(deletes) {
            return future::pending().boxed();
        }
        self.0.memory.commit(batch, expires)
    }

    fn batches_at_once(&self) -> Option<usize> {
        self.0.has_batches.load(Relaxed).then_some(1)
    }

    fn queues(&self) -> Option<&dyn QueueStore> {
        self.0.memory.queues()
    }

    fn jobs(&self) -> Option<&dyn JobStore> {
        self.0.memory.jobs()
    }

    fn hints(&self) -> Option<&Hints> {
        Some(&self.1)
    }
}

struct Chore(Arc<World>);

#[actor(keep_jobs = 5 * SECOND)]
impl Chore {
    #[job]
    async fn run(&self, _job: Beside<()>, millis: u64) -> Result<()> {
        self.0.runs.lock().unwrap().push(Instant::now());
        sleep(Duration::from_millis(millis)).await;
        Ok(())
    }
}

impl World {
    fn new(loses_hints: bool) -> Arc<Self> {
        let (date, began) = (SystemTime::now(), Instant::now());
        let (is_full, hangs_in_deletions, has_batches, commits, runs) = Default::default();
        let (memory, air) =
            (MemoryStore::with_clock(move || date + began.elapsed()), broadcast::Sender::new(64));
        Arc::new(Self {
            memory,
            air,
            loses_hints: loses_hints.into(),
            is_full,
            hangs_in_deletions,
            has_batches,
            commits,
            runs,
        })
    }

    fn store(self: &Arc<Self>) -> Arc<dyn Store> {
        Arc::new(Connection(self.clone(), Hints::new(Air(self.clone()))))
    }

    /// Without slots, `Chore` is an actor.
    async fn silo(self: &Arc<Self>, slots: Option<usize>) -> Silo {
        let (options, this) = (Options { store: Some(self.store()), ..Options::default() }, self.clone());
        let slots = slots.map(|count| TaskSlots::new(count, &options.clock).unwrap());
        let membership = format!("memory://workers-{}", fastrand::u64(..));
        let builder =
            Silo::builder("a").membership(membership.parse().unwrap()).network(&LoopbackNetwork::new());
        __add_type(builder, options, slots.as_ref(), move |_| Chore(this.clone())).start().await.unwrap()
    }

    async fn start(self: &Arc<Self>, letter: Letter) -> JobHandle {
        Jobs::in_store(&self.store()).start(letter).await.unwrap()
    }

    /// Returns the longest time from a start to its run, and from the end of that to its result.
    async fn longest_waits(self: &Arc<Self>) -> [Duration; 2] {
        let mut longest = [Duration::ZERO; 2];
        for round in 0..10 {
            sleep(SECOND + Duration::from_millis(37) * round).await;
            let sent = Instant::now();
            self.start(Letter::task("Chore", (1_000,))).await.result::<()>(None).await.unwrap();
            let began = self.runs.lock().unwrap().pop().unwrap();
            longest = [longest[0].max(began - sent), longest[1].max(began.elapsed() - SECOND)];
        }
        longest
    }
}

/// Returns how many times a second a silo lists jobs.
async fn polls(silo: &Silo) -> u64 {
    let count = || {
        let text = quark_core::metrics::to_text(&silo.metrics());
        let line = text.lines().find(|line| line.contains("_count{") && line.contains("list_jobs"));
        line.and_then(|line| line.rsplit(' ').next()?.parse::<u64>().ok()).unwrap()
    };
    sleep(SECOND).await;
    let before = count();
    sleep(20 * SECOND).await;
    (count() - before) / 20
}

#[tokio::test(start_paused = true)]
async fn hints_wake_a_worker_and_those_who_wait_and_polls_make_up_for_lost_ones() {
    let world = World::new(false);
    let silo = world.silo(Some(8)).await;
    let waits = world.longest_waits().await;
    assert!(waits.iter().all(|wait| *wait < SECOND / 100), "{waits:?}");
    assert_eq!(polls(&silo).await, 4);

    world.loses_hints.store(true, Relaxed);
    let waits = world.longest_waits().await;
    assert!(waits.iter().all(|wait| (SECOND / 20..SECOND * 26 / 100).contains(wait)), "{waits:?}");
    assert_eq!(polls(&silo).await, 10);
    sleep(600 * SECOND).await;
    assert_eq!(polls(&silo).await, 4);
}

#[tokio::test(start_paused = true)]
async fn a_poll_that_overtakes_a_hint_is_a_miss_only_if_that_does_not_follow() {
    for (topic, after, expected) in
        [("task Chore", SECOND / 20, 4), ("task Chore", 2 * SECOND, 10), ("task Other", SECOND / 20, 10)]
    {
        let world = World::new(false);
        let silo = world.silo(Some(8)).await;
        sleep(5 * SECOND).await;
        world.loses_hints.store(true, Relaxed);
        world.start(Letter::task("Chore", (0,))).await.result::<()>(None).await.unwrap();
        sleep(after).await;
        world.air.send(Hint::new(topic).to_string()).unwrap();
        assert_eq!(polls(&silo).await, expected, "{topic} after {after:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_worker_without_an_echo_polls_often_from_the_start() {
    assert_eq!(polls(&World::new(true).silo(Some(8)).await).await, 10);
}

#[tokio::test(start_paused = true)]
async fn urgent_tasks_whose_delay_has_ended_go_before_a_backlog() {
    for count in [1, 100] {
        let (world, mut urgent) = (World::new(false), Vec::new());
        for _ in 0..20 {
            world.start(Letter::task("Chore", (60_000,))).await;
        }
        for _ in 0..count {
            urgent.push(world.start(Letter::task("Chore", (1,)).priority(50).delay(SECOND)).await);
        }
        sleep(2 * SECOND).await;
        let _silo = world.silo(Some(8)).await;
        for job in urgent {
            job.result::<()>(Some(SECOND)).await.unwrap();
        }
        sleep(SECOND / 10).await;
        assert_eq!(world.runs.lock().unwrap().len(), count + 8);
    }
}

#[tokio::test(start_paused = true)]
async fn the_end_of_a_task_and_the_claim_of_the_next_share_a_batch() {
    let world = World::new(false);
    for _ in 0..50 {
        world.start(Letter::task("Chore", (1,))).await;
    }
    world.commits.store(0, Relaxed);
    world.has_batches.store(true, Relaxed);
    let _silo = world.silo(Some(1)).await;
    sleep(2 * SECOND).await;
    assert_eq!((world.runs.lock().unwrap().len(), world.commits.load(Relaxed)), (50, 51));
}

#[tokio::test(start_paused = true)]
async fn a_task_starts_no_actor() {
    let world = World::new(false);
    let silo = world.silo(Some(1)).await;
    world.start(Letter::task("Chore", (1,))).await.result::<()>(None).await.unwrap();
    let text = quark_core::metrics::to_text(&silo.metrics());
    let counts = |name: &str| text.lines().any(|line| line.starts_with(name) && !line.ends_with(" 0"));
    assert!(counts("db_client_operation") && !counts("quark_activation"), "{text}");
}

#[tokio::test(start_paused = true)]
async fn a_worker_whose_claims_fail_tries_once_a_second() {
    let world = World::new(false);
    let job = world.start(Letter::task("Chore", (0,))).await;
    world.is_full.store(true, Relaxed);
    let _silo = world.silo(Some(8)).await;
    sleep(20 * SECOND).await;
    assert!((10..=45).contains(&world.commits.load(Relaxed)), "{:?}", world.commits);
    world.is_full.store(false, Relaxed);
    job.result::<()>(Some(2 * SECOND)).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_due_job_does_not_wait_for_the_deletion_of_expired_ones() {
    let world = World::new(false);
    let _silo = world.silo(None).await;
    let chore = || Letter::new(("Chore", "a"), "run", (0,));
    world.start(chore()).await.result::<()>(None).await.unwrap();
    world.hangs_in_deletions.store(true, Relaxed);
    let commits = world.commits.load(Relaxed);
    while world.commits.load(Relaxed) == commits {
        sleep(SECOND / 10).await;
    }
    world.start(chore()).await.result::<()>(Some(11 * SECOND)).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_long_task_runs_without_other_suspects_before_it_is_given_up_but_beside_new_tasks() {
    let world = World::new(false);
    let this = world.clone();
    let render = move |job: Beside<()>, crashes: u32, seconds: u32| {
        let this = this.clone();
        async move {
            if job.operation().unwrap().attempt <= crashes {
                return Err(Error::from("its process has died").with_retry_advice(RetryAdvice::Crash));
            }
            this.runs.lock().unwrap().push(Instant::now());
            sleep(seconds * SECOND).await;
            Ok(())
        }
    };
    let task = Task::new("render", render).retry_policy(Retry::new().pauses(SECOND, SECOND));
    let options = Options { store: Some(world.store()), ..Options::default() };
    let builder =
        Silo::builder("a").membership("memory://suspects".parse().unwrap()).network(&LoopbackNetwork::new());
    let _silo = builder.tasks_with(options, 2, [task]).start().await.unwrap();
    let start = |crashes: u32, seconds: u32| world.start(Letter::task("render", (crashes, seconds)));

    let long = start(4, 150).await;
    while world.runs.lock().unwrap().is_empty() {
        sleep(SECOND).await;
    }
    let suspects = future::join_all((0..4).map(|_| start(2, 0))).await;
    sleep(100 * SECOND).await;
    assert_eq!(world.runs.lock().unwrap().len(), 1);
    start(0, 0).await.result::<()>(Some(30 * SECOND)).await.unwrap();
    for job in suspects.into_iter().chain([long]) {
        job.result::<()>(Some(120 * SECOND)).await.unwrap();
    }
}

#[tokio::test(start_paused = true)]
async fn a_suspect_with_live_code_does_not_hold_up_its_child_that_is_one_too() {
    fn crash_twice(job: &Beside<()>) -> Result<()> {
        let crash = Error::from("its process has died").with_retry_advice(RetryAdvice::Crash);
        if job.operation().unwrap().attempt <= 2 { Err(crash) } else { Ok(()) }
    }
    let child = Task::new("child", |job: Beside<()>| async move { crash_twice(&job) });
    let parent = Task::new("parent", |job: Beside<()>| async move {
        crash_twice(&job)?;
        tokio::select! {
            result = child_step::<(), _>(&job, "part", Letter::task("child", ())) => result,
            () = sleep(1_000 * SECOND) => Ok(()),
        }
    });
    let tasks = [child, parent].map(|task| task.retry_policy(Retry::new().pauses(SECOND, SECOND)));
    let world = World::new(false);
    let options = Options { store: Some(world.store()), ..Options::default() };
    let builder =
        Silo::builder("a").membership("memory://parents".parse().unwrap()).network(&LoopbackNetwork::new());
    let _silo = builder.tasks_with(options, 2, tasks).start().await.unwrap();
    world.start(Letter::task("parent", ())).await.result::<()>(Some(50 * SECOND)).await.unwrap();
}
