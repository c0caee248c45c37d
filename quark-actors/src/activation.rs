//! One actor: its lifecycle, its live object and its stored state.
//!
//! Each event locks the actor and advances its state machine. Requests are answered and jobs are run without the lock,
//! because both may call the actor again.

mod deactivation;
mod description;
mod handover;
mod mailbox;
mod record;
mod start;
mod turn_end;

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, LazyLock, Mutex, MutexGuard};
use std::time::Duration;

use quark_core::host::{self, RequestScope, Turn};
use quark_core::{Error, ErrorKind, Text, hash_actor};

pub(crate) use self::mailbox::MailboxEntry;
use self::record::Waiter;
use crate::actor_type::Type;
use crate::clock::WorkGuard;
use crate::handover_rules::RingKey;
use crate::host::{Host, Job, StoredState, Then, Work};
use crate::lifecycle::{ActorLifecycle, LifecycleStep, Phase};
use crate::persist::{RecordWriter, Task};
use crate::reminders::{REMIND, RunningReminder};
use crate::timers::Timers;

/// Cancels a running turn.
pub(crate) type Cancel = Box<dyn FnOnce() + Send>;

pub(crate) struct Activation<H: Host> {
    actor_type: Arc<Type<H>>,
    ring_key: RingKey,
    state: Mutex<ActivationState<H>>,
}

/// The mutable part of an activation, behind its lock.
pub(crate) struct ActivationState<H: Host> {
    pub(crate) lifecycle: ActorLifecycle<MailboxEntry<H>>,
    pub(crate) object: Option<Arc<H::Object>>,
    writer: RecordWriter<Waiter<H>>,
    /// The payload bytes of the queued requests.
    waiting_bytes: usize,
    /// The number of the current or last turn, activation or deactivation.
    pub(crate) turn: u64,
    pub(crate) turn_began: Duration,
    /// The time at which the last call ended.
    pub(crate) last_used: Duration,
    /// The time at which the current object was activated.
    pub(crate) activated_at: Duration,
    /// Distinguishes the successive objects of this actor.
    pub(crate) generation: u32,
    pub(crate) cancel: Option<Cancel>,
    /// The actor is queued for an idle check.
    pub(crate) in_idle_queue: bool,
    /// The actor is monitored for deadlocks and turn timeouts.
    pub(crate) is_watched: bool,
    /// The actor is listed as waiting for the right to start.
    is_blocked: bool,
    pub(crate) timers: Option<Box<Timers>>,
    /// The reminder that triggered the running turn.
    pub(crate) reminder: Option<Box<RunningReminder>>,
    /// The deactivation or deletion that the activation hook asked for. It follows the first successful turn.
    pub(crate) after_first_turn: Option<Then>,
    /// The running turn is a timer tick.
    pub(crate) is_tick: bool,
    /// Makes a test clock wait for the running turn or deactivation, if the clock triggered it.
    pub(crate) work_guard: WorkGuard,
}

/// Numbers the turns of all actors. Starts at a random value, so that turns on different silos are unlikely to share a number.
static NEXT_TURN: LazyLock<AtomicU64> = LazyLock::new(|| AtomicU64::new(fastrand::u64(1..1 << 62)));

impl<H: Host> ActivationState<H> {
    pub(crate) fn object(&self) -> Option<Arc<H::Object>> {
        self.object.clone()
    }

    /// Returns true if the actor can be removed from the table without losing anything.
    pub(crate) fn is_removable(&self, now: Duration) -> bool {
        self.lifecycle.is_over() && self.writer.is_empty() && !self.lifecycle.failed_recently(now)
    }
}

