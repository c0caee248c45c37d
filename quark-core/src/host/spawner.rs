//! Spawns tasks from any thread. Those of one [batch](crate::wakeups) begin together when it ends.
//!
//! Otherwise the first turn of a batch would wake the runtime, and its commit would go to the store alone.

use std::sync::{Arc, Mutex, MutexGuard};

use tokio::runtime::Handle;

use crate::requests::handler::BoxFuture;
use crate::wakeups::{self, Wake};

/// Spawns tasks on one runtime. Not a stable interface.
pub struct Spawner(Arc<Waiting>);

struct Waiting {
    runtime: Handle,
    tasks: Mutex<Vec<BoxFuture<'static, ()>>>,
}

impl Spawner {
    /// Creates a spawner.
    #[must_use]
    pub fn new(runtime: Handle) -> Self {
        Self(Arc::new(Waiting { runtime, tasks: Mutex::default() }))
    }

    /// Returns the runtime.
    #[must_use]
    pub fn runtime(&self) -> &Handle {
        &self.0.runtime
    }

    /// Spawns a task: at once, or at the end of the batch that is open on this thread.
    pub fn spawn(&self, task: BoxFuture<'static, ()>) {
        if wakeups::current_batch_id().is_none() {
            return drop(self.0.runtime.spawn(task));
        }
        let mut tasks = self.0.tasks();
        tasks.push(task);
        if tasks.len() == 1 {
            drop(tasks);
            wakeups::wake(self.0.clone());
        }
    }
}

impl Waiting {
    fn tasks(&self) -> MutexGuard<'_, Vec<BoxFuture<'static, ()>>> {
        self.tasks.lock().expect("no panic while locked")
    }
}

impl Wake for Waiting {
    fn wake(&self) {
        let mut tasks = std::mem::take(&mut *self.tasks());
        let Some(last) = tasks.pop() else { return };
        // From within the runtime, they all are ahead of the tasks that they spawn themselves.
        self.runtime.spawn(match tasks.is_empty() {
            true => last,
            false => {
                Box::pin(async { tasks.into_iter().chain([last]).for_each(|task| drop(tokio::spawn(task))) })
            }
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_tasks_of_a_batch_begin_after_it_and_before_the_tasks_that_they_spawn() {
        let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
        let (spawner, (sender, mut begun)) =
            (Spawner::new(runtime.handle().clone()), tokio::sync::mpsc::unbounded_channel());
        wakeups::run(|| {
            for number in 0..3 {
                let sender = sender.clone();
                spawner.spawn(Box::pin(async move {
                    sender.send(number).unwrap();
                    tokio::spawn(async move { sender.send(number + 10).unwrap() });
                }));
            }
            assert_eq!(runtime.metrics().num_alive_tasks(), 0);
        });
        let order = [(); 6].map(|()| runtime.block_on(begun.recv()).unwrap());
        assert_eq!(order, [0, 1, 2, 10, 11, 12]);
    }
}
