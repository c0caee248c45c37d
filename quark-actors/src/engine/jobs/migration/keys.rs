//! Converts the [keys of starts](ConvertedKey), and finds the jobs whose rows stand for their keys.

use std::collections::BTreeMap;
use std::time::SystemTime;

use futures_util::future::try_join_all;
use quark_core::{Result, Text};

use super::own_actor;
use crate::engine::jobs::reads;
use crate::persist::StoreLink;
use crate::persist::rows::Rows;
use crate::persist::settings::OperationOptions;
use crate::rules::jobs::migration::{ConvertedKey, derived_id, job_as_key};
use crate::rules::jobs::{JobId, KeyedStart, Start};
use crate::storage::commit::RowChange;
use crate::storage::queues::StoredKey;
use crate::storage::{ActorKey, NEVER};

/// The name of a key that says that the store has got such jobs. Without it, no start looks for them.
const HAS_JOBS_AS_KEYS: Text = Text::const_new("quark.\njobs stand for keys");

/// Converts a page of the store's keys.
pub(super) async fn convert_page(
    link: &StoreLink,
    page: &[(ActorKey, StoredKey)],
    now: SystemTime,
) -> Result<()> {
    let (mut converted, mut left) = (Vec::new(), Vec::new());
    for (actor, old) in page.iter().filter(|(_, key)| !key.is_of_start()) {
        let Some(key) = ConvertedKey::of(actor, old, now) else { continue };
        if key.place() != (actor.clone(), old.name.clone()) {
            left.push(write(link, actor.clone(), StoredKey::removed(old.name.clone())));
        }
        converted.push(key);
    }
    add_to_rows(link, converted, now).await?;
    try_join_all(left).await.map(drop)
}

/// Joins keys with the rows that the store has in their places.
pub(crate) async fn add_to_rows(link: &StoreLink, keys: Vec<ConvertedKey>, now: SystemTime) -> Result<()> {
    let add = async |key: ConvertedKey| {
        let (actor, name) = key.place();
        let stored = link.load_key(actor.clone(), name).await?;
        let row = match stored.as_ref().map(|stored| (stored, ConvertedKey::of(&actor, stored, now))) {
            Some((_, Some(stored))) => stored.join(key).row(),
            // A call has the same key.
            Some((call, None)) if call.until >= key.row().until => return Ok(()),
            _ => key.row(),
        };
        if row.until == SystemTime::UNIX_EPOCH || Some(&row) == stored.as_ref() {
            Ok(())
        } else {
            write(link, actor, row).await
        }
    };
    try_join_all(Vec::from_iter(joined(keys).into_iter().map(add))).await.map(drop)
}

/// Returns the keys of an export in today's form.
pub(crate) fn keys_of_export(keys: Vec<(ActorKey, StoredKey)>) -> Vec<(ActorKey, StoredKey)> {
    let (mut rows, mut converted, now) = (Vec::new(), Vec::new(), SystemTime::now());
    for (actor, key) in keys {
        match ConvertedKey::of(&actor, &key, now).filter(|_| !key.is_of_start()) {
            Some(key) => converted.push(key),
            None => rows.push((actor, key)),
        }
    }
    rows.extend(joined(converted).into_iter().map(|key| (key.place().0, key.row())));
    rows
}

fn joined(keys: Vec<ConvertedKey>) -> Vec<ConvertedKey> {
    let mut by_place = BTreeMap::<_, ConvertedKey>::new();
    for key in keys {
        by_place
            .entry(key.place())
            .and_modify(|other| *other = other.clone().join(key.clone()))
            .or_insert(key);
    }
    by_place.into_values().collect()
}

/// Records that the store has a job whose row stands for its key.
pub(crate) async fn note_job_as_key(link: &StoreLink) -> Result<()> {
    write(link, own_actor(), StoredKey { name: HAS_JOBS_AS_KEYS, until: *NEVER, body: "yes".into() }).await
}

pub(crate) async fn has_jobs_as_keys(link: &StoreLink) -> Result<bool> {
    let read = async || link.load_key(own_actor(), HAS_JOBS_AS_KEYS).await.map(|key| key.is_some());
    link.has_jobs_as_keys().get_or_try_init(read).await.copied()
}

/// Returns what [`KeyedStart::first`] does, for a key that has no row.
pub(crate) async fn first_without_row(
    link: &StoreLink,
    start: &Start,
    keyed: &KeyedStart<'_>,
    options: &OperationOptions,
) -> Result<Option<(Option<JobId>, Rows)>> {
    let Some(id) =
        has_jobs_as_keys(link).await?.then(|| derived_id(start.actor(), start.body(), start.key())).flatten()
    else {
        return Ok(None);
    };
    let (job, now) = (reads::load(link, &id).await?, link.now().await?.shown);
    let Some(first) = job.and_then(|job| job_as_key(&job, options.keep_keys, now)) else { return Ok(None) };
    keyed.check_repeats(&first).map(|()| Some((first.job, Rows::default())))
}

async fn write(link: &StoreLink, actor: ActorKey, key: StoredKey) -> Result<()> {
    link.commit_rows(actor, vec![RowChange::Key(key)].into()).await.map(drop)
}
