//! One connection to PostgreSQL, on which statements are pipelined.
//!
//! 1. Statements have no names, and leave nothing in the session, so that a pooler may give each to another server process.
//! 2. A statement is never cancelled: a commit that waits for its standby would report success. The connection is closed instead.

use std::future::poll_fn;
use std::pin::pin;
use std::sync::{Arc, Mutex, OnceLock};
use std::time::Duration;

use futures_util::future::join3;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::task::AbortHandle;
use tokio_postgres::types::{ToSql, Type};
use tokio_postgres::{AsyncMessage, Client, Row};

use super::error::{Cause, PostgresError};

/// A value for a statement.
pub trait Parameter: Sync {
    /// Returns the value with its type in SQL.
    fn typed(&self) -> (&(dyn ToSql + Sync), Type);
}

macro_rules! parameters {
    ($($rust:ty: $one:ident $many:ident,)+) => {$(
        parameters!($rust, $one);
        parameters!(Option<$rust>, $one);
        parameters!(Vec<$rust>, $many);
        parameters!(Vec<Option<$rust>>, $many);
    )+};
    ($rust:ty, $sql:ident) => {
        impl Parameter for $rust {
            fn typed(&self) -> (&(dyn ToSql + Sync), Type) {
                (self, Type::$sql)
            }
        }
    };
}

parameters! {
    bool: BOOL BOOL_ARRAY,
    i32: INT4 INT4_ARRAY,
    i64: INT8 INT8_ARRAY,
    &str: TEXT TEXT_ARRAY,
    &[u8]: BYTEA BYTEA_ARRAY,
    Vec<u8>: BYTEA BYTEA_ARRAY,
}

pub(super) struct Connection {
    client: Client,
    driver: AbortHandle,
    /// Why the connection has ended.
    end: Arc<OnceLock<PostgresError>>,
    /// Set if each statement needs a transaction around it. Locked so that nothing is sent between the three.
    transaction: Option<Mutex<()>>,
}

impl Connection {
    pub(super) fn new<S, T>(client: Client, mut socket: tokio_postgres::Connection<S, T>) -> Self
    where
        S: AsyncRead + AsyncWrite + Unpin + Send + 'static,
        T: AsyncRead + AsyncWrite + Unpin + Send + 'static,
    {
        let end = Arc::<OnceLock<_>>::default();
        let reason = end.clone();
        let driver = tokio::spawn(async move {
            let error = loop {
                match poll_fn(|cx| socket.poll_message(cx)).await {
                    // Somebody else has cancelled the wait for a standby, and the success that follows is none.
                    Some(Ok(AsyncMessage::Notice(notice))) if notice.file() == Some("syncrep.c") => {
                        break PostgresError::new(Cause::Disconnect, notice.message());
                    }
                    Some(Ok(_)) => {}
                    Some(Err(error)) => break error.into(),
                    None => return,
                }
            };
            let _ = reason.set(error);
        });
        Self { client, driver: driver.abort_handle(), end, transaction: None }
    }

    /// Makes statements run at READ COMMITTED on a server with another default.
    pub(super) fn override_isolation(&mut self) {
        self.transaction = Some(Mutex::new(()));
    }

    pub(super) fn is_open(&self) -> bool {
        self.end.get().is_none() && !self.client.is_closed()
    }

    pub(super) fn close(&self, reason: &PostgresError) {
        let _ = self.end.set(reason.clone());
        self.driver.abort();
    }

    /// Runs a statement as a transaction.
    pub(super) async fn query(
        &self,
        sql: &str,
        values: &[&dyn Parameter],
        limit: Duration,
    ) -> Result<Vec<Row>, PostgresError> {
        let values: Vec<_> = values.iter().map(|value| value.typed()).collect();
        let statement = self.client.query_typed(sql, &values);
        let Some(order) = &self.transaction else { return self.within(limit, statement).await };
        let begin = self.client.batch_execute("BEGIN ISOLATION LEVEL READ COMMITTED");
        let mut all = pin!(join3(begin, statement, self.client.batch_execute("COMMIT")));
        let all = poll_fn(|cx| {
            let _order = order.lock().expect("no panic while locked");
            all.as_mut()
                .poll(cx)
                .map(|(begun, rows, ended)| begun.and(rows).and_then(|rows| ended.map(|()| rows)))
        });
        self.within(limit, all).await
    }

    /// Runs several statements. After an error, their transaction may be open, so the connection is closed.
    pub(super) async fn run_script(&self, script: &str, limit: Duration) -> Result<(), PostgresError> {
        self.within(limit, self.client.batch_execute(script)).await.inspect_err(|error| self.close(error))
    }

    async fn within<T>(
        &self,
        limit: Duration,
        answer: impl Future<Output = Result<T, tokio_postgres::Error>>,
    ) -> Result<T, PostgresError> {
        let error = match tokio::time::timeout(limit, answer).await {
            Ok(Ok(answer)) => return Ok(answer),
            Ok(Err(error)) => match self.end.get().filter(|_| error.is_closed()) {
                Some(end) => end.clone().in_doubt(true),
                None => error.into(),
            },
            Err(_) => {
                let problem =
                    format!("no answer within {limit:?}; the server is slow or away, or waits for a standby");
                PostgresError::new(Cause::Outage, problem).in_doubt(true)
            }
        };
        if !matches!(error.cause(), Cause::Obstacle | Cause::Data) {
            self.close(&error);
        }
        Err(error)
    }
}

impl Drop for Connection {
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
