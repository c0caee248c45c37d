//! An actor type as a handler of its silo: puts its parts together, and sends each request to the one that takes it.

use std::sync::{Arc, Weak};
use std::time::Duration;

use bytes::Bytes;
use quark_core::host::{self, CallKey};
use quark_core::metrics::{JobTrouble, MetricSet, WorkerLoad};
use quark_core::{BoxFuture, Caller, Error, ErrorKind, Handler, Request, Result, SiloBuilder, Text, shaped};
use tokio::runtime::Handle;
use tokio::time::{Instant, sleep, sleep_until, timeout_at};

use super::step::{IS_JOB, IS_TASK};
use crate::engine::actors::directory::{Directory, Mailboxes, Runner as _};
use crate::engine::actors::interleave::wire;
use crate::engine::actors::{following, handover};
use crate::engine::controls;
use crate::engine::handles::book;
use crate::engine::inspect::{Details, HangWatch, LoopWatch, Reports, TypeMetrics, watchdog};
use crate::engine::jobs::retention;
use crate::engine::jobs::start_writer::{OwnType, StartWriter};
use crate::engine::messages::intake;
use crate::engine::reminders::declared_crons::{self, DECLARE, DECLARED};
use crate::engine::reminders::notice::REMIND;
use crate::engine::runs::holders;
use crate::engine::tasks::task_queues::TaskQueues;
use crate::engine::tasks::{last_runs, worker};
use crate::engine::wakeup::{RESUME, WAKE, Wakeup};
use crate::engine::{held_jobs, job_requests, scanner};
use crate::host::{Host, Hosted, LateClaims};
use crate::persist::options::Options;
use crate::persist::settings::OperationOptions;
use crate::persist::type_context::{SYSTEM, Stage, TypeContext, needs_store, silo_ended};
use crate::rules::actors::{Description, Entry};
use crate::rules::runs::{Operation, Purpose};
use crate::storage::health::StoreHealth;
use crate::storage::measured::MeasuredStore;
use crate::storage::{Committer, Store};
use crate::values::refusal::respond;
use crate::values::task_slots::TaskSlots;

/// Asks for the type's methods and their signatures, as a JSON list of pairs.
const METHODS: &str = "quark.methods";
/// The code of jobs is looked at in one of this many rounds of the watchdog.
const ROUNDS_FOR_HANGS: u64 = 10;
/// The time between two updates of the health while a type has no work. A worker polls on the same beat.
const IDLE_INTERVAL: Duration = Duration::from_millis(100);
const LATE: &str =
    "this worker claims no tasks, because those before could not begin: its threads are all blocked or busy";

/// Runs the actors of one type in one silo: activates them, runs their turns one at a time, and deactivates them.
pub struct ActorType<H: Host>(
    Arc<Directory<Hosted<H>>>,
    /// The address of the store that it was given, which its other types may share.
    usize,
);

impl<H: Host> ActorType<H> {
    /// Creates a type without actors.
    pub fn new(name: impl Into<Text>, options: Options, host: H) -> Self {
        Self::with(name.into(), options, host.operation_options(), host)
    }

    /// Creates the type of a task. Its host has the one job [`TASK_METHOD`](crate::host::TASK_METHOD), and no state. The silo claims such
    /// jobs from the store while it has a free slot, whichever silo owns their ids.
    pub fn task(name: impl Into<Text>, options: Options, host: H, slots: &TaskSlots) -> Self {
        let mut operations = host.operation_options();
        (operations.max_jobs, operations.task_slots) = (slots.count(), Some(slots.clone()));
        Self::with(name.into(), options, operations, host)
    }

    fn with(name: Text, mut options: Options, operations: OperationOptions, host: H) -> Self {
        options.clamp_durations();
        let (metrics, health) = (TypeMetrics::default(), Arc::<StoreHealth>::default());
        // The ending of one task and the claim of the next share a batch, whatever their names.
        let lanes = operations.task_slots.as_ref().map(TaskSlots::lanes).unwrap_or_default();
        let committer = |store| Committer::with_lanes(store, metrics.store(), health.clone(), lanes);
        let committer = options.store.as_ref().map(committer);
        let measured = |store| -> Arc<dyn Store> {
            Arc::new(MeasuredStore::new(store, metrics.store(), health.clone()))
        };
        let address = options.store.as_ref().map_or(0, |store| Arc::as_ptr(store).addr());
        options.store = options.store.map(measured);
        let context = TypeContext::new(name, options, operations.clamped(), committer);
        let reports = Reports::new(context.clone(), metrics, health);
        Self(
            Directory::new(context.clone(), |mailboxes| Hosted::new(host, &context, mailboxes, reports)),
            address,
        )
    }

