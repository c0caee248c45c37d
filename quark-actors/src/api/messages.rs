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

mod settling;
mod stored;

use std::time::Duration;

use bytes::Bytes;
use quark_core::host::{CallKey, RequestScope};
use quark_core::{BoxFuture, Caller, Error, ErrorKind, Result, Text};

pub use self::settling::settle;
pub use self::stored::{ListedMessage, Listing, Retried, Selection, StoredMessages};
pub use crate::api::rust_actors::operations::{Addressee, Enqueue, InOperation};
use crate::engine::handles::client::JobClient;
pub use crate::persist::settings::{OperationOptions, Parameter};
pub use crate::rules::runs::{Operation, OperationKind};
pub use crate::storage::queues::MessageId;
pub use crate::values::letter::Letter;
pub use crate::values::retry::{Retry, RetryLater};

/// Enqueues a message from outside of actors, when awaited. It completes once the message is stored, once, also through crashes.
pub fn enqueue(caller: &Caller, letter: Letter) -> Enqueuing {
    Enqueuing::new(JobClient::of(caller), letter)
}

/// See [`enqueue`].
#[must_use = "a message is enqueued when this is awaited"]
pub struct Enqueuing {
    client: JobClient,
    letter: Letter,
    key: Option<CallKey>,
    timeout: Option<Duration>,
    is_in_turn: bool,
    scope: Option<RequestScope>,
}

impl Enqueuing {
    pub(crate) fn new(client: JobClient, letter: Letter) -> Self {
        // Asked now, because the turn may have ended when the future runs.
        let scope = RequestScope::current();
        let is_in_turn = scope.as_ref().is_some_and(RequestScope::is_in_turn);
        Self { client, letter, key: None, timeout: None, is_in_turn, scope }
    }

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
        let Self { client, letter, key, timeout, is_in_turn, scope } = self;
        let recall = scope.filter(|_| !is_in_turn).map_or_default(|scope| scope.recall(&letter.asked(false)));
        Box::pin(async move {
            if is_in_turn {
                let message = "within a turn, use the actor's own enqueue: this one would send the message even if the turn is not stored";
                return Err(Error::new(ErrorKind::InvalidArgument, message));
            }
            let enqueue = async { client.enqueue(letter, key, timeout).await.map(|()| Bytes::new()) };
            recall.or_make(enqueue).await.map(drop)
        })
    }
}
