//! Steps and waits, as the jobs of Rust actors use them.

use std::panic::{AssertUnwindSafe, Location};
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use bytes::Bytes;
use futures_util::FutureExt as _;
use quark_core::host::{RequestScope, RetryAdvice};
use quark_core::{BoxFuture, Error, ErrorKind, Result, Span, Text};
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::interleaved_methods::Beside;
use super::job_steps::JobSteps;
use super::job_wakers::{is_in_branch, let_branches_begin, uncounted};
use super::method_errors::panicked;
use super::turn::Turn;
use crate::base::codec::{encode_shaped, read, read_strictly};
use crate::host::{self, Command, IfPast, Next, Report, StepKind, StepPlan, Steps};
use crate::values::letter::Letter;
use crate::values::limit::Limit;
use crate::values::refusal::is_refusal;
use crate::values::retry::Retry;

tokio::task_local! {
    /// The step whose function runs.
    static CURRENT: (CurrentStep, Steps);
    /// What [`if_past`] has given to the wait that is polled.
    static IF_PAST: IfPast;
}

/// Makes an attempt, and returns its encoded result.
type Attempt<'a> = Box<dyn FnMut(Arc<host::Step>, Undo) -> BoxFuture<'a, Result<Bytes>> + Send + 'a>;
/// Gives a step the undo for its encoded result, if it has one.
type Undo = Arc<dyn Fn(&host::Step, &Bytes) -> Result<()> + Send + Sync>;

/// Returns the place within the step that runs, if any.
fn innermost(of_job: &Steps) -> Steps {
    let inner = CURRENT.try_with(|(_, steps)| steps.clone()).ok().filter(|steps| steps.is_of_run(of_job));
    inner.unwrap_or_else(|| of_job.clone())
}

/// Runs code whose steps begin within this one.
pub(super) async fn within<T>(step: &host::Step, code: impl Future<Output = T>) -> T {
    CURRENT.scope((CurrentStep::of(step), step.steps()), code).await
}

/// Drops an attempt whose step loses its race.
async fn unless_lost(step: &host::Step, attempt: BoxFuture<'_, Result<Bytes>>) -> Result<Bytes> {
    let Some(loss) = step.loses() else { return attempt.await };
    tokio::select! {
        biased;
        true = uncounted(loss) => Err(Error::new(ErrorKind::Cancelled, "the step has lost its race")),
        outcome = attempt => outcome,
    }
}

pub(super) fn begin(of_job: &Steps, plan: StepPlan) -> Result<OpenStep> {
    let level = innermost(of_job);
    let step = host::Step::begin(&level, plan)?;
    Ok(OpenStep { step: Arc::new(step), level, is_new: true, is_over: false })
}

/// The step whose function runs.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct CurrentStep {
    /// Its name, behind those of its outer steps: `agent/ask`.
    pub name: String,
    /// Unique in the cluster, and the same in each attempt. Make the keys for other services from it.
    pub id: Text,
    /// 1, plus its attempts that have failed or asked to run later.
    pub attempt: u32,
}

impl CurrentStep {
    fn of(step: &host::Step) -> Self {
        let operation = step.operation();
        Self { name: step.name(), id: operation.id, attempt: operation.attempt }
    }
}

/// Returns the step whose function runs in this task.
#[must_use]
pub fn current_step() -> Option<CurrentStep> {
    CURRENT.try_with(|(step, _)| step.clone()).ok()
}

/// Returns true while the code of a job only repeats what an earlier run has done, on its way to a stored step. It then need not log.
#[must_use]
pub fn is_replaying<S>(job: &Beside<S>) -> bool {
    job.job_steps().is_ok_and(|of_job| innermost(&of_job.steps()).is_replaying())
}

/// A step that runs when it is awaited, unless its outcome is stored.
///
/// Its error is a refusal or a [`StepFailed`](crate::steps::StepFailed). A name that is used twice holds the job, and so does a stored
/// result that is no `T`.
#[must_use = "a step runs when it is awaited"]
pub struct Step<'a, T> {
    of_job: Result<Steps>,
    plan: StepPlan,
    attempt: Attempt<'a>,
    undo: Undo,
    result: std::marker::PhantomData<fn() -> T>,
}