    /// Adds the type to a silo.
    pub fn join(self, silo: SiloBuilder) -> SiloBuilder {
        let (directory, context, address) = (self.0.clone(), self.0.context().clone(), self.1);
        let mut silo = scanner::add_to(silo.actors(context.name().to_string(), Arc::new(self)), &context);
        if let Some(store) = context.options().store.clone() {
            silo = silo.storage_id_with_retries(address, move || store.id());
        }
        if let Err(error) = context.check_settings() {
            silo = silo.storage_id(move || std::future::ready(Err(error)));
        }
        silo.before_requests(move |caller| {
            context.set_runtime(&Handle::current());
            context.set_caller(caller);
            context.spawn(directory.runner().dispatcher().clone().run());
            context.spawn(watch(Arc::downgrade(&directory), caller.clone()));
            directory.begin(caller);
            directory.runner().dispatcher().follow_orders(caller);
            controls::declare_secrets(&context, context.operations().secrets.clone());
            TaskQueues::declare(&context, caller);
            worker::add(directory.runner().dispatcher(), caller);
            held_jobs::watch(directory.runner().dispatcher(), caller);
            declared_crons::keep(&context, caller);
            retention::declare(&context, caller);
        })
    }

    /// # Errors
    /// `INVALID_ARGUMENT` if the type cannot take the request.
    fn purpose_of(&self, request: &Request) -> Result<Purpose> {
        let (context, method, whole) =
            (self.0.context(), request.method_name(), &*request.envelope().encoding);
        let keyed = CallKey::split(whole);
        context.check_encoding(keyed.as_ref().map_or(whole, |(encoding, _)| encoding))?;
        let Some((_, key)) = keyed else {
            return Ok(match method {
                REMIND => Purpose::Reminder,
                DECLARE => Purpose::Declaration,
                wire::LEND => Purpose::RemoteTurn,
                _ => Purpose::Call,
            });
        };
        key.check()?;
        context.check_queues()?;
        if request.is_one_way() || method.starts_with(SYSTEM) {
            return Err(Error::invalid("idempotency_key", key.text(), "this kind of call cannot have a key"));
        }
        let operation = Operation::keyed_call(&context.key(&request.envelope().actor_id), method, key.text());
        Ok(Purpose::Keyed(Arc::new((key, operation))))
    }

