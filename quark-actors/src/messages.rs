//! Work between actors that takes effect once: messages, jobs, and the operations that methods see.
//!
//! A message is stored with the turn that enqueues it, and handled as a turn of its receiver, through crashes and moves.
//!
//! ```
//! use quark_actors::messages::{Addressee as _, Enqueue as _};
//! use quark_actors::{Result, Turn, actor};
//!
//! struct Account;
//!
//! #[actor(state = i64)]
//! impl Account {
//!     async fn transfer(&self, balance: &mut Turn<i64>, to: String, amount: i64) -> Result<()> {
//!         **balance -= amount;
//!         balance.enqueue(Account::to(to).deposit(amount))
//!     }
//!
//!     async fn deposit(&self, balance: &mut Turn<i64>, amount: i64) {
//!         **balance += amount;
//!     }
//! }
//! ```
//!
//! The methods are those of traits, so that they hide no method of a state or an actor unless these are imported.

mod stored;

use std::time::Duration;

use quark_core::host::{CallKey, RequestScope};
use quark_core::{BoxFuture, Caller, Error, ErrorKind, Result, Text};

pub use self::stored::{ListedMessage, Listing, Retried, Selection, StoredMessages};
use crate::clock::Clock;
pub use crate::letter::Letter;
use crate::operation::QueuedMessage;
pub use crate::operation::{Operation, OperationKind};
pub use crate::retry::{Retry, RetryLater};
pub use crate::rust_actors::operations::{Addressee, Enqueue, InOperation};
use crate::schedule::intake;
pub use crate::settings::{OperationOptions, Parameter};
pub use crate::storage::queues::MessageId;
use crate::storage::queues::Queue;
use crate::storage::{PARTITIONS, Store, no_queues};

/// Enqueues a message from outside of actors, when awaited. It completes once the message is stored, once, also through crashes.
pub fn enqueue(caller: &Caller, letter: Letter) -> Enqueuing {
    // Asked now, because the turn may have ended when the future runs.
    let is_in_turn = RequestScope::current().is_some_and(|scope| scope.is_in_turn());
    Enqueuing { caller: caller.clone(), letter, key: None, timeout: None, is_in_turn }
}

/// See [`enqueue`].
#[must_use = "a message is enqueued when this is awaited"]
pub struct Enqueuing {
    caller: Caller,
    letter: Letter,
    key: Option<CallKey>,
    timeout: Option<Duration>,
    is_in_turn: bool,
}

impl Enqueuing {
    /// Enqueues nothing if a message for this actor and method has had this key.
    pub fn idempotency_key(mut self, key: impl Into<Text>) -> Self {
        self.key = Some(CallKey::given(key));
        self
    }

    /// Sets the time limit for storing the message. Default 30 s, configurable.
    pub fn timeout(mut self, timeout: Duration) -> Self {
        self.timeout = Some(timeout);
        self
    }
}

impl IntoFuture for Enqueuing {
    type Output = Result<()>;
    type IntoFuture = BoxFuture<'static, Result<()>>;

    fn into_future(self) -> Self::IntoFuture {
        let Self { caller, letter, key, timeout, is_in_turn } = self;
        Box::pin(async move {
            if is_in_turn {
                let message = "within a turn, use the actor's own enqueue: this one would send the message even if the turn is not stored";
                return Err(Error::new(ErrorKind::InvalidArgument, message));
            }
            let letter = letter.seal(None, &caller)?;
            intake::hand_in(&caller, letter, key.unwrap_or_else(CallKey::made), timeout).await
        })
    }
}

/// For tests: waits until no message or job is due or running. Those that have failed wait for the clock.
///
/// # Errors
/// `HANDLER_FAILED` if one was set aside; `NO_SILO` if no silo runs the type of one; `TIMEOUT`; those of the store.
pub async fn settle(caller: &Caller, store: &dyn Store, clock: &Clock, timeout: Duration) -> Result<()> {
    let Some((commits, reminders)) = store.commits().zip(store.reminders()) else { return Err(no_queues()) };
    let (queues, began) = (commits.queues().ok_or_else(no_queues)?, tokio::time::Instant::now());
    let mut quiet_looks = 0;
    // A message may pass from a partition that is read later to one that was read before.
    while quiet_looks < 2 {
        let _ = tokio::time::timeout(timeout.saturating_sub(began.elapsed()), clock.advance(Duration::ZERO))
            .await;
        let now = reminders.now().await? + clock.ahead();
        let all = queues.list_queues((0..PARTITIONS).collect(), None, i32::MAX as usize).await?;
        let due = all.iter().find(|queue| queue.queue != Queue::ASIDE && queue.due <= now);
        let Some(queue) = due.or_else(|| all.iter().find(|queue| queue.queue == Queue::ASIDE)) else {
            quiet_looks += 1;
            continue;
        };
        let (kind, problem) = match due {
            None => (ErrorKind::HandlerFailed, "was set aside"),
            Some(_) if !caller.view().has_actors(&queue.actor.actor_type) => {
                (ErrorKind::NoSilo, "waits, because no silo runs its type")
            }
            Some(_) if began.elapsed() >= timeout => (ErrorKind::Timeout, "has not ended in time"),
            Some(_) => {
                quiet_looks = 0;
                tokio::time::sleep(Duration::from_millis(2).max(began.elapsed() / 10)).await;
                continue;
            }
        };
        let Some((_, first)) =
            queues.read_queue(queue.actor.clone(), queue.queue.clone(), None, 1).await?.pop()
        else {
            continue;
        };
        let first = QueuedMessage::new(queue.actor.clone(), queue.queue.clone(), first);
        let (actor, method) = (first.actor(), first.method());
        let last =
            Some(&first.history().problem).filter(|last| !last.is_empty()).map(|last| format!(": {last}"));
        let message = format!(
            "the message {method} to {}/{} {problem}{}",
            actor.actor_type,
            actor.actor_id,
            last.unwrap_or_default()
        );
        return Err(Error::new(kind, message));
    }
    Ok(())
}
