//! The native half of `quark.Silo` and `quark.Client`: their start, stop and settings, for asyncio and blocking
//! programs.

use std::sync::{Arc, Mutex, OnceLock, Weak};
use std::time::Duration;

use pyo3::gc::{PyTraverseError, PyVisit};
use pyo3::prelude::*;
use pyo3::types::PyDict;
use quark_actors::Clock;
use quark_actors::host::{Options, SimulatedNetwork, TaskSlots, TaskThreads, open_store, running_tasks};
use quark_actors::storage::{StorageUrl, Store, StoreOptions};
use quark_core::host::ProcessGeneration;
use quark_core::{
    Caller as CoreCaller, Client, Endpoint, Error, ErrorKind, Handler, MembershipUrl, Silo, SiloConfig,
    SiloId, host,
};

use crate::actors::actor_host::{ActorSpec, PythonActors, TaskPool};
use crate::actors::custom_store::CustomStore;
use crate::base::args;
use crate::base::errors::{OrRaise as _, raise};
use crate::base::interpreter_state;
use crate::base::shared_callable::SharedCallable;
use crate::base::thread_setup;
use crate::bridge::async_or_blocking::{ReturnValue, run};
use crate::bridge::asyncio_bridge::Bridge;
use crate::bridge::handlers::{self, HandlerSpec};
use crate::silos::caller::Caller;
use crate::silos::constructor_options::{DEFAULT_HANDLER_THREADS, apply_option, parse_max_state};
use crate::silos::placement::{self, PythonPolicy};

enum RunningNode {
    Silo(Silo),
    Client(Client),
}

impl RunningNode {
    fn silo(&self) -> quark_core::Result<&Silo> {
        match self {
            Self::Silo(silo) => Ok(silo),
            Self::Client(_) => Err(Error::new(ErrorKind::NotRunning, "no silo runs here")),
        }
    }

    fn http_endpoint(&self) -> Option<&Endpoint> {
        match self {
            Self::Silo(silo) => silo.http_endpoint(),
            Self::Client(client) => client.http_endpoint(),
        }
    }

    fn caller(&self) -> &CoreCaller {
        match self {
            Self::Silo(silo) => silo.caller(),
            Self::Client(client) => client.caller(),
        }
    }
}

fn drain_of(drain: &Bound<'_, PyAny>, has_limit: bool) -> PyResult<Duration> {
    if has_limit { args::duration("drain", drain) } else { Ok(Duration::MAX) }
}

/// A silo or a client.
#[pyclass(frozen, weakref, extends = Caller)]
pub(crate) struct SiloOrClient {
    /// The settings and the number of threads per synchronous handler. Consumed by `start`.
    config: Mutex<Option<(SiloConfig, usize)>>,
    /// Actor type, handler, and whether it is a coroutine function.
    handlers: Vec<(Option<String>, Arc<SharedCallable>, bool)>,
    /// The actor classes.
    actors: Vec<PythonActors>,
    storage: Option<StorageUrl>,
    /// A store written in Python, used instead of a URL.
    custom_store: Option<Arc<SharedCallable>>,
    /// The store while the silo runs, used by `quark.testing`.
    store: OnceLock<Weak<dyn Store>>,
    /// Maximum size of an actor's state, in bytes.
    max_state: usize,
    max_tasks: usize,
    queues: Vec<String>,
    tasks: OnceLock<(TaskSlots, TaskThreads)>,
    /// Placement functions.
    policies: Vec<Arc<PythonPolicy>>,
    is_silo: bool,
    has_generated_id: bool,
    /// The name in `memory://name`, used by `quark.testing`.
    network: Option<String>,
    running: Arc<Mutex<Option<Arc<RunningNode>>>>,
    /// Held during a stop, so that concurrent stops wait for each other.
    stopping: Arc<tokio::sync::Mutex<()>>,
    /// Shared with the base class.
    caller: Caller,
    endpoint: Arc<Mutex<Option<Endpoint>>>,
    /// The process in which the id was generated.
    origin: ProcessGeneration,
}

