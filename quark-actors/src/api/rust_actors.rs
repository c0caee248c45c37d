//! Runs actors written in Rust on the silo's tokio runtime.

mod activate_and_deactivate_hooks;
pub(crate) mod actor_trait;
pub(crate) mod async_turns;
mod commit_and_rollback;
pub(crate) mod find_sets;
pub(crate) mod interleaved_methods;
mod job_steps;
mod job_wakers;
pub(crate) mod method_arguments;
pub(crate) mod method_errors;
pub(crate) mod operations;
mod progress;
pub(crate) mod race;
pub(crate) mod steps;
pub(crate) mod task_functions;
pub(crate) mod tasks;
pub(crate) mod turn;
pub(crate) mod worker;

use std::any::Any;
use std::hash::{BuildHasher as _, RandomState};
use std::panic::AssertUnwindSafe;
use std::pin::pin;
use std::sync::{Arc, Mutex, OnceLock};
use std::task::{Context, Waker};
use std::time::Duration;

use bytes::Bytes;
use futures_util::FutureExt as _;
use quark_core::host::{RequestScope, Starters};
use quark_core::{BoxFuture, Caller, Error, ErrorKind, Result, SiloBuilder, SiloConfig, Text};

use self::activate_and_deactivate_hooks::{activate, deactivate, load};
use self::actor_trait::Actor;
use self::commit_and_rollback::end_turn;
use self::interleaved_methods::{Ticket, TurnFn, run_interleaved};
use self::method_errors::{panicked, until_cancelled};
use self::turn::{Saves, Turn};
use crate::base::codec::{decode_state, encode_state};
use crate::host::actor_type::ActorType;
use crate::host::{Door, Failure, Host, HostAssignment, Options, StoredState, TaskSlots, Work, open_store};
use crate::persist::settings::OperationOptions;
use crate::values::refusal::respond;

/// Adds actors to a silo.
pub trait WithActors: Sized {
    /// Runs the actors of a type. `new` creates the object of an actor, given its id.
    #[must_use]
    fn actor<A: Actor>(self, new: impl Fn(&str) -> A + Send + Sync + 'static) -> Self {
        self.actor_with(Options::default(), new)
    }

    /// Same as [`actor`](Self::actor), with custom settings.
    #[must_use]
    fn actor_with<A: Actor>(self, options: Options, new: impl Fn(&str) -> A + Send + Sync + 'static) -> Self;
}

impl WithActors for SiloBuilder {
    fn actor_with<A: Actor>(self, options: Options, new: impl Fn(&str) -> A + Send + Sync + 'static) -> Self {
        add_type(self, options, None, new)
    }
}

/// Adds a type to a silo. With `slots`, it is that of a [task](ActorType::task). Not a stable interface.
#[doc(hidden)]
pub fn add_type<A: Actor>(
    silo: SiloBuilder,
    mut options: Options,
    slots: Option<&TaskSlots>,
    new: impl Fn(&str) -> A + Send + Sync + 'static,
) -> SiloBuilder {
    options.methods =
        A::METHODS.iter().map(|(name, signature)| ((*name).to_owned(), (*signature).to_owned())).collect();
    add_named_type(silo, A::NAME.into(), options, A::operation_options(), slots, new)
}

fn add_named_type<A: Actor>(
    silo: SiloBuilder,
    name: Text,
    mut options: Options,
    operations: OperationOptions,
    slots: Option<&TaskSlots>,
    new: impl Fn(&str) -> A + Send + Sync + 'static,
) -> SiloBuilder {
    let max_state = options.max_state;
    let open = |url: &str, config: &mut SiloConfig| open_store(&url.parse()?, max_state, config);
    let (silo, store) = if options.store.is_none() { silo.open_storage(open) } else { (silo, None) };
    options.store = options.store.or(store);
    options.interleaved = A::INTERLEAVED.iter().map(|name| Text::from(*name)).collect();
    options.default_state = encode_state(&A::State::default(), b"").unwrap_or_default();
    let shared = Arc::new(Shared {
        new: Box::new(new),
        hasher: RandomState::new(),
        starters: Starters::default(),
        caller: OnceLock::new(),
        operations,
        schema: options.schema,
        default_state: options.default_state.clone(),
        is_task: slots.is_some(),
    });
    RustHost(shared).join(name, options, slots, silo)
}

/// The host of all types, so that the directory is compiled once, and not for each type of a program.
struct RustHost(Arc<dyn AnyType>);

/// The part of the host that knows the type of its actors.
trait AnyType: Send + Sync {
    fn starters(&self) -> &Starters<RustAssignment>;
    fn queue(&self, assignment: RustAssignment);
    fn set_caller(&self, caller: Caller);
    fn begin(self: Arc<Self>, assignment: RustAssignment);
    fn refuse(&self, change: Erased, error: Error);
    fn silence_timeout(&self) -> Duration;
    fn operation_options(&self) -> OperationOptions;
    fn private_methods(&self) -> &'static [&'static str];
    fn blank_object(&self) -> Option<Box<dyn Any + Send + Sync>>;
}

