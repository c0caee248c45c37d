//! The contract tests for commits. A store that does not take them itself is tested through the adapter.

use std::time::{Duration, SystemTime};

use quark_actors::storage::commit::{
    Commit, CommitStore, Condition, Found, Head, Outcome, RecordChange, RowChange, StateChange, expired,
};
use quark_actors::storage::{ActorKey, Reminder, ReminderChange, ReminderStore, Tag};

use super::{Check, Checked, done, from_millis};
use crate::record;

pub(super) const MINUTES: Duration = Duration::from_secs(300);

impl Check<'_> {
    /// `has_marks` is false for the adapter, which knows neither marks nor expiry.
    pub(super) async fn commits(&self, store: &dyn CommitStore, has_marks: bool) -> Checked {
        let now = match self.store.reminders() {
            Some(reminders) => whole_millis(done("now", reminders.now().await)?),
            None => SystemTime::now(),
        };
        let check = CheckCommits { check: self, store, now };
        check.each_of_a_batch_is_decided_in_order().await?;
        check.a_new_tag_keeps_the_state().await?;
        if let Some(reminders) = self.store.reminders() {
            check.rows_change_only_if_all_conditions_hold(reminders).await?;
        }
        if has_marks {
            check.an_actor_without_a_state_has_a_tag().await?;
            check.late_commits_fail().await?;
        }
        if let Some(queues) = store.queues() {
            check.messages(queues).await?;
            check.keys(queues).await?;
        }
        if let Some(items) = store.items() {
            check.items(items).await?;
        }
        if let Some(jobs) = store.jobs() {
            check.jobs(jobs).await?;
        }
        Ok(())
    }
}

fn whole_millis(time: SystemTime) -> SystemTime {
    from_millis(time.duration_since(SystemTime::UNIX_EPOCH).unwrap().as_millis().try_into().unwrap())
}

pub(super) struct CheckCommits<'a> {
    pub(super) check: &'a Check<'a>,
    pub(super) store: &'a dyn CommitStore,
    pub(super) now: SystemTime,
}

pub(super) fn commit(actor: &ActorKey, over: Option<&Commit>, state: StateChange) -> Commit {
    let (expects, tag) = (over.and_then(head).map(|head| head.tag), Tag::random());
    let (silo, written) = (format!("silo {}", tag.0).into(), from_millis(fastrand::u64(0..1 << 40)));
    let record = Some(RecordChange { expects, tag, silo, written, state });
    Commit { actor: actor.clone(), record, conditions: Vec::new(), rows: Vec::new() }
}

/// Returns a commit that leaves the record alone.
pub(super) fn rows(actor: &ActorKey, conditions: Vec<Condition>, rows: Vec<RowChange>) -> Commit {
    Commit { actor: actor.clone(), record: None, conditions, rows }
}

pub(super) fn set(data: &'static str) -> StateChange {
    StateChange::Set { encoding: "my json".into(), schema: 7, data: data.into() }
}

/// Returns the head that a commit leaves on an actor that had no state.
pub(super) fn head(commit: &Commit) -> Option<Head> {
    let RecordChange { tag, silo, state, .. } = commit.record.clone()?;
    Some(Head { tag, silo, has_state: matches!(state, StateChange::Set { .. }) })
}

