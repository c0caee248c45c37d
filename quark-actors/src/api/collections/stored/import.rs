//! Writes states with their logs, maps and reminders in batches, with the effect of writing one line after the other.
//!
//! 1. The lines of one actor in a batch become one commit, and the commits of a batch go to the store together.
//! 2. All commits are drafted before any is sent. So a line that cannot be imported keeps the later ones out of the store.
//! 3. A commit that a silo has overtaken is drafted again.

use std::collections::{BTreeMap, HashSet};
use std::sync::Arc;

use futures_util::future::try_join_all;
use quark_core::{Error, ErrorKind, Result};
use tokio::sync::Semaphore;

use super::StoredCollections;
use super::draft::{Draft, Stored};
use super::line::{Content, ImportLine, ImportOutcome};
use crate::engine::jobs::reads;
use crate::persist::StoreLink;
use crate::storage::commit::{Commit, Found};
use crate::storage::{ActorKey, Store, no_items};
use crate::values::collection_rows::{Index, MapKey};

/// The number of states and reminders that are read at once. The limit bounds the memory.
const LOADS_AT_ONCE: usize = 512;
/// The same for pages of maps.
const PAGES_AT_ONCE: usize = 64;

/// One import into a store.
pub struct Import {
    store: Arc<dyn Store>,
    collections: StoredCollections,
    replace: bool,
    /// The actor of the last line with a state, and that line's verdict.
    last_state: Option<(ActorKey, ImportOutcome)>,
    loads: Semaphore,
    pages: Semaphore,
}

/// What became of a batch.
pub struct Imported {
    /// The verdict of each line; `None` if the failure has kept it from the store.
    pub verdicts: Vec<Option<ImportOutcome>>,
    /// The index of the first line that cannot be imported, with the reason.
    pub failure: Option<(usize, Error)>,
}

/// The lines of one actor, as far as they can be imported.
struct Plan {
    verdicts: Vec<(usize, ImportOutcome)>,
    failure: Option<(usize, Error)>,
    commit: Option<Commit>,
}

impl Import {
    /// Begins an import. What exists stays, unless `replace` is set.
    ///
    /// # Errors
    /// `INVALID_ARGUMENT` if the store keeps no collections.
    pub fn new(store: &Arc<dyn Store>, replace: bool) -> Result<Self> {
        let collections = StoredCollections::of(store);
        if !collections.0.has_items() {
            return Err(no_items());
        }
        Ok(Self {
            store: store.clone(),
            collections,
            replace,
            last_state: None,
            loads: Semaphore::new(LOADS_AT_ONCE),
            pages: Semaphore::new(PAGES_AT_ONCE),
        })
    }

    /// Writes the next lines.
    ///
    /// # Errors
    /// Those of the store. Any of the lines may then be stored.
    pub async fn write(&mut self, lines: &[ImportLine]) -> Result<Imported> {
        let imported = self.commit(lines).await?;
        let last_state = lines.iter().rposition(|line| matches!(line.content, Content::State { .. }));
        if let Some(at) = last_state {
            self.last_state = imported.verdicts[at].clone().map(|verdict| (lines[at].actor.clone(), verdict));
        }
        Ok(imported)
    }

    async fn commit(&self, lines: &[ImportLine]) -> Result<Imported> {
        let mut imported = Imported { verdicts: vec![None; lines.len()], failure: None };
        let (mut waiting, mut is_first_attempt) = (self.by_actor(lines), true);
        while !waiting.is_empty() {
            let plans: Vec<_> = waiting.iter().map(|own| self.plan(own, is_first_attempt)).collect();
            let mut plans = try_join_all(plans).await?;
            if let Some((failed, error)) =
                plans.iter_mut().filter_map(|plan| plan.failure.take()).min_by_key(|(at, _)| *at)
            {
                waiting.iter_mut().for_each(|own| own.retain(|placed| placed.at < failed));
                waiting.retain(|own| !own.is_empty());
                imported.failure = Some((failed, error));
                continue;
            }
            let has_commit: Vec<_> = plans.iter().map(|plan| plan.commit.is_some()).collect();
            let mut commits: Vec<_> = plans.iter_mut().filter_map(|plan| plan.commit.take()).collect();
            reads::wake_watchers(&StoreLink::for_tool(&self.store), &mut commits).await?;
            let mut commits = commits.into_iter();
            let sent: Vec<_> =
                has_commit.into_iter().map(|has| self.send(has.then(|| commits.next()).flatten())).collect();
            let mut overtaken = Vec::new();
            for ((own, plan), is_stored) in waiting.into_iter().zip(plans).zip(try_join_all(sent).await?) {
                if is_stored {
                    plan.verdicts.into_iter().for_each(|(at, verdict)| imported.verdicts[at] = Some(verdict));
                } else {
                    overtaken.push(own);
                }
            }
            (waiting, is_first_attempt) = (overtaken, false);
        }
        Ok(imported)
    }