/// A [`Ticket`] of the type's state.
type Erased = Box<dyn Any + Send>;

impl RustHost {
    /// A debug build compiles the directory here, for all programs. An optimized one leaves it to those that have actors in
    /// Rust, which the libraries for C and Python do not.
    #[cfg_attr(not(debug_assertions), inline)]
    fn join(self, name: Text, options: Options, slots: Option<&TaskSlots>, silo: SiloBuilder) -> SiloBuilder {
        let of_type = self.0.clone();
        let actors = match slots {
            Some(slots) => ActorType::task(name, options, self, slots),
            None => ActorType::new(name, options, self),
        };
        actors.join(silo).before_requests(move |caller| {
            of_type.set_caller(caller.clone());
            let this = Arc::downgrade(&of_type);
            of_type.starters().run(&tokio::runtime::Handle::current(), move |assignment| {
                if let Some(of_type) = this.upgrade() {
                    of_type.begin(assignment);
                }
            });
        })
    }
}

struct Shared<A: Actor> {
    new: Box<dyn Fn(&str) -> A + Send + Sync>,
    hasher: RandomState,
    starters: Starters<RustAssignment>,
    caller: OnceLock<Caller>,
    operations: OperationOptions,
    schema: u32,
    /// The encoded default state. An actor whose own differs has a default that is not constant.
    default_state: Bytes,
    is_task: bool,
}

impl<A: Actor> Shared<A> {
    fn turn(&self, assignment: &RustAssignment, state: A::State, before: Bytes) -> Option<Turn<A::State>> {
        Some(Turn {
            state,
            id: assignment.actor_id().clone(),
            caller: self.caller.get()?.clone(),
            door: Door::of(assignment),
            saves: Saves { before, is_unsure: false, error: None },
            encode: encode_state::<A::State>,
            is_turn: is_turn::<A>,
            reminder: assignment.due_call().cloned(),
            operation: assignment.operation().cloned().map(Box::new),
            is_refused: false,
        })
    }

    fn read(&self, actor: &A, stored: Option<StoredState>) -> Result<A::State> {
        Self::read_as(self.schema, actor, stored)
    }

    /// Reads a stored state. The actor upgrades it if its schema is not `own`.
    fn read_as(own: u32, actor: &A, stored: Option<StoredState>) -> Result<A::State> {
        let (schema, data) = match stored {
            Some(stored) if stored.schema != own => (stored.schema, stored.data),
            stored => return decode(stored.map(|stored| stored.data)),
        };
        let upgraded = std::panic::catch_unwind(AssertUnwindSafe(|| actor.upgrade(schema, &data)));
        upgraded.unwrap_or_else(|panic| Err(panicked(&*panic).into_inner()))?.ok_or_else(|| {
            let message = format!(
                "the stored state has the schema {schema}, the type has {own}, and `upgrade` does not convert it"
            );
            Error::new(ErrorKind::HandlerFailed, message)
        })
    }
}