impl CheckCommits<'_> {
    /// Where `StoredAtFront` is expected, `Stored` will do.
    pub(super) async fn decides(&self, batch: &[(&Commit, Outcome)], what: &str) -> Checked {
        let (commits, expected): (Vec<_>, Vec<_>) =
            batch.iter().map(|(commit, outcome)| ((*commit).clone(), outcome.clone())).unzip();
        let results = self.store.commit(commits, self.now + MINUTES).await;
        let outcomes = done("commit", results.into_iter().collect::<Result<Vec<_>, _>>())?;
        let fits = |(outcome, expected): (&Outcome, &Outcome)| {
            outcome == expected || *outcome == Outcome::Stored && *expected == Outcome::StoredAtFront
        };
        let is_right = outcomes.len() == expected.len() && outcomes.iter().zip(&expected).all(fits);
        ensure!(is_right, "{what} gave {outcomes:?} instead of {expected:?}");
        Ok(())
    }

    pub(super) async fn stores(&self, commit: &Commit) -> Checked {
        self.decides(&[(commit, Outcome::Stored)], "a commit with the right tag").await
    }

    pub(super) async fn read(&self, actor: &ActorKey) -> Checked<Found> {
        done("read", self.store.read(actor.clone()).await)
    }

    async fn each_of_a_batch_is_decided_in_order(&self) -> Checked {
        let [ann, bob] = ["ann", "bob"].map(|id| self.check.key("-batch", id));
        let (first, rival, other) =
            (commit(&ann, None, set("1")), commit(&ann, None, set("2")), commit(&bob, None, set("3")));
        let second = commit(&ann, Some(&first), set("4"));
        let batch = [
            (&commit(&bob, Some(&first), set("5")), Outcome::OtherTag(None)),
            (&first, Outcome::Stored),
            (&rival, Outcome::OtherTag(head(&first))),
            (&other, Outcome::Stored),
            (&first, Outcome::Stored),
            (&second, Outcome::Stored),
            (&first, Outcome::OtherTag(head(&second))),
            (&commit(&ann, None, StateChange::Delete), Outcome::OtherTag(head(&second))),
        ];
        self.decides(&batch, "a batch").await?;
        for last in [&second, &other] {
            let expected = last.record.as_ref().and_then(|change| change.applied_to(None));
            self.check.holds(&last.actor, expected.as_ref(), "after a batch").await?;
            self.stores(&commit(&last.actor, Some(last), StateChange::Delete)).await?;
            self.check.holds(&last.actor, None, "after a commit that deletes").await?;
        }
        Ok(())
    }

    async fn a_new_tag_keeps_the_state(&self) -> Checked {
        let actor = self.check.key("", "keep");
        let first = commit(&actor, None, set("kept"));
        self.stores(&first).await?;
        let (old, keep) = (self.read(&actor).await?, commit(&actor, Some(&first), StateChange::Keep));
        let fenced = Outcome::OtherTag(head(&keep).map(|head| Head { has_state: true, ..head }));
        let late = commit(&actor, Some(&first), set("late"));
        self.decides(&[(&keep, Outcome::Stored), (&keep, Outcome::Stored), (&late, fenced)], "a new tag")
            .await?;
        let expected = keep.record.as_ref().and_then(|change| change.applied_to(old.into_record()));
        self.check.holds(&actor, expected.as_ref(), "after a new tag").await?;
        self.stores(&commit(&actor, Some(&keep), StateChange::Delete)).await
    }

    async fn rows_change_only_if_all_conditions_hold(&self, reminders: &dyn ReminderStore) -> Checked {
        let actor = self.check.key("", "rows");
        let reminder = |due, crashes| Reminder {
            name: "close".into(),
            due,
            every: None,
            method: "close".into(),
            encoding: "json".into(),
            arguments: "[]".into(),
            crashes,
            problem: "".into(),
        };
        let row = |due, crashes| vec![RowChange::Reminder(ReminderChange::Set(reminder(due, crashes)))];
        let is_due = |due| Condition::ReminderDue { name: "close".into(), due };
        let holds = async |expected: Option<Reminder>, when: &str| {
            let found = done("load_reminder", reminders.load_reminder(actor.clone(), "close".into()).await)?;
            ensure!(found == expected, "{when}, a reminder was {found:?} instead of {expected:?}");
            Ok(())
        };
        let (soon, later) = (self.now + MINUTES, self.now + 2 * MINUTES);
        let first = Commit { rows: row(soon, 0), ..commit(&actor, None, set("1")) };
        let count =
            |due| Commit { record: None, conditions: vec![is_due(due)], rows: row(due, 1), ..first.clone() };
        let next =
            |conditions| Commit { conditions, rows: row(later, 0), ..commit(&actor, Some(&first), set("2")) };
        let batch = [
            (&count(soon), Outcome::Unmet(0)),
            (&first, Outcome::Stored),
            (&count(soon), Outcome::Stored),
            (&count(later), Outcome::Unmet(0)),
            (&first, Outcome::Stored),
            (&next(vec![is_due(soon), is_due(later)]), Outcome::Unmet(1)),
        ];
        self.decides(&batch, "commits with conditions").await?;
        holds(Some(reminder(soon, 1)), "after refused and repeated commits").await?;
        ensure!(
            self.read(&actor).await?.head() == head(&first),
            "a commit without a tag, or a refused one, left a tag"
        );
        let second = next(vec![is_due(soon)]);
        self.decides(&[(&second, Outcome::Stored), (&second, Outcome::Stored)], "a repeated commit").await?;
        holds(Some(reminder(later, 0)), "after a commit whose condition held").await?;
        self.stores(&commit(&actor, Some(&second), StateChange::Delete)).await?;
        holds(None, "after a commit that deletes").await
    }

    async fn an_actor_without_a_state_has_a_tag(&self) -> Checked {
        let actor = self.check.key("-mark", "a");
        let (fence, late) = (commit(&actor, None, StateChange::Keep), commit(&actor, None, set("late")));
        let first = commit(&actor, Some(&fence), set("1"));
        let delete = commit(&actor, Some(&first), StateChange::Delete);
        let again = commit(&actor, Some(&delete), StateChange::Keep);
        for step in [&fence, &first, &delete, &again] {
            let batch =
                [(step, Outcome::Stored), (step, Outcome::Stored), (&late, Outcome::OtherTag(head(step)))];
            self.decides(&batch, "a commit, its repetition and a late first write").await?;
            let found = self.read(&actor).await?;
            ensure!(found.head() == head(step), "read returned {found:?} after {step:?}");
        }
        self.check.holds(&actor, None, "with a mark").await?;
        let (records, saved) = (self.check.store, record("over a mark"));
        let listed = done("list", records.list(Some(actor.actor_type.clone()), None, 10).await)?;
        ensure!(listed.is_empty(), "a list has a mark");
        let save = async || done("save", records.save(actor.clone(), None, saved.clone()).await);
        ensure!(save().await?, "a first write over a mark was refused");
        ensure!(!save().await?, "a first write was accepted twice");
        let is_deleted = done("delete", records.delete(actor.clone(), saved.tag).await)?;
        ensure!(is_deleted, "a deletion with the right tag was refused");
        self.check.holds(&actor, None, "after a deletion").await?;
        ensure!(matches!(self.read(&actor).await?, Found::Tombstone { .. }), "delete left no mark");
        Ok(())
    }

    async fn late_commits_fail(&self) -> Checked {
        let actor = self.check.key("", "expired");
        let results = self.store.commit(vec![commit(&actor, None, set("late"))], self.now - MINUTES).await;
        let is_expired = matches!(&results[..], [Err(error)] if error.message() == expired().message());
        ensure!(is_expired, "a commit after its expiry gave {results:?}");
        ensure!(self.read(&actor).await? == Found::Nothing, "a commit after its expiry was stored");
        Ok(())
    }
}
