//! The classes with which `quark._workflows.steps` drives the steps and waits of a job.

use std::task::{Context, Poll, Waker};
use std::time::SystemTime;

use bytes::Bytes;
use pyo3::prelude::*;
use pyo3::types::{PyBool, PyBytes};
use quark_actors::host::{self, IfPast, Next, Report, StepKind, StepPlan};
use quark_actors::steps::Limit;
use quark_core::{BoxFuture, Error, ErrorKind};

use crate::actors::inherited_context::{CallOrigin, Scope, inherited};
use crate::actors::jobs::{SignalFields, signal_of};
use crate::actors::recordings::Recordings;
use crate::actors::witness::Witness;
use crate::base::args;
use crate::base::errors::OrRaise as _;
use crate::bridge::async_or_blocking::{ResultSink, ReturnValue, run};
use crate::bridge::asyncio_bridge::Bridge;
use crate::bridge::request::Request;
use crate::values::operations::{LetterFields, letter};
use crate::values::retry_policy;

/// What is to begin, as `_Plan` has it.
#[derive(FromPyObject)]
pub(crate) struct Plan<'py> {
    name: Bound<'py, PyAny>,
    kind: String,
    /// How long a wait or a call may take, or the end of a wait in seconds since 1970.
    seconds: Option<f64>,
    retry: Option<Bound<'py, PyAny>>,
    timeout: Bound<'py, PyAny>,
    place: String,
    has_undo: bool,
    limits: Vec<Bound<'py, PyAny>>,
    child: Option<LetterFields<'py>>,
    /// What the child's trace continues.
    origin: Option<CallOrigin<'py>>,
    signal: Option<Bound<'py, PyAny>>,
    if_past: Option<String>,
    is_in_branch: bool,
    cleans_up: bool,
}

/// Reads a `quark.Limit`.
fn limit(given: &Bound<'_, PyAny>) -> PyResult<Limit> {
    let limit = Limit::new(args::text("name", &given.getattr("_name")?)?);
    let numbers = (given.getattr("_at_once")?.extract()?, given.getattr("_rate")?.extract()?);
    let with = |mut limit: Limit, (at_once, rate): (Option<u32>, Option<u32>)| {
        limit = at_once.into_iter().fold(limit, Limit::at_once);
        if let Some(count) = rate {
            limit = limit.rate(count, args::time_span("per", &given.getattr("_per")?)?);
        }
        PyResult::Ok(limit)
    };
    let keyed = with(limit, numbers)?.key(args::text("key", &given.getattr("_key")?)?);
    Ok(with(keyed, given.getattr("_own")?.extract()?)?.cost(given.getattr("_cost")?.extract()?))
}

#[pyfunction]
pub(crate) fn check_limit(given: &Bound<'_, PyAny>) -> PyResult<()> {
    limit(given)?.check().or_raise(given.py())
}

impl Plan<'_> {
    fn convert(self) -> PyResult<StepPlan> {
        let time =
            self.seconds.map(|seconds| std::time::Duration::try_from_secs_f64(seconds).unwrap_or_default());
        let kind = match self.kind.as_str() {
            "turn" => StepKind::Turn,
            "call" => StepKind::Call,
            "child" => StepKind::Child,
            "race" => StepKind::Race,
            "sleep" => StepKind::Sleep(time.unwrap_or_default()),
            "sleep until" => StepKind::SleepUntil(SystemTime::UNIX_EPOCH + time.unwrap_or_default()),
            "until" => StepKind::Until(time),
            "signal" => StepKind::Signal(time),
            _ => StepKind::Function,
        };
        let mut plan = StepPlan::new(args::text("name", &self.name)?, kind);
        let convert =
            if self.child.is_some() { retry_policy::convert_for_child } else { retry_policy::convert };
        plan.retry = self.retry.as_ref().map(convert).transpose()?;
        (plan.timeout, plan.place) = (args::timeout("timeout", &self.timeout)?, self.place);
        let limits = self.limits.iter().map(limit).collect::<PyResult<Vec<_>>>()?;
        (plan.has_undo, plan.limit) = (self.has_undo, limits.into_iter().reduce(Limit::also));
        plan.child = self.child.map(|child| letter(child, inherited(self.origin.as_ref()))).transpose()?;
        plan.cleans_up = Some(self.cleans_up);
        plan.call_timeout = time.filter(|_| kind == StepKind::Call);
        plan.signal = self.signal.map(|signal| args::text("signal", &signal)).transpose()?;
        plan.if_past = self.if_past.map(|choice| if choice == "skip" { IfPast::Skip } else { IfPast::Run });
        Ok(plan)
    }
}

