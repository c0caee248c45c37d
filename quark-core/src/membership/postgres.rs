//! The rows of silos in PostgreSQL.

mod rows;

pub(super) use self::rows::PostgresRows;
use crate::clients::postgres::PostgresPart;

/// The tables and functions of the membership.
pub static MEMBERSHIP_PART: PostgresPart = PostgresPart {
    name: "membership",
    schema: include_str!("postgres/membership.sql"),
    migrations: &[],
    oldest: 1,
    oldest_server: 13,
};
