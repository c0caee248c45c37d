//! PostgreSQL: the client that the membership and the store of actors share, and the rows of silos. Not a stable interface.
//!
//! `database` finds the primary, `dialer` opens a socket and logs in, `installation` checks and creates the tables, and `connection`
//! runs a `statement`.

mod connection;
mod database;
mod dialer;
mod error;
mod installation;
mod parameter;
mod part;
mod rows;
mod statement;

pub use tokio_postgres::Row;
pub use tokio_postgres::types::FromSql;

pub use self::connection::Access;
pub use self::database::{PostgresDatabase, PostgresLink};
pub use self::error::PostgresError;
pub use self::installation::Installation;
pub use self::parameter::{Parameter, Records, record_literal};
pub use self::part::PostgresPart;
pub(super) use self::rows::PostgresRows;

/// The tables and functions of the membership.
pub static MEMBERSHIP_PART: PostgresPart = PostgresPart {
    name: "membership",
    schema: include_str!("postgres/membership.sql"),
    migrations: &[],
    oldest: 1,
    oldest_server: 13,
};
