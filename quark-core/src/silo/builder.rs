//! [`SiloBuilder`]: collects the settings and handlers of a silo.

use std::sync::Arc;
use std::time::{Duration, SystemTime};

use bytes::Bytes;

use super::Lookout;
use super::storage_setting::{StorageSetting, too_late};
use crate::caller::Caller;
use crate::membership::MembershipUrl;
use crate::requests::async_handler::AsyncHandler;
use crate::requests::handler::{BoxFuture, Handler};
use crate::requests::handler_table::Handlers;
use crate::requests::request::Request;
use crate::routing::ownership::resolve_ring_type;
use crate::routing::placement::Placement;
use crate::silo_config::SiloConfig;
use crate::silo_info::common_transport::Transports;
use crate::silo_info::task_definitions::{TaskDefinition, TaskDefinitions};
use crate::telemetry::spans::Tracer;
use crate::tls::Tls;
use crate::transport::LoopbackNetwork;
use crate::types::endpoint::Endpoint;
use crate::types::error::{Error, Result};
use crate::types::names::{MAX_ACTOR_NAME_BYTES, SiloId, TYPES_OF_EVERY_SILO, check_name};

/// Configures a silo. [`start`](Self::start) reports the first invalid setting.
#[must_use = "a builder does nothing before start"]
pub struct SiloBuilder {
    pub(super) config: Result<SiloConfig>,
    pub(super) handlers: Handlers,
    pub(super) network: Option<LoopbackNetwork>,
    pub(super) storage: Option<StorageSetting>,
    /// It has yet to take the store, the cluster and the membership of the process.
    pub(super) lacks_defaults: bool,
    /// The store of the process, for actors that are given none.
    pub(super) default_storage: Option<String>,
    pub(super) storage_ids: Vec<StorageId>,
    /// The addresses of the stores whose ids those read.
    known_stores: Vec<usize>,
    pub(super) tasks: TaskDefinitions,
    pub(super) before_joining: Vec<BeforeJoining>,
    pub(super) before_requests: Vec<BeforeRequests>,
    pub(super) tracer: Option<Arc<dyn Tracer>>,
}

/// Reads the id of the store. It may wait for the store as long as its argument says.
pub(super) type StorageId = Box<dyn FnOnce(Duration) -> BoxFuture<'static, Result<String>> + Send + Sync>;

/// A hook that runs when the store is known. Its error ends the start.
pub(super) type BeforeJoining = Box<dyn FnOnce(Lookout) -> BoxFuture<'static, Result<()>> + Send + Sync>;

/// A hook that runs after joining, before the first request.
pub(super) type BeforeRequests = Box<dyn FnOnce(&Caller) + Send + Sync>;

impl SiloBuilder {
    pub(super) fn new(id: Result<SiloId>) -> Self {
        Self::with_defaults(id.map(SiloConfig::new))
    }

    pub(super) fn with_defaults(config: Result<SiloConfig>) -> Self {
        Self { lacks_defaults: true, ..Self::with_config(config) }
    }

    pub(super) fn with_config(config: Result<SiloConfig>) -> Self {
        Self {
            config,
            handlers: Handlers::default(),
            network: None,
            storage: None,
            lacks_defaults: false,
            default_storage: None,
            storage_ids: Vec::new(),
            known_stores: Vec::new(),
            tasks: TaskDefinitions::default(),
            before_joining: Vec::new(),
            before_requests: Vec::new(),
            tracer: None,
        }
    }

    /// Sets the membership provider. Default `QUARK_MEMBERSHIP`, or the store.
    pub fn membership(self, url: MembershipUrl) -> Self {
        self.configure(|config| config.membership = Some(url))
    }

    /// Sets the address to listen on. Default `127.0.0.1:0`.
    pub fn listen(self, endpoint: Endpoint) -> Self {
        self.configure(|config| config.set_listen(endpoint))
    }

    /// Sets the cluster's name. Default `QUARK_CLUSTER`, or `quark`.
    pub fn cluster(self, name: impl Into<String>) -> Self {
        self.configure(|config| config.set_cluster(name))
    }

    /// Sets the number of silos, including itself, that the silo must have seen at the same time before it
    /// owns and serves actors. [`start`](Self::start) does not wait for them; [`health`](Caller::health)
    /// reports how many are missing. Default 1.
    pub fn min_silos(self, min_silos: usize) -> Self {
        self.configure(|config| config.timing.min_silos = min_silos)
    }