impl<'a, T> Step<'a, T> {
    fn new<S>(job: &Beside<S>, plan: StepPlan, attempt: Attempt<'a>) -> Self {
        Self {
            of_job: job.job_steps().map(JobSteps::steps),
            plan,
            attempt,
            undo: Arc::new(|_, _| Ok(())),
            result: std::marker::PhantomData,
        }
    }

    /// Sets the policy of the step. It inherits what it leaves out from that of the task or the actor's type.
    pub fn retry(mut self, policy: Retry) -> Self {
        self.plan.retry = Some(policy);
        self
    }

    /// Limits each attempt. Such a step contains no other.
    pub fn timeout(mut self, limit: Duration) -> Self {
        self.plan.timeout = Some(limit);
        self
    }

    /// Has each attempt wait for a slot of this limit, and of those that the step has already. Such a step contains no other.
    pub fn limit(mut self, limit: Limit) -> Self {
        self.plan.limit = Some(match self.plan.limit.take() {
            Some(first) => first.also(limit),
            None => limit,
        });
        self
    }

    /// Stores a message with the result, which the job sends if it ends without success. It replaces an earlier one. Such a step
    /// contains no other.
    pub fn undo(mut self, letter: impl Fn(T) -> Letter + Send + Sync + 'static) -> Self
    where
        T: DeserializeOwned + 'static,
    {
        self.plan.has_undo = true;
        self.undo = Arc::new(move |step, value| {
            step.set_undo(letter(
                decode(step, value).map_err(|error| error.with_retry_advice(RetryAdvice::Never))?,
            ))
        });
        self
    }
}

impl<'a, T: DeserializeOwned + 'a> IntoFuture for Step<'a, T> {
    type Output = Result<T>;
    type IntoFuture = BoxFuture<'a, Result<T>>;

    fn into_future(self) -> Self::IntoFuture {
        self.take(decode)
    }
}

impl<'a, T: DeserializeOwned + 'a> Step<'a, T> {
    /// Says what the step does if it is new and in the past. It ends the chain of options. The result is `None` for a step that was
    /// skipped, and for an empty reply.
    ///
    /// # Errors
    /// Those of the step.
    pub fn if_past(mut self, choice: IfPast) -> BoxFuture<'a, Result<Option<T>>> {
        self.plan.if_past = Some(choice);
        self.take(|step, value| (!value.is_empty()).then(|| decode(step, value)).transpose())
    }

    fn take<R: 'a>(self, read: fn(&host::Step, &[u8]) -> Result<R>) -> BoxFuture<'a, Result<R>> {
        let Self { of_job, mut plan, mut attempt, undo, .. } = self;
        plan.interrupts = true;
        Box::pin(async move {
            let (limit, is_turn) = (plan.timeout, plan.kind == StepKind::Turn);
            let (mut open, mut report) = (begin(&of_job?, plan)?, Report::Nothing);
            let step = open.step.clone();
            loop {
                match open.next(report).await? {
                    Next::Done(value) => {
                        let misfit = match read(&step, &value) {
                            Ok(result) => return Ok(result),
                            Err(misfit) => misfit,
                        };
                        return Err(open.hold(&misfit).await);
                    }
                    Next::Convert(_, value) => {
                        let misfit = read(&step, &value).err();
                        if let Some(misfit) = misfit {
                            return Err(open.hold(&misfit).await);
                        }
                        report = undo(&step, &value).map_or_else(Report::Failed, |()| Report::Value(value));
                        continue;
                    }
                    _ => {}
                }
                let current = CurrentStep::of(&step);
                let span = step.begin_span(&current.name, current.attempt);
                let run = CURRENT.scope((current, step.steps()), async {
                    if !is_turn {
                        step.begins();
                    }
                    let value = unless_lost(&step, attempt(step.clone(), undo.clone())).await?;
                    if is_turn { Ok(value) } else { undo(&step, &value).map(|()| value) }
                });
                let run = AssertUnwindSafe(run).catch_unwind();
                let run = match span.as_deref().and_then(scope_of).or_else(RequestScope::current) {
                    Some(scope) => scope.with_asker(step.steps().asker()).wrap(run).left_future(),
                    None => run.right_future(),
                };
                // A timer that never rings would still hold the job's waker.
                let ended = match limit {
                    Some(limit) => tokio::time::timeout(limit, run).await,
                    None => Ok(run.await),
                };
                report = match ended {
                    Ok(Ok(Ok(value))) => Report::Value(value),
                    Ok(Ok(Err(error))) if is_refusal(&error) => Report::Refused(error),
                    Ok(Ok(Err(error))) => Report::Failed(error),
                    Ok(Err(panic)) => Report::Failed(panicked(&*panic).into_inner()),
                    Err(_) => Report::TimedOut,
                };
                span.into_iter().for_each(|span| end_span(span, &report));
            }
        })
    }
}

