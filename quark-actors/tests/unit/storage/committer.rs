use std::collections::VecDeque;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use futures_util::future::join_all;
use quark_core::Text;
use tokio::time::sleep;

use super::*;
use crate::storage::batches::MAX_BATCH;
use crate::storage::{MemoryStore, Tag};

const SECOND: Duration = Duration::from_secs(1);

/// What becomes of a batch, after it was applied.
#[derive(Clone, Copy)]
enum Fault {
    LosesAnswer,
    /// Loses the answer, and another silo writes.
    IsOvertaken,
    Hangs,
}

/// A store that answers after a second. The actor `far` has a lane of its own.
#[derive(Clone, Default)]
struct Slow {
    store: MemoryStore,
    faults: Arc<Mutex<VecDeque<Fault>>>,
    sizes: Arc<Mutex<Vec<usize>>>,
    takes_two: Arc<AtomicBool>,
}

impl CommitStore for Slow {
    fn read(&self, _: ActorKey) -> BoxFuture<'static, Result<Found>> {
        Box::pin(std::future::pending())
    }

    fn commit(&self, batch: Vec<Commit>, expires: SystemTime) -> BoxFuture<'static, Vec<Result<Outcome>>> {
        self.sizes.lock().unwrap().push(batch.len());
        let (store, fault) = (self.store.clone(), self.faults.lock().unwrap().pop_front());
        Box::pin(async move {
            let results = store.commit(batch.clone(), expires).await;
            sleep(SECOND).await;
            match fault {
                None => return results,
                Some(Fault::LosesAnswer) => {}
                Some(Fault::IsOvertaken) => {
                    let next = keep(&batch[0].actor.actor_id, batch[0].record.as_ref().map(|old| old.tag));
                    store.commit(vec![next], expires).await;
                }
                Some(Fault::Hangs) => std::future::pending().await,
            }
            vec![Err(no_answer()); batch.len()]
        })
    }

    fn batches_at_once(&self) -> Option<usize> {
        Some(1 + usize::from(self.takes_two.load(Ordering::Relaxed)))
    }

    fn lane(&self, partition: u16) -> u64 {
        u64::from(partition == ActorKey::new("Cart", "far").partition())
    }
}

fn keep(id: &str, expects: Option<Tag>) -> Commit {
    let (silo, written) = (Text::default(), SystemTime::UNIX_EPOCH);
    let change = RecordChange { expects, tag: Tag::random(), silo, written, state: StateChange::Keep };
    Commit { actor: ActorKey::new("Cart", id), record: Some(change), conditions: vec![], rows: vec![] }
}

fn slow(faults: &[Fault]) -> (Committer, Slow) {
    let slow = Slow::default();
    slow.faults.lock().unwrap().extend(faults);
    let store: Arc<dyn Store> = Arc::new(slow.store.clone());
    let shared = Arc::into_inner(Committer::new(&store, Arc::default(), Arc::default()).0).unwrap();
    (Committer(Arc::new(Shared { store: Arc::new(slow.clone()), ..shared })), slow)
}

#[tokio::test(start_paused = true)]
async fn commits_that_wait_share_batches_of_bounded_size() {
    let (committer, store) = slow(&[]);
    let again = keep("a", None);
    let first = tokio::spawn(committer.commit(again.clone()));
    sleep(SECOND / 2).await;
    let results = join_all((0..300).map(|_| committer.commit(again.clone()))).await;
    assert!(results.into_iter().all(|result| result.unwrap() == Outcome::Stored));
    assert_eq!(first.await.unwrap().unwrap(), Outcome::Stored);
    assert_eq!(*store.sizes.lock().unwrap(), [1, MAX_BATCH, 300 - MAX_BATCH]);
}

/// So goes the end of a task: it wakes the worker, which claims the next.
#[tokio::test(start_paused = true)]
async fn a_commit_shares_its_batch_with_that_of_a_task_which_it_wakes() {
    let (committer, store) = slow(&[]);
    let (end, claim) = (committer.commit(keep("a", None)), committer.commit(keep("b", None)));
    let (end, claim) = tokio::join!(biased; end, async { tokio::spawn(claim).await.unwrap() });
    assert_eq!([end.unwrap(), claim.unwrap()], [Outcome::Stored, Outcome::Stored]);
    assert_eq!(*store.sizes.lock().unwrap(), [2]);
}

