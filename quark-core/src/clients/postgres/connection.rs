//! One connection to PostgreSQL.
//!
//! 1. One statement is under way at a time, also if its caller has gone. PgBouncer before 1.21 gives the server to another client
//!    in the middle of a statement that was sent behind another.
//! 2. Statements have no names, and leave nothing in the session, so that a pooler may give each to another server process.
//!    Only a connection without a pooler listens.
//! 3. A statement whose connection is silent for too long ends it. It is also cancelled, because a server process that waits for a
//!    lock does not notice that end. A durable write is not: it may wait for a standby, and others would then see it too early.

use std::future::poll_fn;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use futures_util::StreamExt as _;
use futures_util::future::BoxFuture;
use futures_util::stream::{self, BoxStream};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::sync::{Mutex, broadcast};
use tokio::task::AbortHandle;
use tokio::time::timeout;
use tokio_postgres::{AsyncMessage, CancelToken, Client, Row};

use super::dialer::leads_to;
use super::error::{Cause, PostgresError};
use super::parameter::Parameter;
use super::statement::Statement;
use crate::clients::progress::Progress;

/// The time limit of a request to cancel.
const CANCEL_LIMIT: Duration = Duration::from_secs(3);

/// The most notifications that wait for their listener. Further ones end the listening.
const MAX_UNHEARD: usize = 256;

/// Sends a request to cancel to the server process with this id, if the connection leads straight to it.
pub(super) type Canceller = Box<dyn Fn(CancelToken, i32) -> BoxFuture<'static, ()> + Send + Sync>;

/// What a statement does.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Access {
    /// It changes nothing.
    Read,
    /// It writes, and waits neither for the disk nor for a standby.
    Write,
    /// It writes, and waits for both.
    DurableWrite,
}

pub(super) struct Connection {
    shared: Arc<Shared>,
    /// Locked while a statement is under way.
    turn: Arc<Mutex<()>>,
    /// The server's default is another level than READ COMMITTED. A single read is the same at each.
    overrides_isolation: bool,
}

struct Shared {
    client: Client,
    driver: AbortHandle,
    progress: Progress,
    /// Why the connection has ended.
    end: Arc<OnceLock<PostgresError>>,
    canceller: OnceLock<Canceller>,
    server_process: OnceLock<i32>,
    /// Only the driver can send, so that they end with it.
    notifications: broadcast::WeakSender<String>,
}

impl Connection {
    pub(super) fn new<S, T>(
        client: Client,
        mut socket: tokio_postgres::Connection<S, T>,
        progress: Progress,
    ) -> Self
    where
        S: AsyncRead + AsyncWrite + Unpin + Send + 'static,
        T: AsyncRead + AsyncWrite + Unpin + Send + 'static,
    {
        let end = Arc::<OnceLock<_>>::default();
        let (reason, notify) = (end.clone(), broadcast::Sender::new(MAX_UNHEARD));
        let notifications = notify.downgrade();
        let driver = tokio::spawn(async move {
            let error = loop {
                match poll_fn(|cx| socket.poll_message(cx)).await {
                    // Somebody else has cancelled the wait for a standby, and the success that follows is none.
                    Some(Ok(AsyncMessage::Notice(notice))) if notice.file() == Some("syncrep.c") => {
                        break PostgresError::new(Cause::Disconnect, notice.message());
                    }
                    Some(Ok(AsyncMessage::Notification(it))) => drop(notify.send(it.payload().to_owned())),
                    Some(Ok(_)) => {}
                    Some(Err(error)) => break error.into(),
                    None => return,
                }
            };
            let _ = reason.set(error);
        });
        let shared = Arc::new(Shared {
            client,
            driver: driver.abort_handle(),
            progress,
            end,
            canceller: OnceLock::new(),
            server_process: OnceLock::new(),
            notifications,
        });
        Self { shared, turn: Arc::default(), overrides_isolation: false }
    }

    pub(super) fn cancelled_by(self, canceller: Canceller) -> Self {
        let _ = self.shared.canceller.set(canceller);
        self
    }

    /// Records the id that the server's process has given for itself.
    pub(super) fn set_server_process(&self, id: i32) {
        let _ = self.shared.server_process.set(id);
    }

    /// Makes writes run at READ COMMITTED on a server with another default.
    pub(super) fn override_isolation(&mut self) {
        self.overrides_isolation = true;
    }

    pub(super) fn is_open(&self) -> bool {
        self.shared.end.get().is_none() && !self.shared.client.is_closed()
    }