/// Returns the current context, in which calls and inner steps are children of this span.
fn scope_of(span: &dyn Span) -> Option<RequestScope> {
    RequestScope::with_trace(RequestScope::current(), &span.traceparent(), &span.tracestate()).ok()
}

fn end_span(span: Box<dyn Span>, report: &Report) {
    match report {
        Report::Refused(error) | Report::Failed(error) => span.end(Some(error)),
        Report::TimedOut => span.end(Some(&Error::new(ErrorKind::Timeout, "the attempt took too long"))),
        Report::Value(_) | Report::Nothing => span.end(None),
    }
}

/// Ends a step when it is dropped. A turn that waits for its actor keeps the step too, and must not keep it open.
pub(super) struct OpenStep {
    step: Arc<host::Step>,
    /// Where it has begun.
    level: Steps,
    is_new: bool,
    is_over: bool,
}

impl OpenStep {
    pub(super) fn core(&self) -> &host::Step {
        &self.step
    }

    pub(super) async fn next(&mut self, report: Report) -> Result<Next> {
        if self.is_new && self.step.has_due_branches() {
            let_branches_begin().await;
        }
        if std::mem::take(&mut self.is_new) && is_in_branch(self.step.may_be_added_in_past()).await {
            self.step.note_branch();
        }
        let next = uncounted(self.step.next(report)).await;
        self.is_over = matches!(next, Ok(Next::Done(_)) | Err(_));
        next
    }

    /// Ends the step, and holds the job for a stored result that does not fit its type.
    pub(super) fn hold(mut self, misfit: &Error) -> BoxFuture<'static, Error> {
        self.is_over = true;
        self.level.hold(misfit.message().to_owned())
    }

    async fn read<T: DeserializeOwned>(self, value: &[u8]) -> Result<T> {
        let misfit = match decode(&self.step, value) {
            Ok(result) => return Ok(result),
            Err(misfit) => misfit,
        };
        Err(self.hold(&misfit).await)
    }
}

impl Drop for OpenStep {
    fn drop(&mut self) {
        if self.is_over { self.step.end() } else { self.step.cancel() }
    }
}

/// Encodes a result that must come back as it is.
fn stored<T: Serialize + DeserializeOwned>(value: &T) -> Result<Bytes> {
    let checked = encode_shaped("the result", value).and_then(|encoded| {
        let unreadable = |error| Error::from(format!("the result could not be read again: {error}"));
        read::<T>(&encoded).map(|_| encoded).map_err(unreadable)
    });
    checked.map_err(|error| error.with_retry_advice(RetryAdvice::Never))
}

fn read_result<T: DeserializeOwned>(value: &[u8]) -> Result<T, String> {
    // Who asks for `()` wants no result, whatever the method has replied.
    let is_unwanted = std::any::type_name::<T>() == "()";
    read_strictly(if is_unwanted { b"null" } else { value }).map_err(|error| error.to_string())
}

fn decode<T: DeserializeOwned>(step: &host::Step, value: &[u8]) -> Result<T> {
    read_result(value).map_err(|error| {
        let message =
            format!("the stored result of the step {:?} does not fit its type: {error}", step.name());
        Error::new(ErrorKind::InvalidArgument, message)
    })
}