impl SiloOrClient {
    /// Returns the caller and the store of a running silo that has one.
    pub(crate) fn with_store(&self, py: Python<'_>) -> Option<(CoreCaller, Arc<dyn Store>)> {
        Some((self.running(py).ok()?.caller().clone(), self.store.get()?.upgrade()?))
    }

    fn running(&self, py: Python<'_>) -> PyResult<Arc<RunningNode>> {
        self.caller.started(py)?;
        let running = self.running.lock().expect("no panic while locked").clone();
        running.ok_or_else(|| raise(py, &Error::new(ErrorKind::NotRunning, "the silo was stopped")))
    }
}

#[pymethods]
impl SiloOrClient {
    /// True if its store is in PostgreSQL.
    #[getter]
    fn stores_in_postgres(&self) -> bool {
        matches!(self.storage, Some(StorageUrl::Postgres(_)))
    }

    /// Creates a silo or, if `silo_id` is None, a client. With `...`, the silo generates its id.
    #[new]
    fn new(
        silo_id: Option<&Bound<'_, PyAny>>,
        options: &Bound<'_, PyDict>,
        handlers: Vec<HandlerSpec>,
        actors: Vec<ActorSpec>,
    ) -> PyResult<PyClassInitializer<Self>> {
        let py = options.py();
        let is_silo = silo_id.is_some();
        let has_generated_id = silo_id.is_none_or(|id| id.is(py.Ellipsis()));
        let id = match silo_id {
            Some(_) if has_generated_id => SiloId::generate(),
            Some(id) => SiloId::new(args::text("silo_id", id)?).or_raise(py)?,
            None => SiloId::new_client(),
        };
        let mut config = SiloConfig::new(id.clone());
        let (mut threads, mut policies, mut storage, mut custom_store) =
            (DEFAULT_HANDLER_THREADS, Vec::new(), None, None);
        let (mut max_state, mut max_tasks) = (StoreOptions::default().max_state, TaskSlots::DEFAULT);
        let mut queues = Vec::new();
        for (name, value) in options.iter() {
            let name = args::text("option", &name)?;
            if name == "placement" && !value.is_none() {
                policies = placement::configure(&mut config, &value)?;
            } else if name == "storage" && value.is_callable() {
                custom_store = Some(SharedCallable::new(value.unbind()));
            } else if name == "storage" && !value.is_none() {
                storage = Some(args::text(&name, &value)?.parse().or_raise(py)?);
            } else if name == "max_state" && !value.is_none() {
                max_state = parse_max_state(&name, &value)?;
            } else if name == "max_tasks" && !value.is_none() {
                max_tasks =
                    TaskSlots::new(args::number(&name, &value)?, &Clock::default()).or_raise(py)?.count();
            } else if name == "queues" && !value.is_none() {
                queues =
                    value.try_iter()?.map(|queue| args::text("queue", &queue?)).collect::<PyResult<_>>()?;
            } else if !value.is_none() {
                apply_option(&mut config, &mut threads, &name, &value)?;
            }
        }
        let network = match &config.membership {
            Some(MembershipUrl::Memory { name, .. }) => Some(name.clone()),
            _ => None,
        };
        let caller = Caller::new(is_silo, id);
        let this = Self {
            config: Mutex::new(Some((config, threads))),
            handlers: handlers
                .into_iter()
                .map(|(name, call, is_async)| (name, SharedCallable::new(call), is_async))
                .collect(),
            actors: actors
                .into_iter()
                .map(|actors| PythonActors::new(py, actors))
                .collect::<PyResult<_>>()?,
            storage,
            custom_store,
            store: OnceLock::new(),
            tasks: OnceLock::new(),
            max_state,
            max_tasks,
            queues,
            policies,
            is_silo,
            has_generated_id,
            network,
            running: Arc::default(),
            stopping: Arc::default(),
            caller: caller.clone(),
            endpoint: Arc::default(),
            origin: ProcessGeneration::current(),
        };
        Ok(PyClassInitializer::from(caller).add_subclass(this))
    }

