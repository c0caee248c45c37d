//! The client of PostgreSQL.
//!
//! `database` finds the primary, `dialer` opens a socket and logs in, `installation` checks and creates the tables, and `connection`
//! runs a `statement`.

mod connection;
mod database;
mod dialer;
mod error;
mod hints;
mod installation;
mod parameter;
mod part;
mod statement;
mod tls;

pub use tokio_postgres::Row;
pub use tokio_postgres::types::FromSql;

pub use self::connection::Access;
pub use self::database::{PostgresDatabase, PostgresLink};
pub(crate) use self::error::Cause;
pub use self::error::PostgresError;
pub use self::hints::PostgresHints;
pub use self::installation::{Installation, Installed, Updates};
pub use self::parameter::{Parameter, Records, record_literal};
pub use self::part::PostgresPart;
#[cfg(any(test, quark_fuzzing))]
pub(crate) use self::tls::read_any_certificate;