/// Returns a time to wait in seconds. One that has passed counts as zero.
#[pyfunction]
pub(crate) fn waiting_time(name: &str, time: &Bound<'_, PyAny>) -> PyResult<f64> {
    Ok(args::delay(name, time)?.min(quark_actors::Clock::MAX_ADVANCE).as_secs_f64())
}

/// Returns a time in seconds that must not be negative.
#[pyfunction]
pub(crate) fn checked_time(name: &str, time: &Bound<'_, PyAny>) -> PyResult<f64> {
    Ok(args::duration(name, time)?.as_secs_f64())
}

/// Begins the steps of a job, or those within one attempt of a step.
#[pyclass(frozen, module = "quark")]
pub(crate) struct Steps(pub(crate) host::Steps);

#[pymethods]
impl Steps {
    fn begin(
        &self,
        py: Python<'_>,
        plan: Plan<'_>,
        holds_thread: bool,
        arguments: &[u8],
    ) -> PyResult<OpenStep> {
        let (is_in_branch, mut plan) = (plan.is_in_branch, plan.convert()?);
        (plan.holds_thread, plan.arguments) = (holds_thread, Bytes::copy_from_slice(arguments));
        (plan.spares_undos, plan.interrupts) = (!holds_thread, !holds_thread);
        let step = host::Step::begin(&self.0, plan).or_raise(py)?;
        if is_in_branch {
            step.note_branch();
        }
        Ok(OpenStep(step))
    }

    /// Holds the job, and fails with `CANCELLED` once its run has ended.
    fn hold<'py>(
        &self,
        py: Python<'py>,
        bridge: Option<&Bound<'py, Bridge>>,
        reason: String,
    ) -> PyResult<Bound<'py, PyAny>> {
        let held = self.0.hold(reason);
        run(py, bridge, async { Err(held.await) })
    }

    /// The same for a step whose result does not fit, which fails the job without its undos.
    fn fail_for_result<'py>(
        &self,
        py: Python<'py>,
        bridge: Option<&Bound<'py, Bridge>>,
        reason: String,
    ) -> PyResult<Bound<'py, PyAny>> {
        let failed = self.0.fail_for_result(reason);
        run(py, bridge, async { Err(failed.await) })
    }

    /// Returns the context for the code of this attempt.
    fn scope(&self, request: Py<Request>) -> Scope {
        Scope::of_step(self.0.asker(), request)
    }

    /// Takes the letters that a transaction is about to send, each with whether its sender gets a handle.
    fn recall_letters<'py>(
        &self,
        py: Python<'py>,
        letters: Vec<(LetterFields<'py>, bool)>,
    ) -> PyResult<Bound<'py, PyAny>> {
        let recall = |(fields, has_handle)| Ok(self.0.recall(&letter(fields, None)?.asked(has_handle)));
        Recordings::of(py, letters.into_iter().map(recall).collect::<PyResult<_>>()?)
    }

    /// The same for a signal. `id` is that of a task, or of one of its jobs.
    fn recall_signal<'py>(
        &self,
        py: Python<'py>,
        task: &str,
        id: &str,
        signal: SignalFields<'py>,
    ) -> PyResult<Bound<'py, PyAny>> {
        Recordings::of(py, vec![self.0.recall(&signal_of(signal)?.asked(task, id))])
    }

    fn recall_time(&self, now: f64, branch: &str, lines: &str) -> f64 {
        self.0.recall_time(now, branch, lines)
    }

    fn witness(&self) -> Witness {
        Witness::of(&self.0)
    }

    fn add_thread(&self, line: &str) {
        self.0.add_thread(line);
    }

    fn check_undo(&self, py: Python<'_>, message: LetterFields<'_>) -> PyResult<()> {
        self.0.check_undo(letter(message, None)?).or_raise(py)
    }

    fn excuse_branches(&self) {
        self.0.excuse_branches();
    }

    fn lose_branch(&self) {
        self.0.lose_branch();
    }

    #[pyo3(signature = (id))]
    fn note_successor(&self, id: &str) {
        id.parse().iter().for_each(|id| self.0.starter().note(id));
    }

    /// Returns the options that a start of the job's own task and id inherits, as a JSON object.
    fn options_of_successor(&self) -> String {
        self.0.starter().options_of_successor().json()
    }

    /// Returns None, or blocks or returns a future.
    #[pyo3(signature = (bridge))]
    fn meet_arrivals<'py>(
        &self,
        py: Python<'py>,
        bridge: Option<&Bound<'py, Bridge>>,
    ) -> PyResult<Option<Bound<'py, PyAny>>> {
        self.0
            .meet_arrivals()
            .map(|met| super::jobs::ask(py, bridge, met, |py, ()| Ok(py.None())))
            .transpose()
    }

    fn name_cause(&self, step: String) {
        self.0.name_cause(step);
    }

    fn finish(&self) {
        self.0.finish();
    }

    /// Returns the seconds that the running attempts get.
    fn fail(&self) -> f64 {
        self.0.fail().as_secs_f64()
    }

    fn admit_request(&self, py: Python<'_>, cleans_up: bool) -> PyResult<()> {
        self.0.admit_request(cleans_up).or_raise(py)
    }

    #[getter]
    fn needs_clean_up(&self) -> bool {
        self.0.needs_clean_up()
    }

    #[getter]
    fn is_cleaning_up(&self) -> bool {
        self.0.is_cleaning_up()
    }

    fn declare_secrets(&self, places: Vec<String>) {
        self.0.declare_secrets(places.into_iter().map(Into::into).collect());
    }

    #[getter]
    fn is_replaying(&self) -> bool {
        self.0.is_replaying()
    }

    #[getter]
    fn has_any(&self) -> bool {
        self.0.has_any()
    }

    #[getter]
    fn job_id(&self) -> String {
        self.0.job_id()
    }

    #[getter]
    fn compares_arguments(&self) -> bool {
        self.0.compares_arguments()
    }

    #[getter]
    fn is_retried(&self) -> bool {
        self.0.is_retried()
    }
}

