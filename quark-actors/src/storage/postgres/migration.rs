//! The store's part in an update. `migration.sql` changes the layout.

use quark_core::Result;
use quark_core::postgres::{Access, Parameter};

use super::Inner;
use crate::storage::jobs::{Conversion, NewBody};

/// Up to format 13, the row of `quark.format` had the oldest format that could still write, and a function was the sign of each later
/// one. The functions also count more than a row that logical replication has copied.
pub(super) const FOUND_FORMAT: &str = "CASE WHEN to_regproc('quark.key_1') IS NULL THEN greatest(format, 14) ELSE coalesce(
    (SELECT max(n) FROM generate_series(4, 13) n WHERE to_regproc('quark.store_format_' || n) IS NOT NULL), least(format, 13)) END";

const REPLACE_JOBS: &str = "UPDATE quark.job j SET body = n.body FROM unnest($2, $3, $4, $5) n (type, id, job, body)
    WHERE j.job = n.job AND j.cluster = $1 AND j.type = n.type AND j.id = n.id";
const REPLACE_MESSAGES: &str = "UPDATE quark.message m SET body = n.body
    FROM unnest($2, $3, $4, $5, $6, $7) n (type, id, message, body, part, name), quark.queue q
    WHERE q.cluster = $1 AND q.part = n.part AND q.type = n.type AND q.id = n.id AND q.key = quark.index_key(n.name)
        AND m.id = n.message AND m.queue = q.number";
const END: &str = "DELETE FROM quark.format WHERE part = 'update of ' || $1";

pub(super) async fn stage(store: &Inner) -> Result<Conversion> {
    Ok(match store.links.reads().installed().await? {
        Some(found) if found.format < super::STORE_PART.format => Conversion::NotBegun,
        Some(found) if found.has_rows_to_convert => Conversion::Begun,
        _ => Conversion::Done,
    })
}

pub(super) async fn replace_bodies(store: &Inner, bodies: Vec<NewBody>) -> Result<()> {
    let (messages, jobs): (Vec<_>, Vec<_>) = bodies.iter().partition(|new| new.queue.is_some());
    for (sql, bodies, count) in [(REPLACE_JOBS, jobs, 5), (REPLACE_MESSAGES, messages, 7)] {
        let numbers = Vec::from_iter(bodies.iter().map(|new| new.id.0.to_be_bytes()));
        let values: [&dyn Parameter; 7] = [
            &store.cluster.as_str(),
            &Vec::from_iter(bodies.iter().map(|new| new.actor.actor_type.as_str())),
            &Vec::from_iter(bodies.iter().map(|new| new.actor.actor_id.as_str())),
            &Vec::from_iter(numbers.iter().map(|number| &number[..])),
            &Vec::from_iter(bodies.iter().map(|new| &new.body[..])),
            &Vec::from_iter(bodies.iter().map(|new| i32::from(new.actor.partition()))),
            &Vec::from_iter(bodies.iter().filter_map(|new| Some(new.queue.as_ref()?.name().as_bytes()))),
        ];
        if !bodies.is_empty() {
            store.links.write(Access::Write, sql, &values[..count]).await?;
        }
    }
    Ok(())
}

pub(super) async fn end(store: &Inner) -> Result<()> {
    store.links.write(Access::Write, END, &[&store.cluster.as_str()]).await?;
    Ok(())
}