impl<H: Host> Activation<H> {
    pub(crate) fn new(actor_type: Arc<Type<H>>, id: Text) -> Arc<Self> {
        let state = ActivationState {
            lifecycle: ActorLifecycle::default(),
            object: None,
            writer: RecordWriter::default(),
            waiting_bytes: 0,
            turn: 0,
            turn_began: Duration::ZERO,
            last_used: Duration::ZERO,
            activated_at: Duration::ZERO,
            generation: 0,
            cancel: None,
            in_idle_queue: false,
            is_watched: false,
            is_blocked: false,
            timers: None,
            reminder: None,
            after_first_turn: None,
            is_tick: false,
            work_guard: WorkGuard::default(),
        };
        let ring_key = (hash_actor(&actor_type.name, &id), id);
        Arc::new(Self { actor_type, ring_key, state: Mutex::new(state) })
    }

    pub(crate) fn id(&self) -> &Text {
        &self.ring_key.1
    }

    pub(crate) fn ring_key(&self) -> &RingKey {
        &self.ring_key
    }

    pub(crate) fn actor_type(&self) -> &Arc<Type<H>> {
        &self.actor_type
    }

    pub(crate) fn host(&self) -> &H {
        &self.actor_type.host
    }

    pub(crate) fn lock(&self) -> MutexGuard<'_, ActivationState<H>> {
        self.state.lock().expect("no panic while an actor is locked")
    }

    pub(crate) fn stored(&self) -> Option<StoredState> {
        self.lock().writer.state().cloned()
    }

    /// Returns true if the object of this generation is gone.
    pub(crate) fn has_ended(&self, generation: u32) -> bool {
        self.current(generation).is_none_or(|state| state.lifecycle.phase() == Phase::Absent)
    }

    /// Returns the running turn as an entry of a call chain.
    pub(crate) fn turn(&self, number: u64) -> Turn {
        Turn { actor_type: self.actor_type.name.clone(), actor_id: self.id().clone(), number }
    }

    /// Starts monitoring the running turn for deadlocks and timeouts.
    fn watch(self: &Arc<Self>, state: &mut ActivationState<H>) {
        if !std::mem::replace(&mut state.is_watched, true) {
            self.actor_type.watch_list.push(self.clone());
        }
    }

    /// Advances the state machine. Interleaved jobs go to the host; any other job is returned for the caller to run.
    pub(crate) fn advance(self: &Arc<Self>) -> Option<Job<H>> {
        loop {
            let mut state = self.lock();
            let Some(step) = state.lifecycle.next(|| self.actor_type.may_start(&self.ring_key)) else {
                self.block_if_held_back(state);
                return None;
            };
            if !matches!(step, LifecycleStep::Interleaved(_)) {
                state.turn = NEXT_TURN.fetch_add(1, Ordering::Relaxed);
                state.turn_began = self.actor_type.elapsed();
            }
            if matches!(step, LifecycleStep::Turn(_)) && state.lifecycle.waiting() > 0
                || state.lifecycle.leaves()
            {
                self.watch(&mut state);
            }
            let (object, generation, number) = (state.object.clone(), state.generation, state.turn);
            let job = |work, scope| Some(Job::new(self.clone(), object.clone(), generation, work, scope));
            match step {
                LifecycleStep::Start => {
                    state.generation += 1;
                    let generation = state.generation;
                    let first = state.lifecycle.queue().find_map(|waiting| match waiting {
                        MailboxEntry::Request(request) => Some(request),
                        MailboxEntry::Ticket(..) | MailboxEntry::Tick(..) => None,
                    });
                    let scope = RequestScope::of_hook(first, self.turn(number));
                    self.actor_type.live_count.fetch_add(1, Ordering::AcqRel);
                    let is_contested = self.actor_type.handover.was_claimed(&self.ring_key);
                    let this = self.clone();
                    return self.write(state, Task::Open { is_contested }, move |opened| match opened {
                        Ok(_) if this.current(generation).is_none() => None,
                        Ok(_) => Some(Job::new(this, None, generation, Work::Start, Some(scope))),
                        Err(error) => this.start_failed(generation, &error),
                    });
                }
                LifecycleStep::End(reason) => {
                    self.actor_type.metrics.ended(reason);
                    let this = self.clone();
                    return self.write(state, Task::Settle, move |_| {
                        drop(this.current(generation)?);
                        let scope = RequestScope::of_hook(None, this.turn(number));
                        Some(Job::new(this, object, generation, Work::End(reason), Some(scope)))
                    });
                }
                LifecycleStep::Turn(MailboxEntry::Request(request)) => {
                    state.waiting_bytes -= request.payload().len();
                    drop(state);
                    match host::unless_abandoned(request) {
                        Some(request) if request.method_name() == REMIND => {
                            self.begin_reminder(generation, number, request);
                            return None;
                        }
                        Some(mut request) => {
                            host::set_turn(&mut request, number);
                            return job(Work::Turn(request), None);
                        }
                        None => self.skip_turn(),
                    }
                }
                LifecycleStep::Turn(MailboxEntry::Ticket(asked_by, ticket)) => {
                    drop(state);
                    if asked_by == generation {
                        let scope = RequestScope::of_hook(None, self.turn(number));
                        return job(Work::Granted(ticket), Some(scope));
                    }
                    self.host().refuse(ticket, self.gone_error());
                    self.skip_turn();
                }
                LifecycleStep::Turn(MailboxEntry::Tick(method, work)) => {
                    let is_set = state.timers.as_mut().is_some_and(|timers| timers.begin(&method));
                    (state.is_tick, state.work_guard) = (true, work);
                    drop(state);
                    if is_set {
                        let scope = RequestScope::of_hook(None, self.turn(number));
                        return job(Work::Timer(method), Some(scope));
                    }
                    self.skip_turn();
                }
                LifecycleStep::Interleaved(MailboxEntry::Request(request)) => {
                    state.waiting_bytes -= request.payload().len();
                    let stored = state.writer.state().cloned();
                    drop(state);
                    match host::unless_abandoned(request)
                        .and_then(|request| job(Work::Interleaved(request), None))
                    {
                        Some(job) => self.host().run(job.with_first_state(stored)),
                        None => self.lock().lifecycle.interleaved_ended(),
                    }
                }
                LifecycleStep::Interleaved(_) => {}
            }
        }
    }

    fn pause_error(&self) -> Error {
        let message =
            format!("{}/{} failed and pauses before it starts again", self.actor_type.name, self.id());
        Error::new(ErrorKind::ActivationFailed, message)
    }

    /// The error of a turn whose object was abandoned.
    pub(crate) fn abandoned_error(&self) -> Error {
        let message = format!(
            "{}/{} took too long and was given up; nothing is stored",
            self.actor_type.name,
            self.id()
        );
        Error::new(ErrorKind::HandlerFailed, message)
    }

    fn gone_error(&self) -> Error {
        let message = format!("{}/{} has ended since this method began", self.actor_type.name, self.id());
        Error::new(ErrorKind::ActivationFailed, message)
    }

    pub(crate) fn interleaved_ended(self: &Arc<Self>, generation: u32) -> Option<Job<H>> {
        let mut state = self.current(generation)?;
        state.lifecycle.interleaved_ended();
        state.last_used = self.actor_type.now();
        drop(state);
        self.advance()
    }

    /// Advances the state machine after an external event.
    pub(crate) fn run_next(self: &Arc<Self>) {
        if let Some(job) = self.advance() {
            self.host().run(job);
        }
    }

    pub(crate) fn set_cancel(&self, generation: u32, cancel: Cancel) {
        if let Some(mut state) = self.current(generation) {
            state.cancel = Some(cancel);
        }
    }

    /// Locks the actor if its object is still of this generation.
    pub(crate) fn current(&self, generation: u32) -> Option<MutexGuard<'_, ActivationState<H>>> {
        Some(self.lock()).filter(|state| state.generation == generation)
    }
}
