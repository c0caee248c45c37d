//! The native methods that silos and clients share: calls, view queries, health and metrics.

use std::sync::{Arc, Mutex, OnceLock};

use bytes::Bytes;
use pyo3::prelude::*;
use pyo3::types::{PyList, PyTuple};
use quark_actors::host::{Follower, Start, StateListing};
use quark_actors::jobs;
use quark_actors::storage::ActorKey;
use quark_core::{Broadcast, Caller as CoreCaller, ClusterWatch, Error, ErrorKind, Health, SiloId, host};

use crate::actors::collections::{Pages, Source};
use crate::actors::inherited_context::{self, CallOrigin};
use crate::actors::jobs::Jobs;
use crate::base::args;
use crate::base::errors::{OrRaise as _, raise};
use crate::base::interpreter_state;
use crate::bridge::async_or_blocking::{
    BlockingCalls, ResultSink, ReturnValue, begin, begin_calls, run, run_calls,
};
use crate::bridge::asyncio_bridge::{Bridge, CancelHandle};
use crate::silos::membership::next_view;
use crate::silos::ownership::OwnershipWatch;
use crate::silos::parts::Parts;
use crate::values::call_envelopes::{self, CallArguments};
use crate::values::envelope::Envelope;
use crate::values::metrics;
use crate::values::operations;
use crate::values::ring::HashRing;
use crate::values::views::{silo_info, silo_infos, version_and_silos};

