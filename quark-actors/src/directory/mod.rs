//! The actors of one type in one silo: finds the actor of each request, and gives the actors what surrounds them.

mod collections;
mod concessions;
mod deadlines;
mod details;
mod errand;
mod insight;
mod job;
mod key_reader;
mod last_errors;
mod loans;
mod metrics;
mod one_commit;
mod post;
mod saver;
mod slot;
mod table;
mod visit;
mod watchdog;

use std::panic::AssertUnwindSafe;
use std::sync::atomic::{AtomicU8, AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use bytes::Bytes;
use quark_core::host::{Activity, ActorWork, CallKey, LogThrottle, Spawner};
use quark_core::metrics::MetricSet;
use quark_core::{
    BoxFuture, Caller, Error, ErrorKind, Handler, HashRanges, Request, Result, SiloBuilder, Text, host,
};
use tokio::runtime::Handle;
use tokio::time::Instant;

pub use self::collections::Collections;
use self::concessions::Concessions;
use self::deadlines::Deadlines;
use self::details::Details;
use self::insight::LoopWatch;
pub use self::insight::{Blocker, Insight, Stack};
pub use self::job::{Host, Job, Turns, Work};
use self::key_reader::KeyReader;
use self::last_errors::LastErrors;
use self::loans::Borrowings;
use self::metrics::TypeMetrics;
use self::post::{Kind, Post};
pub(crate) use self::saver::Saver;
use self::slot::{ActorOf, Cx, Slot};
use self::table::Table;
use self::visit::{Asked, Visits};
use self::watchdog::Watchdog;
use crate::actor::{Description, EndReason, Entry, Luggage, Right, Success, Ticket};
use crate::delivery::keys::{KeyUse, KeyedAttempt};
use crate::delivery::messages::{self, Wakeup, intake};
use crate::delivery::{self, REMIND};
use crate::following::{self, Feeds};
use crate::handover::{self, Handover, Residents, RingKey};
use crate::letter::Body;
use crate::options::Options;
use crate::persist::{Moment, Policy, Signature, StoreLink};
use crate::settings::OperationOptions;
use crate::storage::health::StoreHealth;
use crate::storage::measured::MeasuredStore;
use crate::storage::queues::Queue;
use crate::storage::{Committer, Store, no_items, no_queues};
use crate::turn_changes::TurnChanges;
use crate::typed_calls::{JSON, check_arguments};

/// The prefix of Quark's own methods.
const SYSTEM: &str = "quark.";
/// Asks for the type's methods and their signatures, as a JSON list of pairs.
const METHODS: &str = "quark.methods";
/// Grace period after the stop deadline, for cancelled turns to end and their actors to be handed over.
const SHUTDOWN_GRACE: Duration = Duration::from_secs(1);

/// The stages of a directory, in their order.
const SERVING: u8 = 0;
/// The last silo takes no new requests, but finishes those that it has.
const DRAINING: u8 = 1;
const LEAVING: u8 = 2;
const DROPPED: u8 = 3;

/// Runs the actors of one type in one silo: activates them, runs their turns one at a time, and deactivates them.
pub struct ActorType<H: Host>(Arc<Directory<H>>);

pub(crate) struct Directory<H: Host> {
    this: Weak<Self>,
    options: Options,
    operations: OperationOptions,
    policy: Policy,
    /// Picks the requests whose turns need not wait for the commits of earlier ones.
    overlaps: fn(&Request) -> bool,
    host: H,
    link: Option<StoreLink>,
    caller: OnceLock<Caller>,
    /// For the silo's runtime, because turns may end on other threads.
    spawner: OnceLock<Spawner>,
    /// The time from which the type's times count, on the system's clock.
    epoch: Instant,
    stage: AtomicU8,
    /// The number of actors that have an object, or still write for one.
    live_count: AtomicUsize,
    table: Table<H>,
    deadlines: Deadlines<Slot<H>>,
    watchdog: Watchdog<H>,
    visits: Visits<H>,
    borrowings: Borrowings<H>,
    post: Post,
    key_reader: KeyReader,
    feeds: Arc<Feeds>,
    handover: Arc<Handover>,
    concessions: Concessions,
    store_health: Arc<StoreHealth>,
    metrics: TypeMetrics,
    last_errors: LastErrors,
    /// For the starts that fail because of the store.
    outage_log: LogThrottle,
    loop_watch: LoopWatch,
}

impl<H: Host> ActorType<H> {
    /// Creates a type without actors.
    pub fn new(name: impl Into<Text>, mut options: Options, host: H) -> Self {
        options.clamp_durations();
        let (name, epoch) = (name.into(), Instant::now());
        let (metrics, store_health) = (TypeMetrics::default(), Arc::<StoreHealth>::default());
        let committer =
            options.store.as_ref().map(|store| Committer::new(store, metrics.store(), store_health.clone()));
        options.store = options.store.map(|store| -> Arc<dyn Store> {
            Arc::new(MeasuredStore::new(store, metrics.store(), store_health.clone()))
        });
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
        let link = committer.zip(options.store.clone()).map(|(committer, store)| {
            StoreLink::new(committer, store, options.clock.clone(), options.encoding.clone())
        });
        let operations = host.operation_options().clamped();
        let overlaps: fn(&Request) -> bool = match (policy.has_store, operations.overlap_saves) {
            (false, _) => |_| false,
            (true, false) => errand::is_errand,
            // A reminder reads its row, and a loan shows the state to another silo.
            (true, true) => |request| !request.method_name().starts_with(SYSTEM),
        };
        Self(Arc::new_cyclic(|this: &Weak<Directory<H>>| Directory {
            this: this.clone(),
            deadlines: Deadlines::new(&options.clock, epoch),
            post: Post::new(&options.clock, operations.max_jobs),
            key_reader: KeyReader::default(),
            feeds: Arc::default(),
            operations,
            options,
            policy,
            overlaps,
            host,
            link,
            caller: OnceLock::new(),
            spawner: OnceLock::new(),
            epoch,
            stage: AtomicU8::new(SERVING),
            live_count: AtomicUsize::new(0),
            table: Table::new(),
            watchdog: Watchdog::new(),
            visits: Visits::new(),
            borrowings: Borrowings::new(),
            handover: Handover::new(name, this.clone()),
            concessions: Concessions::default(),
            store_health,
            metrics,
            last_errors: LastErrors::default(),
            outage_log: LogThrottle::default(),
            loop_watch: LoopWatch::default(),
        }))
    }

    /// Adds the type to a silo.
    pub fn join(self, silo: SiloBuilder) -> SiloBuilder {
        let this = self.0.clone();
        let silo = silo.actors(this.name().to_string(), Arc::new(self));
        let silo = match this.options.store.clone() {
            Some(store) => delivery::add_to(silo, &store, &this.options.clock)
                .storage_id_with_retries(move || store.id()),
            None => silo,
        };
        let silo = match &this.link {
            Some(link) => messages::reader::add_to(silo, link, &this.options.clock),
            None => silo,
        };
        let silo = match this.check_settings() {
            Ok(()) => silo,
            Err(error) => silo.storage_id(move || std::future::ready(Err(error))),
        };
        silo.before_requests(move |caller| this.begin(caller))
    }
}

impl<H: Host> Directory<H> {
    /// # Errors
    /// `INVALID_ARGUMENT` if the store lacks what the type needs, or two settings contradict each other.
    fn check_settings(&self) -> Result<()> {
        let has = |what: &str, problem: &str| {
            Error::new(ErrorKind::InvalidArgument, format!("{} has {what}: {problem}", self.name()))
        };
        if !self.operations.jobs.is_empty() {
            self.check_queues().map_err(|error| has("jobs", error.message()))?;
        }
        if self.operations.has_collections {
            self.item_store().map_err(|error| has("logs or maps", error.message()))?;
        }
        match self.options.save_every {
            Some(delay) if self.operations.overlap_saves => Err(has(
                &format!("overlap_saves and save_every={}", delay.as_secs_f64()),
                "replies wait for their save with the first, and do not with the second; set only one",
            )),
            _ => Ok(()),
        }
    }

    fn begin(&self, caller: &Caller) {
        let _ = self.caller.set(caller.clone());
        tokio::spawn(boxed(wake_actors(self.this.clone())));
        tokio::spawn(boxed(watch_steps(self.this.clone())));
        tokio::spawn(boxed(begin_rounds(self.this.clone())));
        tokio::spawn(boxed(LoopWatch::run(self.this.clone())));
        if self.policy.has_store {
            let this = self.this.clone();
            tokio::spawn(boxed(host::on_each_absence(caller, move || {
                this.upgrade().inspect(|this| this.distrust_objects());
            })));
        }
        self.handover.start(caller);
    }

    /// Has the live actors read their states again after an absence of this silo. Another one may have run them meanwhile, and
    /// this one learns of its eviction only if the membership has not forgotten it.
    fn distrust_objects(&self) {
        if self.handover.has_peers() {
            self.table.all(|_| true).iter().for_each(|slot| slot.tell(|actor, _| actor.distrust_object()));
        }
    }

    // ---- Requests ------------------------------------------------------------------------------------------------

    fn handle(&self, request: Request) {
        let method = request.method_name();
        if method.starts_with(SYSTEM) && method != REMIND && method != loans::LEND {
            return self.answer_system(request);
        }
        let is_interleaved = match self.check_request(&request) {
            Ok(is_interleaved) => is_interleaved,
            Err(error) => return request.refuse(error),
        };
        let (id, claim) =
            (request.envelope().actor_id.clone(), (method == loans::LEND).then(|| loans::claim_of(&request)));
        let is_guest = |request: &Request| request.method_name() == loans::LEND || errand::is_errand(request);
        self.deliver(&id, |actor, cx| {
            match claim.map_or(Ok(()), |claim| actor.check_life(cx, claim.origin)) {
                // Read with the table locked, so that a stop finds every actor that has accepted a request.
                _ if self.stage() != SERVING => cx.give_back(vec![Entry::Request(request)]),
                Err(error) => cx.refuse(vec![Entry::Request(request)], |_| error),
                Ok(()) => actor.accept(cx, host::queued(request), is_interleaved, is_guest),
            }
        });
    }

    /// Returns true if the request's method runs beside turns.
    ///
    /// # Errors
    /// `INVALID_ARGUMENT` if the type cannot take the request; `NOT_OWNER` for the errand of another silo.
    fn check_request(&self, request: &Request) -> Result<bool> {
        let (method, whole) = (request.method_name(), &*request.envelope().encoding);
        let (key, errand) = (CallKey::split(whole), errand::split(whole));
        let given = key.as_ref().map(|(encoding, _)| *encoding).or(errand.map(|(encoding, _)| encoding));
        self.check_encoding(given.unwrap_or(whole))?;
        let is_job = self.operations.is_job(method);
        match errand {
            Some((_, number)) if !self.post.errands().has(number) => return Err(errand::elsewhere()),
            None if is_job => {
                return Err(Error::invalid("method", method, "is a job: start it with enqueue"));
            }
            _ => {}
        }
        if let Some((_, key)) = key {
            key.check()?;
            self.check_queues()?;
            if request.is_one_way() || method.starts_with(SYSTEM) {
                return Err(Error::invalid(
                    "idempotency_key",
                    key.text(),
                    "this kind of call cannot have a key",
                ));
            }
        }
        Ok(self.runs_beside(method))
    }

    /// Returns true for an interleaved method or a job.
    fn runs_beside(&self, method: &str) -> bool {
        self.operations.is_job(method) || self.options.interleaved.iter().any(|name| name == method)
    }

    fn check_encoding(&self, given: &str) -> Result<()> {
        let own = &self.options.encoding;
        if given.is_empty() || given == own {
            Ok(())
        } else {
            Err(Error::invalid("encoding", given, &format!("{} takes {own}", self.name())))
        }
    }

    /// Returns the queue in which a message from outside would wait.
    ///
    /// # Errors
    /// `INVALID_ARGUMENT` if the type cannot take it.
    fn queue_for(&self, body: &Body) -> Result<Queue> {
        self.check_encoding(&body.encoding)?;
        let method = &*body.method;
        // A host that describes no parameters may read its arguments in any way.
        if self.options.encoding == JSON && !self.operations.parameters_of(method).is_empty() {
            check_arguments(&body.arguments)?;
        }
        if self.operations.is_job(method) {
            return Ok(Queue::JOBS);
        }
        if method.starts_with(SYSTEM) || self.runs_beside(method) {
            return Err(Error::invalid(
                "method",
                method,
                "takes no turn, so it cannot take a message; make it a turn or a job",
            ));
        }
        Ok(Queue::OUTSIDE)
    }

    /// Handles the request to store a message from outside.
    async fn take_in(self: Arc<Self>, mut request: Request) {
        let taken = async {
            self.check_queues()?;
            let silo = self.caller().zip(self.link()).ok_or_else(slot::silo_ended)?;
            intake::take_in(
                &request,
                silo,
                &self.operations,
                |body| self.queue_for(body),
                |name| _ = self.key_reader.take(request.actor_id(), name),
                || self.post.alarm().work(),
            )
            .await
        };
        match taken.await {
            Ok(()) => drop(request.reply(Bytes::new())),
            Err(error) => request.refuse(error),
        }
    }

    fn ask_turn(&self, id: &Text, ticket: Box<Ticket<Asked<H>>>) {
        if self.is_dropped() {
            return ticket.method.refuse(slot::silo_ended());
        }
        self.deliver(id, |actor, cx| match self.stage() {
            SERVING | DRAINING => actor.ask_turn(cx, ticket),
            _ => cx.give_back(vec![Entry::Ticket(ticket)]),
        });
    }

    /// Gives an event to the actor with this id, which is added if necessary.
    fn deliver(&self, id: &Text, event: impl FnOnce(&mut ActorOf<H>, &mut Cx<'_, H>)) {
        let new = || Slot::new(self.strong(), id.clone());
        let (slot, ((), aftermath)) = self.table.with(id, new, |slot| slot.apply(event));
        aftermath.finish(&slot).into_iter().for_each(Job::run);
    }

    /// Answers an internal request without activating an actor.
    fn answer_system(&self, mut request: Request) {
        let reply: Bytes = match request.method_name() {
            loans::RUN => return self.borrowings.run(request),
            loans::SAVE => return loans::save(self, request),
            intake::ENQUEUE => return self.spawn(self.strong().take_in(request)),
            following::FOLLOW => return self.follow(request),
            following::STATES => return self.list_states(request),
            messages::WAKE => {
                if self.check_queues().is_ok() {
                    let wakeup = Wakeup::decode(request.payload());
                    self.post.wake(&self.strong(), request.envelope().actor_id.clone(), wakeup);
                }
                Bytes::new()
            }
            watchdog::WAITS => {
                watchdog::answer(self.find(request.actor_id()).as_deref(), request.payload()).into()
            }
            METHODS => serde_json::to_vec(&self.options.methods).unwrap_or_default().into(),
            handover::TAKE | handover::CLAIM => match self.handover.answer(&request) {
                Some(answer) => answer,
                None => {
                    let problem = "the message about moves cannot be read, or is for another incarnation";
                    return request.refuse(Error::new(ErrorKind::Protocol, problem));
                }
            },
            other => {
                let error = Error::invalid("method", other, "is reserved and unknown to this version");
                return request.refuse(error);
            }
        };
        let _ = request.reply(reply);
    }

    fn follow(&self, request: Request) {
        let store = match self.item_store() {
            _ if !self.is_serving() => return request.give_back(),
            Ok(store) => store,
            Err(error) => return request.refuse(error),
        };
        let of_type = (self.options.encoding.clone(), self.operations.logs.as_deref());
        let Some(runtime) = self.spawner.get().map(Spawner::runtime) else {
            return request.refuse(slot::silo_ended());
        };
        let _entered = runtime.enter();
        runtime.spawn(self.feeds.take(request, store, of_type, self.max_payload()));
    }

    fn list_states(&self, request: Request) {
        match self.options.store.clone() {
            Some(store) => self.spawn(following::list_states(request, store, self.max_payload())),
            None => request.refuse(needs_store("lists of states")),
        }
    }

    // ---- The stop ------------------------------------------------------------------------------------------------

    /// Ends all actors and hands them over. Turns that still run at the deadline are cut off.
    async fn leave(&self, deadline: Instant) {
        self.stage.fetch_max(DRAINING, Ordering::AcqRel);
        self.post.cancel_jobs(|_| true);
        self.handover.leave(deadline).await;
        self.feeds.close(|_| true);
        // With nobody to take them, actors stay for their calls. A fifth of the time is left for their last writes.
        let last_calls = deadline - deadline.saturating_duration_since(Instant::now()) / 5;
        let mut kept = self.table.all(|_| true);
        until(last_calls, || {
            for slot in kept.extract_if(.., |slot| !slot.read(ActorOf::<H>::has_callers)) {
                slot.tell(|actor, cx| actor.leave(cx, EndReason::Stopped));
            }
            kept.is_empty() || self.handover.has_peers()
        })
        .await;
        self.stage.fetch_max(LEAVING, Ordering::AcqRel);
        self.end_all_within(&HashRanges::all(), EndReason::Stopped);
        let has_left = || self.live_count.load(Ordering::Acquire) == 0 && self.handover.is_done();
        if until(deadline, has_left).await {
            // Interleaved methods go on, and the new owners call this silo for their turns.
            until(deadline, || self.visits.is_empty() && self.post.is_idle()).await;
        } else {
            self.table.all(|_| true).iter().for_each(|slot| slot.tell(ActorOf::<H>::cut_off));
            until(Instant::now() + SHUTDOWN_GRACE, || has_left() && self.post.is_idle()).await;
        }
    }

    // ---- For its actors ------------------------------------------------------------------------------------------

    /// Returns the time on the type's clock, and that on the system's, which tests cannot move.
    fn times(&self) -> (Duration, Duration) {
        let elapsed = self.epoch.elapsed();
        (elapsed + self.options.clock.ahead(), elapsed)
    }

    fn right(&self, ring_key: &RingKey) -> Right {
        if self.winner_of(&ring_key.1).is_some() || self.is_dropped() {
            Right::Missing
        } else {
            self.handover.right(ring_key)
        }
    }

    fn winner_of(&self, id: &str) -> Option<Text> {
        self.concessions.winner(id)
    }

    fn concede(&self, id: Text, winner: Text) {
        if let Some(expiry) = self.caller().and_then(|caller| self.concessions.concede(caller, id, winner)) {
            self.spawn(expiry);
        }
    }

    fn count_live(&self, is_live: bool) {
        if is_live {
            self.live_count.fetch_add(1, Ordering::AcqRel);
        } else {
            self.live_count.fetch_sub(1, Ordering::AcqRel);
        }
    }

    /// Hands over or forgets an actor that has no object.
    fn actor_gone(&self, slot: &Arc<Slot<H>>) {
        self.handover.actor_ended(slot.ring_key());
        let (now, _) = self.times();
        self.table.remove_if(slot, || slot.read(|actor| actor.is_removable(now)));
    }

    /// Gives a state the type's schema.
    fn success(&self, state: Option<Bytes>, changes: TurnChanges) -> Success {
        Success { state: state.map(|data| self.policy.state(data)), changes }
    }

    fn keyed_attempt(&self, request: &Request, key: CallKey, now: Moment) -> KeyedAttempt {
        let usage = KeyUse {
            method: request.method_name(),
            arguments: request.payload(),
            encoding: &self.options.encoding,
            options: &self.operations,
            is_message: false,
            time_left: request.time_left(),
            may_take: self.options.turn_timeout,
        };
        KeyedAttempt::new(key, &usage, now)
    }

    fn check_reminders(&self) -> Result<()> {
        match &self.options.store {
            None => Err(needs_store("reminders")),
            Some(_) if self.policy.has_reminders => Ok(()),
            Some(_) => Err(Error::new(ErrorKind::InvalidArgument, "storage: this store keeps no reminders")),
        }
    }

    fn check_queues(&self) -> Result<()> {
        match &self.link {
            None => Err(needs_store("messages, jobs and keys")),
            Some(link) if !link.has_queues() => Err(no_queues()),
            Some(_) => Ok(()),
        }
    }

    fn item_store(&self) -> Result<Committer> {
        self.link.as_ref().ok_or_else(|| needs_store("logs and maps"))?.item_store().ok_or_else(no_items)
    }

    fn max_payload(&self) -> usize {
        self.caller().map_or(usize::MAX, Caller::max_payload)
    }

    /// Logs and counts the failure of a turn that has no caller.
    fn report_unawaited(&self, id: &str, method: &str, error: &Error) {
        if let Some(caller) = self.caller() {
            host::report_unawaited(caller, self.name(), id, method, error);
        }
    }

    /// Records how work without a caller has ended, so that inspection tools name it while it fails.
    fn report_work(&self, activity: Activity, id: &str, method: &str, error: Option<&Error>) {
        let work = ActorWork { activity, actor_type: self.name(), actor_id: id, method };
        match (self.caller(), error) {
            (Some(caller), Some(error)) => host::report_failure(caller, &work, error, None, None),
            (Some(caller), None) => host::report_recovery(caller, &work),
            (None, _) => {}
        }
    }

    /// Tells the supervising actor, if there is one, that a turn of this actor failed.
    fn notify_supervisor(&self, id: &str, error: &Error) {
        let Some(find) = &self.options.supervisor else { return };
        let supervisor = std::panic::catch_unwind(AssertUnwindSafe(|| find(id))).unwrap_or_else(|_| {
            tracing::error!(target: quark_core::HANDLER, actor_type = %self.name(), "the supervisor function panicked");
            None
        });
        let (Some(supervisor), Some(caller)) = (supervisor, self.caller()) else { return };
        let arguments = serde_json::json!([format!("{}/{id}", self.name()), error.message()]);
        let notification = caller.notify(supervisor, "on_child_failure", arguments.to_string());
        self.spawn(async move {
            if let Err(error) = notification.await {
                tracing::warn!(target: quark_core::HANDLER, %error, "a supervisor was not told of a failure");
            }
        });
    }

    /// Spawns a task on the silo's runtime, from any thread.
    fn spawn(&self, work: impl Future<Output = ()> + Send + 'static) {
        if let Some(spawner) = self.spawner.get() {
            spawner.spawn(boxed(work));
        }
    }

    /// Returns the way to the store, as long as the silo exists.
    fn link(&self) -> Option<&StoreLink> {
        self.link.as_ref().filter(|_| !self.is_dropped())
    }

    fn find(&self, id: &str) -> Option<Arc<Slot<H>>> {
        self.table.find(id)
    }

    fn stage(&self) -> u8 {
        self.stage.load(Ordering::Acquire)
    }

    /// Returns true in the last part of a stop, in which turns may be cut off.
    fn is_leaving(&self) -> bool {
        self.stage() >= LEAVING
    }

    fn strong(&self) -> Arc<Self> {
        self.this.upgrade().expect("it is borrowed")
    }

    fn is_serving(&self) -> bool {
        self.stage() == SERVING
    }

    fn is_dropped(&self) -> bool {
        self.stage() == DROPPED
    }

    fn name(&self) -> &Text {
        &self.policy.actor_type
    }

    fn caller(&self) -> Option<&Caller> {
        self.caller.get()
    }
}

impl<H: Host> Residents for Directory<H> {
    fn end_all_within(&self, ranges: &HashRanges, reason: EndReason) -> Vec<RingKey> {
        let is_within = |id: &str| ranges.contains(quark_core::hash_actor(self.name(), id));
        self.post.cancel_jobs(|id| is_within(id));
        self.feeds.close(is_within);
        let there = self.table.all(|slot| ranges.contains(slot.ring_key().0));
        let leaving = there.into_iter().filter(|slot| slot.tell(|actor, cx| actor.leave(cx, reason)));
        leaving.map(|slot| slot.ring_key().clone()).collect()
    }

    fn luggage(&self, ring_key: &RingKey) -> Option<Luggage> {
        self.find(&ring_key.1).map_or(Some(Luggage::default()), |slot| slot.read(ActorOf::<H>::luggage))
    }

    fn adopt(&self, ring_key: &RingKey, luggage: Luggage, replaces: bool) {
        if luggage != Luggage::default() || self.find(&ring_key.1).is_some() {
            self.deliver(&ring_key.1, |actor, cx| actor.adopt(cx, luggage, replaces));
        }
    }

    fn forget(&self, ring_key: &RingKey) {
        self.find(&ring_key.1).into_iter().for_each(|slot| slot.tell(|actor, cx| actor.forget(cx)));
    }

    fn resume(&self, ring_key: &RingKey, belongs_elsewhere: &dyn Fn() -> bool) -> bool {
        let has_right = self.right(ring_key) != Right::Missing;
        if !has_right && !belongs_elsewhere() {
            return false;
        }
        if let Some(slot) = self.find(&ring_key.1) {
            slot.tell(|actor, cx| actor.resume(cx, has_right));
        }
        true
    }
}

impl<H: Host> Handler for ActorType<H> {
    fn handle(&self, request: Request) {
        self.0.handle(request);
    }

    fn start(&self, runtime: &Handle) {
        let _ = self.0.spawner.set(Spawner::new(runtime.clone()));
    }

    fn collect_metrics(&self, metrics: &mut MetricSet) {
        self.0.metrics.collect(self.0.name(), metrics);
    }

    fn live_actors(&self) -> Option<usize> {
        Some(self.0.live_count.load(Ordering::Acquire))
    }

    fn longest_queue(&self) -> Option<(Text, usize)> {
        self.0.watchdog.longest_queue()
    }

    fn describe_actor(&self, actor_id: &str) -> Option<String> {
        serde_json::to_string(&self.0.find(actor_id)?.tell(|actor, cx| Description::of(actor, cx))?).ok()
    }

    fn actor_details(&self, actor_id: &str) -> Option<BoxFuture<'static, String>> {
        let details = Details::of(self.0.clone(), actor_id.into());
        Some(Box::pin(async { serde_json::to_string(&details.await).unwrap_or_default() }))
    }

    fn hand_over(&self, deadline: Instant) -> BoxFuture<'static, ()> {
        let this = self.0.clone();
        Box::pin(async move { this.leave(deadline).await })
    }
}