    /// Answers an internal request without activating an actor.
    fn answer_system(&self, mut request: Request) {
        let (directory, context, hosted) = (&self.0, self.0.context(), self.0.runner());
        let reply: Bytes = match request.method_name() {
            wire::RUN => return hosted.run_remote_turn(request),
            wire::SAVE => return crate::host::save_remote_turn(directory.find(request.actor_id()), request),
            intake::ENQUEUE => return context.spawn(take_in(directory.clone(), request)),
            book::ASK => {
                return context.spawn(job_requests::answer(hosted.dispatcher().clone(), request));
            }
            following::FOLLOW => return self.follow(request),
            following::STATES => {
                return match context.options().store.clone() {
                    Some(store) => {
                        context.spawn(following::list_states(request, store, context.max_payload()));
                    }
                    None => request.refuse(needs_store("lists of states")),
                };
            }
            method @ (WAKE | RESUME) => {
                if context.check_queues().is_ok() {
                    hosted
                        .dispatcher()
                        .wake(request.envelope().actor_id.clone(), Wakeup::decode(method, request.payload()));
                }
                Bytes::new()
            }
            holders::HOLDS => hosted.dispatcher().answer_holds(&request),
            watchdog::WAITS => {
                watchdog::answer(directory.find(request.actor_id()).as_deref(), request.payload()).into()
            }
            DECLARED => declared_crons::declaration(context),
            IS_TASK => context.is_task().to_string().into(),
            IS_JOB => {
                let is_job = context.operations().is_job(&String::from_utf8_lossy(request.payload()));
                (is_job && context.check_encoding(&request.envelope().encoding).is_ok()).to_string().into()
            }
            METHODS => serde_json::to_vec(&context.options().methods).unwrap_or_default().into(),
            handover::TAKE | handover::CLAIM => match directory.handover().answer(&request) {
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
        let context = self.0.context();
        let store = match context.item_store() {
            _ if !context.is_serving() => return request.give_back(),
            Ok(store) => store,
            Err(error) => return request.refuse(error),
        };
        let of_type = (context.options().encoding.clone(), context.operations().logs.as_deref());
        let Some(runtime) = context.runtime() else { return request.refuse(silo_ended()) };
        let _entered = runtime.enter();
        let has_arrived = Mailboxes::has_right(&*self.0, &request.envelope().actor_id);
        runtime.spawn(self.0.runner().feeds().take(
            request,
            store,
            of_type,
            context.max_payload(),
            has_arrived,
        ));
    }
}

impl<H: Host> Handler for ActorType<H> {
    fn handle(&self, request: Request) {
        let (context, method) = (self.0.context(), request.method_name());
        if method.starts_with(SYSTEM) && !matches!(method, REMIND | DECLARE | wire::LEND) {
            return self.answer_system(request);
        }
        if context.operations().is_job(method) {
            return context.spawn(job_requests::call(context.clone(), request));
        }
        let purpose = match self.purpose_of(&request) {
            Ok(purpose) => purpose,
            Err(error) => return request.refuse(error),
        };
        let (id, is_interleaved) = (request.envelope().actor_id.clone(), context.runs_beside(method));
        let claim = matches!(purpose, Purpose::RemoteTurn).then(|| wire::claim_of(&request));
        self.0.tell(&id, |actor, cx| {
            match claim.map_or(Ok(()), |claim| actor.check_generation(cx, claim.origin)) {
                _ if !context.is_serving() => cx.give_back(vec![Entry::Request(request, purpose)]),
                Err(error) => cx.refuse(vec![Entry::Request(request, purpose)], |_| error),
                Ok(()) => actor.accept(cx, host::queued(request), purpose, is_interleaved),
            }
        });
    }

    fn start(&self, runtime: &Handle) {
        self.0.context().set_runtime(runtime);
    }

    fn collect_metrics(&self, metrics: &mut MetricSet) {
        self.0.runner().reports().metrics().collect(self.0.context().name(), metrics);
    }

    fn job_troubles(&self) -> Vec<JobTrouble> {
        self.0.runner().dispatcher().job_troubles()
    }

    fn worker_load(&self) -> Option<WorkerLoad> {
        self.0.runner().dispatcher().worker_load()
    }

    fn may_have_method(&self, method: &str) -> bool {
        let context = self.0.context();
        let methods = &context.options().methods;
        methods.is_empty()
            || methods.iter().any(|(name, _)| name == method)
            || context.operations().is_job(method)
            || self.0.runner().host().private_methods().contains(&method)
    }

    fn reads_shapes(&self) -> bool {
        shaped::is_possible_in(&self.0.context().options().encoding)
    }

    fn live_actors(&self) -> Option<usize> {
        Some(self.0.live_count())
    }

    fn longest_queue(&self) -> Option<(Text, usize)> {
        watchdog::longest_queue(&self.0)
    }

    fn describe_actor(&self, actor_id: &str) -> Option<String> {
        serde_json::to_string(&self.0.find(actor_id)?.tell(|actor, cx| Description::of(actor, cx))?).ok()
    }

    fn actor_details(&self, actor_id: &str) -> Option<BoxFuture<'static, String>> {
        let (directory, id) = (self.0.clone(), Text::from(actor_id));
        Some(Box::pin(async move {
            let hosted = directory.runner();
            let details = Details::of(&directory, hosted.host().insight(), hosted.reports(), id).await;
            serde_json::to_string(&details).unwrap_or_default()
        }))
    }

    fn finish_code(&self, limit: Option<Instant>) -> BoxFuture<'static, ()> {
        let (dispatcher, context) = (self.0.runner().dispatcher(), self.0.context());
        context.task_slots().inspect(|slots| slots.close());
        if !context.is_task() {
            dispatcher.claimed_jobs().iter().for_each(|job| job.note_stop());
        }
        if limit.is_none() {
            dispatcher.executor().running().lift_limit_of_steps();
        }
        let caller = context.caller().filter(|caller| worker::is_first(dispatcher, caller)).cloned();
        Box::pin(async move {
            if let Some(caller) = caller {
                last_runs::finish(&caller, limit).await;
            }
        })
    }

    fn before_leaving(&self, deadline: Instant) -> BoxFuture<'static, ()> {
        let (dispatcher, context) = (self.0.runner().dispatcher().clone(), self.0.context().clone());
        Box::pin(async move {
            let is_last = |caller: &Caller| {
                caller.view().ring_of_actors(context.name()).silos().all(|id| id == caller.id())
            };
            let has_successor = async {
                while context.caller().is_some_and(is_last) {
                    sleep(IDLE_INTERVAL).await;
                }
            };
            // Once the last silo has left its rings, the calls of its running steps find nobody.
            let steps_end = async {
                let _ = timeout_at(deadline, dispatcher.executor().running().close()).await;
                dispatcher.executor().running().outwait_steps().await;
            };
            tokio::select! {
                biased;
                () = has_successor => {}
                () = steps_end => {}
            }
        })
    }

    fn limits_its_stop(&self) -> bool {
        true
    }

    fn hand_over(&self, deadline: Instant) -> BoxFuture<'static, ()> {
        let directory = self.0.clone();
        Box::pin(async move {
            let dispatcher = directory.runner().dispatcher();
            directory.leave(deadline, dispatcher.executor().running().outwait_steps()).await;
        })
    }
}