/// Message, data, whether it is a refusal, the advice for the next attempt, and the code of an error that is its turn's own.
type Failure<'py> = (String, Option<Bound<'py, PyBytes>>, bool, Option<Bound<'py, PyAny>>, Option<i32>);

/// Reads how an attempt or a look has gone: a value, a [`Failure`], or whether it has timed out.
fn reported(report: &Bound<'_, PyAny>) -> PyResult<Report> {
    if let Ok(value) = report.cast::<PyBytes>() {
        return Ok(Report::Value(Bytes::copy_from_slice(value.as_bytes())));
    }
    if let Ok(is_timed_out) = report.cast::<PyBool>() {
        return Ok(if is_timed_out.is_true() { Report::TimedOut } else { Report::Nothing });
    }
    let (message, data, is_refusal, advice, code): Failure<'_> = report.extract()?;
    let data = data.map(|data| data.as_bytes().to_vec()).unwrap_or_default();
    let kind = code.and_then(ErrorKind::from_number).unwrap_or(ErrorKind::HandlerFailed);
    let error = Error::new(kind, message).with_data(data);
    Ok(match advice.as_ref().map(retry_policy::advice).transpose()?.flatten() {
        _ if is_refusal => Report::Refused(error),
        Some(advice) => Report::Failed(error.with_retry_advice(advice)),
        None => Report::Failed(error),
    })
}

/// A step or a wait that has begun.
#[pyclass(frozen, module = "quark")]
pub(crate) struct OpenStep(pub(crate) host::Step);

#[pymethods]
impl OpenStep {
    /// Returns what to do next: `("run", None)`, `("look", state)`, `("convert", result)` or `("done", value)`.
    fn next_blocking<'py>(&self, py: Python<'py>, report: &Bound<'py, PyAny>) -> PyResult<Bound<'py, PyAny>> {
        let mut next = self.0.next(reported(report)?);
        quark_core::host::check_may_block().or_raise(py)?;
        // Most steps of a job that resumes are stored, and need no other thread.
        let known = match poll_here(py, &mut next)? {
            Poll::Ready(known) => known,
            // Each branch has a thread, which gets no Ctrl-C. If hundreds looked for one, they would only compete for the GIL.
            Poll::Pending if self.0.is_branch() => py.detach(|| quark_core::host::run(next)),
            Poll::Pending => return run(py, None, async { next.await.map(returned) }),
        };
        Ok(to_python(py, known.or_raise(py)?)?.into_bound(py))
    }