impl<H: Host> Drop for ActorType<H> {
    /// Breaks the reference cycles between the actors and their directory when the silo is gone.
    fn drop(&mut self) {
        self.0.stage.store(DROPPED, Ordering::Release);
        self.0.table.take_all().iter().for_each(Slot::shut_down);
        self.0.deadlines.alarm().end();
        self.0.post.alarm().end();
        self.0.post.cancel_jobs(|_| true);
        self.0.feeds.close(|_| true);
        self.0.watchdog.clear();
    }
}

/// Gives tasks one type, because tokio's code for a task is compiled for each.
fn boxed(task: impl Future<Output = ()> + Send + 'static) -> BoxFuture<'static, ()> {
    Box::pin(task)
}

fn needs_store(what: &str) -> Error {
    let message = format!(
        "storage: {what} need a store: give the silo storage=, such as sqlite:PATH or postgresql://HOST"
    );
    Error::new(ErrorKind::InvalidArgument, message)
}

/// Waits for a condition. Returns false at the deadline.
async fn until(deadline: Instant, mut condition: impl FnMut() -> bool) -> bool {
    while !condition() {
        if Instant::now() >= deadline {
            return false;
        }
        tokio::time::sleep(Duration::from_millis(2)).await;
    }
    true
}

/// Wakes the actors at their deadlines, until the type is dropped.
async fn wake_actors<H: Host>(directory: Weak<Directory<H>>) {
    let Some(alarm) = directory.upgrade().map(|this| this.deadlines.alarm().clone()) else { return };
    while alarm.wait().await {
        let Some(this) = directory.upgrade() else { return };
        let (now, _) = this.times();
        while let Some((deadline, slot)) = this.deadlines.take_due(now) {
            slot.upgrade().into_iter().for_each(|slot| slot.wake(deadline));
        }
    }
}

/// Begins the rounds that have waited for a retry, until the type is dropped.
async fn begin_rounds<H: Host>(directory: Weak<Directory<H>>) {
    let Some(alarm) = directory.upgrade().map(|this| this.post.alarm().clone()) else { return };
    while alarm.wait().await {
        let Some(this) = directory.upgrade() else { return };
        [Kind::Messages, Kind::Jobs].into_iter().for_each(|kind| this.post.begin_rounds(&this, kind));
    }
}

/// Runs the watchdog and updates the silo's health, until the type is dropped.
async fn watch_steps<H: Host>(directory: Weak<Directory<H>>) {
    let mut reported = None;
    loop {
        tokio::time::sleep(watchdog::CHECK_INTERVAL).await;
        let Some(this) = directory.upgrade() else { return };
        let slow_turn = this.watchdog.check();
        let problem = this.store_health.problem().or(this.loop_watch.problem()).or(slow_turn);
        if let Some(caller) = this.caller().filter(|_| problem != reported) {
            reported.clone_from(&problem);
            host::set_actor_problem(caller, this.name(), problem);
        }
    }
}
