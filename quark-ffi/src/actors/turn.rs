//! The turn object passed to an actor's callbacks, and its accessors.

use std::cell::{Cell, OnceCell};
use std::ffi::c_char;
use std::ops::Deref;
use std::ptr;
use std::sync::{Arc, OnceLock};
use std::time::UNIX_EPOCH;

use bytes::Bytes;
use quark_actors::host::{Command, Door, DueCall, HostAssignment, Step, StepKind, StoredState, Work};
use quark_actors::messages::{Operation, OperationKind};
use quark_core::host::RequestScope;
use quark_core::{Error, Text};

use crate::actors::actor_host::{ActorData, ActorHost, DataUse};
use crate::actors::job_executors::Lane;
use crate::actors::turn_asking::TurnTicket;
use crate::actors::turn_steps::Attempt;
use crate::base::boundary;
use crate::base::byte_buffers::quark_bytes_view_t;
use crate::base::pointer::Out;
use crate::base::strings::LazyCString;
use crate::calls::silo::quark_silo_t;
use crate::values::request::quark_request_t;

/// A turn of an actor, or its start or end. Its owner must end it exactly once, with `quark_turn_reply`,
/// `quark_turn_activated`, `quark_turn_refuse`, `quark_turn_refuse_explicitly`, `quark_turn_pass_on`,
/// `quark_turn_reject`, `quark_turn_fail`, `quark_turn_fail_unchanged`, `quark_turn_retry_later` or `quark_turn_free`,
/// and must not use it afterwards. It may be passed to another thread, but only one thread may use it at a time.
/// Everything obtained from it is valid until it has ended. Once it was abandoned after its timeout, whatever it reads
/// from a log or a map, or changes besides its state, fails with `QUARK_HANDLER_FAILED`.
pub struct quark_turn_t {
    pub(crate) job: TurnTask,
    pub(crate) kind: TurnKind,
    actor_id: LazyCString,
    method_name: LazyCString,
    reminder: LazyCString,
    pub(crate) operation_id: LazyCString,
    /// The stored state, cached on first use.
    pub(crate) stored: OnceCell<Option<StoredState>>,
    /// The state set by the turn.
    pub(crate) state: Option<Bytes>,
    /// The last state saved during the turn.
    pub(crate) saved: Option<Bytes>,
    /// The outcome of the latest save, until `apply_save` takes it: empty while the save runs, true for success.
    pub(crate) saving: Option<Arc<OnceLock<bool>>>,
    /// The error of a save that was not allowed. It has reset the state, but has left the messages in the door.
    pub(crate) lost_state: Option<Error>,
    /// The program wants no further attempt if the turn fails.
    pub(crate) gives_up: Cell<bool>,
    pub(crate) door: Door,
    pub(crate) data_use: Option<DataUse>,
    /// Only that of a job has one, from its first steps side by side on.
    lane: OnceLock<Arc<Lane>>,
    /// The thread on which the program was given it.
    thread: std::thread::ThreadId,
}

/// The task of a turn.
pub(crate) enum TurnTask {
    Own(HostAssignment<ActorHost>),
    /// The job of an actor, which its open steps use too.
    Shared(Arc<HostAssignment<ActorHost>>),
}

impl TurnTask {
    /// Takes the task in order to end it. If a step still uses it, that drops it later, which is a failure.
    pub(crate) fn take(self) -> Option<HostAssignment<ActorHost>> {
        match self {
            Self::Own(job) => Some(job),
            Self::Shared(job) => Arc::into_inner(job),
        }
    }
}

impl Deref for TurnTask {
    type Target = HostAssignment<ActorHost>;

    fn deref(&self) -> &Self::Target {
        match self {
            Self::Own(job) => job,
            Self::Shared(job) => job,
        }
    }
}

/// The kind of work that the program has to do.
pub(crate) enum TurnKind {
    Start,
    Request {
        request: quark_request_t,
        interleaved: bool,
    },
    Timer(Text),
    /// The turn for which an interleaved method has asked.
    Granted(Box<TurnTicket>),
    /// The function or the condition of a step, which runs beside turns as its job does.
    Step(Box<TurnTicket>),
    End(i32),
}

impl quark_turn_t {
    pub(crate) fn give_to_this_thread(&mut self) {
        self.thread = std::thread::current().id();
    }

    pub(crate) fn is_on_own_thread(&self) -> bool {
        self.thread == std::thread::current().id()
    }

    /// Returns the lane of the steps that begin in this turn. Inner steps have none, or one run could take all threads for jobs.
    pub(crate) fn lane(&self) -> Option<Arc<Lane>> {
        self.attempt().is_none().then(|| self.lane.get_or_init(Arc::default).clone())
    }

