//! The commits that turns share, and the reads that they are spared. The simulation has the faults; these tests count.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, SystemTime};

use futures_util::FutureExt as _;
use futures_util::future::join_all;
use quark_actors::collections::Map;
use quark_actors::host::Options;
use quark_actors::messages::{self, Addressee as _, Enqueue as _};
use quark_actors::storage::commit::{Commit, CommitStore, Found, Outcome};
use quark_actors::storage::items::ItemStore;
use quark_actors::storage::queues::{
    DueMessages, PageSize, Queue, QueueStore, QueueSummary, StoredKey, StoredMessage,
};
use quark_actors::storage::{ActorKey, MemoryStore, Record, Store, Tag, forward};
use quark_actors::{
    Beside, BoxFuture, Delivered, Error, ErrorKind, LoopbackNetwork, OnFailure, Result, Silo, Text, Turn,
    WithActors as _, actor,
};
use tokio::time::{Instant, sleep};

/// The simulated time that a commit takes.
const COMMIT: Duration = Duration::from_millis(100);
const TOTALS: Map<u8, i64> = Map::new("totals");

/// Counts the runs of `add`.
struct Hot(Arc<AtomicUsize>);

#[actor(state = i64, overlap_saves = true)]
impl Hot {
    async fn add(&self, total: &mut Turn<i64>, amount: i64) -> Result<i64> {
        self.0.fetch_add(1, Ordering::Relaxed);
        if **total + amount < 0 {
            return Err(format!("there are only {}", **total).into());
        }
        **total += amount;
        Ok(**total)
    }

    async fn add_to_map(&self, turn: &mut Turn<i64>, key: u8) -> Result<i64> {
        let total = TOTALS.get(turn, &key).await?.unwrap_or(0) + 1;
        TOTALS.insert(turn, &key, &total)?;
        Ok(total)
    }

    async fn rest(&self, turn: &mut Turn<i64>) {
        turn.deactivate();
    }

    #[interleaved]
    async fn stored(&self, total: Beside<i64>) -> i64 {
        *total
    }
}

/// A type without the setting. Counts the runs of `append`.
struct Account(Arc<AtomicUsize>);

#[actor(state = i64)]
impl Account {
    async fn pay(&self, turn: &mut Turn<i64>, to: String) -> Result<()> {
        turn.enqueue(Self::to(to).add(1))?;
        Ok(())
    }

    async fn dictate(&self, turn: &mut Turn<i64>, to: String, digits: Vec<i64>) -> Result<()> {
        digits.into_iter().try_for_each(|digit| turn.enqueue(Self::to(to.clone()).append(digit)).map(drop))
    }

    /// A zero takes as long as a commit.
    async fn append(&self, number: &mut Turn<i64>, digit: i64) {
        self.0.fetch_add(1, Ordering::Relaxed);
        if digit == 0 {
            sleep(COMMIT).await;
        }
        **number = **number * 10 + digit;
    }

    async fn add(&self, total: &mut Turn<i64>, amount: i64) -> i64 {
        **total += amount;
        **total
    }
}

#[derive(Clone, Default)]
struct Slow {
    store: MemoryStore,
    /// The id of the actor of each commit.
    commits: Arc<Mutex<Vec<Text>>>,
    /// The simulated moments at which reads of keys have begun.
    key_reads: Arc<Mutex<BTreeSet<Instant>>>,
    /// It cannot list the keys of an actor.
    hides_keys: Arc<AtomicBool>,
    message_reads: Arc<AtomicUsize>,
    /// The actor whose commits are answered long after they are stored.
    far: Arc<Mutex<Text>>,
    /// While this is set, commits fail with it.
    failure: Arc<Mutex<Option<Delivered>>>,
}

impl Slow {
    fn commits_of(&self, id: &str) -> usize {
        self.commits.lock().unwrap().iter().filter(|of| *of == id).count()
    }
}

impl Store for Slow {
    forward!(|this| this.store => id, load, save, delete, list);

