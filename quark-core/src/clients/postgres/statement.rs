//! A statement, and the proof that an answer is its own and whole.
//!
//! A pooler can lose an answer, or hand over that of another client. So each statement carries a random *receipt*, which the
//! server returns with every row, and in a row of its own if there is no other. Thus "no rows" is something that the server has
//! said about this statement, and never the absence of an answer.

use std::pin::pin;

use bytes::BytesMut;
use futures_util::TryStreamExt as _;
use tokio_postgres::types::Type;
use tokio_postgres::{Client, Row, SimpleQueryMessage};

use super::error::{Cause, PostgresError};
use super::parameter::{Encoded, Parameter};

/// A `SELECT` with its values. The bare call of a function in the schema `quark` stands for the `SELECT` of its one value, which
/// costs the server half as much as one with rows.
pub(super) struct Statement {
    sql: String,
    values: Vec<(Encoded, Type)>,
    receipt: i64,
}

impl Statement {
    pub(super) fn new(select: &str, values: &[&dyn Parameter]) -> Self {
        let (receipt, place) = (fastrand::i64(0..), values.len() + 1);
        let sql = match select.starts_with("quark.") {
            true => format!("SELECT {select}, true, ${place}"),
            false => format!(
                "SELECT answer.*, ${place} FROM (SELECT) one LEFT JOIN (SELECT *, true FROM ({select}) asked) answer ON true"
            ),
        };
        let mut buffer = BytesMut::with_capacity(1024);
        let values = values.iter().copied().chain([&receipt as &dyn Parameter]);
        Self { sql, values: values.map(|value| Encoded::new(value, &mut buffer)).collect(), receipt }
    }

    /// Runs it as a transaction, and returns its rows. They have two columns more than it has named.
    pub(super) async fn run(self, client: &Client) -> Result<Vec<Row>, PostgresError> {
        let (mut answer, mut rows) =
            (pin!(client.query_typed_raw(&self.sql, self.values).await?), Vec::new());
        while let Some(row) = answer.try_next().await? {
            rows.push(row);
        }
        let has_receipt = |row: &Row| row.try_get(row.len().wrapping_sub(1)).ok() == Some(self.receipt);
        if rows.is_empty()
            || answer.rows_affected() != Some(rows.len() as u64)
            || !rows.iter().all(has_receipt)
        {
            return Err(foreign_answer());
        }
        rows.retain(|row| row.try_get(row.len() - 2).ok() == Some(true));
        Ok(rows)
    }

    /// Same as [`run`](Self::run), at READ COMMITTED on a server with another default. Takes three round trips.
    pub(super) async fn run_read_committed(self, client: &Client) -> Result<Vec<Row>, PostgresError> {
        let receipt = self.receipt.to_string();
        client.batch_execute("BEGIN ISOLATION LEVEL READ COMMITTED").await?;
        let rows = self.run(client).await;
        if let Err(error) = &rows {
            if error.leaves_connection_good() {
                client.batch_execute("ROLLBACK").await?;
            }
            return rows;
        }
        let ended = client.simple_query(&format!("COMMIT; SELECT {receipt}")).await;
        let ended = ended.map_err(|error| PostgresError::from(error).in_doubt(true))?;
        let has_receipt = |message: &SimpleQueryMessage| match message {
            SimpleQueryMessage::Row(row) => row.try_get(0).ok() == Some(Some(&*receipt)),
            _ => false,
        };
        if ended.iter().any(has_receipt) { rows } else { Err(foreign_answer()) }
    }
}

fn foreign_answer() -> PostgresError {
    let problem =
        "an answer was not whole, or belonged to another statement; a pooler or proxy on the way is at fault";
    PostgresError::new(Cause::Disconnect, problem).in_doubt(true)
}