/// A live actor. Its state is taken out during a turn.
struct Live<A: Actor> {
    actor: A,
    /// The state, also encoded.
    state: Mutex<Option<(A::State, Bytes)>>,
}

impl<A: Actor> Live<A> {
    fn begin_turn(&self, shared: &Shared<A>, assignment: &RustAssignment) -> Option<Turn<A::State>> {
        let kept = self.state.lock().expect("no panic while locked").take();
        // The blank object of a task has read no state.
        let (state, encoded) =
            kept.or_else(|| shared.is_task.then(|| load(shared, assignment, &self.actor).ok())?)?;
        shared.turn(assignment, state, encoded)
    }

    fn keep(&self, state: A::State, encoded: Bytes) {
        *self.state.lock().expect("no panic while locked") = Some((state, encoded));
    }
}

impl Host for RustHost {
    /// A [`Live`] actor.
    type Object = Box<dyn Any + Send + Sync>;
    type Ticket = Erased;

    const TAKES_LOANS: bool = true;
    const CANCELS_TURNS: bool = true;

    #[inline]
    fn run(&self, assignment: RustAssignment) {
        self.0.queue(assignment);
    }

    fn refuse(&self, change: Erased, error: Error) {
        self.0.refuse(change, error);
    }

    fn silence_timeout(&self) -> Duration {
        self.0.silence_timeout()
    }

    fn operation_options(&self) -> OperationOptions {
        self.0.operation_options()
    }

    fn private_methods(&self) -> &[&str] {
        self.0.private_methods()
    }

    fn blank_object(&self) -> Option<Self::Object> {
        self.0.blank_object()
    }
}

impl<A: Actor> AnyType for Shared<A> {
    fn private_methods(&self) -> &'static [&'static str] {
        A::PRIVATE
    }

    fn blank_object(&self) -> Option<Box<dyn Any + Send + Sync>> {
        self.is_task.then(|| Box::new(Live { actor: (self.new)(""), state: Mutex::new(None) }) as _)
    }

    fn starters(&self) -> &Starters<RustAssignment> {
        &self.starters
    }

    fn queue(&self, assignment: RustAssignment) {
        // Fails only before the silo starts.
        drop(self.starters.push(assignment, |assignment| self.hasher.hash_one(assignment.actor_id())));
    }

    fn set_caller(&self, caller: Caller) {
        let _ = self.caller.set(caller);
    }

    fn begin(self: Arc<Self>, assignment: RustAssignment) {
        begin(self, assignment);
    }

    fn refuse(&self, change: Erased, error: Error) {
        ticket::<A>(change).deny(error);
    }

    fn silence_timeout(&self) -> Duration {
        A::silence_timeout()
    }

    fn operation_options(&self) -> OperationOptions {
        self.operations.clone()
    }
}

fn ticket<A: Actor>(change: Erased) -> Ticket<A::State> {
    *change.downcast().expect("a ticket stays with its type")
}