impl<H: Host> Drop for ActorType<H> {
    fn drop(&mut self) {
        self.0.end();
        self.0.runner().dispatcher().end();
        self.0.runner().feeds().close(|_| true);
    }
}

/// Handles the request to store a message from outside.
async fn take_in<H: Host>(directory: Arc<Directory<Hosted<H>>>, request: Request) {
    let (context, hosted) = (directory.context(), directory.runner());
    let taken = async {
        context.check_queues()?;
        let (caller, dispatcher) = (context.caller().ok_or_else(silo_ended)?, hosted.dispatcher());
        let own_type = OwnType {
            options: context.operations(),
            offer: &|to, job| dispatcher.offer(&to.actor_id, job),
            uses_key: &|name| _ = hosted.key_reader().take(request.actor_id(), name),
        };
        let wake = &|to, wakeup: Wakeup| wakeup.send(caller, to, dispatcher.work());
        let writer = StartWriter::new(context.link()?, wake, Some(own_type));
        intake::take_in(&request, writer, |body| context.check_message(body).map(Some)).await
    };
    let result = taken.await;
    respond(request, result);
}

/// Waits for at most `interval`. A type without work waits longer, unless work arrives, and then true is returned.
async fn pause<H: Host>(directory: &Weak<Directory<Hosted<H>>>, caller: &Caller, interval: Duration) -> bool {
    let (rest, until_assignment) = directory.upgrade().map_or((None, None), |this| {
        let dispatcher = this.runner().dispatcher();
        (dispatcher.rest(interval), this.watched().until_assignment().filter(|_| dispatcher.is_idle()))
    });
    let has_rested = match (rest, until_assignment) {
        (Some(rest), _) => rest.await,
        (None, Some(work)) => timeout_at(host::next_beat(caller, IDLE_INTERVAL), work).await.is_err(),
        (None, None) => false,
    };
    if !has_rested {
        sleep_until(host::next_beat(caller, interval)).await;
    }
    has_rested
}

/// Runs the watchdog and the watch on the event loop, and updates the silo's health, until the type is dropped.
async fn watch<H: Host>(directory: Weak<Directory<Hosted<H>>>, caller: Caller) {
    let loop_watch = LoopWatch::default();
    let watch_assignments = async {
        let (mut reported, mut hangs) = (None, HangWatch::default());
        let mut round = 0_u64;
        loop {
            round += 1;
            if pause(&directory, &caller, watchdog::CHECK_INTERVAL).await {
                round = round.next_multiple_of(ROUNDS_FOR_HANGS);
            }
            let Some(this) = directory.upgrade().filter(|this| !this.context().has_reached(Stage::Dropped))
            else {
                return;
            };
            let (hosted, slow_turn) = (this.runner(), watchdog::check(&this, round));
            if !this.context().operations().jobs.is_empty() {
                hosted.dispatcher().watch_queue(caller.view().version());
            }
            if round.is_multiple_of(ROUNDS_FOR_HANGS) {
                let lost = hosted.host().task_threads().map(|threads| threads.lost(this.context().name()));
                let jobs = hosted.dispatcher().claimed_jobs().into_iter().filter(|job| !job.is_given_up());
                let mut running = lost.unwrap_or_default();
                running
                    .extend(jobs.map(|job| (job.stored_job().actor().actor_id.clone(), job.code().clone())));
                hangs.check(this.context(), running, hosted.host().insight()).await;
            }
            let is_late = hosted.host().late_claims().is_some_and(LateClaims::are_problem);
            let late = is_late.then(|| LATE.to_owned());
            let problem = hosted
                .reports()
                .store_problem()
                .or(loop_watch.problem())
                .or(slow_turn)
                .or(hangs.problem())
                .or(late);
            let problem = problem.or_else(|| hosted.dispatcher().problem());
            if problem != reported {
                reported.clone_from(&problem);
                host::set_actor_problem(&caller, this.context().name(), problem);
            }
        }
    };
    let watch_loop = async {
        let mut account = LoopWatch::account();
        loop {
            pause(&directory, &caller, LoopWatch::INTERVAL).await;
            let Some(this) = directory.upgrade() else { return };
            let Some(insight) = this.runner().host().insight().filter(|insight| insight.has_loop()) else {
                return;
            };
            if !this.watched().is_empty() || this.runner().has_interleaved() {
                loop_watch.check(this.context(), insight, &mut account).await;
            }
        }
    };
    tokio::join!(watch_assignments, watch_loop);
}