    fn commits(&self) -> Option<Arc<dyn CommitStore>> {
        Some(Arc::new(self.clone()))
    }
}

impl CommitStore for Slow {
    fn read(&self, actor: ActorKey) -> BoxFuture<'static, Result<Found>> {
        self.store.read(actor)
    }
    fn commit(&self, batch: Vec<Commit>, expires: SystemTime) -> BoxFuture<'static, Vec<Result<Outcome>>> {
        self.commits.lock().unwrap().extend(batch.iter().map(|commit| commit.actor.actor_id.clone()));
        let (store, failure) = (self.store.clone(), *self.failure.lock().unwrap());
        let way_back = 10 * COMMIT * u32::from(batch[0].actor.actor_id == *self.far.lock().unwrap());
        Box::pin(async move {
            sleep(COMMIT).await;
            let Some(delivered) = failure else {
                return tokio::join!(store.commit(batch, expires), sleep(way_back)).0;
            };
            vec![
                Err(Error::new(ErrorKind::StorageUnavailable, "away").with_delivered(delivered));
                batch.len()
            ]
        })
    }
    fn batches_at_once(&self) -> Option<usize> {
        None
    }
    fn queues(&self) -> Option<&dyn QueueStore> {
        Some(self)
    }
    fn items(&self) -> Option<&dyn ItemStore> {
        self.store.items()
    }
}

impl QueueStore for Slow {
    fn load_key(&self, actor: ActorKey, name: Text) -> BoxFuture<'static, Result<Option<StoredKey>>> {
        self.key_reads.lock().unwrap().insert(Instant::now());
        let key = self.store.load_key(actor, name);
        Box::pin(async { tokio::join!(key, sleep(COMMIT / 100)).0 })
    }
    fn key_names(&self, actor: ActorKey, most: usize) -> BoxFuture<'static, Result<Option<Vec<Text>>>> {
        let (names, hides) = (self.store.key_names(actor, most), self.hides_keys.load(Ordering::Relaxed));
        Box::pin(async move { Ok(tokio::join!(names, sleep(COMMIT / 2)).0?.filter(|_| !hides)) })
    }
    fn list_keys(
        &self,
        after: Option<(ActorKey, StoredKey)>,
        most: usize,
    ) -> BoxFuture<'static, Result<Vec<(ActorKey, StoredKey)>>> {
        self.store.list_keys(after, most)
    }
    fn due_messages(
        &self,
        actor: ActorKey,
        now: SystemTime,
        size: PageSize,
    ) -> BoxFuture<'static, Result<DueMessages>> {
        self.message_reads.fetch_add(1, Ordering::Relaxed);
        self.store.due_messages(actor, now, size)
    }
    fn read_queue(
        &self,
        actor: ActorKey,
        queue: Queue,
        after: Option<u64>,
        most: usize,
    ) -> BoxFuture<'static, Result<Vec<(u64, StoredMessage)>>> {
        self.store.read_queue(actor, queue, after, most)
    }
    fn due_queues(
        &self,
        partitions: Vec<u16>,
        until: SystemTime,
        after: Option<QueueSummary>,
        most: usize,
    ) -> BoxFuture<'static, Result<Vec<QueueSummary>>> {
        self.store.due_queues(partitions, until, after, most)
    }
    fn list_queues(
        &self,
        partitions: Vec<u16>,
        after: Option<(ActorKey, Queue)>,
        most: usize,
    ) -> BoxFuture<'static, Result<Vec<QueueSummary>>> {
        self.store.list_queues(partitions, after, most)
    }
}

async fn start(cluster: &str, on_failure: OnFailure) -> (Silo, Slow, Arc<AtomicUsize>) {
    let (store, runs) = (Slow::default(), Arc::<AtomicUsize>::default());
    let (options, counted) =
        (Options { store: Some(Arc::new(store.clone())), on_failure, ..Options::default() }, runs.clone());
    let silo = Silo::builder("a").membership(format!("memory://overlaps-{cluster}").parse().unwrap());
    let appends = runs.clone();
    let silo =
        silo.network(&LoopbackNetwork::new()).actor_with(options.clone(), move |_| Account(appends.clone()));
    (silo.actor_with(options, move |_| Hot(counted.clone())).start().await.unwrap(), store, runs)
}