    /// Sets the transports for listening and connecting. HTTP/3 requires [`tls`](Self::tls). Default HTTP/2.
    pub fn transport(self, transports: Transports) -> Self {
        self.configure(|config| config.transport.transport = transports)
    }

    /// Requires TLS for all connections and uses these certificates. Default none.
    pub fn tls(self, tls: Tls) -> Self {
        self.configure(|config| config.transport.tls = Some(tls))
    }

    /// Allows communication without TLS beyond this machine. Default false.
    pub fn allow_plaintext(self, allow: bool) -> Self {
        self.configure(|config| config.set_allow_plaintext(allow))
    }

    /// Sets the placement policy of an actor type. Default consistent hash.
    pub fn placement(self, actor_type: impl Into<String>, placement: Placement) -> Self {
        self.configure(|config| drop(config.placement.insert(actor_type.into(), placement)))
    }

    /// Sets the zone: `stateless-worker` prefers silos in the caller's zone, and [`Caller::successors`] are spread over
    /// zones. Default none.
    pub fn zone(self, zone: impl Into<String>) -> Self {
        self.configure(|config| config.zone = Some(zone.into()))
    }

    /// Sets the address of the [HTTP server](SiloConfig::http) for probes, metrics and the status page. Default none.
    pub fn http(self, endpoint: Endpoint) -> Self {
        self.configure(|config| config.http = Some(endpoint))
    }

    /// Records spans of calls and requests. Default none; the traces of callers are passed on in any case.
    pub fn tracer(mut self, tracer: impl Tracer) -> Self {
        self.tracer = Some(Arc::new(tracer));
        self
    }

    /// Uses an in-process network instead of a real one, for tests and simulations.
    pub fn network(mut self, network: &LoopbackNetwork) -> Self {
        self.network = Some(network.clone());
        self
    }

    /// Sets the store for the states and reminders of actors: `sqlite:PATH`, `redis://HOST` or `memory://NAME`. This and
    /// [`cluster`](Self::cluster) come before the actor types. Default `QUARK_STORAGE`.
    pub fn storage(mut self, url: impl Into<String>) -> Self {
        if !self.handlers.actors.is_empty() {
            self.config = self.config.and(Err(too_late("storage")));
        }
        self.storage = Some(StorageSetting::new(url.into()));
        self
    }

    /// Changes any other setting.
    pub fn configure(mut self, change: impl FnOnce(&mut SiloConfig)) -> Self {
        if let Ok(config) = &mut self.config {
            change(config);
        }
        self
    }

    /// Sets the async function that handles requests for all actor types without a handler of their own.
    pub fn handler<F, Fut, R>(self, function: F) -> Self
    where
        F: Fn(Request) -> Fut + Send + Sync + 'static,
        Fut: Future<Output = Result<R>> + Send + 'static,
        R: Into<Bytes> + Send + 'static,
    {
        self.raw_handler(None, Arc::new(AsyncHandler::new(function)))
    }

    /// Sets the async function that handles requests for one actor type. A silo that has only such handlers declares
    /// their types and owns no actors of other types.
    pub fn handler_for<F, Fut, R>(self, actor_type: impl Into<String>, function: F) -> Self
    where
        F: Fn(Request) -> Fut + Send + Sync + 'static,
        Fut: Future<Output = Result<R>> + Send + 'static,
        R: Into<Bytes> + Send + 'static,
    {
        self.raw_handler(Some(actor_type.into()), Arc::new(AsyncHandler::new(function)))
    }

    /// Sets a [`Handler`], which may answer later, for one actor type or for all others.
    pub fn raw_handler(mut self, actor_type: Option<String>, handler: Arc<dyn Handler>) -> Self {
        let taken = match actor_type {
            None => self
                .handlers
                .catch_all
                .replace(handler)
                .map(|_| Error::invalid("handler", "", "was given twice")),
            Some(actor_type) if TYPES_OF_EVERY_SILO.contains(&actor_type.as_str()) => Some(Error::invalid(
                "handlers",
                actor_type,
                "is an actor type of Quark itself; choose another name",
            )),
            Some(actor_type) => {
                let checked = check_name("actor_type", &actor_type, MAX_ACTOR_NAME_BYTES).err();
                let twice =
                    || Error::invalid("handlers", &actor_type, "the actor type has a handler already");
                let replaced = self.handlers.by_type.insert(actor_type.clone(), handler).map(|_| twice());
                checked.or(replaced)
            }
        };
        if let (Some(error), Ok(_)) = (taken, &self.config) {
            self.config = Err(error);
        }
        self
    }

