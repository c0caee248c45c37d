//! Knows whether a job in Rust is idle, and whether it has other branches.
//!
//! Only what holds a future's waker can wake it. So each poll of a job gets a waker of its own, which Quark's steps do not keep. If a
//! copy of it outlives the poll, the job also waits for something else.

use std::pin::{Pin, pin};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, Wake, Waker};

use futures_util::future::poll_fn;
use tokio::sync::watch;

use crate::host::Steps;

tokio::task_local! {
    static POLL: RunningPoll;
}

/// What the last poll of a job has left behind.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Left {
    /// It is being polled, or is about to be.
    Unknown,
    OnlySteps,
    OtherWaits,
}

struct RunningPoll {
    counted: Waker,
    of_task: Waker,
    before: Left,
}

struct Counted {
    of_task: Waker,
    was_woken: AtomicBool,
}

impl Wake for Counted {
    fn wake(self: Arc<Self>) {
        self.was_woken.store(true, Ordering::Release);
        self.of_task.wake_by_ref();
    }
}

/// Runs the method of a job as the witness of its steps.
pub(super) async fn watched<T>(steps: Steps, method: impl Future<Output = T>) -> T {
    let (left, seen) = watch::channel(Left::Unknown);
    steps.set_witness(Box::new(move || {
        let mut seen = seen.clone();
        let answer = async move {
            let is_idle =
                seen.wait_for(|left| *left != Left::Unknown).await.is_ok_and(|left| *left == Left::OnlySteps);
            (!is_idle).then(String::new)
        };
        // A step asks within a poll of its job, and would never see the end of one from there.
        if POLL.try_with(|_| ()).is_err() {
            return Box::pin(answer);
        }
        let answer = tokio::spawn(answer);
        Box::pin(async { answer.await.unwrap_or(Some(String::new())) })
    }));
    let mut method = pin!(method);
    poll_fn(|cx| {
        let of_task = cx.waker().clone();
        let counted = Arc::new(Counted { of_task: of_task.clone(), was_woken: AtomicBool::new(false) });
        let polled = {
            let waker = Waker::from(counted.clone());
            let mut poll = RunningPoll { counted: waker.clone(), of_task, before: Left::Unknown };
            // Nobody waits for this value.
            left.send_if_modified(|left| {
                std::mem::swap(left, &mut poll.before);
                false
            });
            let code = || method.as_mut().poll(&mut Context::from_waker(&waker));
            POLL.sync_scope(poll, || steps.starter().run(code))
        };
        // A waker that is used up has set its flag before it has given up its count.
        let has_copies = Arc::strong_count(&counted) > 1;
        std::sync::atomic::fence(Ordering::Acquire);
        if polled.is_pending() && !counted.was_woken.load(Ordering::Acquire) {
            left.send_replace(if has_copies { Left::OtherWaits } else { Left::OnlySteps });
        }
        polled
    })
    .await
}

/// Returns the waker of the job's task, unless something between the job and this code has a waker of its own.
fn of_task(cx: &Context<'_>) -> Option<Waker> {
    POLL.try_with(|poll| (poll.counted.data() == cx.waker().data()).then(|| poll.of_task.clone())).ok()?
}

/// Awaits something that only the journal ends.
pub(super) async fn uncounted<F: Future + Unpin>(mut future: F) -> F::Output {
    poll_fn(|cx| {
        Pin::new(&mut future).poll(&mut Context::from_waker(of_task(cx).as_ref().unwrap_or(cx.waker())))
    })
    .await
}

/// Has the job polled once more, so that the other branches of a `select!` begin their steps before this one ends.
pub(super) async fn let_branches_begin() {
    let mut has_yielded = false;
    poll_fn(|cx| {
        if std::mem::replace(&mut has_yielded, true) {
            return Poll::Ready(());
        }
        of_task(cx).as_ref().unwrap_or(cx.waker()).wake_by_ref();
        Poll::Pending
    })
    .await;
}

/// Returns true if the running code is known to be one of several branches. With `looks_closely`, it lets the job be polled once more,
/// so that each other branch begins a step or shows its wait.
pub(super) async fn is_in_branch(looks_closely: bool) -> bool {
    let mut has_yielded = false;
    poll_fn(|cx| match of_task(cx) {
        None => Poll::Ready(true),
        Some(_) if !looks_closely => Poll::Ready(false),
        Some(_) if has_yielded => Poll::Ready(POLL.with(|poll| poll.before != Left::OnlySteps)),
        Some(waker) => {
            has_yielded = true;
            waker.wake();
            Poll::Pending
        }
    })
    .await
}
