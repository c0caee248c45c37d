//! The request handler of one actor type in one silo, and the state that its actors share.

mod actor_table;

use std::hash::RandomState;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, OnceLock};
use std::time::Duration;

use bytes::Bytes;
use quark_core::host::queued;
use quark_core::metrics::MetricSet;
use quark_core::{BoxFuture, Caller, Error, ErrorKind, Handler, Request, SiloBuilder, Text};
use tokio::runtime::Handle;
use tokio::time::Instant;

use self::actor_table::{SHARDS, Table};
use crate::clock::Alarm;
use crate::concessions::Concessions;
use crate::deadline_queue::DeadlineQueue;
use crate::deadlocks_and_timeouts::{self, WatchList, run_watchdog};
use crate::handover::{self, HandoverState, run_handovers};
use crate::handover_rules::RingKey;
use crate::host::{Host, Options};
use crate::persist::{Policy, Signature, StoreLink};
use crate::reminders::{self, REMIND};
use crate::scheduler::run_scheduler;
use crate::storage::health::StoreHealth;
use crate::storage::measured::MeasuredStore;
use crate::storage::{Committer, Store};
use crate::timers::TickQueue;
use crate::type_metrics::TypeMetrics;

/// The prefix of Quark's internal methods.
const SYSTEM: &str = "quark.";
/// Asks for the type's methods and their signatures, as a JSON list of pairs.
const METHODS: &str = "quark.methods";

/// The state shared by all actors of one type and by the type's background tasks.
pub(crate) struct Type<H: Host> {
    pub(crate) name: Text,
    pub(crate) options: Options,
    pub(crate) host: H,
    /// The creation time of the type, according to `options.clock`.
    pub(crate) epoch: Instant,
    /// The creation time according to the system clock.
    began: Instant,
    /// The number of actors that are live or activating.
    pub(crate) live_count: AtomicUsize,
    /// Wakes the task that runs scheduled work.
    pub(crate) alarm: Arc<Alarm>,
    pub(crate) ticks: TickQueue<H>,
    /// Actors that may have become idle.
    pub(crate) idle: DeadlineQueue<H>,
    /// Actors whose writers have put something off.
    pub(crate) writers: DeadlineQueue<H>,
    pub(crate) watch_list: WatchList<H>,
    pub(crate) handover: HandoverState<H>,
    pub(crate) policy: Policy,
    link: Option<StoreLink>,
    pub(crate) concessions: Concessions,
    pub(crate) store_health: Arc<StoreHealth>,
    pub(crate) metrics: TypeMetrics,
    pub(crate) caller: OnceLock<Caller>,
    /// The silo's runtime, because turns may end on other threads.
    pub(crate) runtime: OnceLock<Handle>,
    hasher: RandomState,
    tables: [Mutex<Table<H>>; SHARDS],
    is_leaving: AtomicBool,
    is_dropped: AtomicBool,
}

/// Runs the actors of one type in one silo: activates them, runs their turns one at a time, and deactivates them.
pub struct ActorType<H: Host>(pub(crate) Arc<Type<H>>);

impl<H: Host> ActorType<H> {
    /// Creates a type without actors.
    pub fn new(name: impl Into<Text>, mut options: Options, host: H) -> Self {
        options.clamp_durations();
        let (metrics, store_health) = (TypeMetrics::default(), Arc::<StoreHealth>::default());
        let committer = options
            .store
            .as_ref()
            .map(|store| Committer::new(store, metrics.store.clone(), store_health.clone()));
        let name: Text = name.into();
        let policy = Policy {
            actor_type: name.clone(),
            encoding: options.encoding.clone(),
            schema: options.schema,
            default_state: options.default_state.clone(),
            max_state: options
                .max_state
                .min(committer.as_ref().and_then(Committer::max_state).unwrap_or(usize::MAX)),
            has_store: options.store.is_some(),
            has_reminders: options.store.as_ref().is_some_and(|store| store.reminders().is_some()),
            save_every: options.save_every.filter(|_| options.store.is_some()),
            signature: Signature::random(),
        };
        options.store = options.store.map(|store| {
            let measured: Arc<dyn Store> =
                Arc::new(MeasuredStore::new(store, metrics.store.clone(), store_health.clone()));
            measured
        });
        let link = committer.zip(options.store.clone()).map(|(committer, store)| {
            StoreLink::new(committer, store, options.clock.clone(), options.encoding.clone())
        });
        Self(Arc::new(Type {
            name,
            epoch: options.clock.instant(),
            began: Instant::now(),
            alarm: Alarm::new(options.clock.clone()),
            options,
            host,
            live_count: AtomicUsize::new(0),
            ticks: TickQueue::default(),
            idle: DeadlineQueue::default(),
            writers: DeadlineQueue::default(),
            watch_list: WatchList::default(),
            handover: HandoverState::default(),
            policy,
            link,
            concessions: Concessions::default(),
            store_health,
            metrics,
            caller: OnceLock::new(),
            runtime: OnceLock::new(),
            hasher: RandomState::new(),
            tables: std::array::from_fn(|_| Mutex::default()),
            is_leaving: AtomicBool::new(false),
            is_dropped: AtomicBool::new(false),
        }))
    }

    /// Adds the type to a silo.
    pub fn join(self, silo: SiloBuilder) -> SiloBuilder {
        let this = self.0.clone();
        let silo = silo.actors(this.name.to_string(), Arc::new(self));
        let silo = match this.options.store.clone() {
            Some(store) => {
                let silo = reminders::reader::add_to(silo, &store, &this.options.clock);
                silo.storage_id_with_retries(move || store.id())
            }
            None => silo,
        };
        silo.before_requests(move |caller| this.begin(caller))
    }
}