/// Polls an assignment once inline, so that assignments start in order, and spawns a task if it is still pending.
fn begin<A: Actor>(shared: Arc<Shared<A>>, assignment: RustAssignment) {
    let work = async move {
        let mut next = Some(assignment);
        while let Some(assignment) = next {
            next = run(&shared, assignment).await;
            // Yields to the other actors on this thread.
            tokio::task::coop::consume_budget().await;
        }
    };
    // A panic outside of the actor's methods must not end the task that starts the other actors. The assignment is dropped, which
    // fails it.
    let mut work = Box::pin(AssertUnwindSafe(work).catch_unwind());
    if work.as_mut().poll(&mut Context::from_waker(Waker::noop())).is_pending() {
        tokio::spawn(work as BoxFuture<'static, _>);
    }
}

type RustAssignment = HostAssignment<RustHost>;

/// Runs an assignment and returns the actor's next one. Rare kinds of work are boxed, because every call allocates and moves this
/// future.
async fn run<A: Actor>(shared: &Shared<A>, mut assignment: RustAssignment) -> Option<RustAssignment> {
    let (work, object) = (assignment.take_work()?, assignment.object().cloned());
    match (work, object.as_deref().and_then(|object| object.downcast_ref::<Live<A>>())) {
        (Work::Start, _) => Box::pin(activate(shared, assignment)).await,
        (Work::Turn(mut request), Some(live)) => {
            let mut turn = live.begin_turn(shared, &assignment)?;
            let ended = {
                let (method, arguments) = (request.method_name(), request.payload());
                let is_own = turn.operation.as_ref().is_some_and(|operation| operation.is_own);
                let run = pin!(RequestScope::of(&request).wrap(match is_own {
                    false => live.actor.turn(&mut turn, method, arguments).left_future(),
                    true => live.actor.scheduled(&mut turn, method, arguments).right_future(),
                }));
                until_cancelled(&mut assignment, run).await
            };
            quark_core::host::end_turn(&mut request);
            end_turn(assignment, live, turn, ended, |ended| respond(request, ended))
        }
        (Work::Granted(change), Some(live)) => {
            Box::pin(granted(shared, assignment, live, ticket::<A>(change))).await
        }
        (Work::Timer(method), Some(live)) => Box::pin(tick(shared, assignment, live, method)).await,
        (Work::Interleaved(request), Some(live)) => {
            Box::pin(run_interleaved(shared, assignment, live, request)).await
        }
        (Work::End(reason), Some(live)) => Box::pin(deactivate(shared, assignment, live, reason)).await,
        (_, None) => None,
    }
}

/// Runs the turn of an interleaved method.
async fn granted<A: Actor>(
    shared: &Shared<A>,
    assignment: RustAssignment,
    live: &Live<A>,
    ticket: Ticket<A::State>,
) -> Option<RustAssignment> {
    let mut turn = match assignment.is_loan().then(|| load(shared, &assignment, &live.actor)) {
        None => live.begin_turn(shared, &assignment)?,
        Some(Ok((state, before))) => shared.turn(&assignment, state, before)?,
        Some(Err(error)) => return assignment.failed(|error| ticket.deny(error), Failure::refusal(error)),
    };
    let change: TurnFn<A::State> = match ticket {
        Ticket::Closure(change) => change,
        Ticket::Async(method) => return async_turns::give(assignment, live, turn, method).await,
    };
    match std::panic::catch_unwind(AssertUnwindSafe(|| change(Ok(&mut turn)))) {
        Ok(on_turn_end) => {
            end_turn(assignment, live, turn, Ok(Bytes::new()), |ended| on_turn_end(ended.map(drop)))
        }
        Err(panic) => end_turn(assignment, live, turn, Err(panicked(&*panic)), drop),
    }
}

async fn tick<A: Actor>(
    shared: &Shared<A>,
    mut assignment: RustAssignment,
    live: &Live<A>,
    method: Text,
) -> Option<RustAssignment> {
    let (mut turn, scope) = (live.begin_turn(shared, &assignment)?, assignment.take_scope()?);
    let run = live.actor.scheduled(&mut turn, &method, b"");
    let ended = until_cancelled(&mut assignment, pin!(scope.wrap(run))).await;
    end_turn(assignment, live, turn, ended, drop)
}

/// Returns true for the methods that timers and reminders can call.
fn is_turn<A: Actor>(method: &str) -> bool {
    let is_public = A::METHODS.iter().any(|(name, _)| *name == method) && !A::INTERLEAVED.contains(&method);
    is_public || A::PRIVATE.contains(&method)
}

/// Reads a state with the type's schema; the default if there is none.
fn decode<S: Default + serde::Serialize + serde::de::DeserializeOwned>(stored: Option<Bytes>) -> Result<S> {
    stored.map_or_else(|| Ok(S::default()), |stored| decode_state(&stored))
}