#[tokio::test(start_paused = true)]
async fn turns_that_pile_up_behind_a_commit_share_the_next_one_up_to_a_bound() {
    let (silo, store, runs) = start("bound", OnFailure::Resume).await;
    let hot = Hot::at(&silo, "1");
    let during_first_commit = async {
        sleep(COMMIT / 2).await;
        (runs.load(Ordering::Relaxed), hot.stored().await.unwrap())
    };
    let (totals, during) = tokio::join!(join_all((0..600).map(|_| hot.add(1))), during_first_commit);
    assert_eq!(during, (1 + 256, 0));
    assert!(totals.into_iter().map(Result::unwrap).eq(1..=600));
    assert_eq!(store.commits_of("1"), 4);

    let account = Account::at(&silo, "2");
    join_all((0..20).map(|_| account.add(1))).await;
    assert_eq!(store.commits_of("2"), 20, "without the setting, each call has its own");
}

#[tokio::test(start_paused = true)]
async fn turns_that_undo_each_other_are_answered_after_a_commit() {
    let (silo, store, _) = start("undo", OnFailure::Resume).await;
    let hot = Hot::at(&silo, "1");
    let totals = join_all([1, 5, -5].map(|amount| hot.add(amount))).await;
    assert_eq!((totals, store.commits_of("1")), (vec![Ok(1), Ok(6), Ok(1)], 2));
}

#[tokio::test(start_paused = true)]
async fn a_turn_reads_the_map_of_earlier_turns_that_are_not_stored() {
    let (silo, store, _) = start("map", OnFailure::Resume).await;
    let hot = Hot::at(&silo, "1");
    for round in 0..2 {
        let totals = join_all((0..30).map(|call| hot.add_to_map(call % 3))).await;
        assert!(totals.into_iter().map(Result::unwrap).eq((0..30).map(|call| 10 * round + call / 3 + 1)));
    }
    assert_eq!(store.commits_of("1"), 4);
}

#[tokio::test(start_paused = true)]
async fn keys_share_a_commit_and_a_repeated_one_waits_for_it() {
    let (silo, store, runs) = start("keys", OnFailure::Resume).await;
    let keyed = ["a", "b", "c", "d", "c"].map(|key| Hot::at(&silo, "1").idempotency_key(key));
    assert_eq!(join_all(keyed.iter().map(|hot| hot.add(1))).await, [1, 2, 3, 4, 3].map(Ok));
    assert_eq!((runs.load(Ordering::Relaxed), store.commits_of("1")), (4, 3));
}

#[tokio::test(start_paused = true)]
async fn the_keys_of_waiting_calls_are_read_together() {
    let (silo, store, runs) = start("ahead", OnFailure::Resume).await;
    store.hides_keys.store(true, Ordering::Relaxed);
    let keyed: Vec<_> = (0..50).map(|key| Hot::at(&silo, "1").idempotency_key(key.to_string())).collect();
    let call_all = || join_all(keyed.iter().map(|hot| hot.add(1)));
    let totals = call_all().await;
    assert!(store.key_reads.lock().unwrap().len() <= 2, "{:?}", store.key_reads);
    assert_eq!((call_all().await, runs.load(Ordering::Relaxed)), (totals, 50));
}

#[tokio::test(start_paused = true)]
async fn a_commit_that_fails_takes_writes_reads_and_refusals_behind_it_along() {
    let (silo, store, _) = start("fails", OnFailure::Resume).await;
    let hot = Hot::at(&silo, "1");
    for delivered in [Delivered::No, Delivered::Unknown] {
        *store.failure.lock().unwrap() = Some(delivered);
        let ended = join_all([1, 0, 1, -9].map(|amount| hot.add(amount))).await;
        let ended: Vec<_> =
            ended.into_iter().map(Result::unwrap_err).map(|it| (it.kind(), it.delivered())).collect();
        assert_eq!(ended[0], (ErrorKind::StorageUnavailable, Delivered::Unknown));
        assert_eq!(ended[1..], [(ErrorKind::Conflict, Delivered::Yes); 3]);
        *store.failure.lock().unwrap() = None;
        assert_eq!(hot.add(0).await, Ok(0));
    }
}

