//! Races, as the jobs of Rust actors use them.

use std::task::Poll;

use futures_util::future::poll_fn;
use quark_core::{BoxFuture, Error, ErrorKind, Result};

use super::interleaved_methods::Beside;
use super::job_steps::JobSteps;
use super::steps::{begin, within};
use crate::host::{self, IfPast, Next, Report, StepKind, StepPlan, Steps};

type Branch<'a, T> = BoxFuture<'a, Result<T>>;

/// Steps, waits and children of which only the first counts. Returned by [`race`].
///
/// Its error is that of a branch which has failed for good before another has ended, or `INVALID_ARGUMENT` for branches that cannot race.
#[must_use = "a race runs when it is awaited"]
pub struct Race<'a, T> {
    of_job: Result<Steps>,
    plan: StepPlan,
    branches: Vec<Branch<'a, T>>,
}

/// Returns the result of the branch whose event is the earliest, and stores that decision. The losers are dropped, their children are
/// cancelled, their signals stay unread, and their completed steps are undone. An attempt with an undo finishes first.
///
/// ```
/// # use std::time::Duration;
/// # use quark_actors::steps::{race, signal, sleep};
/// # async fn month(job: quark_actors::Beside<()>) -> quark_actors::Result<()> {
/// let reason: Option<String> = race(&job, "month 1")
///     .branch(signal(&job, "stop", None), |reason| reason)
///     .branch(sleep(&job, "renewal", Duration::from_secs(30 * 24 * 3600)), |()| None)
///     .await?;
/// # Ok(()) }
/// ```
pub fn race<'a, T, S>(job: &Beside<S>, name: impl Into<String>) -> Race<'a, T> {
    Race {
        of_job: job.job_steps().map(JobSteps::steps),
        plan: StepPlan::new(name, StepKind::Race),
        branches: Vec::new(),
    }
}

impl<'a, T: Send + 'a> Race<'a, T> {
    /// Adds one step, wait, child or race. If it wins, `convert` makes the race's result from its own, in each replay too.
    /// A longer branch is a [`step`](crate::steps::step) that contains the others.
    pub fn branch<V>(
        mut self,
        step: impl IntoFuture<Output = Result<V>, IntoFuture: Send + 'a>,
        convert: impl FnOnce(V) -> T + Send + 'a,
    ) -> Self {
        let step = step.into_future();
        self.branches.push(Box::pin(async { step.await.map(convert) }));
        self
    }

    /// Says what the race does if it is new and in the past. It ends the chain. The result is `None` for a race that was skipped.
    ///
    /// # Errors
    /// Those of the race.
    pub fn if_past(mut self, choice: IfPast) -> BoxFuture<'a, Result<Option<T>>> {
        self.plan.if_past = Some(choice);
        Box::pin(self.take(Some))
    }

    /// `accept` returns `None` if a skipped race has no result of its type.
    async fn take<R>(self, accept: fn(Option<T>) -> Option<R>) -> Result<R> {
        let (mut open, mut result) = (begin(&self.of_job?, self.plan)?, None);
        if matches!(open.next(Report::Nothing).await?, Next::Run) {
            let mut outcomes = within(open.core(), run_all(open.core(), self.branches)).await?;
            let won = open.core().winner().and_then(|winner| outcomes[winner].take());
            let mut errors = outcomes.into_iter().flatten().filter_map(Result::err);
            if let Some(error) = errors.find(|error| won.is_none() && error.kind() != ErrorKind::Cancelled) {
                return Err(error);
            }
            open.next(Report::Nothing).await?;
            result = won.transpose()?;
        }
        if let Some(result) = accept(result) {
            return Ok(result);
        }
        let misfit =
            format!("the race {:?} was skipped, and so has no result; keep its if_past", open.core().name());
        Err(open.hold(&misfit.into()).await)
    }
}

impl<'a, T: Send + 'a> IntoFuture for Race<'a, T> {
    type Output = Result<T>;
    type IntoFuture = BoxFuture<'a, Result<T>>;

    fn into_future(self) -> Self::IntoFuture {
        Box::pin(self.take(|result| result))
    }
}

/// Takes each branch to its end. All get the job's own waker, by which the job is known to be idle.
async fn run_all<T>(race: &host::Step, mut branches: Vec<Branch<'_, T>>) -> Result<Vec<Option<Result<T>>>> {
    for (position, branch) in branches.iter_mut().enumerate() {
        // The first poll begins its step, which then waits for the start.
        let first = poll_fn(|cx| Poll::Ready(branch.as_mut().poll(cx))).await?;
        if first.is_ready() || race.count_branches() != position + 1 {
            let problem = format!(
                "of the race {:?} must be one step, wait or child; wrap other code: step(&job, \"name\", || async {{ … }})",
                race.name()
            );
            return Err(Error::invalid("branch", position, &problem));
        }
    }
    race.start_race()?;
    let mut outcomes: Vec<_> = branches.iter().map(|_| None).collect();
    poll_fn(|cx| {
        for (branch, outcome) in
            branches.iter_mut().zip(&mut outcomes).filter(|(_, outcome)| outcome.is_none())
        {
            if let Poll::Ready(ended) = branch.as_mut().poll(cx) {
                *outcome = Some(ended);
            }
        }
        if outcomes.iter().all(Option::is_some) { Poll::Ready(()) } else { Poll::Pending }
    })
    .await;
    Ok(outcomes)
}
