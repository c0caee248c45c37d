//! Reminders in Redis: their due times in the sorted set `due`, their contents in the hash `rem`, and their names in the
//! sorted set `reminders`. This format is frozen.

use std::time::{Duration, SystemTime};

use quark_core::{BoxFuture, RedisCommand, RedisValue, Result, Text};

use super::keys_and_records::partition_key;
use super::listing::entries;
use super::{Inner, RedisStateStore, keys_and_records, lua_scripts};
use crate::storage::names::{escape, unescape};
use crate::storage::{
    ActorKey, DueReminder, Record, Reminder, ReminderChange, ReminderStore, Tag, from_millis, to_millis,
    unavailable,
};

/// The maximum number of commands in one pipeline: one for each reminder or partition that is read.
const MAX_COMMANDS: usize = 64;

/// Returns the entry that names a reminder in the sorted sets and the hash of its partition. With an empty `name`,
/// returns the prefix of all the actor's entries.
pub(super) fn entry(actor: &ActorKey, name: &str) -> String {
    format!("{}:{}:{name}", escape(&actor.actor_type, ':'), escape(&actor.actor_id, ':'))
}

fn parse_entry(entry: &[u8]) -> Option<(ActorKey, Text)> {
    let mut parts = std::str::from_utf8(entry).ok()?.splitn(3, ':');
    let (actor_type, actor_id, name) = (parts.next()?, parts.next()?, parts.next()?);
    Some((ActorKey::new(unescape(actor_type, ':'), unescape(actor_id, ':')), name.into()))
}

fn value(reminder: &Reminder) -> Vec<u8> {
    let every = reminder.every.unwrap_or_default().as_millis();
    let [encoding, method] = [&reminder.encoding, &reminder.method].map(|text| escape(text, ' '));
    let problem = reminder.problem.replace('\n', " ");
    let head =
        format!("{} {every} {} {encoding} {method} {problem}\n", to_millis(reminder.due), reminder.crashes);
    [head.as_bytes(), &reminder.arguments].concat()
}

fn parse_value(name: &str, value: &[u8]) -> Option<Reminder> {
    let end = value.iter().position(|byte| *byte == b'\n')?;
    let mut fields = std::str::from_utf8(&value[..end]).ok()?.splitn(6, ' ');
    let due = from_millis(fields.next()?.parse().ok()?);
    let every = Duration::from_millis(fields.next()?.parse().ok()?);
    Some(Reminder {
        name: name.into(),
        due,
        every: (!every.is_zero()).then_some(every),
        crashes: fields.next()?.parse().ok()?,
        encoding: unescape(fields.next()?, ' ').into(),
        method: unescape(fields.next()?, ' ').into(),
        // Last, because it may contain spaces.
        problem: fields.next()?.into(),
        arguments: value[end + 1..].to_vec().into(),
    })
}

/// Returns the due time as a score for the sorted set `due`; empty for a reminder that was set aside.
fn score(reminder: &Reminder) -> String {
    if reminder.problem.is_empty() { to_millis(reminder.due).to_string() } else { String::new() }
}

/// Adds the arguments for a change to the script that saves a record.
pub(super) fn change(command: RedisCommand, actor: &ActorKey, change: &ReminderChange) -> RedisCommand {
    match change {
        ReminderChange::Cancel(name) => command.arg(entry(actor, name)).arg("").arg(""),
        ReminderChange::Set(reminder) => {
            command.arg(entry(actor, &reminder.name)).arg(score(reminder)).arg(value(reminder))
        }
    }
}

impl Inner {
    fn reminder(&self, actor: &ActorKey, name: &str, value: &RedisValue) -> Result<Option<Reminder>> {
        let RedisValue::Bytes(value) = value else { return Ok(None) };
        parse_value(name, value).map(Some).ok_or_else(|| {
            let entry = entry(actor, name);
            unavailable(&self.url, &format!("has an unreadable reminder {entry}"))
        })
    }

    async fn next(&self, partitions: &[u16], most: usize) -> Result<Vec<DueReminder>> {
        let last = (most.max(1) - 1).to_string();
        let search = |partition: &u16| {
            let key = partition_key(&self.cluster, *partition, "due");
            RedisCommand::new("ZRANGE").arg(key).arg("0").arg(&last).arg("WITHSCORES")
        };
        let mut found = Vec::new();
        for partitions in partitions.chunks(MAX_COMMANDS) {
            for list in self.read(|| partitions.iter().map(search).collect()).await? {
                let entries: Vec<_> = entries(&list).collect();
                found.extend(entries.chunks_exact(2).filter_map(|pair| {
                    let (actor, name) = parse_entry(pair[0])?;
                    let due: f64 = std::str::from_utf8(pair[1]).ok()?.parse().ok()?;
                    Some(DueReminder { actor, name, due: from_millis(due as i64) })
                }));
            }
        }
        Ok(found)
    }

