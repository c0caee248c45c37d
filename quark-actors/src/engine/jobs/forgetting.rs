//! Erases an actor or a job for an operator, as a deletion that forgets does. It needs a silo only for a job that runs.

use std::collections::HashSet;

use bytes::Bytes;
use quark_core::{Error, Result, Text};
use serde::Serialize;

use super::dropped::Dropped;
use super::endings::end_with_verdict;
use super::{erasures, lines, reads, signals};
use crate::engine::controls::{self, Orders};
use crate::engine::wakeup::Wake;
use crate::persist::rows::Rows;
use crate::persist::type_context::TypeContext;
use crate::persist::{Pages, StoreLink};
use crate::rules::jobs::{Change, FirstStart, JobId, ON_JOB_END, StoredJob};
use crate::rules::runs::QueuedMessage;
use crate::rules::workflows::{Dismissal, Entry, EntryKind, job_of_signal_key};
use crate::storage::commit::{RowChange, StateChange};
use crate::storage::items::{ItemWrite, MAX_ITEM_KEY, Span};
use crate::storage::jobs::{JobRow, Stage};
use crate::storage::queues::Queue;
use crate::storage::{ActorKey, Tag};

/// The number of messages or items that one commit removes.
const PAGE: usize = 1_000;
/// Silos hear of an erasure through the orders.
const NOBODY: Wake<'static> = &|_, _| ();
const IS_OWED: &str = "is the compensation of another job, and has not succeeded; let it run, or retry or dismiss it if it has failed";

/// What an erasure concerns.
#[derive(Default, Serialize)]
pub struct Erasure {
    has_state: bool,
    messages: u64,
    keys: usize,
    /// Parents before their children.
    jobs: Vec<String>,
}

/// Finds what an actor has. Erases that unless `only_looks`, except for the jobs, which are left to [`finish`].
pub(crate) async fn actor(link: &StoreLink, actor: &ActorKey, only_looks: bool) -> Result<Erasure> {
    let context = TypeContext::stand_in(actor.actor_type.clone(), link.clone());
    let (mut erasure, mut known, mut is_stored) = (Erasure::default(), HashSet::new(), false);
    loop {
        if !only_looks {
            link.admit_for(actor).await?;
            signals::take_in(link, Some(actor), NOBODY).await?;
        }
        let (head, mut queues) =
            (link.read(actor.clone()).await?.head(), link.queues_of(actor, usize::MAX).await?);
        queues.retain(|listed| listed.queue.has_messages());
        let mut rows = reads::open_rows(link, actor).await?;
        let name = || format!("{}/{}", actor.actor_type, actor.actor_id);
        if let Some(open) = rows.iter().find(|row| row.state.has_undos) {
            let problem = format!(
                "its job {} has steps that it may have to compensate; cancel that, or let it end",
                open.id
            );
            return Err(Error::invalid("actor", name(), &problem));
        }
        if !is_stored
            && (queues.iter().any(|listed| listed.queue.has_undos()) || has_dead_undo(link, actor).await?)
        {
            return Err(Error::invalid(
                "actor",
                name(),
                "a compensation still waits for it; see `quark messages list`",
            ));
        }
        rows.extend(reads::rows_of(link, actor, Stage::Ended).await?);
        if let Some(undo) = rows.iter().find(|row| !is_stored && is_owed_undo(row)) {
            return Err(Error::invalid("actor", name(), &format!("its job {} {IS_OWED}", undo.id)));
        }
        let before = erasure.jobs.len();
        add_families(link, rows.into_iter().map(|row| row.id).collect(), &mut known, &mut erasure.jobs)
            .await?;
        // A message may have become a job beside the commit.
        if is_stored && erasure.jobs.len() == before {
            break;
        }
        if !is_stored {
            erasure.has_state = head.as_ref().is_some_and(|head| head.has_state);
            erasure.messages = queues.iter().map(|listed| listed.length).sum();
            erasure.keys = answered_keys(link, actor).await?;
        }
        if only_looks {
            return Ok(erasure);
        }
        for listed in &queues {
            remove_messages(link, actor, &listed.queue).await?;
        }
        let tag = remove_items(link, actor).await?;
        let mut changes = Rows::default();
        changes.forget();
        Dropped::complete(&context, actor, None, true, &mut changes).await?;
        changes
            .extend(queues.into_iter().map(|listed| RowChange::Clear { queue: listed.queue, sender: None }));
        is_stored |=
            link.commit_state(actor.clone(), "quark".into(), tag, StateChange::Delete, changes).await?;
    }
    let now = link.now().await?.shown;
    let name = |orders: &mut Orders| {
        orders.add_erased(actor, now);
        true
    };
    controls::amend(link, name).await.map(|_| erasure)
}

/// The same for one job.
pub(crate) async fn job(link: &StoreLink, id: &JobId, only_looks: bool) -> Result<Erasure> {
    let mut erasure = Erasure::default();
    let found = match only_looks {
        true => lines::look_up(link, id).await?,
        false => {
            signals::take_in(link, Some(id.actor()), NOBODY).await?;
            lines::load(link, id, NOBODY).await?
        }
    };
    // The row of a job whose time is over may still be there.
    let job = if let Some(found) = found { Some(found.into_row()?) } else { reads::load(link, id).await? };
    let Some(job) = job else { return Ok(erasure) };
    let id = job.id();
    let refused = |problem: &str| Err(Error::invalid("id", id.to_string(), problem));
    if let Some(parent) = &job.body().parent
        && reads::load(link, &parent.job.parse()?).await?.is_some()
    {
        return refused(&format!("is a child, and its parent has its result too; forget {}", parent.job));
    }
    if !job.status().has_ended() && job.history().has_undos {
        return refused("has steps that it may have to compensate; cancel it, or let it end");
    }
    if is_owed_undo(job.row()) {
        return refused(IS_OWED);
    }
    add_families(link, vec![id.clone()], &mut HashSet::new(), &mut erasure.jobs).await?;
    let keys = keys_of(link, &job).await?;
    erasure.keys = keys.len();
    if !only_looks {
        lines::apply(link, &job, Change::Erase(&keys), NOBODY).await?;
        controls::announce(link).await?;
    }
    Ok(erasure)
}

