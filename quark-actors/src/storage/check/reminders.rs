//! The rules for stores that support reminders.

use std::time::{Duration, SystemTime};

use quark_core::Text;

use super::{Check, Checked, done, record};
use crate::storage::{
    ActorKey, DueReminder, Reminder, ReminderChange, ReminderStore, Tag, from_millis, to_millis,
};

/// The number of reminders in the listing test.
const MANY: u32 = 200;

impl Check<'_> {
    pub(super) async fn reminders(&self, reminders: &dyn ReminderStore) -> Checked {
        let check = CheckReminders { check: self, reminders, began: now(reminders).await? };
        check.they_come_back_unchanged().await?;
        check.they_are_stored_with_the_state_or_not_at_all().await?;
        check.they_are_deleted_with_their_actor().await?;
        check.the_next_ones_come_first().await?;
        check.lists_have_each_once().await
    }
}

async fn now(reminders: &dyn ReminderStore) -> Checked<SystemTime> {
    done("now", reminders.now().await)
}

struct CheckReminders<'a> {
    check: &'a Check<'a>,
    reminders: &'a dyn ReminderStore,
    began: SystemTime,
}

impl CheckReminders<'_> {
    /// Creates a reminder that is due `seconds` after the beginning of the check.
    fn reminder(&self, name: &str, seconds: u64) -> Reminder {
        Reminder {
            name: name.into(),
            due: from_millis(to_millis(self.began + Duration::from_secs(seconds))),
            every: None,
            method: "close".into(),
            encoding: "json".into(),
            arguments: "[]".into(),
            crashes: 0,
            problem: "".into(),
        }
    }

    /// Writes a new record and changes reminders. Returns the tag of the record.
    async fn write(&self, actor: &ActorKey, over: Option<Tag>, changes: Vec<ReminderChange>) -> Checked<Tag> {
        let record = record("");
        let saved = self.reminders.save_with_reminders(actor.clone(), over, record.clone(), changes).await;
        ensure!(done("save_with_reminders", saved)?, "a write over the right tag ({over:?}) was refused");
        Ok(record.tag)
    }

    async fn delete(&self, actor: &ActorKey, over: Tag) -> Checked {
        let deleted = done("delete", self.check.store.delete(actor.clone(), over).await)?;
        ensure!(deleted, "a deletion with the right tag was refused");
        Ok(())
    }

    async fn holds(&self, actor: &ActorKey, name: &str, expected: Option<&Reminder>, when: &str) -> Checked {
        let found = done("load_reminder", self.reminders.load_reminder(actor.clone(), name.into()).await)?;
        ensure!(found.as_ref() == expected, "{when}, a reminder was {found:?} instead of {expected:?}");
        Ok(())
    }

    /// Returns the names of the actor's next reminders. Other actors may share its partition.
    async fn next(&self, actor: &ActorKey, most: usize) -> Checked<Vec<Text>> {
        let next = self.reminders.next_reminders(vec![actor.partition()], most).await;
        let next = done("next_reminders", next)?;
        let own = next.into_iter().filter(|next| next.actor == *actor);
        Ok(own.map(|next: DueReminder| next.name).collect())
    }

    async fn they_come_back_unchanged(&self) -> Checked {
        let all_bytes = (0..=255).collect::<Vec<u8>>();
        for name in ["close", "a:b", "a b%20", "'; DROP TABLE reminder; --", "σίλο ∀\u{1F600}"] {
            let actor = self.check.key(name, name);
            let reminder = Reminder {
                every: Some(Duration::from_millis(86_400_001)),
                method: "_close it%20".into(),
                encoding: "my encoding%20".into(),
                arguments: all_bytes.clone().into(),
                crashes: u32::MAX,
                ..self.reminder(name, 10)
            };
            let tag = self.write(&actor, None, vec![ReminderChange::Set(reminder.clone())]).await?;
            self.holds(&actor, name, Some(&reminder), "after a write").await?;
            let aside = Reminder { problem: "it failed: 100 %".into(), ..reminder };
            let updated = self.reminders.update_reminder(actor.clone(), aside.clone()).await;
            ensure!(done("update_reminder", updated)?, "an update of the same time was refused");
            self.holds(&actor, name, Some(&aside), "after an update").await?;
            self.delete(&actor, tag).await?;
        }
        ensure!(now(self.reminders).await? >= self.began, "the clock of the store went back");
        Ok(())
    }

    async fn they_are_stored_with_the_state_or_not_at_all(&self) -> Checked {
        let actor = self.check.key("", "with-state");
        let (first, second) = (self.reminder("close", 10), self.reminder("close", 20));
        let old = self.write(&actor, None, vec![ReminderChange::Set(first.clone())]).await?;
        let tag = self.write(&actor, Some(old), Vec::new()).await?;
        self.holds(&actor, "close", Some(&first), "after a write without reminders").await?;
        for change in [ReminderChange::Set(second.clone()), ReminderChange::Cancel("close".into())] {
            let late =
                self.reminders.save_with_reminders(actor.clone(), Some(old), record("late"), vec![change]);
            ensure!(!done("save_with_reminders", late.await)?, "a write over an old tag was accepted");
            self.holds(&actor, "close", Some(&first), "after a refused write").await?;
        }
        let tag = self.write(&actor, Some(tag), vec![ReminderChange::Set(second.clone())]).await?;
        self.holds(&actor, "close", Some(&second), "after it was replaced").await?;
        let updated = done("update_reminder", self.reminders.update_reminder(actor.clone(), first).await)?;
        ensure!(!updated, "the update of a reminder that was replaced was accepted");
        self.holds(&actor, "close", Some(&second), "after a refused update").await?;
        let tag = self.write(&actor, Some(tag), vec![ReminderChange::Cancel("close".into())]).await?;
        self.holds(&actor, "close", None, "after it was cancelled").await?;
        let updated = done("update_reminder", self.reminders.update_reminder(actor.clone(), second).await)?;
        ensure!(!updated, "the update of a reminder that was cancelled was accepted");
        self.delete(&actor, tag).await
    }

    async fn they_are_deleted_with_their_actor(&self) -> Checked {
        let [actor, similar] = ["a", "a:b"].map(|id| self.check.key("-deleted", id));
        let set = |name| vec![ReminderChange::Set(self.reminder(name, 10))];
        let other = self.write(&similar, None, set("c")).await?;
        let tag = self.write(&actor, None, [set("b:c"), set("c"), set("d")].concat()).await?;
        let refused = done("delete", self.check.store.delete(actor.clone(), Tag(tag.0 ^ 1)).await)?;
        ensure!(!refused, "a deletion with a wrong tag was accepted");
        self.holds(&actor, "c", Some(&self.reminder("c", 10)), "after a refused deletion").await?;
        self.delete(&actor, tag).await?;
        let tag = self.write(&actor, None, Vec::new()).await?;
        for name in ["b:c", "c", "d"] {
            self.holds(&actor, name, None, "after its actor was deleted").await?;
        }
        ensure!(self.next(&actor, 1_000).await?.is_empty(), "reminders of a deleted actor are due");
        self.holds(&similar, "c", Some(&self.reminder("c", 10)), "after another actor was deleted").await?;
        self.delete(&actor, tag).await?;
        self.delete(&similar, other).await
    }

    async fn the_next_ones_come_first(&self) -> Checked {
        let actor = self.check.key("", "next");
        let (late, early) = (self.reminder("late", 30), self.reminder("early", 10));
        let (other, aside) = (self.reminder("other", 20), self.reminder("aside", 5));
        let aside = Reminder { problem: "failed".into(), ..aside };
        let set = [late.clone(), early.clone(), aside.clone(), other].map(ReminderChange::Set).to_vec();
        let tag = self.write(&actor, None, set).await?;
        let next = self.next(&actor, 1_000).await?;
        ensure!(next == ["early", "other", "late"], "the next reminders were {next:?}");
        let only = self.reminders.next_reminders(vec![actor.partition()], 2).await;
        let count = done("next_reminders", only)?.len();
        ensure!(count == 2, "there were {count} reminders instead of 2");
        let elsewhere =
            self.reminders.next_reminders(vec![(actor.partition() + 1) % super::PARTITIONS], 1_000);
        let is_elsewhere = done("next_reminders", elsewhere.await)?.iter().any(|next| next.actor == actor);
        ensure!(!is_elsewhere, "a reminder is in two partitions");
        let again = Reminder { problem: "".into(), ..aside };
        let updated = self.reminders.update_reminder(actor.clone(), again).await;
        ensure!(done("update_reminder", updated)?, "an update of the same time was refused");
        let later = ReminderChange::Set(self.reminder("early", 40));
        let tag = self.write(&actor, Some(tag), vec![later, ReminderChange::Cancel("other".into())]).await?;
        let next = self.next(&actor, 1_000).await?;
        ensure!(next == ["aside", "late", "early"], "after changes, the next reminders were {next:?}");
        self.delete(&actor, tag).await
    }

    async fn lists_have_each_once(&self) -> Checked {
        let types = ["-a", "-b:"].map(|name| self.check.key(name, "").actor_type);
        let (mut actors, mut expected) = (Vec::new(), Vec::new());
        for i in 0..MANY {
            let actor = ActorKey::new(types[i as usize % 2].clone(), (i / 4).to_string());
            let over =
                actors.iter().position(|(known, _)| *known == actor).map(|index| actors.remove(index).1);
            let reminder = self.reminder(&i.to_string(), i.into());
            let tag = self.write(&actor, over, vec![ReminderChange::Set(reminder.clone())]).await?;
            actors.push((actor.clone(), tag));
            expected.push((actor, reminder));
        }
        let all = self.list(None, 37).await?;
        ensure!(all == self.list(None, 100).await?, "the order of a list depends on the size of its parts");
        let by_name = |(one, of_one): &(ActorKey, Reminder), (other, of_other): &(ActorKey, Reminder)| {
            (one, &of_one.name).cmp(&(other, &of_other.name))
        };
        let mut listed = all.clone();
        listed.sort_by(by_name);
        expected.sort_by(by_name);
        ensure!(listed == expected, "a list has {} of {} reminders", listed.len(), expected.len());
        for actor_type in &types {
            let of_type = all.iter().filter(|(actor, _)| actor.actor_type == *actor_type);
            let is_same = self.list(Some(actor_type), 64).await?.iter().eq(of_type);
            ensure!(is_same, "the list of a type differs from that of all types");
        }
        for (actor, tag) in actors {
            self.delete(&actor, tag).await?;
        }
        ensure!(self.list(None, 100).await?.is_empty(), "a list has deleted reminders");
        Ok(())
    }

    /// Lists the reminders of this run page by page.
    async fn list(&self, actor_type: Option<&Text>, most: usize) -> Checked<Vec<(ActorKey, Reminder)>> {
        let (mut all, mut after) = (Vec::new(), None);
        loop {
            let part = self.reminders.list_reminders(actor_type.cloned(), after, most).await;
            let part = done("list_reminders", part)?;
            ensure!(part.len() <= most, "a list has {} reminders instead of up to {most}", part.len());
            let Some((actor, last)) = part.last() else { return Ok(all) };
            after = Some((actor.clone(), last.name.clone()));
            all.extend(part.into_iter().filter(|(actor, _)| actor.actor_type.starts_with(&self.check.run)));
        }
    }
}