    fn by_actor<'a>(&self, lines: &'a [ImportLine]) -> Vec<Vec<Placed<'a>>> {
        let mut by_actor = BTreeMap::<_, Vec<_>>::new();
        let mut last_state = self.last_state.as_ref().map(|(actor, _)| actor);
        for (at, line) in lines.iter().enumerate() {
            let follows_state = last_state == Some(&line.actor);
            by_actor.entry(&line.actor).or_default().push(Placed { at, line, follows_state });
            if matches!(line.content, Content::State { .. }) {
                last_state = Some(&line.actor);
            }
        }
        by_actor.into_values().collect()
    }

    async fn plan(&self, own: &[Placed<'_>], is_first_attempt: bool) -> Result<Plan> {
        let actor = &own[0].line.actor;
        // A state alone cannot fail, and its commit finds out whether the actor exists.
        let is_state_alone = matches!(own, [only] if matches!(only.line.content, Content::State { .. }));
        let found = if is_state_alone && is_first_attempt && !self.replace {
            Found::Nothing
        } else {
            let _permit = self.loads.acquire().await;
            self.collections.0.read(actor.clone()).await?
        };
        let mut draft = Draft::new(actor.clone(), found, self.replace)?;
        let stored = if self.replace { Stored::default() } else { self.stored(actor, own, &draft).await? };
        let mut is_foreign =
            matches!(&self.last_state, Some((last, ImportOutcome::Foreign)) if last == actor);
        let mut verdicts = Vec::new();
        for Placed { at, line, follows_state } in own {
            let verdict = match draft.add(&line.content, &stored, is_foreign && *follows_state) {
                Ok(verdict) => verdict,
                Err(error)
                    if matches!(error.kind(), ErrorKind::InvalidArgument | ErrorKind::PayloadTooLarge) =>
                {
                    return Ok(Plan { verdicts, failure: Some((*at, error)), commit: None });
                }
                Err(error) => return Err(error),
            };
            if matches!(line.content, Content::State { .. }) {
                is_foreign = verdict == ImportOutcome::Foreign;
            }
            verdicts.push((*at, verdict));
        }
        Ok(Plan { verdicts, failure: None, commit: draft.into_commit() })
    }

    /// Finds out which of the pairs and reminders of an actor's lines exist.
    async fn stored(&self, actor: &ActorKey, own: &[Placed<'_>], draft: &Draft) -> Result<Stored> {
        let (mut maps, mut reminders) = (BTreeMap::<_, Vec<_>>::new(), Vec::new());
        for Placed { line, .. } in own {
            match &line.content {
                Content::Pair { map, key, .. } if draft.has_map(map) => {
                    maps.entry(map).or_default().push(key);
                }
                Content::Reminder(reminder) => reminders.push(self.stored_reminder(actor, &reminder.name)),
                _ => {}
            }
        }
        let mut pairs = HashSet::new();
        for (map, keys) in maps {
            let found = self.stored_keys(actor, map, keys, draft.index()).await?;
            pairs.extend(found.into_iter().map(|key| (map.clone(), key)));
        }
        Ok(Stored::new(pairs, try_join_all(reminders).await?.into_iter().flatten().collect()))
    }

    /// Returns the name if the actor has this reminder.
    async fn stored_reminder(&self, actor: &ActorKey, name: &str) -> Result<Option<String>> {
        let Some(reminders) = self.store.reminders() else { return Ok(None) };
        let _permit = self.loads.acquire().await;
        Ok(reminders.load_reminder(actor.clone(), name.into()).await?.map(|_| name.to_owned()))
    }

    /// Returns those of the keys that a map has. One page decides about all keys up to its end.
    async fn stored_keys(
        &self,
        actor: &ActorKey,
        map: &str,
        mut keys: Vec<&MapKey>,
        index: &Index,
    ) -> Result<Vec<MapKey>> {
        let _permit = self.pages.acquire().await;
        keys.sort();
        let (mut open, mut found) = (&keys[..], Vec::new());
        while let Some(first) = open.first() {
            let page = self.collections.pairs_from(actor, map, Some((*first).clone()), index.clone()).await?;
            let last = page.items.last().filter(|_| page.has_more);
            let decided = last.map_or(open.len(), |(last, _)| open.partition_point(|key| *key <= last));
            found.extend(
                page.items.into_iter().map(|(key, _)| key).filter(|key| open.binary_search(&key).is_ok()),
            );
            open = &open[decided..];
        }
        Ok(found)
    }

    /// Returns false if the store has refused the commit.
    async fn send(&self, commit: Option<Commit>) -> Result<bool> {
        let Some(commit) = commit else { return Ok(true) };
        Ok(self.collections.0.commit(commit).await?.is_stored())
    }
}

/// A line with its place in the batch.
struct Placed<'a> {
    at: usize,
    line: &'a ImportLine,
    /// The last state before it is that of its actor.
    follows_state: bool,
}
