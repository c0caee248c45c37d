//! Carries out the reads and commits of one actor type's writers.

use std::sync::Arc;
use std::time::{Duration, SystemTime};

use quark_core::{Delivered, Result, Text};
use tokio::time::Instant;

use super::writer::Draft;
use crate::clock::Clock;
use crate::schedule::ReminderOp;
use crate::storage::commit::{Commit, Condition, Found, Outcome, RecordChange, RowChange};
use crate::storage::{ActorKey, Committer, ReminderChange, Store, whole_millis};

/// The way from the writers of a type to its store.
pub(crate) struct StoreLink {
    committer: Committer,
    store: Arc<dyn Store>,
    clock: Clock,
    encoding: Text,
}

impl StoreLink {
    pub(crate) fn new(committer: Committer, store: Arc<dyn Store>, clock: Clock, encoding: Text) -> Self {
        Self { committer, store, clock, encoding }
    }

    pub(crate) async fn read(&self, actor: ActorKey) -> Result<Found> {
        self.committer.read(actor).await
    }

    /// Sends a commit. Returns its outcome, and the time until the first reminder that it has set.
    pub(crate) async fn commit(
        &self,
        actor: ActorKey,
        silo: Text,
        draft: Draft,
    ) -> Result<(Outcome, Option<Duration>)> {
        let Draft { tags, state, reminders, amends, .. } = draft;
        let (mut reminders, first_due) = self.schedule(reminders).await?;
        let mut conditions = Vec::new();
        if let Some(reminder) = amends {
            conditions.push(Condition::ReminderDue { name: reminder.name.clone(), due: reminder.due });
            reminders.push(ReminderChange::Set(*reminder));
        }
        let written = whole_millis(SystemTime::now());
        let record = tags.map(|(expects, tag)| RecordChange { expects, tag, silo, written, state });
        let rows = reminders.into_iter().map(RowChange::Reminder).collect();
        let outcome = self.committer.commit(Commit { actor, record, conditions, rows }).await?;
        let first_due = first_due.filter(|_| outcome == Outcome::Stored);
        Ok((outcome, first_due))
    }

    /// Gives reminders their times on the store's clock.
    async fn schedule(&self, ops: Vec<ReminderOp>) -> Result<(Vec<ReminderChange>, Option<Duration>)> {
        let Some(reminders) = self.store.reminders().filter(|_| !ops.is_empty()) else {
            return Ok((Vec::new(), None));
        };
        // The store reads its clock after this moment, so a slow answer cannot make a reminder early.
        let asked = Instant::now();
        let now = reminders.now().await.map_err(|error| error.with_delivered(Delivered::No))?;
        let now = now + self.clock.ahead();
        let changes: Vec<_> = ops.into_iter().map(|op| op.into_change(now, asked, &self.encoding)).collect();
        let waits = changes.iter().filter_map(|change| match change {
            ReminderChange::Set(reminder) => Some(reminder.due.duration_since(now).unwrap_or_default()),
            ReminderChange::Cancel(_) => None,
        });
        let first_due = waits.min();
        Ok((changes, first_due))
    }
}