    /// Starts the silo or client. Coroutine handlers run on the bridge's loop.
    fn start<'py>(
        &self,
        py: Python<'py>,
        bridge: Option<&Bound<'py, Bridge>>,
    ) -> PyResult<Bound<'py, PyAny>> {
        interpreter_state::check_fork().and_then(|()| interpreter_state::check_exit()).or_raise(py)?;
        thread_setup::apply_stack_size(py)?;
        let taken = self.config.lock().expect("no panic while locked").take();
        let Some((mut config, threads)) = taken else {
            return Err(raise(
                py,
                &Error::new(
                    ErrorKind::NotRunning,
                    "this silo or client was started before; create a new one",
                ),
            ));
        };
        if self.has_generated_id && !self.origin.is_current() {
            // Created before a fork: every child needs its own id.
            config.silo_id = if self.is_silo { SiloId::generate() } else { SiloId::new_client() };
            self.caller.set_id(config.silo_id.clone());
        }
        let mut given: Vec<(Option<String>, Arc<dyn Handler>)> = Vec::new();
        for (actor_type, callable, is_async) in &self.handlers {
            given.push((actor_type.clone(), handlers::core_handler(callable, *is_async, bridge, threads)?));
        }
        let open = |url| open_store(url, self.max_state, &mut config);
        let store = self.storage.as_ref().map(open).transpose().or_raise(py)?;
        let own = |dispatch| Arc::new(CustomStore::new(dispatch, self.max_state)) as Arc<dyn Store>;
        let store = store.or_else(|| self.custom_store.clone().map(own));
        store.iter().for_each(|store| drop(self.store.set(Arc::downgrade(store))));
        let simulated =
            SimulatedNetwork::of(&mut config).map(|simulated| (simulated.network, simulated.clock));
        let (network, clock) = simulated.unzip();
        let clock = clock.unwrap_or_default();
        let tasks = TaskPool::new(self.max_tasks, &clock).or_raise(py)?;
        let _ = self.tasks.set(tasks.watch());
        let of_silo = Options { store, clock, max_state: self.max_state, ..Options::default() };
        let actors = self.actors.iter().map(|actors| actors.registration(bridge, &of_silo, &tasks));
        let actors = actors.collect::<PyResult<Vec<_>>>()?;
        let (running, caller, bound) = (self.running.clone(), self.caller.clone(), self.endpoint.clone());
        let (is_silo, queues) = (self.is_silo, self.queues.clone());
        run(py, bridge, async move {
            let started = if is_silo {
                let mut builder = Silo::from_config(config).queues(queues);
                for (actor_type, handler) in given {
                    builder = builder.raw_handler(actor_type, handler);
                }
                for join in actors {
                    builder = join(builder);
                }
                if let Some(network) = &network {
                    builder = builder.network(network);
                }
                let silo = builder.start_closed().await?;
                *bound.lock().expect("no panic while locked") = Some(silo.endpoint().clone());
                RunningNode::Silo(silo)
            } else {
                let builder = Client::from_config(config);
                let builder = match &network {
                    Some(network) => builder.network(network),
                    None => builder,
                };
                RunningNode::Client(builder.start().await?)
            };
            caller.set_started(started.caller().clone());
            let open = match &started {
                RunningNode::Silo(silo) => Some(silo.opener()),
                RunningNode::Client(_) => None,
            };
            *running.lock().expect("no panic while locked") = Some(Arc::new(started));
            // Requests are accepted only now, because handlers may use their silo.
            if let Some(open) = open {
                open();
            }
            Ok(ReturnValue::Nothing)
        })
    }

    /// Leaves the cluster; see `quark.Silo.stop`.
    fn stop<'py>(
        &self,
        py: Python<'py>,
        bridge: Option<&Bound<'py, Bridge>>,
        drain: &Bound<'py, PyAny>,
        has_limit: bool,
    ) -> PyResult<Bound<'py, PyAny>> {
        interpreter_state::check_fork().or_raise(py)?;
        let drain = drain_of(drain, has_limit)?;
        // Handlers do not run while the interpreter exits, so waiting for them is pointless.
        let drain = if interpreter_state::is_exiting() { Duration::ZERO } else { drain };
        let running = self.running.lock().expect("no panic while locked").take();
        let stopping = self.stopping.clone();
        run(py, bridge, async move {
            let _stopping = stopping.lock().await;
            match running.as_deref() {
                Some(RunningNode::Silo(silo)) => silo.stop(drain).await?,
                Some(RunningNode::Client(client)) => client.stop(drain).await?,
                None => {}
            }
            Ok(ReturnValue::Nothing)
        })
    }

    /// Stops in the background. Used inside handlers, where `stop` would wait for the handler that called it.
    fn stop_soon(&self, py: Python<'_>, drain: &Bound<'_, PyAny>, has_limit: bool) -> PyResult<()> {
        interpreter_state::check_fork().or_raise(py)?;
        let drain = drain_of(drain, has_limit)?;
        let Some(running) = self.running.lock().expect("no panic while locked").take() else { return Ok(()) };
        let stopping = self.stopping.clone();
        host::handle().or_raise(py)?.spawn(async move {
            let _stopping = stopping.lock().await;
            match &*running {
                RunningNode::Silo(silo) => silo.stop(drain).await,
                RunningNode::Client(client) => client.stop(drain).await,
            }
        });
        Ok(())
    }

    /// Ends immediately without notifying the cluster.
    fn abort(&self, py: Python<'_>) {
        if interpreter_state::is_forked() {
            return;
        }
        let running = self.running.lock().expect("no panic while locked").take();
        py.detach(|| drop(running));
    }

    /// Waits until the silo serves; see `quark.Silo.ready`.
    fn ready<'py>(
        &self,
        py: Python<'py>,
        bridge: Option<&Bound<'py, Bridge>>,
        timeout: &Bound<'py, PyAny>,
    ) -> PyResult<Bound<'py, PyAny>> {
        let limit = args::timeout("timeout", timeout)?.unwrap_or(Duration::MAX);
        let running = self.running(py)?;
        let (ready, caller) = (running.silo().or_raise(py)?.ready(), running.caller().clone());
        run(py, bridge, async move {
            let late = |_| {
                let message = format!("the silo does not serve after {limit:?}; it is {}", caller.health());
                Error::new(ErrorKind::Timeout, message).with_delivered(quark_core::Delivered::No)
            };
            tokio::time::timeout(limit, ready).await.map_err(late)?.map(|()| ReturnValue::Nothing)
        })
    }

    /// Returns the reason for which `/readyz` fails, if it does.
    fn not_ready_reason(&self, py: Python<'_>) -> PyResult<Option<String>> {
        Ok(self.running(py)?.silo().or_raise(py)?.not_ready_reason())
    }

    /// Claims no further task, because a stop is about to begin.
    fn close_tasks(&self) {
        self.tasks.get().inspect(|(slots, _)| slots.close());
    }

    /// Says that the process exits after the stop, and unwinds the threads of tasks whose grace is over.
    fn announce_unwinding(&self) {
        self.tasks.get().inspect(|(slots, _)| slots.announce_unwinding());
    }

    /// Returns the names of the tasks that run, each with their number.
    fn running_tasks(&self, py: Python<'_>) -> Vec<(String, usize)> {
        self.running(py).map(|running| running_tasks(running.caller())).unwrap_or_default()
    }

    /// True while a task waits for the answer to its COMMIT, also during the stop.
    #[getter]
    fn is_committing(&self, py: Python<'_>) -> bool {
        self.caller.started(py).is_ok_and(|caller| quark_actors::host::is_committing(&caller))
    }

    /// True if a thread still runs a task that was cancelled.
    #[getter]
    fn has_lost_threads(&self) -> bool {
        self.tasks.get().is_some_and(|(_, threads)| threads.outlive_a_task())
    }

    /// True if tasks that were given up hold all threads.
    #[getter]
    fn has_lost_all_threads(&self) -> bool {
        self.tasks.get().is_some_and(|(_, threads)| threads.are_used_up())
    }

    /// Sets or clears a problem of `quark run`, which becomes part of the silo's health.
    #[pyo3(signature = (problem))]
    fn set_problem(&self, py: Python<'_>, problem: Option<String>) -> PyResult<()> {
        host::set_actor_problem(self.running(py)?.caller(), "quark.run", problem);
        Ok(())
    }

    fn drain<'py>(
        &self,
        py: Python<'py>,
        bridge: Option<&Bound<'py, Bridge>>,
    ) -> PyResult<Bound<'py, PyAny>> {
        let silo = self.running(py)?;
        run(py, bridge, async move { silo.silo()?.drain().await.map(|()| ReturnValue::Nothing) })
    }

    fn resume<'py>(
        &self,
        py: Python<'py>,
        bridge: Option<&Bound<'py, Bridge>>,
    ) -> PyResult<Bound<'py, PyAny>> {
        let silo = self.running(py)?;
        run(py, bridge, async move { silo.silo()?.resume().await.map(|()| ReturnValue::Nothing) })
    }

    fn set_virtual_nodes<'py>(
        &self,
        py: Python<'py>,
        bridge: Option<&Bound<'py, Bridge>>,
        virtual_nodes: &Bound<'py, PyAny>,
    ) -> PyResult<Bound<'py, PyAny>> {
        let virtual_nodes = args::number("virtual_nodes", virtual_nodes)?;
        let silo = self.running(py)?;
        run(py, bridge, async move {
            silo.silo()?.set_virtual_nodes(virtual_nodes).await.map(|()| ReturnValue::Nothing)
        })
    }

    #[getter]
    fn network(&self) -> Option<&str> {
        self.network.as_deref()
    }

    /// Returns the address of the HTTP server; None without one.
    #[getter]
    fn http_endpoint(&self, py: Python<'_>) -> PyResult<Option<String>> {
        let running = self.running(py)?;
        Ok(running.http_endpoint().map(Endpoint::to_string))
    }

    #[getter]
    fn endpoint(&self, py: Python<'_>) -> PyResult<String> {
        let endpoint = self.endpoint.lock().expect("no panic while locked").clone();
        let not_started = || raise(py, &Error::new(ErrorKind::NotRunning, "the silo was not started"));
        endpoint.map(|endpoint| endpoint.to_string()).ok_or_else(not_started)
    }

    fn __traverse__(&self, visit: PyVisit<'_>) -> Result<(), PyTraverseError> {
        self.handlers.iter().try_for_each(|(_, callable, _)| callable.visit(&visit))?;
        self.actors.iter().try_for_each(|actors| actors.start.visit(&visit))?;
        self.custom_store.iter().try_for_each(|store| store.visit(&visit))?;
        self.policies.iter().try_for_each(|policy| policy.visit(&visit))
    }

    /// Called by the garbage collector to break a reference cycle, such as one through the object's own handlers.
    fn __clear__(&self) {
        self.handlers.iter().for_each(|(_, callable, _)| callable.clear());
        self.actors.iter().for_each(|actors| actors.start.clear());
        self.custom_store.iter().for_each(|store| store.clear());
        self.policies.iter().for_each(|policy| policy.clear());
        if !interpreter_state::is_forked() {
            drop(self.running.lock().expect("no panic while locked").take());
        }
    }
}

impl Drop for SiloOrClient {
    fn drop(&mut self) {
        if interpreter_state::is_forked() {
            std::mem::forget(self.running.lock().ok().and_then(|mut running| running.take()));
        } else {
            // Clear these here, with the GIL, not on the runtime's thread that drops the last reference.
            self.handlers.iter().for_each(|(_, callable, _)| callable.clear());
            self.actors.iter().for_each(|actors| actors.start.clear());
            self.policies.iter().for_each(|policy| policy.clear());
        }
    }
}