    /// Runs a `SELECT` as a transaction. The time limit begins when it is sent, and again whenever data move.
    pub(super) async fn query(
        &self,
        access: Access,
        select: &str,
        values: &[&dyn Parameter],
        limit: Duration,
    ) -> Result<Vec<Row>, PostgresError> {
        let (shared, statement) = (self.shared.clone(), Statement::new(select, values));
        let needs_transaction = self.overrides_isolation && access != Access::Read;
        let answer = async move {
            match needs_transaction {
                true => statement.run_read_committed(&shared.client).await,
                false => statement.run(&shared.client).await,
            }
        };
        self.in_turn(access, limit, Box::pin(answer)).await
    }

    /// Runs several statements. After an error, their transaction may be open, so the connection is closed.
    pub(super) async fn run_script(&self, script: String, limit: Duration) -> Result<(), PostgresError> {
        let shared = self.shared.clone();
        let answer = async move {
            let ended = shared.client.batch_execute(&script).await;
            ended.map(|()| Vec::new()).map_err(|error| PostgresError::from(error).ending_connection())
        };
        self.in_turn(Access::DurableWrite, limit, Box::pin(answer)).await.map(drop)
    }

    /// Returns the payloads of a channel; `None` behind a pooler, and after an error.
    pub(super) async fn listen(&self, channel: &str, limit: Duration) -> Option<BoxStream<'static, String>> {
        let payloads = self.shared.notifications.upgrade()?.subscribe();
        let next = async |mut payloads: broadcast::Receiver<_>| Some((payloads.recv().await.ok()?, payloads));
        self.change_session(format!("LISTEN {channel}"), limit)
            .await
            .then(|| stream::unfold(payloads, next).boxed())
    }

    pub(super) async fn unlisten(&self, limit: Duration) {
        self.change_session("UNLISTEN *".to_owned(), limit).await;
    }

    /// Runs a command whose effect stays in the session, unless that is a pooler's. Returns true if it has succeeded.
    async fn change_session(&self, command: String, limit: Duration) -> bool {
        let (shared, Some(process)) = (self.shared.clone(), self.shared.server_process.get()) else {
            return false;
        };
        let answer = async move { Ok(shared.client.batch_execute(&command).await.map(|()| Vec::new())?) };
        leads_to(self.shared.client.cancel_token(), *process).await
            && self.in_turn(Access::Read, limit, Box::pin(answer)).await.is_ok()
    }

    async fn in_turn(
        &self,
        access: Access,
        limit: Duration,
        answer: BoxFuture<'static, Result<Vec<Row>, PostgresError>>,
    ) -> Result<Vec<Row>, PostgresError> {
        let (turn, shared) = (self.turn.clone().lock_owned().await, self.shared.clone());
        if let Some(end) = shared.end.get() {
            return Err(end.clone().in_doubt(false));
        }
        let running = tokio::spawn(async move {
            let _turn = turn;
            match shared.progress.unless_silent(limit, answer).await {
                Some(answer) => answer.map_err(|error| shared.fail(error)),
                None => Err(shared.give_up(access, limit)),
            }
        });
        let cut_off = |_| Err(PostgresError::new(Cause::Outage, "the statement was cut off").in_doubt(true));
        running.await.unwrap_or_else(cut_off)
    }
}

impl Shared {
    /// Ends the connection if the error requires it. Returns the first cause.
    fn fail(&self, error: PostgresError) -> PostgresError {
        if error.leaves_connection_good() {
            return error;
        }
        self.driver.abort();
        match self.end.set(error.clone()) {
            Err(_) if error.cause() == Cause::Disconnect => {
                self.end.get_or_init(|| error).clone().in_doubt(true)
            }
            _ => error,
        }
    }

    fn give_up(self: Arc<Self>, access: Access, limit: Duration) -> PostgresError {
        let problem = format!(
            "no answer within {limit:?}; the server is slow or away, or waits for a lock or a standby"
        );
        let error = PostgresError::new(Cause::Outage, problem).in_doubt(true);
        let _ = self.end.set(error.clone());
        tokio::spawn(async move {
            if access != Access::DurableWrite
                && let Some((cancel, process)) = self.canceller.get().zip(self.server_process.get())
            {
                let _ = timeout(CANCEL_LIMIT, cancel(self.client.cancel_token(), *process)).await;
            }
            self.driver.abort();
        });
        error
    }
}

impl Drop for Shared {
    /// Leaves the driver a moment to take leave of the server, which otherwise logs a lost client.
    fn drop(&mut self) {
        let driver = self.driver.clone();
        match tokio::runtime::Handle::try_current() {
            Ok(runtime) if !driver.is_finished() => drop(runtime.spawn(async move {
                tokio::time::sleep(Duration::from_secs(1)).await;
                driver.abort();
            })),
            _ => {}
        }
    }
}
