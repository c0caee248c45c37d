//! The rules of jobs for the stores that decide about a commit in this process. PostgreSQL and Redis have them in their own languages.

use std::time::SystemTime;

use bytes::Bytes;

use super::change::{JobChange, JobCondition, NewJob};
use super::entry::{EntryKey, StoredEntry};
use super::id::JobId;
use super::row::{JobRow, JobState, Stage};
use crate::storage::ActorKey;

/// What a change says about the outcome of its commit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::storage) enum Effect {
    Nothing,
    /// A start has not made its job first.
    IsBehind,
    /// The job has news that its run has not read.
    HasNews,
}

/// The jobs and entries of a store, within a commit. A store has the methods without a body, which know no rules.
pub(in crate::storage) trait JobTables {
    type Error;

    fn row(&self, id: &JobId) -> Result<Option<JobRow>, Self::Error>;

    /// Returns the job with the lowest number in the actor's order.
    fn front(&self, actor: &ActorKey) -> Result<Option<JobRow>, Self::Error>;

    /// Returns true if a job of the actor has undos, and has not ended.
    fn has_undos(&self, actor: &ActorKey) -> Result<bool, Self::Error>;

    /// Returns true if a job of the actor has a higher number, and has not ended.
    fn has_any_after(&self, actor: &ActorKey, number: u64) -> Result<bool, Self::Error>;

    /// Returns a number above those of the actor's jobs.
    fn next_number(&mut self, actor: &ActorKey) -> Result<u64, Self::Error>;

    fn insert(&mut self, row: JobRow, job: &NewJob) -> Result<(), Self::Error>;

    fn update(&mut self, row: JobRow, result: Option<&Bytes>) -> Result<(), Self::Error>;

    fn set_arguments(&mut self, id: &JobId, arguments: &Bytes) -> Result<(), Self::Error>;

    fn set_expiry(&mut self, id: &JobId, time: Option<SystemTime>) -> Result<(), Self::Error>;

    /// Deletes a job with its entries.
    fn delete(&mut self, id: &JobId) -> Result<(), Self::Error>;

    fn entry_number(&self, id: &JobId, key: &EntryKey) -> Result<Option<u32>, Self::Error>;

    /// Adds an entry at the end, in place of the one with its key.
    fn put_entry(&mut self, id: &JobId, entry: &StoredEntry) -> Result<(), Self::Error>;

    fn delete_entry(&mut self, id: &JobId, key: &EntryKey) -> Result<(), Self::Error>;

    fn holds(&self, actor: &ActorKey, condition: &JobCondition) -> Result<bool, Self::Error> {
        let of = |id| JobId::new(actor.clone(), id);
        Ok(match condition {
            JobCondition::IsAbsent(id) => self.row(&of(*id))?.is_none(),
            JobCondition::Version(id, version) => {
                self.row(&of(*id))?.is_some_and(|row| row.state.version == *version)
            }
            JobCondition::News(id, news) => self.row(&of(*id))?.is_some_and(|row| row.news == *news),
            JobCondition::NoEntry(id, key, number) => self.entry_number(&of(*id), key)? < Some(*number),
            JobCondition::NoUndos => !self.has_undos(actor)?,
            JobCondition::NoneAfter(number) => !self.has_any_after(actor, *number)?,
        })
    }

    fn apply(&mut self, id: &JobId, change: &JobChange) -> Result<Effect, Self::Error> {
        let Some(row) = self.row(id)? else {
            return if let JobChange::Start(job) = change {
                start(self, id, job)
            } else {
                Ok(Effect::Nothing)
            };
        };
        match change {
            JobChange::Start(_) => return Ok(Effect::IsBehind),
            JobChange::Tell { entry, retries } => tell(self, row, entry, *retries)?,
            JobChange::Retry { retries, version } => retry(self, row, *retries, *version)?,
            JobChange::Update { state, result } => set_state(self, row, state.clone(), result.as_ref())?,
            JobChange::UpdateIfFirst(state) if row.is_first => set_state(self, row, state.clone(), None)?,
            JobChange::UpdateIfFirst(_) => {}
            JobChange::Replace(arguments) => self.set_arguments(id, arguments)?,
            JobChange::SetExpiry(time) => self.set_expiry(id, *time)?,
            JobChange::Wake => self.update(JobRow { news: row.news + 1, ..row }, None)?,
            JobChange::Add { entry, news_read } => return add_own(self, row, entry, *news_read),
            JobChange::Remove(key) if *key == EntryKey::VERDICT => {}
            JobChange::Remove(key) => self.delete_entry(id, key)?,
            JobChange::Forget => {
                self.delete(id)?;
                if row.is_first {
                    promote(self, id.actor())?;
                }
            }
        }
        Ok(Effect::Nothing)
    }
}

