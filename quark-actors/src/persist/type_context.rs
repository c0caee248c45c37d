//! What all parts of one actor type in one silo share: its settings, its ways to the store and the silo, and how far its stop is.

use std::collections::HashSet;
use std::sync::atomic::{AtomicU8, Ordering};
use std::sync::{Arc, Mutex, OnceLock};
use std::time::{Duration, SystemTime};

use quark_core::host::{self, Activity, ActorWork, Spawner};
use quark_core::{BoxFuture, Caller, Delivered, Error, ErrorKind, Result, Text};
use tokio::runtime::Handle;
use tokio::sync::Notify;
use tokio::time::Instant;

use crate::base::cron::Cron;
use crate::persist::options::Options;
use crate::persist::settings::OperationOptions;
use crate::persist::{Policy, Signature, StoreLink};
use crate::storage::{ActorKey, Committer, no_items, no_queues};
use crate::values::job_policy::JobPolicy;
use crate::values::letter::{Body, Letter};
use crate::values::task_slots::TaskSlots;
use crate::values::typed_calls::{JSON, check_arguments};

/// The prefix of Quark's own methods.
pub(crate) const SYSTEM: &str = "quark.";

/// The stages of a type, in their order.
#[derive(Clone, Copy)]
pub(crate) enum Stage {
    /// The silo stops. If it is the last one, it takes no new requests, but finishes those that it has.
    Draining = 1,
    /// All actors end.
    Leaving,
    /// The time for the stop is over.
    CutOff,
    /// The silo is gone.
    Dropped,
}

pub(crate) struct TypeContext {
    options: Options,
    operations: OperationOptions,
    policy: Policy,
    link: Option<StoreLink>,
    caller: OnceLock<Caller>,
    /// For the silo's runtime, because turns may end on other threads.
    spawner: OnceLock<Spawner>,
    /// The time from which the type's times count, on the system's clock.
    epoch: Instant,
    /// A [`Stage`], or 0 while the type serves.
    stage: AtomicU8,
    stage_reached: Notify,
    /// The places in the program about which it was warned.
    warned: Mutex<HashSet<String>>,
}

impl TypeContext {
    /// `committer` is that of the store in `options`.
    pub(crate) fn new(
        name: Text,
        options: Options,
        operations: OperationOptions,
        committer: Option<Committer>,
    ) -> Arc<Self> {
        let max_state =
            options.max_state.min(committer.as_ref().and_then(Committer::max_state).unwrap_or(usize::MAX));
        let link = committer.zip(options.store.clone()).map(|(committer, store)| {
            StoreLink::new(committer, store, options.clock.clone(), options.encoding.clone())
        });
        Self::with_link(name, options, operations, max_state, link)
    }

    /// Returns a type with default settings and no silo, for a program that has only the store.
    pub(crate) fn stand_in(name: Text, link: StoreLink) -> Arc<Self> {
        Self::stand_in_with(name, OperationOptions::default(), link)
    }

    /// The same with the settings that such a program knows.
    pub(crate) fn stand_in_with(name: Text, operations: OperationOptions, link: StoreLink) -> Arc<Self> {
        Self::with_link(name, Options::default(), operations, usize::MAX, Some(link))
    }

    fn with_link(
        name: Text,
        options: Options,
        operations: OperationOptions,
        max_state: usize,
        link: Option<StoreLink>,
    ) -> Arc<Self> {
        let policy = Policy {
            actor_type: name,
            encoding: options.encoding.clone(),
            schema: options.schema,
            default_state: options.default_state.clone(),
            max_state,
            has_store: options.store.is_some(),
            has_reminders: options.store.as_ref().is_some_and(|store| store.reminders().is_some()),
            save_every: options.save_every.filter(|_| options.store.is_some()),
            signature: Signature::random(),
        };

        let (caller, spawner, stage, stage_reached, warned) = Default::default();
        Arc::new(Self {
            options,
            operations,
            policy,
            link,
            caller,
            spawner,
            epoch: Instant::now(),
            stage,
            stage_reached,
            warned,
        })
    }

    // ---- Settings ------------------------------------------------------------------------------------------------

    pub(crate) fn name(&self) -> &Text {
        &self.policy.actor_type
    }

    pub(crate) fn key(&self, id: &Text) -> ActorKey {
        ActorKey::new(self.name().clone(), id.clone())
    }

    pub(crate) fn options(&self) -> &Options {
        &self.options
    }

    pub(crate) fn operations(&self) -> &OperationOptions {
        &self.operations
    }

    /// Returns the silo's slots if this is the type of a task.
    pub(crate) fn task_slots(&self) -> Option<&TaskSlots> {
        self.operations.task_slots.as_ref()
    }

    pub(crate) fn is_task(&self) -> bool {
        self.task_slots().is_some()
    }