#[tokio::test(start_paused = true)]
async fn a_lane_that_hangs_holds_up_no_other_and_ends_at_the_deadline() {
    let ((committer, _), began) = (slow(&[Fault::Hangs]), Instant::now());
    let hung = tokio::spawn(committer.commit(keep("a", None)));
    sleep(SECOND).await;
    assert_eq!(committer.commit(keep("far", None)).await.unwrap(), Outcome::Stored);
    assert_eq!(began.elapsed(), 2 * SECOND);
    assert_eq!(hung.await.unwrap().unwrap_err().delivered(), Delivered::Unknown);
    assert_eq!(began.elapsed(), DEADLINE);
    assert_eq!(committer.commit(keep("c", None)).await.unwrap(), Outcome::Stored);
    let error = committer.read(ActorKey::new("Cart", "a")).await.unwrap_err();
    assert_eq!(committer.0.health.problem().as_deref(), Some(error.message()));
}

#[tokio::test(start_paused = true)]
async fn a_large_batch_that_hangs_holds_up_no_small_ones() {
    let ((committer, store), began) = (slow(&[Fault::Hangs]), Instant::now());
    store.takes_two.store(true, Ordering::Relaxed);
    tokio::spawn(join_all((0..8).map(|id| committer.commit(keep(&id.to_string(), None)))));
    sleep(OVERDUE / 2).await;
    for id in ["a", "b"] {
        assert_eq!(committer.commit(keep(id, None)).await.unwrap(), Outcome::Stored);
    }
    assert_eq!((began.elapsed(), &store.sizes.lock().unwrap()[..]), (OVERDUE + 2 * SECOND, &[8, 1, 1][..]));
}

#[tokio::test(start_paused = true)]
async fn a_lost_answer_is_asked_for_once_and_never_becomes_a_refusal() {
    let (committer, _) = slow(&[Fault::LosesAnswer]);
    assert_eq!(committer.commit(keep("a", None)).await.unwrap(), Outcome::Stored);
    for faults in [&[Fault::LosesAnswer; 2][..], &[Fault::IsOvertaken]] {
        let (committer, store) = slow(faults);
        let error = committer.commit(keep("a", None)).await.unwrap_err();
        assert_eq!((error.kind(), error.delivered()), (ErrorKind::StorageUnavailable, Delivered::Unknown));
        assert_eq!(*store.sizes.lock().unwrap(), [1, 1]);
    }
}

#[tokio::test(start_paused = true)]
async fn commits_go_on_when_the_clock_of_the_store_jumps() {
    let seconds = Arc::new(AtomicU64::new(0));
    let shown = seconds.clone();
    let clock = move || SystemTime::UNIX_EPOCH + Duration::from_secs(shown.load(Ordering::Relaxed));
    let store: Arc<dyn Store> = Arc::new(MemoryStore::with_clock(clock));
    let committer = Committer::new(&store, Arc::default(), Arc::default());
    for time in [100_000, 200_000, 0] {
        seconds.store(time, Ordering::Relaxed);
        assert_eq!(committer.commit(keep(&time.to_string(), None)).await.unwrap(), Outcome::Stored);
    }
    let clock = committer.0.clock.as_ref().unwrap();
    sleep(CLOCK_INTERVAL).await;
    clock.now().await.unwrap();
    sleep(SECOND).await;
    assert_eq!(clock.now().await.unwrap(), SystemTime::UNIX_EPOCH + SECOND);
}

#[tokio::test(start_paused = true)]
async fn the_clock_is_read_again_after_a_commit_has_come_too_late() {
    let seconds = Arc::new(AtomicU64::new(0));
    let shown = seconds.clone();
    let clock = move || SystemTime::UNIX_EPOCH + Duration::from_secs(shown.load(Ordering::Relaxed));
    let store: Arc<dyn Store> = Arc::new(MemoryStore::with_clock(clock));
    let committer = Committer::new(&store, Arc::default(), Arc::default());
    for expected in [Outcome::Unmet(0), Outcome::Stored] {
        let conditions = vec![Condition::Before(committer.now().await.unwrap() + 30 * SECOND)];
        seconds.store(54, Ordering::Relaxed);
        assert_eq!(committer.commit(Commit { conditions, ..keep("a", None) }).await.unwrap(), expected);
    }
}

#[tokio::test]
async fn the_clock_of_the_store_is_read_again_after_that_of_the_system_was_set() {
    let (committer, _) = slow(&[]);
    let step = 300 * SECOND;
    for was_ahead in [true, false] {
        let before = committer.now().await.unwrap();
        let moved = |time: SystemTime| if was_ahead { time + step } else { time - step };
        if let Some(reading) = &mut *committer.0.clock.as_ref().unwrap().reading() {
            (reading.time, reading.system.1) = (moved(reading.time), moved(reading.system.1));
        }
        assert_eq!(committer.known_time(), None);
        assert!((before..before + step / 2).contains(&committer.now().await.unwrap()));
    }
}
