//! The start of a silo or client: the order of its steps, the advertised endpoint, and the clean-up after a failure.

use std::sync::Arc;

use super::builder::SiloBuilder;
use super::{Lookout, Silo, same_storage};
use crate::caller::Caller;
use crate::inspection::{self, AddressCheck, HttpServer, Inspector};
use crate::membership::{Membership, MembershipConfig, MembershipUrl, Role};
use crate::relay::Relay;
use crate::requests::answers_in_parts::{self, PartsHandler, PartsTable};
use crate::requests::handler::BoxFuture;
use crate::requests::handler_limits::HandlerCapacity;
use crate::requests::handler_table::Handlers;
use crate::requests::inbox::Inbox;
use crate::routing::placement::Placements;
use crate::routing::router::Router;
use crate::silo_config::SiloConfig;
use crate::silo_info::{SiloInfo, SiloStatus, machine};
use crate::telemetry::SILO;
use crate::transport::{Carrier, Engine, LoopbackNetwork, Networks, RelayUse, RequestReceiver};
use crate::types::endpoint::Endpoint;
use crate::types::error::{Error, ErrorKind, Result};

impl SiloBuilder {
    /// Starts the silo on the current tokio runtime: listens, joins the cluster, and returns when the silo is in its
    /// own view.
    ///
    /// # Errors
    /// `INVALID_ARGUMENT`, `ADDRESS_IN_USE`, `MEMBERSHIP_UNAVAILABLE`, `ID_IN_USE` or `INCOMPATIBLE`.
    pub async fn start(self) -> Result<Silo> {
        let silo = self.start_closed().await?;
        silo.opener()();
        Ok(silo)
    }

    /// Same as [`start`](Self::start), but queues requests until the function returned by [`Silo::opener`] is called.
    /// For programs whose handlers need the silo object, which must be stored first.
    ///
    /// # Errors
    /// Those of [`start`](Self::start).
    pub async fn start_closed(self) -> Result<Silo> {
        self.starting().await
    }

    /// Boxed, because an `async fn` is compiled again in each crate that awaits it, with all that it awaits.
    #[inline(never)]
    fn starting(self) -> BoxFuture<'static, Result<Silo>> {
        Box::pin(self.run_start())
    }

    async fn run_start(mut self) -> Result<Silo> {
        self.take_defaults();
        let config = self.config?;
        config.validate()?;
        self.storage.map_or(Ok(()), |storage| storage.check(&config))?;
        if let Some(placed) = self.handlers.actors.iter().find(|name| config.placement.contains_key(*name)) {
            return Err(Error::invalid("placement", placed, "is an actor type, which the ring alone places"));
        }
        let actors = self.handlers.actors.clone();
        let mut handlers = self.handlers;
        let inspector = Inspector::new();
        handlers.by_type.insert(inspection::TYPE.to_owned(), inspector.clone());
        handlers.internal.push(inspection::TYPE.to_owned());
        let (router, guard) = assemble(&config, handlers, self.network.clone())?;
        let whole_config = config.clone();
        inspector.set_router(&router);
        let engine = router.engine().clone();
        engine.metrics().set_tracer(self.tracer);
        engine.metrics().router.get_or_init(|| Arc::<Router>::downgrade(&router));
        let receiver: Arc<dyn RequestReceiver> = router.clone();
        engine.start(Arc::downgrade(&receiver), Some(config.listen.clone())).await?;
        let bound = engine.endpoint().cloned().unwrap_or(config.listen);
        let endpoint = match &config.advertise {
            None => bound,
            // Port 0 in `advertise` means the actual listening port.
            Some(advertise) if advertise.port() == 0 => advertise.with_port(bound.port()),
            Some(advertise) => advertise.clone(),
        };
        let mut info = SiloInfo::new(config.silo_id, endpoint.clone());
        // Whoever advertises a loopback address has arranged for it to lead here.
        let is_arranged = config.advertise.is_some() && endpoint.is_loopback();
        info.machine = (self.network.is_none() && !is_arranged).then(|| machine::own().to_owned());
        info.relay = router.membership().relay().and_then(Relay::listening_address);
        info.virtual_nodes = config.virtual_nodes;
        info.actor_types = guard.actor_types.clone();
        info.actors = actors;
        info.storage = same_storage::only_store(self.storage_ids, config.timing.start_timeout).await?;
        let described = info.clone();
        for work in self.before_joining {
            work(Lookout::new(whole_config.clone(), self.network.clone(), described.clone())).await?;
        }
        info.zone = config.zone;
        info.labels = config.labels;
        info.tasks = self.tasks.clone();
        info.transports = config.transport.transport;
        let address_check = config.advertise.is_some().then(|| AddressCheck::begin(&router));
        let http = serve_http(&router, config.http.as_ref()).await?;
        router.inbox().start(&tokio::runtime::Handle::current());
        join(&router, Role::Member(info)).await?;
        let is_gossip = matches!(config.membership, Some(MembershipUrl::Gossip { .. }));
        let reached = if is_gossip {
            router.membership().check_other_machines(&described, config.timing.probe_timeout).await
        } else {
            Ok(())
        };
        if let Err(error) =
            reached.and_then(|()| same_storage::check_storage(&described, &router.membership().view()))
        {
            let _ = router.membership().announce(SiloStatus::ShuttingDown).await;
            let _ = router.membership().stop().await;
            return Err(error);
        }
        guard.disarm();
        engine.spawn(inspector.keep_history());
        if let Some(check) = address_check {
            engine.spawn(check.run(Caller(router.clone()), endpoint.clone()));
        }
        tracing::info!(target: SILO, silo = %router.engine().local(), %endpoint, "started");
        let caller = Caller(router);
        caller.0.host_data::<std::sync::OnceLock<_>>().get_or_init(|| self.tasks);
        self.before_requests.into_iter().for_each(|work| work(&caller));
        Ok(Silo { caller, endpoint, http })
    }
}