/// Runs a function, and stores its result. It runs again only after a failure, a crash, or a suspension within it.
///
/// Steps that it awaits are its inner steps; those of a task that it spawns are not.
pub fn step<'a, T, S, F>(
    job: &Beside<S>,
    name: impl Into<String>,
    mut function: impl FnMut() -> F + Send + 'a,
) -> Step<'a, T>
where
    T: Serialize + DeserializeOwned,
    F: Future<Output = Result<T>> + Send + 'a,
{
    let attempt = move |_, _| function().map(|result| stored(&result?)).boxed();
    Step::new(job, StepPlan::new(name, StepKind::Function), Box::new(attempt))
}

/// Takes a turn whose commit also stores its result, so it takes effect once.
pub fn turn_step<'a, T, S>(
    job: &'a Beside<S>,
    name: impl Into<String>,
    change: impl Fn(&mut Turn<S>) -> Result<T> + Send + Sync + 'static,
) -> Step<'a, T>
where
    T: Serialize + DeserializeOwned,
    S: Send + Sync + 'static,
{
    let change = Arc::new(change);
    let attempt = move |step: Arc<host::Step>, undo: Undo| {
        let (change, attempt) = (change.clone(), Arc::new(()));
        let is_awaited = Arc::downgrade(&attempt);
        let turn = job.in_turn(move |turn| {
            if is_awaited.strong_count() == 0 {
                return Err(Error::new(ErrorKind::Cancelled, "the attempt has ended before its turn"));
            }
            let result = stored(&change(turn)?)?;
            undo(&step, &result)?;
            turn.door.ask(Command::StoreStep(&step, result.clone())).now().map(|_| result)
        });
        turn.map(Result::flatten).inspect(move |_| drop(attempt)).boxed()
    };
    Step::new(job, StepPlan::new(name, StepKind::Turn), Box::new(attempt))
}

/// Calls the method of a letter with the step's id as the key, so it takes effect once. `T` is the type of its reply.
pub fn call_step<'a, T, S>(job: &Beside<S>, name: impl Into<String>, letter: Letter) -> Step<'a, T> {
    let (caller, mut plan) = (job.caller.clone(), StepPlan::new(name, StepKind::Call));
    plan.arguments = letter.content();
    let attempt = move |step: Arc<host::Step>, _| {
        let call = letter.call(&caller).map(|call| call.idempotency_key(step.operation().id));
        async { call?.await }.boxed()
    };
    Step::new(job, plan, Box::new(attempt))
}

/// Starts the job of a letter as a child, once, and waits for its result, a `T`. A child that fails or is cancelled is a `StepFailed`.
pub fn child_step<'a, T, S>(job: &Beside<S>, name: impl Into<String>, letter: Letter) -> Step<'a, T> {
    let mut plan = StepPlan::new(name, StepKind::Child);
    (plan.arguments, plan.child) = (letter.content(), Some(letter));
    Step::new(job, plan, Box::new(|_, _| std::future::pending().boxed()))
}

#[track_caller]
fn wait<S>(
    job: &Beside<S>,
    name: impl Into<String>,
    kind: StepKind,
) -> impl FnOnce() -> Result<OpenStep> + Send + 'static {
    planned_wait(job, StepPlan::new(name, kind))
}

#[track_caller]
fn planned_wait<S>(
    job: &Beside<S>,
    mut plan: StepPlan,
) -> impl FnOnce() -> Result<OpenStep> + Send + 'static {
    let of_job = job.job_steps().map(JobSteps::steps);
    plan.place = Location::caller().to_string();
    move || {
        plan.if_past = IF_PAST.try_with(|choice| *choice).ok();
        begin(&of_job?, plan)
    }
}