    /// The same on an event loop. Returns a future, which `end` completes, or `None` if the first attempt begins at once.
    ///
    /// What needs no wait is done on this thread. That saves changes of threads, and an outcome is on its way to the store before
    /// another task can cancel the step.
    fn next(&self, bridge: &Bound<'_, Bridge>, report: &Bound<'_, PyAny>) -> PyResult<Option<Py<PyAny>>> {
        let (py, report) = (bridge.py(), reported(report)?);
        let has_report = !matches!(report, Report::Nothing);
        let mut next = self.0.next(report);
        Bridge::in_later_batch(bridge, || {
            let polled = poll_here(py, &mut next)?;
            // A long row of failures or of stored steps must let the loop run.
            if matches!(polled, Poll::Ready(Ok(Next::Run))) && !has_report {
                return Ok(None);
            }
            let future = bridge.get().create_future(py)?;
            let sink = ResultSink::Future(bridge.get().mailbox(), future.clone_ref(py));
            match polled {
                Poll::Ready(known) => sink.complete(known.map(returned)),
                Poll::Pending => self.0.spawn(async { sink.complete(next.await.map(returned)) }),
            }
            Ok(Some(future))
        })?
    }

    #[getter]
    fn name(&self) -> String {
        self.0.name()
    }

    /// The name, the operation id and the attempt.
    #[getter]
    fn attempt(&self) -> (String, String, u32) {
        let operation = self.0.operation();
        (self.0.name(), operation.id.into(), operation.attempt)
    }

    #[pyo3(signature = (message, current))]
    #[expect(clippy::needless_pass_by_value, reason = "PyO3 passes it by value")]
    fn set_undo(
        &self,
        py: Python<'_>,
        message: LetterFields<'_>,
        current: Option<CallOrigin<'_>>,
    ) -> PyResult<()> {
        self.0.set_undo(letter(message, inherited(current.as_ref()))?).or_raise(py)
    }

    fn enter_race(&self) {
        self.0.enter_race();
    }

    fn finish(&self) -> Option<i64> {
        self.0.finish()
    }

    fn number(&self) -> u64 {
        self.0.number()
    }

    fn follower(&self) -> Option<u64> {
        self.0.follower()
    }

    fn is_first(&self) -> bool {
        self.0.is_first()
    }

    fn becomes_first<'py>(&self, bridge: &Bound<'py, Bridge>) -> PyResult<Bound<'py, PyAny>> {
        let first = self.0.becomes_first();
        run(bridge.py(), Some(bridge), async { first.await.map(|()| ReturnValue::Nothing) })
    }

    fn start_race(&self, py: Python<'_>) -> PyResult<()> {
        self.0.start_race().or_raise(py)
    }

    fn winner(&self) -> Option<usize> {
        self.0.winner()
    }

    fn has_lost(&self) -> bool {
        self.0.has_lost()
    }

    /// Completes when this branch of a race has lost, or has ended.
    fn loses<'py>(&self, bridge: &Bound<'py, Bridge>) -> PyResult<Bound<'py, PyAny>> {
        let loss = self.0.loses();
        run(bridge.py(), Some(bridge), async {
            if let Some(loss) = loss {
                loss.await;
            }
            Ok(ReturnValue::Nothing)
        })
    }

    fn may_begin(&self) -> bool {
        self.0.may_begin()
    }

    fn begins(&self) {
        self.0.begins();
    }

    #[pyo3(signature = (group))]
    fn set_group(&self, group: Option<u64>) {
        self.0.set_group(group);
    }

    fn interrupt(&self) {
        self.0.interrupt();
    }

    fn abandon(&self) {
        self.0.abandon();
    }

    fn should_stop(&self) -> bool {
        self.0.should_stop()
    }

    fn steps(&self) -> Steps {
        Steps(self.0.steps())
    }

    fn end(&self) {
        self.0.end();
    }

    fn cancel(&self) {
        self.0.cancel();
    }
}

/// Takes a step as far as it goes without a wait.
fn poll_here<T>(py: Python<'_>, next: &mut BoxFuture<'static, T>) -> PyResult<Poll<T>> {
    let runtime = quark_core::host::handle().or_raise(py)?;
    let _entered = runtime.enter();
    Ok(next.as_mut().poll(&mut Context::from_waker(Waker::noop())))
}

fn returned(next: Next) -> ReturnValue {
    ReturnValue::Other(Box::new(|py| to_python(py, next)))
}

fn to_python(py: Python<'_>, next: Next) -> PyResult<Py<PyAny>> {
    let pair = match next {
        Next::Run => ("run", py.None()).into_pyobject(py),
        Next::Look(state) => {
            ("look", state.map(|state| (state.schema, PyBytes::new(py, &state.data)))).into_pyobject(py)
        }
        Next::Convert(_, result) => ("convert", PyBytes::new(py, &result)).into_pyobject(py),
        Next::Done(value) => ("done", PyBytes::new(py, &value)).into_pyobject(py),
    };
    Ok(pair?.into_any().unbind())
}