fn start<T: JobTables + ?Sized>(tables: &mut T, id: &JobId, job: &NewJob) -> Result<Effect, T::Error> {
    let (state, number) = (job.state(), tables.next_number(id.actor())?);
    let is_first = state.stage() == Stage::Ordered && tables.front(id.actor())?.is_none();
    let start = job.start.clone();
    tables.insert(JobRow { id: id.clone(), start, state, number, is_first, news: 0, verdict: None }, job)?;
    Ok(if is_first { Effect::Nothing } else { Effect::IsBehind })
}

fn tell<T: JobTables + ?Sized>(
    tables: &mut T,
    mut row: JobRow,
    entry: &StoredEntry,
    retries: Option<u32>,
) -> Result<(), T::Error> {
    let is_taken = !row.state.status.has_ended() || entry.key.kind == EntryKey::CHILD;
    let is_for_this_try = retries.is_none_or(|retries| retries == row.state.retries);
    if is_taken && is_for_this_try && add(tables, &row.id, entry)? {
        row.news += 1;
        if entry.key == EntryKey::VERDICT {
            row.verdict = Some(row.news);
        }
        tables.update(row, None)?;
    }
    Ok(())
}

fn add_own<T: JobTables + ?Sized>(
    tables: &mut T,
    row: JobRow,
    entry: &StoredEntry,
    news_read: u64,
) -> Result<Effect, T::Error> {
    let effect = if row.news > news_read { Effect::HasNews } else { Effect::Nothing };
    if add(tables, &row.id, entry)? && entry.key == EntryKey::VERDICT {
        tables.update(JobRow { verdict: Some(0), ..row }, None)?;
    }
    Ok(effect)
}

/// Returns false if the job has the entry already.
fn add<T: JobTables + ?Sized>(tables: &mut T, id: &JobId, entry: &StoredEntry) -> Result<bool, T::Error> {
    let is_new = tables.entry_number(id, &entry.key)? < Some(entry.number);
    if is_new {
        tables.put_entry(id, entry)?;
    }
    Ok(is_new)
}

fn retry<T: JobTables + ?Sized>(
    tables: &mut T,
    row: JobRow,
    retries: u32,
    version: u64,
) -> Result<(), T::Error> {
    if !row.state.status.has_ended() || row.state.retries != retries {
        return Ok(());
    }
    tables.delete_entry(&row.id, &EntryKey::VERDICT)?;
    let state = row.state.clone().retried(version);
    set_state(tables, JobRow { verdict: None, ..row }, state, None)
}

fn set_state<T: JobTables + ?Sized>(
    tables: &mut T,
    mut row: JobRow,
    state: JobState,
    result: Option<&Bytes>,
) -> Result<(), T::Error> {
    let (actor, is_ordered) = (row.id.actor().clone(), state.stage() == Stage::Ordered);
    let makes_way = row.is_first && !is_ordered;
    if !is_ordered {
        row.is_first = false;
    } else if row.state.stage() != Stage::Ordered {
        (row.number, row.is_first) = (tables.next_number(&actor)?, tables.front(&actor)?.is_none());
    }
    tables.update(JobRow { state, ..row }, result)?;
    if makes_way { promote(tables, &actor) } else { Ok(()) }
}

fn promote<T: JobTables + ?Sized>(tables: &mut T, actor: &ActorKey) -> Result<(), T::Error> {
    match tables.front(actor)? {
        Some(next) => tables.update(JobRow { is_first: true, ..next }, None),
        None => Ok(()),
    }
}
