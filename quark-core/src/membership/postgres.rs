//! The rows of silos in PostgreSQL, and the table for their links.

mod pieces;
mod rows;

pub(super) use self::rows::PostgresRows;
use crate::clients::postgres::PostgresPart;

/// The tables and functions of the membership.
pub static MEMBERSHIP_PART: PostgresPart = PostgresPart {
    name: "membership",
    schema: include_str!("postgres/membership.sql"),
    migrations: &[(2, include_str!("postgres/to_format_2.sql"))],
    precaution: "",
    oldest: 1,
    oldest_for_commands: 2,
    oldest_server: 13,
};