    /// Takes the work of a job; `None` if there is none.
    pub(crate) fn new(mut job: HostAssignment<ActorHost>) -> Option<Box<Self>> {
        let hides_shapes = job.host().hides_shapes;
        let of_request = |mut request, interleaved| {
            if hides_shapes {
                quark_core::host::drop_shape(&mut request);
            }
            TurnKind::Request { request: quark_request_t::new(request), interleaved }
        };
        let kind = match job.take_work()? {
            Work::Start => TurnKind::Start,
            Work::Turn(request) => of_request(request, false),
            Work::Interleaved(request) => of_request(request, true),
            Work::Timer(method) => TurnKind::Timer(method),
            Work::End(reason) => TurnKind::End(crate::actors::actor_callback_types::end_reason(reason)),
            Work::Granted(ticket) => TurnKind::Granted(Box::new(ticket)),
        };
        let is_job = matches!(kind, TurnKind::Request { interleaved: true, .. })
            && job.operation().is_some_and(|operation| operation.kind == OperationKind::Job);
        let turn =
            Self::with(if is_job { TurnTask::Shared(Arc::new(job)) } else { TurnTask::Own(job) }, kind);
        if let Some(step) = turn.step_to_store() {
            // From now on it cannot save.
            turn.door.tell(Command::StoreStep(step, Bytes::new()));
        }
        Some(turn)
    }

    pub(crate) fn with(job: TurnTask, kind: TurnKind) -> Box<Self> {
        Box::new(Self {
            door: Door::of(&job),
            job,
            kind,
            actor_id: LazyCString::default(),
            method_name: LazyCString::default(),
            reminder: LazyCString::default(),
            operation_id: LazyCString::default(),
            stored: OnceCell::new(),
            state: None,
            saved: None,
            saving: None,
            lost_state: None,
            gives_up: Cell::new(false),
            data_use: None,
            lane: OnceLock::new(),
            thread: std::thread::current().id(),
        })
    }

    /// Returns the attempt of a step for which the turn runs.
    pub(crate) fn attempt(&self) -> Option<&Attempt> {
        match &self.kind {
            TurnKind::Granted(ticket) | TurnKind::Step(ticket) => ticket.attempt.as_ref(),
            _ => None,
        }
    }

    /// Returns the step that this turn is, and whose result its commit stores.
    pub(crate) fn step_to_store(&self) -> Option<&Step> {
        self.attempt().filter(|attempt| attempt.kind == StepKind::Turn).map(|attempt| &*attempt.step)
    }

    pub(crate) fn operation(&self) -> Option<&Operation> {
        self.attempt().map(|attempt| &attempt.operation).or_else(|| self.job.operation())
    }

    /// Returns the context of code that may ask for turns; `None` for any other.
    pub(crate) fn scope_beside(&self) -> Option<RequestScope> {
        let is_beside = match &self.kind {
            TurnKind::Step(_) => !matches!(self.attempt()?.kind, StepKind::Until(_)),
            kind => matches!(kind, TurnKind::Request { interleaved: true, .. }),
        };
        self.request_scope().filter(|_| is_beside)
    }

    /// Returns the context for calls that the turn makes.
    pub(crate) fn take_scope(&mut self) -> Option<RequestScope> {
        match (&self.kind, &mut self.job) {
            (TurnKind::Request { .. }, _) | (_, TurnTask::Shared(_)) => self.request_scope(),
            (TurnKind::Granted(ticket), TurnTask::Own(job)) => {
                job.take_scope().map(|own| own.inside(&ticket.scope))
            }
            (_, TurnTask::Own(job)) => job.take_scope(),
        }
    }

    /// Returns the context of the request for which the turn runs, if there is one.
    pub(crate) fn request_scope(&self) -> Option<RequestScope> {
        match &self.kind {
            TurnKind::Request { request, .. } => Some(RequestScope::of(&request.request)),
            TurnKind::Granted(ticket) | TurnKind::Step(ticket) => Some(ticket.scope.clone()),
            _ => None,
        }
    }

    pub(crate) fn object(&self) -> Option<&Arc<ActorData>> {
        self.job.object()
    }

    pub(crate) fn stored(&self) -> Option<&StoredState> {
        self.stored.get_or_init(|| self.job.state()).as_ref()
    }

    /// Returns the state set by the turn or, after a failed save, the last state that it saved successfully.
    fn state(&self) -> Option<&Bytes> {
        match self.saving.as_ref().and_then(|outcome| outcome.get()) {
            Some(false) => self.saved.as_ref(),
            _ => self.state.as_ref(),
        }
    }
}