    async fn list_reminders(
        &self,
        actor_type: Option<&str>,
        after: Option<&(ActorKey, Text)>,
        most: usize,
    ) -> Result<Vec<(ActorKey, Reminder)>> {
        let mut after = after.map(|(actor, name)| (actor.partition(), entry(actor, name)));
        loop {
            let names = self.find("reminders", actor_type, after, most).await?;
            let Some(last) = names.last().cloned() else { return Ok(Vec::new()) };
            let mut reminders = Vec::new();
            for names in names.chunks(MAX_COMMANDS) {
                let load = |(partition, name): &(u16, String)| {
                    RedisCommand::new("HGET").arg(partition_key(&self.cluster, *partition, "rem")).arg(name)
                };
                let values = self.read(|| names.iter().map(load).collect()).await?;
                for ((_, entry), value) in names.iter().zip(&values) {
                    let Some((actor, name)) = parse_entry(entry.as_bytes()) else { continue };
                    reminders.extend(self.reminder(&actor, &name, value)?.map(|reminder| (actor, reminder)));
                }
            }
            if !reminders.is_empty() {
                return Ok(reminders);
            }
            after = Some(last);
        }
    }
}

impl ReminderStore for RedisStateStore {
    fn now(&self) -> BoxFuture<'static, Result<SystemTime>> {
        self.run(|store| async move {
            // With this key, all silos ask the same node of a Redis Cluster, and so have one clock.
            let key = keys_and_records::store_key(&store.cluster);
            let ask = || vec![RedisCommand::new("EVAL").arg(lua_scripts::TIME).arg("1").arg(&key)];
            match &store.read(ask).await?[..] {
                [RedisValue::Integer(micros)] => {
                    Ok(SystemTime::UNIX_EPOCH + Duration::from_micros(micros.unsigned_abs()))
                }
                other => Err(unavailable(&store.url, &format!("has no time, but {other:?}"))),
            }
        })
    }

    fn save_with_reminders(
        &self,
        actor: ActorKey,
        over: Option<Tag>,
        record: Record,
        changes: Vec<ReminderChange>,
    ) -> BoxFuture<'static, Result<bool>> {
        self.run(move |store| async move { store.save(actor, over, record, changes).await })
    }

    fn load_reminder(&self, actor: ActorKey, name: Text) -> BoxFuture<'static, Result<Option<Reminder>>> {
        self.run(move |store| async move {
            let key = partition_key(&store.cluster, actor.partition(), "rem");
            let load = || vec![RedisCommand::new("HGET").arg(&key).arg(entry(&actor, &name))];
            store.reminder(&actor, &name, &store.read(load).await?[0])
        })
    }

    fn update_reminder(&self, actor: ActorKey, reminder: Reminder) -> BoxFuture<'static, Result<bool>> {
        self.run(move |store| async move {
            let [due, rem] =
                ["due", "rem"].map(|name| partition_key(&store.cluster, actor.partition(), name));
            let update = |_: &str| {
                let command =
                    RedisCommand::new("EVAL").arg(lua_scripts::UPDATE_REMINDER).arg("2").arg(&due).arg(&rem);
                let command =
                    command.arg(to_millis(reminder.due).to_string()).arg(entry(&actor, &reminder.name));
                command.arg(score(&reminder)).arg(value(&reminder))
            };
            store.write(update, "", "").await
        })
    }

    fn next_reminders(
        &self,
        partitions: Vec<u16>,
        most: usize,
    ) -> BoxFuture<'static, Result<Vec<DueReminder>>> {
        self.run(move |store| async move { store.next(&partitions, most).await })
    }

    fn list_reminders(
        &self,
        actor_type: Option<Text>,
        after: Option<(ActorKey, Text)>,
        most: usize,
    ) -> BoxFuture<'static, Result<Vec<(ActorKey, Reminder)>>> {
        self.run(move |store| async move {
            store.list_reminders(actor_type.as_deref(), after.as_ref(), most).await
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_and_reminders_never_change() {
        let actor = ActorKey::new("A:b", "c:{d} e");
        assert_eq!(partition_key("quark", 7, "due"), "quark:{007}:due");
        assert_eq!(entry(&actor, "f:g"), "A%3Ab:c%3A{d} e:f:g");
        assert_eq!(parse_entry(b"A%3Ab:c%3A{d} e:f:g"), Some((actor, "f:g".into())));
        let reminder = Reminder {
            name: "close".into(),
            due: from_millis(1_700_000_000_123),
            every: Some(Duration::from_millis(1_500)),
            method: "_close it".into(),
            encoding: "my json".into(),
            arguments: "[\n1]".into(),
            crashes: 5,
            problem: "a b".into(),
        };
        let text = "1700000000123 1500 5 my%20json _close%20it a b\n[\n1]";
        assert_eq!(value(&reminder), text.as_bytes());
        assert_eq!(parse_value("close", text.as_bytes()), Some(reminder));
        assert_eq!(parse_value("close", b"1 2 3"), None);
    }
}
