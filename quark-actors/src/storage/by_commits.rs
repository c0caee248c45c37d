//! The loads and writes of [`Store`](super::Store) and [`ReminderStore`](super::ReminderStore), for stores that take commits.
//!
//! These interfaces know no tombstones: to them, an actor with a tombstone has no tag.

use std::time::{Duration, SystemTime};

use quark_core::{BoxFuture, Result, Text};

use super::commit::{Commit, CommitStore, Condition, Outcome, RecordChange, RowChange, StateChange};
use super::committer::{only, send_until_decided};
use super::{ActorKey, Record, Reminder, ReminderChange, Tag, whole_millis};

/// These writes do not expire. The time is a thousand years after 1970.
const NEVER: Duration = Duration::from_secs(1_000 * 365 * 86_400);

pub(super) struct ByCommits<S>(S);

impl<S: CommitStore + Clone> ByCommits<S> {
    pub(super) fn of(store: &S) -> Self {
        Self(store.clone())
    }

    pub(super) fn load(self, actor: ActorKey) -> BoxFuture<'static, Result<Option<Record>>> {
        let found = self.0.read(actor);
        Box::pin(async { Ok(found.await?.into_record()) })
    }

    pub(super) fn save(
        self,
        actor: ActorKey,
        over: Option<Tag>,
        record: Record,
    ) -> BoxFuture<'static, Result<bool>> {
        self.save_with_reminders(actor, over, record, Vec::new())
    }

    pub(super) fn save_with_reminders(
        self,
        actor: ActorKey,
        over: Option<Tag>,
        record: Record,
        changes: Vec<ReminderChange>,
    ) -> BoxFuture<'static, Result<bool>> {
        let Record { tag, encoding, schema, written, silo, data } = record;
        let state = StateChange::Set { encoding, schema, data };
        let record = Some(RecordChange { expects: over, tag, silo, written, state });
        let rows = changes.into_iter().map(RowChange::Reminder).collect();
        let mut commit = Commit { actor, record, conditions: Vec::new(), rows };
        Box::pin(async move {
            commit.check_size(self.0.max_state().unwrap_or(usize::MAX))?;
            // Read first, because a commit would take a record that has this tag already for its own.
            let mut head = self.0.read(commit.actor.clone()).await?.head();
            loop {
                if head.as_ref().filter(|head| head.has_state).map(|head| head.tag) != over {
                    return Ok(false);
                }
                if let Some(change) = &mut commit.record {
                    change.expects = head.map(|head| head.tag);
                }
                match self.send(&commit).await? {
                    Outcome::OtherTag(other) => head = other,
                    outcome => return Ok(outcome.is_stored()),
                }
            }
        })
    }

    pub(super) fn delete(self, actor: ActorKey, over: Tag) -> BoxFuture<'static, Result<bool>> {
        let (tag, written) = (Tag::random(), whole_millis(SystemTime::now()));
        let change = RecordChange {
            expects: Some(over),
            tag,
            silo: Text::default(),
            written,
            state: StateChange::Delete,
        };
        self.send_alone(Commit { actor, record: Some(change), conditions: Vec::new(), rows: Vec::new() })
    }

    pub(super) fn update_reminder(
        self,
        actor: ActorKey,
        reminder: Reminder,
    ) -> BoxFuture<'static, Result<bool>> {
        let conditions = vec![Condition::ReminderDue { name: reminder.name.clone(), due: reminder.due }];
        let rows = vec![RowChange::Reminder(ReminderChange::Set(reminder))];
        self.send_alone(Commit { actor, record: None, conditions, rows })
    }

    fn send_alone(self, commit: Commit) -> BoxFuture<'static, Result<bool>> {
        Box::pin(async move { Ok(self.send(&commit).await?.is_stored()) })
    }

    async fn send(&self, commit: &Commit) -> Result<Outcome> {
        send_until_decided(|| {
            let results = self.0.commit(vec![commit.clone()], SystemTime::UNIX_EPOCH + NEVER);
            async { only(results.await) }
        })
        .await
    }
}