/// Reads a field of a turn; returns `otherwise` if `turn` is NULL.
///
/// # Safety
/// `turn` is NULL or points to a live turn.
pub(crate) unsafe fn read<T>(
    turn: *const quark_turn_t,
    otherwise: T,
    field: impl FnOnce(&quark_turn_t) -> Option<T>,
) -> T
where
    T: Copy,
{
    // SAFETY: required of the caller.
    boundary::value_or(otherwise, || unsafe { turn.as_ref() }.and_then(field).unwrap_or(otherwise))
}

/// Returns the actor's id; NULL for NULL.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_turn_actor_id(turn: *const quark_turn_t) -> *const c_char {
    // SAFETY: quark.h requires NULL or a live turn.
    unsafe { read(turn, ptr::null(), |turn| Some(turn.actor_id.get_or_init(turn.job.actor_id()))) }
}

/// Returns the silo that runs the actor, for calls and queries; NULL for NULL. It is valid as long as the turn, and as
/// long as the actor's data. It is not the pointer from `quark_silo_start`: it cannot be stopped, drained or freed.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_turn_silo(turn: *const quark_turn_t) -> *const quark_silo_t {
    // SAFETY: quark.h requires NULL or a live turn.
    unsafe { read(turn, ptr::null(), |turn| turn.job.host().silo().map(ptr::from_ref)) }
}

/// Returns the method that a request, message, timer or reminder calls; an empty string for other turns;
/// NULL for NULL. Only the actor's own timers, reminders and messages call methods whose names begin with `_`.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_turn_method_name(turn: *const quark_turn_t) -> *const c_char {
    // SAFETY: quark.h requires NULL or a live turn.
    unsafe {
        read(turn, ptr::null(), |turn| {
            Some(match &turn.kind {
                TurnKind::Request { request, .. } => {
                    turn.method_name.get_or_init(request.request.method_name())
                }
                TurnKind::Timer(method) => turn.method_name.get_or_init(method),
                TurnKind::Start | TurnKind::End(_) | TurnKind::Granted(_) | TurnKind::Step(_) => c"".as_ptr(),
            })
        })
    }
}

/// Returns the arguments; empty for timers, starts, ends and NULL.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_turn_arguments(turn: *const quark_turn_t) -> quark_bytes_view_t {
    // SAFETY: quark.h requires NULL or a live turn.
    unsafe {
        read(turn, quark_bytes_view_t::EMPTY, |turn| match &turn.kind {
            TurnKind::Request { request, .. } => Some(quark_bytes_view_t::of(request.request.payload())),
            _ => None,
        })
    }
}

/// Returns the request, to read its caller, deadline or trace, for example. It belongs to the turn: do not answer or
/// free it. NULL for timers, starts, ends and NULL.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_turn_request(turn: *const quark_turn_t) -> *const quark_request_t {
    // SAFETY: quark.h requires NULL or a live turn.
    unsafe {
        read(turn, ptr::null(), |turn| match &turn.kind {
            TurnKind::Request { request, .. } => Some(ptr::from_ref(request)),
            _ => None,
        })
    }
}

/// Returns the name of the reminder that calls the method; NULL if none does. `due_ms` gets the time at which it was
/// due, in Unix milliseconds, and `missed` the number of later occurrences that were missed. Both may be NULL.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_turn_reminder(
    turn: *const quark_turn_t,
    due_ms: *mut i64,
    missed: *mut u64,
) -> *const c_char {
    // SAFETY: quark.h requires NULL or a live turn, and NULL or writable pointers.
    unsafe {
        read(turn, ptr::null(), |turn| {
            let DueCall { reminder, due, missed: count } = turn.job.due_call()?;
            let due = due.duration_since(UNIX_EPOCH).unwrap_or_default().as_millis();
            if let Some(out) = Out::optional(due_ms) {
                out.set(i64::try_from(due).unwrap_or(i64::MAX));
            }
            if let Some(out) = Out::optional(missed) {
                out.set(*count);
            }
            Some(turn.reminder.get_or_init(reminder))
        })
    }
}

/// Returns whether the actor has a state. `state` receives the state set by this turn, or else the last
/// stored state; `schema` receives its schema version. Both may be NULL. The view is valid until the turn
/// sets another state.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_turn_state(
    turn: *const quark_turn_t,
    state: *mut quark_bytes_view_t,
    schema: *mut u32,
) -> bool {
    // SAFETY: quark.h requires NULL or a live turn, and NULL or writable pointers.
    unsafe {
        read(turn, false, |turn| {
            let own = turn.job.host().schema;
            let set = turn.state().map(|data| (data, own));
            let (data, version) =
                set.or_else(|| turn.stored().map(|stored| (&stored.data, stored.schema)))?;
            if let Some(out) = Out::optional(state) {
                out.set(quark_bytes_view_t::of(turn.job.host().shown(data)));
            }
            if let Some(out) = Out::optional(schema) {
                out.set(version);
            }
            Some(true)
        })
    }
}