impl<H: Host> Type<H> {
    /// Returns the time since the type was created, according to `options.clock`.
    pub(crate) fn now(&self) -> Duration {
        self.options.clock.instant().saturating_duration_since(self.epoch)
    }

    /// Returns the type's age according to the system clock, for timeouts that a test clock must not affect.
    pub(crate) fn elapsed(&self) -> Duration {
        self.began.elapsed()
    }

    /// Spawns a task on the silo's runtime, from any thread.
    pub(crate) fn spawn(&self, work: impl Future<Output = ()> + Send + 'static) {
        if let Some(runtime) = self.runtime.get() {
            runtime.spawn(work);
        }
    }

    /// Returns the way to the store, as long as the silo exists.
    pub(crate) fn link(&self) -> Option<&StoreLink> {
        self.link.as_ref().filter(|_| !self.is_dropped.load(Ordering::Acquire))
    }

    /// Returns true if this silo has the right to start the actor, and has not conceded it to another silo.
    pub(crate) fn may_start(&self, ring_key: &RingKey) -> bool {
        self.handover.may_start(ring_key) && self.concessions.winner(&ring_key.1).is_none()
    }

    /// Returns true if no actor has an object.
    pub(crate) fn has_ended(&self) -> bool {
        self.live_count.load(Ordering::Acquire) == 0
    }

    fn begin(self: &Arc<Self>, caller: &Caller) {
        let _ = self.caller.set(caller.clone());
        tokio::spawn(run_scheduler(Arc::downgrade(self)));
        tokio::spawn(run_watchdog(Arc::downgrade(self)));
        self.start_handovers(caller);
        tokio::spawn(run_handovers(Arc::downgrade(self), caller.watch()));
    }

    /// Answers an internal request without activating an actor.
    fn answer_system(self: &Arc<Self>, mut request: Request) {
        let reply = match request.method_name() {
            deadlocks_and_timeouts::WAITS => {
                let activation = self.find(request.actor_id());
                Bytes::from_static(
                    deadlocks_and_timeouts::answer(activation.as_ref(), request.payload()).as_bytes(),
                )
            }
            METHODS => serde_json::to_vec(&self.options.methods).unwrap_or_default().into(),
            handover::TAKE | handover::CLAIM => match self.answer_handover(&request) {
                Some(answer) => answer,
                None => {
                    return request.refuse(Error::new(
                        ErrorKind::Protocol,
                        "the message about moves cannot be read, or is for another incarnation",
                    ));
                }
            },
            other => {
                let error = Error::invalid("method", other, "is reserved and unknown to this version");
                return request.refuse(error);
            }
        };
        let _ = request.reply(reply);
    }

    /// Returns an error if a request's encoding differs from the type's. An empty encoding is accepted.
    fn encoding_problem(&self, given: &Text) -> Option<Error> {
        let own = &self.options.encoding;
        let is_known = given.is_empty() || given == own;
        (!is_known).then(|| Error::invalid("encoding", &**given, &format!("{} takes {own}", self.name)))
    }
}

impl<H: Host> Handler for ActorType<H> {
    fn handle(&self, request: Request) {
        let this = &self.0;
        if request.method_name().starts_with(SYSTEM) && request.method_name() != REMIND {
            return this.answer_system(request);
        }
        if let Some(error) = this.encoding_problem(&request.envelope().encoding) {
            return request.refuse(error);
        }
        let (table, activation) = this.find_or_add(&request.envelope().actor_id);
        // Read with the table locked, so that a stop finds every actor that has accepted a request.
        if this.is_leaving.load(Ordering::Acquire) {
            drop(table);
            return request.give_back();
        }
        let accepted = activation.accept(&mut activation.lock(), queued(request));
        // Held until here, so that the actor could not be removed from the table.
        drop(table);
        match accepted {
            Ok(()) => activation.run_next(),
            Err((request, error)) => request.refuse(error),
        }
    }

    fn start(&self, runtime: &Handle) {
        let _ = self.0.runtime.set(runtime.clone());
    }

    fn collect_metrics(&self, metrics: &mut MetricSet) {
        self.0.collect_metrics(metrics);
    }

    fn live_actors(&self) -> Option<usize> {
        Some(self.0.live_count.load(Ordering::Acquire))
    }

    fn longest_queue(&self) -> Option<(Text, usize)> {
        self.0.watch_list.longest()
    }

    fn describe_actor(&self, actor_id: &str) -> Option<String> {
        self.0.find(actor_id).and_then(|activation| activation.describe())
    }

    fn hand_over(&self, deadline: Instant) -> BoxFuture<'static, ()> {
        let this = self.0.clone();
        Box::pin(async move {
            this.is_leaving.store(true, Ordering::Release);
            this.leave(deadline).await;
        })
    }
}

impl<H: Host> Drop for ActorType<H> {
    /// Breaks the reference cycle between the actors and their type when the silo is gone.
    fn drop(&mut self) {
        self.0.is_leaving.store(true, Ordering::Release);
        self.0.is_dropped.store(true, Ordering::Release);
        for table in &self.0.tables {
            let actors: Vec<_> = table.lock().expect("no panic while locked").drain().collect();
            drop(actors);
        }
        self.0.alarm.end();
        self.0.watch_list.clear();
        self.0.handover.clear();
    }
}
