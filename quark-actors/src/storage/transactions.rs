//! What a store shares with the transactions of an application in the same database.
//!
//! 1. Such a transaction hands in messages without locking a queue. They wait in an *intake* until a silo admits them.
//! 2. The commit of a turn may *join* one. The host then runs it in place of the store, and both are stored or neither.
//! 3. A commit joins once. Whatever became of it, it is never sent again: that could store the turn without the application's rows.

use std::sync::{Arc, Mutex};

use bytes::Bytes;
use quark_core::{BoxFuture, Delivered, Error, ErrorKind, Result};
use tokio::sync::oneshot;

use super::ActorKey;

/// The intakes beside that of messages. Anybody may carry out their requests, and removes them afterwards.
#[derive(Clone, Copy)]
pub enum Intake {
    /// Signals for jobs.
    Signals,
    /// Changes of the schedules of tasks.
    Schedules,
}

/// What a transaction has handed in to such an intake.
pub struct HandedRequest {
    actor: ActorKey,
    place: i64,
    body: Bytes,
}

impl HandedRequest {
    pub(super) fn new(actor: ActorKey, place: i64, body: Bytes) -> Self {
        Self { actor, place, body }
    }

    pub(super) fn place(&self) -> i64 {
        self.place
    }

    pub(crate) fn actor(&self) -> &ActorKey {
        &self.actor
    }

    /// Opaque to the store.
    pub(crate) fn body(&self) -> &Bytes {
        &self.body
    }
}

/// The error with which a host's transaction has ended.
pub struct SqlError {
    /// The server's SQLSTATE; `None` if the error is not the server's.
    pub code: Option<String>,
    /// Its text.
    pub message: String,
}

/// What a host is to do: pass a text to `quark.join_turn`, commit, and say how that has ended.
pub struct JoinedCommit {
    text: String,
    ended: oneshot::Sender<Option<SqlError>>,
}

impl JoinedCommit {
    /// Returns the text.
    #[must_use]
    pub fn text(&self) -> &str {
        &self.text
    }

    /// Reports the end of the transaction. Without a report, the commit is in doubt.
    pub fn end(self, error: Option<SqlError>) {
        drop(self.ended.send(error));
    }
}

/// A host's open transaction, as the changes of its turn carry it. When the last clone is dropped unused, the host is to roll back.
#[derive(Clone)]
pub struct Transaction(Arc<Mutex<Option<oneshot::Sender<JoinedCommit>>>>);

impl Transaction {
    /// Returns a transaction, and the future with which its host waits for the commit. That gives `None` if there will be none.
    pub fn new() -> (Self, BoxFuture<'static, Option<JoinedCommit>>) {
        let (sender, receiver) = oneshot::channel();
        (Self(Arc::new(Mutex::new(Some(sender)))), Box::pin(async { receiver.await.ok() }))
    }

    /// Has the host run a commit. Returns its error, if it has one.
    pub(super) async fn commit(self, text: String) -> Result<Option<SqlError>> {
        let (ended, report) = oneshot::channel();
        let host = self.0.lock().expect("no panic while locked").take();
        let not_stored = |kind, message| Err(Error::new(kind, message).with_delivered(Delivered::No));
        match host.map(|host| host.send(JoinedCommit { text, ended })) {
            None => not_stored(
                ErrorKind::Conflict,
                "the turn was outdated, and is rolled back with its transaction",
            ),
            Some(Err(_)) => not_stored(
                ErrorKind::HandlerFailed,
                "the turn is not stored, because the transaction of its atomic method was rolled back",
            ),
            Some(Ok(())) => Ok(report.await.unwrap_or_else(|_| {
                Some(SqlError { code: None, message: "the host has not reported its end".to_owned() })
            })),
        }
    }
}