/// Says what a wait does if it is new and in the past: `if_past(IfPast::Skip, sleep(&job, "pause", DAY))`. One that is skipped ends as
/// if its time had run out. A step has [`Step::if_past`].
pub fn if_past<'a, T: 'a>(choice: IfPast, wait: BoxFuture<'a, T>) -> BoxFuture<'a, T> {
    Box::pin(IF_PAST.scope(choice, wait))
}

/// Waits for a time, which counts from the first run that comes here. Meanwhile the job needs no memory.
///
/// # Errors
/// `INVALID_ARGUMENT` outside of a job, and within a turn.
#[track_caller]
pub fn sleep<S>(job: &Beside<S>, name: impl Into<String>, time: Duration) -> BoxFuture<'static, Result<()>> {
    let begin = wait(job, name, StepKind::Sleep(time));
    Box::pin(async { begin()?.next(Report::Nothing).await.map(drop) })
}

/// Same as [`sleep`], until a time on the store's clock.
///
/// # Errors
/// Those of [`sleep`].
#[track_caller]
pub fn sleep_until<S>(
    job: &Beside<S>,
    name: impl Into<String>,
    time: SystemTime,
) -> BoxFuture<'static, Result<()>> {
    let begin = wait(job, name, StepKind::SleepUntil(time));
    Box::pin(async { begin()?.next(Report::Nothing).await.map(drop) })
}

/// Waits until `condition` returns a value for the actor's stored state, and stores that. Returns `None` after the timeout.
///
/// # Errors
/// Those of [`sleep`]; `HANDLER_FAILED` if the state cannot be read; a `StepFailed` if the value cannot be stored.
#[track_caller]
pub fn until<'a, T, S>(
    job: &'a Beside<S>,
    name: impl Into<String>,
    condition: impl Fn(&S) -> Option<T> + Send + 'a,
    timeout: Option<Duration>,
) -> BoxFuture<'a, Result<Option<T>>>
where
    T: Serialize + DeserializeOwned,
    S: Sync,
{
    let begin = wait(job, name, StepKind::Until(timeout));
    Box::pin(async move {
        let (mut open, mut report) = (begin()?, Report::Nothing);
        loop {
            report = match open.next(report).await? {
                Next::Look(state) => match condition(&job.job_steps()?.read_state(state)?) {
                    Some(value) => stored(&value).map_or_else(Report::Failed, Report::Value),
                    None => Report::Nothing,
                },
                Next::Done(value) if !value.is_empty() => return open.read(&value).await.map(Some),
                _ => return Ok(None),
            };
        }
    })
}

/// Takes the oldest [signal](crate::jobs::JobHandle::signal) with this name that no other wait has taken, and returns its value; `None`
/// after the timeout. A value that does not fit its type holds the job.
///
/// # Errors
/// Those of [`sleep`].
#[track_caller]
pub fn signal<T: DeserializeOwned, S>(
    job: &Beside<S>,
    name: impl Into<String>,
    timeout: Option<Duration>,
) -> BoxFuture<'static, Result<Option<T>>> {
    receive(wait(job, name, StepKind::Signal(timeout)))
}

/// Same as [`signal`] for a signal with another name than the wait, as in a loop.
///
/// # Errors
/// Those of [`signal`].
#[track_caller]
pub fn next_signal<T: DeserializeOwned, S>(
    job: &Beside<S>,
    name: impl Into<String>,
    signal: impl Into<String>,
    timeout: Option<Duration>,
) -> BoxFuture<'static, Result<Option<T>>> {
    let mut plan = StepPlan::new(name, StepKind::Signal(timeout));
    plan.signal = Some(signal.into());
    receive(planned_wait(job, plan))
}

fn receive<T: DeserializeOwned>(
    begin: impl FnOnce() -> Result<OpenStep> + Send + 'static,
) -> BoxFuture<'static, Result<Option<T>>> {
    Box::pin(async move {
        let (mut open, mut report) = (begin()?, Report::Nothing);
        loop {
            report = match open.next(report).await? {
                Next::Convert(_, value) => {
                    let unfit = |error| Report::Failed(Error::from(error));
                    read_result::<T>(&value).map_or_else(unfit, |_| Report::Value(value))
                }
                Next::Done(value) if !value.is_empty() => return open.read(&value).await.map(Some),
                _ => return Ok(None),
            };
        }
    })
}