#[tokio::test(start_paused = true)]
async fn on_failure_applies_to_a_commit_that_fails() {
    let (silo, store, _) = start("stop", OnFailure::Stop).await;
    let hot = Hot::at(&silo, "1");
    *store.failure.lock().unwrap() = Some(Delivered::No);
    let last = join_all((0..300).map(|_| hot.add(1))).await.pop().unwrap().unwrap_err();
    assert_eq!((last.kind(), last.delivered()), (ErrorKind::ActivationFailed, Delivered::No));
}

#[tokio::test(start_paused = true)]
async fn messages_that_wait_share_commits_without_the_setting() {
    let (silo, store, _) = start("messages", OnFailure::Resume).await;
    let payers: Vec<_> = (0..12).map(|payer| Account::at(&silo, payer.to_string())).collect();
    assert_eq!(join_all(payers.iter().map(|payer| payer.pay("shop".into()))).await, vec![Ok(()); 12]);
    sleep(20 * COMMIT).await;
    assert_eq!(Account::at(&silo, "shop").add(0).await, Ok(12));
    assert!(store.commits_of("shop") <= 4, "{} commits", store.commits_of("shop"));
}

#[tokio::test(start_paused = true)]
async fn messages_of_one_sender_share_commits_in_order_and_run_again_if_these_fail() {
    let (silo, store, _) = start("one-sender", OnFailure::Resume).await;
    let (digits, ann) = (vec![1, 2, 3, 4, 5, 6, 7, 8, 9], Account::at(&silo, "ann"));
    ann.dictate("shop".into(), digits.clone()).await.unwrap();
    sleep(20 * COMMIT).await;
    assert_eq!(Account::at(&silo, "shop").add(0).await, Ok(123_456_789));
    assert!(store.commits_of("shop") <= 3, "{} commits", store.commits_of("shop"));

    ann.dictate("shop".into(), digits).await.unwrap();
    *store.failure.lock().unwrap() = Some(Delivered::No);
    sleep(5 * COMMIT).await;
    *store.failure.lock().unwrap() = None;
    sleep(300 * COMMIT).await;
    assert_eq!(Account::at(&silo, "shop").add(0).await, Ok(123_456_789_123_456_789));
}

#[tokio::test(start_paused = true)]
async fn a_message_does_not_begin_after_the_commit_of_the_one_before_it_has_failed() {
    let (silo, store, runs) = start("lost", OnFailure::Resume).await;
    let shop = Account::at(&silo, "shop");
    assert_eq!(shop.add(1).await, Ok(1));
    Account::at(&silo, "ann").dictate("shop".into(), vec![0, 2]).await.unwrap();
    *store.failure.lock().unwrap() = Some(Delivered::No);
    sleep(COMMIT / 2).await;
    // This call comes between the two messages, and waits for the commit of the first.
    assert_eq!(shop.add(0).await, Ok(1));
    sleep(COMMIT / 2).await;
    assert_eq!(runs.load(Ordering::Relaxed), 1);
    *store.failure.lock().unwrap() = None;
    sleep(300 * COMMIT).await;
    assert_eq!((shop.add(0).await, runs.load(Ordering::Relaxed)), (Ok(102), 3));
}

