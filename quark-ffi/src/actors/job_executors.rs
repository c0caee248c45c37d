//! The threads of jobs, and those of their steps that run side by side.
//!
//! 1. **Such steps have threads of their own**, which all jobs share. So they never keep a job with a free slot from beginning.
//! 2. **Each run also has a *lane*: one thread for jobs**, which it leaves unused while it waits for those steps. So one of its steps
//!    runs even if other jobs keep all shared threads busy.

use std::sync::{Arc, Mutex};

use tokio::sync::{Semaphore, oneshot};

use crate::callbacks::callback_batches::CallbackTask;
use crate::callbacks::callbacks_and_finalizers::{CallbackExecutor, CallbackHost};

/// Lets one step of a run at a time use a thread for jobs.
pub(crate) struct Lane(Semaphore);

impl Default for Lane {
    fn default() -> Self {
        Self(Semaphore::new(1))
    }
}

/// Work that may be queued for several threads. The first of them takes it.
/// cbindgen:ignore
type Offer = Mutex<Option<Box<dyn FnOnce() + Send>>>;

#[derive(Clone)]
pub(crate) struct JobExecutors {
    jobs: Arc<CallbackExecutor>,
    steps: Arc<CallbackExecutor>,
}

impl JobExecutors {
    /// Each kind may have `spare` threads beyond `max_jobs`.
    pub(crate) fn new(callbacks: &CallbackHost, max_jobs: usize, spare: usize) -> Self {
        let executor = |spare| Arc::new(callbacks.request_executor(max_jobs).for_jobs(max_jobs, spare));
        // With its lane, a single run comes to the full number.
        Self { jobs: executor(spare), steps: executor(spare.saturating_sub(1)) }
    }

    pub(crate) fn of_jobs(&self) -> &CallbackExecutor {
        &self.jobs
    }

    /// Runs the function of a step on the first thread that is free for it. Returns `None` if the silo is gone.
    pub(crate) async fn run_step<T: Send + 'static>(
        &self,
        callbacks: &Arc<CallbackHost>,
        lane: Option<&Lane>,
        function: impl FnOnce() -> T + Send + 'static,
    ) -> Option<T> {
        let (sender, mut returned) = oneshot::channel();
        let offer: Arc<Offer> = Arc::new(Mutex::new(Some(Box::new(|| drop(sender.send(function()))))));
        let Some(Lane(lane)) = lane else {
            queue(&self.steps, callbacks, offer);
            return returned.await.ok();
        };
        // Only the queues keep the function, so that it is dropped with them.
        let unqueued = Arc::downgrade(&offer);
        if let Ok(_in_lane) = lane.try_acquire() {
            queue(&self.jobs, callbacks, offer);
            return returned.await.ok();
        }
        queue(&self.steps, callbacks, offer);
        tokio::select! {
            biased;
            value = &mut returned => value.ok(),
            _in_lane = lane.acquire() => {
                unqueued.upgrade().into_iter().for_each(|offer| queue(&self.jobs, callbacks, offer));
                returned.await.ok()
            }
        }
    }
}

fn queue(executor: &CallbackExecutor, callbacks: &Arc<CallbackHost>, offer: Arc<Offer>) {
    let take = move || {
        let work = offer.lock().expect("no panic while locked").take();
        work.into_iter().for_each(|work| work());
    };
    if let Some(token) = callbacks.token() {
        executor.push(CallbackTask::Attempt(Box::new(take), token));
    }
}