    pub(crate) fn job_policy(&self) -> &'static JobPolicy {
        JobPolicy::of(self.is_task())
    }

    /// Marks a letter to this type as the start of a task if it is one.
    pub(crate) fn addressed(&self, letter: Letter) -> Letter {
        if self.is_task() { letter.with_terms(|terms| terms.is_task = true) } else { letter }
    }

    pub(crate) fn policy(&self) -> &Policy {
        &self.policy
    }

    /// # Errors
    /// `INVALID_ARGUMENT` if the store lacks what the type needs, or settings cannot be used.
    pub(crate) fn check_settings(&self) -> Result<()> {
        let has = |what: &str, problem: &str| {
            Error::new(ErrorKind::InvalidArgument, format!("{} has {what}: {problem}", self.name()))
        };
        if !self.operations.jobs.is_empty() {
            let of_task = |problem| {
                Error::new(ErrorKind::InvalidArgument, format!("{} is a task: {problem}", self.name()))
            };
            self.check_queues().map_err(|error| {
                if self.is_task() {
                    of_task(error.message().to_owned())
                } else {
                    has("jobs", error.message())
                }
            })?;
        }
        if !self.operations.crons.is_empty() {
            self.check_reminders().map_err(|error| has("cron times", error.message()))?;
        }
        if self.operations.has_collections {
            self.item_store().map_err(|error| has("logs or maps", error.message()))?;
        }
        if let Some((method, _)) = self.operations.job_timeouts.iter().find(|(_, timeout)| timeout.is_zero())
        {
            return Err(has(&format!("the job {method}"), "timeout=0: must be above 0"));
        }
        self.operations.retry_policy.check().map_err(|error| has("a retry_policy", error.message()))?;
        match self.options.save_every {
            Some(delay) if self.operations.overlap_saves => Err(has(
                &format!("overlap_saves and save_every={}", delay.as_secs_f64()),
                "replies wait for their save with the first, and do not with the second; set only one",
            )),
            _ => Ok(()),
        }
    }

    /// Returns true for an interleaved method or a job.
    pub(crate) fn runs_beside(&self, method: &str) -> bool {
        self.operations.is_job(method) || self.options.interleaved.iter().any(|name| name == method)
    }

    pub(crate) fn check_encoding(&self, given: &str) -> Result<()> {
        let own = &self.options.encoding;
        if given.is_empty() || given == own {
            Ok(())
        } else {
            Err(Error::invalid("encoding", given, &format!("{} takes {own}", self.name())))
        }
    }

    /// Checks a message for this type. Returns true if it is a job.
    ///
    /// # Errors
    /// `INVALID_ARGUMENT` if the type cannot take it.
    pub(crate) fn check_message(&self, body: &Body) -> Result<bool> {
        self.check_encoding(&body.encoding)?;
        let method = &*body.method;
        // A host that describes no parameters may read its arguments in any way.
        if self.options.encoding == JSON && !self.operations.parameters_of(method).is_empty() {
            check_arguments(&body.arguments)?;
        }
        if body.is_task() && !self.is_task() {
            return Err(Error::invalid("name", &**self.name(), "is a type of actors, not a task"));
        }
        if self.operations.is_job(method) {
            return Ok(true);
        }
        if body.terms.as_ref().is_some_and(|terms| terms.needs_job()) {
            return Err(Error::invalid(
                "method",
                method,
                "is no job, so it takes no delay, priority or if_exists",
            ));
        }
        if method.starts_with(SYSTEM) || self.runs_beside(method) {
            let problem = "takes no turn, so it cannot take a message; make it a turn or a job";
            return Err(Error::invalid("method", method, problem));
        }
        Ok(false)
    }

    // ---- The store -----------------------------------------------------------------------------------------------

    /// Returns the way to the store.
    ///
    /// # Errors
    /// `NOT_RUNNING` once the silo is gone; `INVALID_ARGUMENT` without a store.
    pub(crate) fn link(&self) -> Result<&StoreLink> {
        if self.has_reached(Stage::Dropped) {
            return Err(silo_ended());
        }
        self.link.as_ref().ok_or_else(|| needs_store("messages, jobs and keys"))
    }

    pub(crate) fn check_reminders(&self) -> Result<()> {
        match &self.options.store {
            None => Err(needs_store("reminders")),
            Some(_) if self.policy.has_reminders => Ok(()),
            Some(_) => Err(Error::new(ErrorKind::InvalidArgument, "storage: this store keeps no reminders")),
        }
    }

    pub(crate) fn check_queues(&self) -> Result<()> {
        let link = self.link.as_ref().ok_or_else(|| needs_store("messages, jobs and keys"))?;
        if link.has_queues() { Ok(()) } else { Err(no_queues()) }
    }

    pub(crate) fn item_store(&self) -> Result<Committer> {
        self.link.as_ref().ok_or_else(|| needs_store("logs and maps"))?.item_store().ok_or_else(no_items)
    }

    // ---- Time ----------------------------------------------------------------------------------------------------

    /// Returns the date that the type's actors go by: that of the store, if it is known.
    pub(crate) fn now(&self) -> SystemTime {
        self.link.as_ref().and_then(StoreLink::estimated_time).unwrap_or_else(|| self.options.clock.now())
    }

    pub(crate) fn epoch(&self) -> Instant {
        self.epoch
    }

    /// Returns the time since the epoch on the type's clock, and that on the system's, which tests cannot move.
    pub(crate) fn times(&self) -> (Duration, Duration) {
        let elapsed = self.epoch.elapsed();
        (elapsed + self.options.clock.ahead(), elapsed)
    }

    // ---- The silo ------------------------------------------------------------------------------------------------

    pub(crate) fn set_runtime(&self, runtime: &Handle) {
        let _ = self.spawner.set(Spawner::new(runtime.clone()));
    }

    pub(crate) fn set_caller(&self, caller: &Caller) {
        let _ = self.caller.set(caller.clone());
    }

    pub(crate) fn runtime(&self) -> Option<&Handle> {
        self.spawner.get().map(Spawner::runtime)
    }

    /// Returns the silo, once it takes requests.
    pub(crate) fn caller(&self) -> Option<&Caller> {
        self.caller.get()
    }

    pub(crate) fn max_payload(&self) -> usize {
        self.caller().map_or(usize::MAX, Caller::max_payload)
    }

    /// Spawns a future on the silo's runtime, from any thread. It is boxed, because tokio's code is compiled for each type.
    pub(crate) fn spawn(&self, work: impl Future<Output = ()> + Send + 'static) {
        if let Some(spawner) = self.spawner.get() {
            spawner.spawn(Box::pin(work) as BoxFuture<'static, ()>);
        }
    }

    /// Records how work without a caller has ended, so that inspection tools name it while it fails.
    pub(crate) fn report_work(&self, activity: Activity, id: &str, method: &str, error: Option<&Error>) {
        let work = ActorWork::new(activity, self.name(), id, method);
        match (self.caller(), error) {
            (Some(caller), Some(error)) => host::report_failure(caller, &work, error, None, None),
            (Some(caller), None) => host::report_recovery(caller, &work),
            (None, _) => {}
        }
    }

    /// Returns true the first time that a place in the program is named.
    pub(crate) fn is_first_warning(&self, place: &str) -> bool {
        self.warned.lock().expect("no panic while locked").insert(place.to_owned())
    }

    /// Warns once of a cron expression that does not mean what it seems to. It is not refused, because stored reminders have it.
    pub(crate) fn check_meaning(&self, cron: &Cron) {
        if let Some(surprise) = cron.surprise()
            && self.is_first_warning(&format!("cron {}", cron.expression()))
        {
            tracing::warn!(target: quark_core::HANDLER, actor_type = %self.name(), cron = cron.expression(), %surprise,
                "a cron expression may not do what it seems to");
        }
    }

    pub(crate) fn is_serving(&self) -> bool {
        !self.has_reached(Stage::Draining)
    }

    /// Returns true once nothing waits for the store any longer, because the silo has ended or the time for its stop is over.
    pub(crate) fn is_cut_off(&self) -> bool {
        self.has_reached(Stage::CutOff) || !self.caller().is_some_and(Caller::is_running)
    }

    pub(crate) fn has_reached(&self, stage: Stage) -> bool {
        self.stage.load(Ordering::Acquire) >= stage as u8
    }

    pub(crate) fn reach(&self, stage: Stage) {
        self.stage.fetch_max(stage as u8, Ordering::AcqRel);
        self.stage_reached.notify_waiters();
    }

    pub(crate) async fn stop_begins(&self) {
        let reached = self.stage_reached.notified();
        if self.is_serving() {
            reached.await;
        }
    }

    /// Runs this work until it ends, or until the silo begins to stop.
    pub(crate) async fn until_stop(&self, work: impl Future<Output = ()>) {
        tokio::select! {
            biased;
            () = self.stop_begins() => {}
            () = work => {}
        }
    }
}

pub(crate) fn needs_store(what: &str) -> Error {
    let message = format!(
        "storage: {what} need a store: give the silo storage=, such as sqlite:PATH or postgresql://HOST"
    );
    Error::new(ErrorKind::InvalidArgument, message)
}

/// A silo that was dropped is like a killed one: its remaining turns store nothing.
pub(crate) fn silo_ended() -> Error {
    Error::new(ErrorKind::NotRunning, "the silo has ended").with_delivered(Delivered::No)
}