#[tokio::test(start_paused = true)]
async fn an_actor_with_few_keys_reads_only_those_that_are_repeated() {
    let (silo, store, runs) = start("known", OnFailure::Resume).await;
    let add = async |key: i64| Hot::at(&silo, "1").idempotency_key(key.to_string()).add(1).await;
    let counts = || (runs.load(Ordering::Relaxed), store.key_reads.lock().unwrap().len());
    for key in 1..=32 {
        assert_eq!(add(key).await, Ok(key));
    }
    assert_eq!((add(7).await, counts()), (Ok(7), (32, 1)));

    Hot::at(&silo, "1").rest().await.unwrap();
    assert_eq!((add(33).await, add(8).await, counts()), (Ok(33), Ok(8), (33, 2)));

    // Now it has too many to learn.
    Hot::at(&silo, "1").rest().await.unwrap();
    assert_eq!((add(34).await, add(33).await, counts()), (Ok(34), Ok(33), (34, 4)));
}

#[tokio::test(start_paused = true)]
async fn an_actor_knows_the_key_of_a_message_that_was_stored_while_it_learned_its_keys() {
    for (cluster, delay) in [("stored-during", COMMIT * 3 / 4), ("stored-after", COMMIT / 4)] {
        let (silo, _, runs) = start(cluster, OnFailure::Resume).await;
        let add = async |key| Hot::at(&silo, "1").idempotency_key(key).add(1).await;
        let message = messages::enqueue(silo.caller(), Hot::to("1").add(1)).idempotency_key("m");
        let (stored, first) = tokio::join!(message, sleep(delay).then(|()| add("c")));
        assert!(stored.is_ok() && first.is_ok());
        sleep(10 * COMMIT).await;
        let error = add("m").await.unwrap_err();
        assert_eq!((error.kind(), runs.load(Ordering::Relaxed)), (ErrorKind::InvalidArgument, 2));
    }
}

#[tokio::test(start_paused = true)]
async fn an_actor_with_more_keys_than_it_remembers_asks_the_store_again() {
    let (silo, store, runs) = start("many", OnFailure::Resume).await;
    let add = async |key: i64| Hot::at(&silo, "1").idempotency_key(key.to_string()).add(1).await;
    for first in (0..5_000).step_by(500) {
        join_all((first + 1..=first + 500).map(&add)).await;
        assert_eq!(store.key_reads.lock().unwrap().is_empty(), first < 4_000);
    }
    let repeated = [1, 4_096, 4_097, 4_098, 5_000];
    assert_eq!(
        (join_all(repeated.map(&add)).await, runs.load(Ordering::Relaxed)),
        (repeated.map(Ok).into(), 5_000)
    );
}

#[tokio::test(start_paused = true)]
async fn a_message_comes_with_its_wake_up_if_it_is_first_and_its_receiver_lives() {
    let (silo, store, runs) = start("carried", OnFailure::Resume).await;
    let reads_for = async |digits: &[i64]| {
        Account::at(&silo, "ann").dictate("shop".into(), digits.into()).await.unwrap();
        sleep(4 * COMMIT).await;
        store.message_reads.swap(0, Ordering::Relaxed)
    };
    // Past the first looks of the reader.
    sleep(20 * COMMIT).await;
    assert_eq!(
        [reads_for(&[1]).await, reads_for(&[2]).await, reads_for(&[3, 4]).await, reads_for(&[5]).await],
        [1, 0, 1, 0]
    );
    assert_eq!((Account::at(&silo, "shop").add(0).await, runs.load(Ordering::Relaxed)), (Ok(12_345), 5));
}

#[tokio::test(start_paused = true)]
async fn a_message_that_was_read_before_its_wake_up_runs_once() {
    let (silo, store, runs) = start("overtaken", OnFailure::Resume).await;
    *store.far.lock().unwrap() = "ann".into();
    let [ann, bob] = ["ann", "bob"].map(|id| Account::at(&silo, id));
    // The first wake-up of the shop reads both queues.
    let sent =
        join_all([(&ann, 1), (&bob, 1)].map(|(sender, digit)| sender.dictate("shop".into(), vec![digit])));
    assert_eq!(sent.await, [Ok(()), Ok(())]);
    sleep(20 * COMMIT).await;
    assert_eq!((Account::at(&silo, "shop").add(0).await, runs.load(Ordering::Relaxed)), (Ok(11), 2));
}
