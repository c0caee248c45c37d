//! Commits for a store that has only the methods of [`Store`] and [`ReminderStore`].
//!
//! Such a store keeps no tombstones and knows no expiry. So an actor without a state has no tag there, and nothing fences it.

use std::sync::Arc;
use std::time::SystemTime;

use quark_core::{BoxFuture, Delivered, Error, ErrorKind, Result};

use super::commit::{Commit, CommitStore, Condition, Found, Outcome, RecordChange, RowChange, StateChange};
use super::{ActorKey, ReminderChange, ReminderStore, Store, no_queues};

/// Takes commits for such a store. Not a stable interface.
#[derive(Clone)]
pub struct Adapter(Arc<dyn Store>);

impl Adapter {
    /// Wraps a store.
    #[must_use]
    pub fn new(store: Arc<dyn Store>) -> Self {
        Self(store)
    }

    async fn apply(&self, commit: &Commit) -> Result<Outcome> {
        let Some(change) = &commit.record else { return self.update_reminder(commit).await };
        // The usual write needs no read: the store compares the tag.
        let is_complete = match change.state {
            StateChange::Set { .. } => true,
            StateChange::Delete => change.expects.is_some(),
            StateChange::Keep => false,
        };
        let mut found = Found::Nothing;
        if !is_complete || !commit.conditions.is_empty() {
            found = self.read(commit.actor.clone()).await.map_err(nothing_written)?;
            let holds = self.check_conditions(commit).await.map_err(nothing_written)?;
            if let Some(outcome) = commit.settled(found.head(), holds) {
                return Ok(outcome);
            }
        }
        if self.write(commit, change, found).await? {
            return Ok(Outcome::Stored);
        }
        let head = self.read(commit.actor.clone()).await.map_err(nothing_written)?.head();
        let is_own = head.as_ref().is_some_and(|head| head.tag == change.tag);
        Ok(if is_own { Outcome::Stored } else { Outcome::OtherTag(head) })
    }

    /// The conditions still hold at the write, because a reminder gets another time only together with a new tag.
    async fn check_conditions(&self, commit: &Commit) -> Result<Vec<bool>> {
        let mut holds = Vec::new();
        for condition in &commit.conditions {
            let Condition::ReminderDue { name, due } = condition else { return Err(no_queues()) };
            let stored = self.reminders()?.load_reminder(commit.actor.clone(), name.clone()).await?;
            holds.push(stored.is_some_and(|stored| stored.due == *due));
        }
        Ok(holds)
    }

    /// Returns false if the store refuses.
    async fn write(&self, commit: &Commit, change: &RecordChange, old: Found) -> Result<bool> {
        let actor = commit.actor.clone();
        let reminder = |row: &RowChange| match row {
            RowChange::Reminder(row) => Ok(row.clone()),
            _ => Err(no_queues()),
        };
        let rows = commit.rows.iter().map(reminder).collect::<Result<Vec<_>>>()?;
        match (change.applied_to(old.into_record()), change.expects) {
            (Some(record), over) if rows.is_empty() => self.0.save(actor, over, record).await,
            (Some(record), over) => self.reminders()?.save_with_reminders(actor, over, record, rows).await,
            (None, _) if rows.iter().any(|row| matches!(row, ReminderChange::Set(_))) => {
                Err(unable("keeps reminders only for an actor that has a state"))
            }
            (None, Some(over)) => self.0.delete(actor, over).await,
            (None, None) => Ok(true),
        }
    }

    async fn update_reminder(&self, commit: &Commit) -> Result<Outcome> {
        match (&commit.conditions[..], &commit.rows[..]) {
            ([Condition::ReminderDue { name, due }], [RowChange::Reminder(ReminderChange::Set(new))])
                if (name, due) == (&new.name, &new.due) =>
            {
                let is_updated = self.reminders()?.update_reminder(commit.actor.clone(), new.clone()).await?;
                Ok(if is_updated { Outcome::Stored } else { Outcome::Unmet(0) })
            }
            _ => Err(unable("changes reminders only together with the state")),
        }
    }

    fn reminders(&self) -> Result<&dyn ReminderStore> {
        self.0.reminders().ok_or_else(|| unable("keeps no reminders"))
    }
}

impl CommitStore for Adapter {
    fn read(&self, actor: ActorKey) -> BoxFuture<'static, Result<Found>> {
        let loaded = self.0.load(actor);
        Box::pin(async { Ok(loaded.await?.map_or(Found::Nothing, |record| Found::Record(record, None))) })
    }

    fn commit(&self, batch: Vec<Commit>, _expires: SystemTime) -> BoxFuture<'static, Vec<Result<Outcome>>> {
        let this = self.clone();
        Box::pin(async move {
            let mut results = Vec::with_capacity(batch.len());
            for commit in &batch {
                results.push(this.apply(commit).await);
            }
            results
        })
    }

    fn batches_at_once(&self) -> Option<usize> {
        None
    }
}

fn nothing_written(error: Error) -> Error {
    error.with_delivered(Delivered::No)
}

fn unable(problem: &str) -> Error {
    nothing_written(Error::new(ErrorKind::InvalidArgument, format!("storage: this store {problem}")))
}
