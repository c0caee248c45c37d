//! Starts items on the runtime in order: requests for async handlers, and jobs of actors.
//!
//! Items with the same hash start in order and may overlap afterwards. They are spread over as many shards as the
//! runtime has workers.

use std::future::poll_fn;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock};
use std::task::{Context, Poll};

use futures_util::task::AtomicWaker;
use tokio::runtime::Handle;

use crate::wakeups::{self, Wake};

/// Maximum number of items started in one batch. The wake-ups for their responses wait until the batch ends.
const START_BATCH: usize = 64;
/// Buffers with a larger capacity are freed after use.
const MAX_SPARE_CAPACITY: usize = 4096;

/// The queues of items that wait to be started.
pub struct Starters<T>(OnceLock<Shards<T>>);

struct Shards<T>(Vec<Arc<Shard<T>>>);

impl<T> Drop for Shards<T> {
    fn drop(&mut self) {
        self.0.iter().for_each(|shard| shard.close());
    }
}

/// Items waiting for the task that starts them. Their producer limits their number.
struct Shard<T> {
    queue: Mutex<ShardQueue<T>>,
    task: AtomicWaker,
    /// Set from the first item of a batch until the task runs.
    woken: AtomicBool,
}

struct ShardQueue<T> {
    items: Vec<T>,
    closed: bool,
}

impl<T> Default for Starters<T> {
    fn default() -> Self {
        Self(OnceLock::new())
    }
}

impl<T: Send + 'static> Starters<T> {
    /// Starts the tasks, which call `start` for each item. Later calls have no effect.
    pub fn run(&self, runtime: &Handle, start: impl Fn(T) + Clone + Send + 'static) {
        self.0.get_or_init(|| {
            let shard = || {
                let queue = Mutex::new(ShardQueue { items: Vec::new(), closed: false });
                let shard =
                    Arc::new(Shard { queue, task: AtomicWaker::new(), woken: AtomicBool::new(false) });
                runtime.spawn(start_items(start.clone(), shard.clone()));
                shard
            };
            let count = runtime.metrics().num_workers().max(1);
            Shards(std::iter::repeat_with(shard).take(count).collect())
        });
    }

    /// Queues an item. `hash` is called if there are several shards.
    ///
    /// # Errors
    /// The item, if the tasks were not started.
    pub fn push(&self, item: T, hash: impl FnOnce(&T) -> u64) -> Result<(), T> {
        let Some(Shards(shards)) = self.0.get() else { return Err(item) };
        let shard = match shards.len() {
            1 => 0,
            count => hash(&item) as usize % count,
        };
        shards[shard].push(item);
        Ok(())
    }
}

impl<T: Send + 'static> Wake for Shard<T> {
    fn wake(&self) {
        self.task.wake();
    }
}

impl<T> Shard<T> {
    fn lock(&self) -> MutexGuard<'_, ShardQueue<T>> {
        self.queue.lock().expect("no panic while a shard is locked")
    }

    fn close(&self) {
        self.lock().closed = true;
        self.task.wake();
    }
}

impl<T: Send + 'static> Shard<T> {
    fn push(self: &Arc<Self>, item: T) {
        self.lock().items.push(item);
        // The task clears `woken` before it locks the queue, so it cannot miss this item.
        if !self.woken.load(Ordering::Acquire) && !self.woken.swap(true, Ordering::AcqRel) {
            wakeups::wake(self.clone());
        }
    }

    /// Swaps the queued items with `spare`, which must be empty. Resolves to false when the shard is closed and empty.
    fn poll_take(&self, cx: &Context<'_>, spare: &mut Vec<T>) -> Poll<bool> {
        self.task.register(cx.waker());
        self.woken.store(false, Ordering::Release);
        let mut queue = self.lock();
        if queue.items.is_empty() {
            return if queue.closed { Poll::Ready(false) } else { Poll::Pending };
        }
        std::mem::swap(&mut queue.items, spare);
        Poll::Ready(true)
    }
}

/// Starts the items of one shard in order.
async fn start_items<T: Send + 'static>(start: impl Fn(T) + Send, shard: Arc<Shard<T>>) {
    let mut taken = Vec::new();
    while poll_fn(|cx| shard.poll_take(cx, &mut taken)).await {
        let mut items = taken.drain(..);
        while items.len() > 0 {
            wakeups::run(|| items.by_ref().take(START_BATCH).for_each(&start));
            tokio::task::coop::consume_budget().await;
        }
        drop(items);
        if taken.capacity() > MAX_SPARE_CAPACITY {
            taken = Vec::new();
        }
    }
}