/// Status, affected part, reason, and when this status began, in Unix seconds.
type HealthFields = (&'static str, Option<String>, Option<String>, Option<f64>);

/// A method of `CoreCaller` that returns an ordered list of silos for an actor.
type OwnerQuery = fn(&CoreCaller, &str, &str, usize) -> quark_core::Result<Vec<SiloId>>;

/// The base class of silos and clients. Its clones share everything.
#[pyclass(frozen, subclass)]
#[derive(Clone)]
pub(crate) struct Caller {
    is_silo: bool,
    id: Arc<Mutex<SiloId>>,
    /// Set on start and kept after stopping, so that the last view can still be queried.
    started: Arc<Mutex<Option<CoreCaller>>>,
    /// Created by the first poll of the cluster's status.
    watch: Arc<OnceLock<Arc<ClusterWatch>>>,
}

impl Caller {
    pub(crate) fn new(is_silo: bool, id: SiloId) -> Self {
        Self { is_silo, id: Arc::new(Mutex::new(id)), started: Arc::default(), watch: Arc::default() }
    }

    pub(crate) fn set_id(&self, id: SiloId) {
        *self.id.lock().expect("no panic while locked") = id;
    }

    pub(crate) fn set_started(&self, caller: CoreCaller) {
        *self.started.lock().expect("no panic while locked") = Some(caller);
    }

    /// Returns the core's caller.
    ///
    /// # Errors
    /// `NOT_RUNNING` before the start and in forked children.
    pub(crate) fn started(&self, py: Python<'_>) -> PyResult<CoreCaller> {
        interpreter_state::check_fork().or_raise(py)?;
        let caller = self.started.lock().expect("no panic while locked").clone();
        let what = if self.is_silo { "silo" } else { "client" };
        caller.ok_or_else(|| {
            raise(py, &Error::new(ErrorKind::NotRunning, format!("the {what} was not started")))
        })
    }

    fn cluster_watch(&self, py: Python<'_>) -> PyResult<Arc<ClusterWatch>> {
        let caller = self.started(py)?;
        Ok(self.watch.get_or_init(|| Arc::new(ClusterWatch::new(&caller))).clone())
    }

    fn id(&self) -> SiloId {
        self.id.lock().expect("no panic while locked").clone()
    }

    /// Like `started`, but also fails on the thread that finalizes the interpreter.
    fn caller_for_calls(&self, py: Python<'_>) -> PyResult<CoreCaller> {
        interpreter_state::check_exit().or_raise(py)?;
        self.started(py)
    }

    /// Returns the calls on which this thread will block; none if an event loop awaits them.
    fn blocking_calls<'a>(
        &self,
        bridge: Option<&Bound<'_, Bridge>>,
        envelopes: impl IntoIterator<Item = &'a quark_core::Envelope>,
    ) -> BlockingCalls {
        if bridge.is_none() { BlockingCalls::new(self.id(), envelopes) } else { BlockingCalls::default() }
    }

    fn query_owners(
        &self,
        py: Python<'_>,
        query: OwnerQuery,
        arguments: [&Bound<'_, PyAny>; 3],
    ) -> PyResult<Vec<String>> {
        let [actor_type, actor_id, most] = arguments;
        let (actor_type, actor_id) =
            (args::text("actor_type", actor_type)?, args::text("actor_id", actor_id)?);
        let most = args::number("most", most)?;
        let silos = query(&self.started(py)?, &actor_type, &actor_id, most).or_raise(py)?;
        Ok(silos.iter().map(SiloId::to_string).collect())
    }
}

#[pymethods]
impl Caller {
    /// Calls an actor. Returns the reply as a memoryview if `view` is set.
    #[pyo3(signature = (bridge, message, timeout, view, current, idempotency_key = None, retry = None, metadata = None))]
    #[expect(clippy::too_many_arguments, reason = "a tuple of options would slow each call down")]
    fn call<'py>(
        &self,
        py: Python<'py>,
        bridge: Option<&Bound<'py, Bridge>>,
        message: CallArguments<'py>,
        timeout: &Bound<'py, PyAny>,
        view: bool,
        current: Option<CallOrigin<'py>>,
        idempotency_key: Option<&Bound<'py, PyAny>>,
        retry: Option<&Bound<'py, PyAny>>,
        metadata: Option<&Bound<'py, PyAny>>,
    ) -> PyResult<Bound<'py, PyAny>> {
        let key = idempotency_key.map(|key| args::text("idempotency_key", key)).transpose()?;
        let has_key = retry.map_or(Ok(false), |retry| args::flag("retry", retry))? || key.is_some();
        let caller = self.caller_for_calls(py)?;
        let context = inherited_context::inherited(current.as_ref());
        let mut envelope = call_envelopes::envelope(message, context.as_ref())?;
        call_envelopes::set_metadata(&mut envelope, metadata)?;
        let timeout = args::timeout("timeout", timeout)?;
        let outcome = if view { ReturnValue::View } else { ReturnValue::Bytes };
        let blocking_calls = self.blocking_calls(bridge, [&envelope]);
        begin_calls(py, bridge, blocking_calls, |completion| {
            let done = move |ended: quark_core::Result<Bytes>| completion.complete(ended.map(outcome));
            inherited_context::run_in(context, || {
                if !has_key {
                    return caller.call_with(envelope, timeout, done).into();
                }
                let call = operations::keyed_call(&caller, envelope, key);
                timeout.into_iter().fold(call, quark_core::Call::timeout).with(done).into()
            })
        })
    }

    /// Returns the jobs in the store of this silo, until the end of its drain. None if it has none of Quark's own stores.
    fn own_store(&self, py: Python<'_>) -> Option<Jobs> {
        jobs::Jobs::in_store_of(&self.started(py).ok()?).map(Jobs)
    }

    /// Returns the jobs of the cluster. The timeout is that of each question.
    fn jobs(&self, py: Python<'_>, timeout: &Bound<'_, PyAny>) -> PyResult<Jobs> {
        let all = jobs::Jobs::of(&self.caller_for_calls(py)?);
        Ok(Jobs(args::timeout("timeout", timeout)?.into_iter().fold(all, jobs::Jobs::timeout)))
    }

    /// Follows a log from a position, or else from its last entries.
    fn follow(
        &self,
        actor_type: &Bound<'_, PyAny>,
        actor_id: &Bound<'_, PyAny>,
        log: &str,
        start: Option<u64>,
        last: u64,
        timeout: &Bound<'_, PyAny>,
    ) -> PyResult<Pages> {
        let caller = self.caller_for_calls(timeout.py())?;
        let actor = ActorKey::new(args::text("actor_type", actor_type)?, args::text("actor_id", actor_id)?);
        let start = start.map_or(Start::Last(last), Start::At);
        Ok(Pages::new(Source::Log(Follower::new(
            &caller,
            actor,
            log,
            start,
            args::timeout("timeout", timeout)?,
        ))))
    }

    /// Lists the stored states of a type.
    fn states(&self, actor_type: &str, timeout: &Bound<'_, PyAny>) -> PyResult<Pages> {
        let caller = self.caller_for_calls(timeout.py())?;
        Ok(Pages::new(Source::States(StateListing::new(
            &caller,
            actor_type,
            args::timeout("timeout", timeout)?,
        ))))
    }

    /// Calls an actor, and returns the parts of the answer. With `or_whole`, a single reply is accepted too.
    #[pyo3(signature = (message, timeout, current, or_whole = false, metadata = None))]
    fn call_parts<'py>(
        &self,
        py: Python<'py>,
        message: CallArguments<'py>,
        timeout: &Bound<'py, PyAny>,
        current: Option<CallOrigin<'py>>,
        or_whole: bool,
        metadata: Option<&Bound<'py, PyAny>>,
    ) -> PyResult<Parts> {
        let caller = self.caller_for_calls(py)?;
        let context = inherited_context::inherited(current.as_ref());
        let mut envelope = call_envelopes::envelope(message, context.as_ref())?;
        call_envelopes::set_metadata(&mut envelope, metadata)?;
        let timeout = args::timeout("timeout", timeout)?;
        let stream = caller.call_in_parts(envelope, timeout);
        let stream = if or_whole { stream.or_whole() } else { stream.with_reply() };
        Ok(Parts::new(inherited_context::run_in(context, || stream.begin()).or_raise(py)?))
    }

    /// Makes several calls at once. Returns a list of results and exceptions in the same order.
    fn call_many<'py>(
        &self,
        py: Python<'py>,
        bridge: Option<&Bound<'py, Bridge>>,
        calls: &Bound<'py, PyAny>,
        timeout: &Bound<'py, PyAny>,
        current: Option<CallOrigin<'py>>,
    ) -> PyResult<Bound<'py, PyAny>> {
        let caller = self.caller_for_calls(py)?;
        let context = inherited_context::inherited(current.as_ref());
        let envelopes = call_envelopes::envelopes(calls, context.as_ref())?;
        let timeout = args::timeout("timeout", timeout)?;
        let blocking_calls = self.blocking_calls(bridge, &envelopes);
        begin_calls(py, bridge, blocking_calls, |completion| {
            if envelopes.is_empty() {
                completion.complete(Ok(ReturnValue::Many(Vec::new())));
                return CancelHandle::from_iter([]);
            }
            let batch = Arc::new(Mutex::new(PendingBatch::new(envelopes.len(), completion)));
            let call = |(index, envelope)| {
                let batch = batch.clone();
                caller.call_with(envelope, timeout, move |ended| {
                    batch.lock().expect("no panic while locked").set_result(index, ended);
                })
            };
            // In a batch, each thread is woken once.
            let make = || envelopes.into_iter().enumerate().map(call).collect();
            inherited_context::run_in(context, || host::batch(make))
        })
    }

    /// Calls each silo that serves a type. Returns a dict of results and exceptions.
    fn broadcast<'py>(
        &self,
        py: Python<'py>,
        bridge: Option<&Bound<'py, Bridge>>,
        message: (Bound<'py, PyAny>, Bound<'py, PyAny>, Bound<'py, PyAny>),
        timeout: &Bound<'py, PyAny>,
        current: Option<CallOrigin<'py>>,
    ) -> PyResult<Bound<'py, PyAny>> {
        let caller = self.caller_for_calls(py)?;
        let (actor_type, method) = (args::text("actor_type", &message.0)?, args::text("method", &message.1)?);
        let to_itself = quark_core::Envelope::request(&*actor_type, caller.id().as_str(), "", "");
        let broadcast = caller.broadcast(actor_type, method, args::payload("payload", &message.2)?);
        let broadcast = args::timeout("timeout", timeout)?.into_iter().fold(broadcast, Broadcast::timeout);
        let ended = async move { broadcast.await.map(ReturnValue::BySilo) };
        let context = inherited_context::inherited(current.as_ref());
        let ended = inherited_context::run_in(context, || host::inheriting(ended));
        run_calls(py, bridge, self.blocking_calls(bridge, [&to_itself]), ended)
    }

    /// Sends a one-way request. Returns None if it was queued immediately. Waits if there is no link or the
    /// queue is full.
    #[pyo3(signature = (bridge, message, timeout, current, metadata = None))]
    fn notify<'py>(
        &self,
        py: Python<'py>,
        bridge: Option<&Bound<'py, Bridge>>,
        message: CallArguments<'py>,
        timeout: &Bound<'py, PyAny>,
        current: Option<CallOrigin<'py>>,
        metadata: Option<&Bound<'py, PyAny>>,
    ) -> PyResult<Bound<'py, PyAny>> {
        let caller = self.caller_for_calls(py)?;
        let context = inherited_context::inherited(current.as_ref());
        let mut envelope = call_envelopes::envelope(message, context.as_ref())?;
        call_envelopes::set_metadata(&mut envelope, metadata)?;
        let timeout = args::timeout("timeout", timeout)?;
        let posted = async move { caller.post(envelope, timeout).await.map(|()| ReturnValue::Nothing) };
        match host::poll_once(inherited_context::run_in(context, || host::inheriting(posted))).or_raise(py)? {
            host::Polled::Ready(posted) => posted.or_raise(py).map(|_| py.None().into_bound(py)),
            host::Polled::Pending(posted) => run(py, bridge, posted),
        }
    }

    /// Sends an envelope and returns the response envelope.
    fn send<'py>(
        &self,
        py: Python<'py>,
        bridge: Option<&Bound<'py, Bridge>>,
        envelope: &Bound<'py, PyAny>,
        timeout: &Bound<'py, PyAny>,
        current: Option<CallOrigin<'py>>,
    ) -> PyResult<Bound<'py, PyAny>> {
        let caller = self.caller_for_calls(py)?;
        let timeout = args::timeout("timeout", timeout)?;
        let envelope = Envelope::of("envelope", envelope)?;
        let blocking_calls = self.blocking_calls(bridge, [&envelope]);
        let context = inherited_context::inherited(current.as_ref());
        let sent = async move { Ok(ReturnValue::Envelope(Box::new(caller.send(envelope, timeout).await?))) };
        // Begins on this thread, where a placement function may be called.
        match host::poll_once(inherited_context::run_in(context, || host::inheriting(sent))).or_raise(py)? {
            host::Polled::Ready(sent) => begin(py, bridge, |completion| {
                completion.complete(sent);
                CancelHandle::from_iter([])
            }),
            host::Polled::Pending(sent) => run_calls(py, bridge, blocking_calls, sent),
        }
    }

    /// Returns the latest view, as a base for [`next_view`](Self::next_view).
    fn latest_view<'py>(&self, py: Python<'py>) -> PyResult<Bound<'py, PyAny>> {
        let view = self.started(py)?.watch().borrow().clone();
        version_and_silos(py, &view)
    }

    /// Waits for a view with a version other than `version`, and returns its version and silos.
    fn next_view<'py>(
        &self,
        py: Python<'py>,
        bridge: Option<&Bound<'py, Bridge>>,
        version: u64,
    ) -> PyResult<Bound<'py, PyAny>> {
        next_view(py, bridge, self.started(py)?.watch(), version)
    }

    fn owner(
        &self,
        py: Python<'_>,
        actor_type: &Bound<'_, PyAny>,
        actor_id: &Bound<'_, PyAny>,
    ) -> PyResult<Option<String>> {
        let (actor_type, actor_id) =
            (args::text("actor_type", actor_type)?, args::text("actor_id", actor_id)?);
        let owner = self.started(py)?.owner(&actor_type, &actor_id).or_raise(py)?;
        Ok(owner.map(|id| id.to_string()))
    }

    fn owns(
        &self,
        py: Python<'_>,
        actor_type: &Bound<'_, PyAny>,
        actor_id: &Bound<'_, PyAny>,
    ) -> PyResult<bool> {
        let (actor_type, actor_id) =
            (args::borrowed_text("actor_type", actor_type)?, args::borrowed_text("actor_id", actor_id)?);
        self.started(py)?.owns(actor_type, actor_id).or_raise(py)
    }

    fn watch_ownership(
        &self,
        py: Python<'_>,
        actor_type: Option<&Bound<'_, PyAny>>,
    ) -> PyResult<OwnershipWatch> {
        let actor_type = actor_type.map(|name| args::borrowed_text("actor_type", name)).transpose()?;
        self.started(py)?.watch_ownership(actor_type).or_raise(py).map(OwnershipWatch::from)
    }

    /// Returns the fields of a `quark.Explanation`, except the actor's type and id.
    fn explain<'py>(
        &self,
        py: Python<'py>,
        actor_type: &Bound<'py, PyAny>,
        actor_id: &Bound<'py, PyAny>,
    ) -> PyResult<Bound<'py, PyAny>> {
        let (actor_type, actor_id) =
            (args::borrowed_text("actor_type", actor_type)?, args::borrowed_text("actor_id", actor_id)?);
        let explanation = self.started(py)?.explain(actor_type, actor_id).or_raise(py)?;
        let owner = explanation.owner.as_deref().map(|info| silo_info(py, info)).transpose()?;
        let next = PyTuple::new(py, silo_infos(py, &explanation.next_owners)?)?;
        let (here, by_ring) = (explanation.is_owned_here, explanation.is_placed_by_ring);
        Ok((explanation.position, explanation.view_version, owner, next, explanation.serving, here, by_ring)
            .into_pyobject(py)?
            .into_any())
    }

    /// Returns a copy of the ring of an actor type, including ranges kept by draining silos. The empty string
    /// selects the ring of all undeclared types.
    fn ring(&self, py: Python<'_>, actor_type: &Bound<'_, PyAny>) -> PyResult<HashRing> {
        let actor_type = args::text("actor_type", actor_type)?;
        Ok(self.started(py)?.view().ring(&actor_type).clone().into())
    }

    /// Returns up to `most` silos that would own an actor next.
    fn next_owners(
        &self,
        py: Python<'_>,
        actor_type: &Bound<'_, PyAny>,
        actor_id: &Bound<'_, PyAny>,
        most: &Bound<'_, PyAny>,
    ) -> PyResult<Vec<String>> {
        self.query_owners(py, CoreCaller::next_owners, [actor_type, actor_id, most])
    }

    /// Returns the owner of an actor and the silos for its replicas, up to `most` in all.
    fn successors(
        &self,
        py: Python<'_>,
        actor_type: &Bound<'_, PyAny>,
        actor_id: &Bound<'_, PyAny>,
        most: &Bound<'_, PyAny>,
    ) -> PyResult<Vec<String>> {
        self.query_owners(py, CoreCaller::successors, [actor_type, actor_id, most])
    }

    fn silos(&self, py: Python<'_>) -> PyResult<Vec<Py<PyAny>>> {
        silo_infos(py, &self.started(py)?.silos())
    }

    /// Returns the state of the cluster as JSON, for `quark status` and `quark top`.
    fn look<'py>(&self, py: Python<'py>, bridge: Option<&Bound<'py, Bridge>>) -> PyResult<Bound<'py, PyAny>> {
        let watch = self.cluster_watch(py)?;
        run(py, bridge, async move {
            let report = watch.look().await?;
            Ok(ReturnValue::Bytes(report.as_bytes().to_vec().into()))
        })
    }

    /// Returns the location and state of an actor as JSON.
    fn look_at_actor<'py>(
        &self,
        py: Python<'py>,
        bridge: Option<&Bound<'py, Bridge>>,
        actor_type: &Bound<'py, PyAny>,
        actor_id: &Bound<'py, PyAny>,
    ) -> PyResult<Bound<'py, PyAny>> {
        let (actor_type, actor_id) =
            (args::text("actor_type", actor_type)?, args::text("actor_id", actor_id)?);
        let watch = self.cluster_watch(py)?;
        run(py, bridge, async move {
            let report = watch.actor(&actor_type, &actor_id).await?;
            Ok(ReturnValue::Bytes(report.into()))
        })
    }

    /// Returns the fields of `quark.Metric` objects.
    fn metrics<'py>(&self, py: Python<'py>) -> PyResult<Bound<'py, PyList>> {
        metrics::list(py, &self.started(py)?.metrics())
    }

    /// Returns the metrics in the text format of Prometheus.
    fn metrics_text(&self, py: Python<'_>) -> PyResult<String> {
        Ok(quark_core::metrics::to_text(&self.started(py)?.metrics()))
    }

    fn view_version(&self, py: Python<'_>) -> PyResult<u64> {
        Ok(self.started(py)?.view_version())
    }

    /// Returns the fields of a `quark.Health`.
    fn health(&self, py: Python<'_>) -> PyResult<HealthFields> {
        let health = self.started(py)?.health();
        let since = health.since().and_then(|since| since.duration_since(std::time::UNIX_EPOCH).ok());
        let (part, reason) = match &health {
            Health::Degraded { part, reason, .. } => (Some(part.clone()), Some(reason.clone())),
            _ => (None, None),
        };
        Ok((health.as_str(), part, reason, since.map(|since| since.as_secs_f64())))
    }

    #[getter]
    fn is_running(&self) -> bool {
        if interpreter_state::is_forked() {
            return false;
        }
        let caller = self.started.lock().expect("no panic while locked");
        caller.as_ref().is_some_and(CoreCaller::is_running)
    }

    #[getter(id)]
    fn id_text(&self) -> String {
        self.id().to_string()
    }
}

/// Collects the results of several calls. The last result to arrive completes the operation.
struct PendingBatch {
    results: Vec<Option<quark_core::Result<Bytes>>>,
    left: usize,
    completion: Option<ResultSink>,
}

impl PendingBatch {
    /// `count` must be at least 1.
    fn new(count: usize, completion: ResultSink) -> Self {
        Self {
            results: std::iter::repeat_with(|| None).take(count).collect(),
            left: count,
            completion: Some(completion),
        }
    }

    fn set_result(&mut self, index: usize, ended: quark_core::Result<Bytes>) {
        self.results[index] = Some(ended);
        self.left -= 1;
        if self.left == 0
            && let Some(completion) = self.completion.take()
        {
            let missing = || Err(Error::new(ErrorKind::Internal, "a call has no ending"));
            let results = std::mem::take(&mut self.results);
            completion.complete(Ok(ReturnValue::Many(
                results.into_iter().map(|result| result.unwrap_or_else(missing)).collect(),
            )));
        }
    }
}
