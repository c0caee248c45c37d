//! The rows of silos in PostgreSQL, and the table for their links.

mod pieces;
mod rows;

pub(super) use self::rows::PostgresRows;
use crate::clients::postgres::PostgresPart;

/// The tables and functions of the membership.
pub static MEMBERSHIP_PART: PostgresPart = PostgresPart {
    name: "membership",
    schema: include_str!("postgres/membership.sql"),
    format: 2,
    found_format: "greatest(format, CASE WHEN to_regclass('quark.link') IS NOT NULL THEN 2 END)",
    migration: include_str!("postgres/to_format_2.sql"),
    newest_table: 1,
    oldest_server: 13,
};
