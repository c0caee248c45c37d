//! The store's part in an update. `migration.sql` changes the layout.

use quark_core::Result;
use quark_core::postgres::{Access, Parameter};

use super::Inner;
use crate::storage::jobs::{Conversion, NewBody};
use crate::storage::queues::Queue;

/// Up to format 13, the row of `quark.format` had the oldest format that could still write, and a function was the sign of each later
/// one. The functions also count more than a row that logical replication has copied.
pub(super) const FOUND_FORMAT: &str = "CASE WHEN to_regproc('quark.key_1') IS NULL THEN greatest(format, 14) ELSE coalesce(
    (SELECT max(n) FROM generate_series(4, 13) n WHERE to_regproc('quark.store_format_' || n) IS NOT NULL), least(format, 13)) END";

pub(super) async fn stage(store: &Inner) -> Result<Conversion> {
    Ok(match store.links.reads().installed().await? {
        Some(found) if found.format < super::STORE_PART.format => Conversion::NotBegun,
        Some(found) if found.has_rows_to_convert => Conversion::Begun,
        _ => Conversion::Done,
    })
}

pub(super) async fn replace_bodies(store: &Inner, bodies: Vec<NewBody>) -> Result<()> {
    if bodies.is_empty() {
        return Ok(());
    }
    let numbers = Vec::from_iter(bodies.iter().map(|new| new.id.0.to_be_bytes()));
    let values: [&dyn Parameter; 7] = [
        &store.cluster.as_str(),
        &Vec::from_iter(bodies.iter().map(|new| new.actor.actor_type.as_str())),
        &Vec::from_iter(bodies.iter().map(|new| new.actor.actor_id.as_str())),
        &Vec::from_iter(bodies.iter().map(|new| i32::from(new.actor.partition()))),
        &Vec::from_iter(bodies.iter().map(|new| new.queue.as_ref().map_or("", Queue::name).as_bytes())),
        &Vec::from_iter(numbers.iter().map(|number| &number[..])),
        &Vec::from_iter(bodies.iter().map(|new| &new.body[..])),
    ];
    store.links.write(Access::Write, "quark.replace_bodies($1, $2, $3, $4, $5, $6, $7)", &values).await?;
    Ok(())
}

pub(super) async fn end(store: &Inner) -> Result<()> {
    store.links.write(Access::DurableWrite, "quark.end_update($1)", &[&store.cluster.as_str()]).await?;
    Ok(())
}