/// Returns the names of the keys that lead to a job, or to an alias of it. An actor has too many other keys to read them all.
async fn keys_of(link: &StoreLink, job: &StoredJob) -> Result<Vec<Text>> {
    let (actor, mut ids) = (job.actor(), vec![job.id().message()]);
    let mut names = Vec::from_iter(job.body().key.as_ref().map(|key| key.held().name));
    if job.may_meet_arrivals() {
        let ended = reads::rows_of(link, actor, Stage::Ended).await?.into_iter().map(StoredJob::listed);
        ids.extend(
            ended
                .filter(|row| row.replaced_by().as_ref() == Some(job.id()))
                .map(|alias| alias.id().message()),
        );
        names = link.all_key_names(actor).await?;
    }
    let mut found = Vec::new();
    for name in names {
        let Some(key) = link.load_key(actor.clone(), name).await? else { continue };
        let job =
            FirstStart::of(&key).map_or_else(|| job_of_signal_key(&key), |first| Some(first.job?.message()));
        found.extend(job.filter(|job| ids.contains(job)).map(|_| key.name));
    }
    Ok(found)
}

async fn has_dead_undo(link: &StoreLink, actor: &ActorKey) -> Result<bool> {
    let mut pages = Pages::of(link, actor, Queue::ASIDE);
    while let Some(page) = pages.next(PAGE).await? {
        // The hook of a job's end has the same sender.
        let undos = page.into_iter().filter(|message| message.sender.has_undos());
        if undos
            .map(|undo| QueuedMessage::new(actor.clone(), Queue::ASIDE, undo))
            .any(|undo| undo.method() != ON_JOB_END)
        {
            return Ok(true);
        }
    }
    Ok(false)
}

fn is_owed_undo(row: &JobRow) -> bool {
    row.start.sender.has_undos() && (!row.state.status.has_ended() || row.state.is_problem)
}

/// Erases those of these jobs that need no silo for it. Returns the others.
pub(crate) async fn finish(link: &StoreLink, jobs: Vec<JobId>) -> Result<Vec<JobId>> {
    let mut left = Vec::new();
    for id in jobs {
        if reads::load(link, &id).await?.is_none() {
            continue;
        }
        erasures::carry_out(link, id.actor(), NOBODY).await?;
        if let Some(job) = reads::load(link, &id).await?.filter(|job| job.history().claim.is_none()) {
            let entries = reads::entries(link, &id).await?;
            let context = TypeContext::stand_in(id.actor().actor_type.clone(), link.clone());
            if !job.status().has_ended()
                && entries.dismissal() == Some(Dismissal::Erased)
                && entries.is_settled()
            {
                end_with_verdict(&context, &job, NOBODY, None).await?;
            }
        }
        left.extend(reads::load(link, &id).await?.map(|_| id));
    }
    Ok(left)
}

/// A store removes the messages of a queue that is cleared only some time later.
async fn remove_messages(link: &StoreLink, actor: &ActorKey, queue: &Queue) -> Result<()> {
    let mut pages = Pages::of(link, actor, queue.clone());
    while let Some(page) = pages.next(PAGE).await? {
        let removals = page.iter().map(|message| RowChange::Remove { queue: queue.clone(), id: message.id });
        link.commit_rows(actor.clone(), removals.collect::<Vec<_>>().into()).await?;
    }
    Ok(())
}

/// The same holds for the logs and maps of a deleted state. Returns a tag with which the actor has had none.
async fn remove_items(link: &StoreLink, actor: &ActorKey) -> Result<Option<Tag>> {
    loop {
        let tag = link.read(actor.clone()).await?.head().map(|head| head.tag);
        let Some(store) = link.item_store() else { return Ok(tag) };
        let keys = Bytes::new()..Bytes::from(vec![u8::MAX; MAX_ITEM_KEY + 1]);
        let page = store.read_items(actor.clone(), Span { keys, most: PAGE, is_reversed: false }).await?;
        let Some(generation) = page.generation.filter(|_| !page.items.is_empty()) else { return Ok(tag) };
        let items = page.items.into_iter().map(|(key, _)| (key, None)).collect();
        let rows = vec![RowChange::Items(ItemWrite { generation, items, discards: Vec::new() })];
        link.commit_state(actor.clone(), "quark".into(), tag, StateChange::Keep, rows.into()).await?;
    }
}

async fn answered_keys(link: &StoreLink, actor: &ActorKey) -> Result<usize> {
    let mut count = 0;
    for name in link.all_key_names(actor).await? {
        count +=
            usize::from(link.load_key(actor.clone(), name).await?.is_some_and(|key| !key.body.is_empty()));
    }
    Ok(count)
}

/// Adds these jobs and all below them, as far as they have rows and are not `known`.
async fn add_families(
    link: &StoreLink,
    mut waiting: Vec<JobId>,
    known: &mut HashSet<JobId>,
    names: &mut Vec<String>,
) -> Result<()> {
    while let Some(id) = waiting.pop() {
        if known.insert(id.clone()) && reads::load(link, &id).await?.is_some() {
            let entries = reads::entries(link, &id).await?;
            waiting.extend(entries.of_kind(EntryKind::Begun).filter_map(Entry::child));
            names.push(id.to_string());
        }
    }
    Ok(())
}