/// Aborts a partly started silo or client if a later step of the start fails.
pub(super) struct StartGuard {
    router: Arc<Router>,
    actor_types: Option<Vec<String>>,
    armed: bool,
}

impl StartGuard {
    pub(super) fn disarm(mut self) {
        self.armed = false;
    }
}

impl Drop for StartGuard {
    fn drop(&mut self) {
        if self.armed {
            self.router.abort();
        }
    }
}

pub(super) fn assemble(
    config: &SiloConfig,
    handlers: Handlers,
    network: Option<LoopbackNetwork>,
) -> Result<(Arc<Router>, StartGuard)> {
    let timing = MembershipConfig { transports: config.transport.transport, ..config.timing.clone() };
    let membership = Membership::new(config.membership_url()?, timing)?;
    // The database would let in callers without a certificate.
    let relay = membership.relay().filter(|_| config.transport.tls.is_none());
    let relay = relay.map(|relay| RelayUse { relay: relay.clone(), accepts: config.has_default_address() });
    let carrier: Arc<dyn Carrier> = match network {
        Some(network) => Arc::new(network.carrier(&config.transport)),
        None => Arc::new(Networks::new(&config.silo_id, &config.transport, relay)?),
    };
    let membership = Arc::new(membership.with_prober(carrier.clone()));
    let engine = Engine::new(config.silo_id.clone(), config.transport.clone(), carrier);
    let actor_types = handlers.actor_types();
    let capacity = HandlerCapacity { requests: config.inbox_capacity, bytes: config.inbox_bytes };
    let actors = handlers.actors.clone();
    let parts = PartsTable::new(config.silo_id.clone());
    let mut handlers = handlers;
    handlers.by_type.insert(answers_in_parts::TYPE.to_owned(), Arc::new(PartsHandler(parts.clone())));
    handlers.internal.push(answers_in_parts::TYPE.to_owned());
    let inbox = Inbox::new(handlers, capacity, parts, engine.metrics());
    let placements = Placements::new(config.placement.clone(), config.zone.clone());
    let router = Router::new(engine, membership, placements, inbox, actor_types.clone(), actors);
    Ok((router.clone(), StartGuard { router, actor_types, armed: true }))
}

/// Starts the HTTP server, if an address is configured. Returns its address.
pub(super) async fn serve_http(router: &Arc<Router>, at: Option<&Endpoint>) -> Result<Option<Endpoint>> {
    let Some(at) = at else { return Ok(None) };
    let server = HttpServer::bind(at).await?;
    let endpoint = server.endpoint().clone();
    router.engine().spawn(server.run(Arc::downgrade(router)));
    Ok(Some(endpoint))
}

pub(super) async fn join(router: &Arc<Router>, role: Role) -> Result<()> {
    let engine = router.engine();
    router.membership().start(role).await?;
    router.set_view(router.membership().view());
    engine.spawn(router.clone().follow_views());
    engine.spawn(router.clone().follow_health());
    engine.spawn(router.clone().follow_lease());
    engine.spawn(router.clone().release_held_requests());
    if engine.is_running() {
        Ok(())
    } else {
        Err(Error::new(ErrorKind::NotRunning, "stopped while it started"))
    }
}