    /// Sets the [`Handler`] that runs the actors of one type. These actors are always placed by consistent hash, among
    /// the silos that run the type. Requests sent to another silo are forwarded to the owner.
    pub fn actors(mut self, actor_type: impl Into<String>, handler: Arc<dyn Handler>) -> Self {
        let actor_type = actor_type.into();
        self.handlers.actors.push(actor_type.clone());
        self.raw_handler(Some(actor_type), handler)
    }

    /// Tells the cluster where a task of this silo is defined. Not a stable interface.
    #[doc(hidden)]
    pub fn task_definition(mut self, name: String, definition: TaskDefinition) -> Self {
        self.tasks.add(name, definition, SystemTime::now());
        self
    }

    /// Has the silo take only the jobs of these queues. By default, it takes those of all. A job is in the queue that its start names, or
    /// else in that of its task.
    pub fn queues(mut self, queues: impl IntoIterator<Item = impl Into<String>>) -> Self {
        for queue in queues {
            let queue: String = queue.into();
            if let Err(error) = check_name("queue", &queue, MAX_ACTOR_NAME_BYTES) {
                return self.refuse(error);
            }
            self.tasks.add_queue(queue);
        }
        self
    }

    /// Returns true if it has been told of a task. Not a stable interface.
    #[doc(hidden)]
    #[must_use]
    pub fn has_tasks(&self) -> bool {
        !self.tasks.is_empty()
    }

    /// Has the start fail with this error, unless there is an earlier one. Not a stable interface.
    #[doc(hidden)]
    pub fn refuse(mut self, error: Error) -> Self {
        self.config = self.config.and(Err(error));
        self
    }

    /// Adds an actor type of Quark itself, which the silo does not declare. `add` calls [`actors`](Self::actors). Has
    /// no effect if the type has a handler already.
    pub fn internal_actors(self, actor_type: &str, add: impl FnOnce(Self) -> Self) -> Self {
        if self.handlers.by_type.contains_key(actor_type) {
            return self;
        }
        let mut this = add(self);
        this.handlers.internal.push(actor_type.to_owned());
        this
    }

    /// Adds a function that reads the id of the actors' state store when the silo starts. All such functions must return
    /// the same id. Silos that run the same actor type must have the same store, or none.
    pub fn storage_id<F>(mut self, read: impl FnOnce() -> F + Send + Sync + 'static) -> Self
    where
        F: Future<Output = Result<String>> + Send + 'static,
    {
        self.storage_ids.push(Box::new(move |_| Box::pin(read())));
        self
    }

    /// Same as [`storage_id`](Self::storage_id), but calls `read` again after retryable errors, for up to `start_timeout`.
    /// The store at one `address` is asked only once, however many types have it.
    #[doc(hidden)]
    pub fn storage_id_with_retries(
        mut self,
        address: usize,
        read: impl Fn() -> BoxFuture<'static, Result<String>> + Send + Sync + 'static,
    ) -> Self {
        if !self.known_stores.contains(&address) {
            self.known_stores.push(address);
            self.storage_ids
                .push(Box::new(move |limit| Box::pin(super::same_storage::wait_for_id(read, limit))));
        }
        self
    }

    /// Runs `work` before the silo joins, however long it takes. Not a stable interface.
    #[doc(hidden)]
    pub fn before_joining(
        mut self,
        work: impl FnOnce(Lookout) -> BoxFuture<'static, Result<()>> + Send + Sync + 'static,
    ) -> Self {
        self.before_joining.push(Box::new(work));
        self
    }

    /// Runs `work` when the silo has joined, before its first request is handled.
    pub fn before_requests(mut self, work: impl FnOnce(&Caller) + Send + Sync + 'static) -> Self {
        self.before_requests.push(Box::new(work));
        self
    }

    /// Checks, before the start, whether [`watch_ownership`](Caller::watch_ownership) will accept this actor type.
    ///
    /// # Errors
    /// Those of [`watch_ownership`](Caller::watch_ownership).
    pub fn check_ownership(&self, actor_type: Option<&str>) -> Result<()> {
        resolve_ring_type(actor_type, self.handlers.actor_types().as_deref()).map(drop)
    }
}
