//! The commands that load, save and delete states. A save also applies the actor's reminder changes.

use quark_core::{RedisCommand, RedisValue, Result};

use super::{Inner, keys_and_records, lua_scripts, reminders};
use crate::storage::{ActorKey, Record, ReminderChange, Tag, check_size, unavailable};

impl Inner {
    pub(super) async fn load(&self, actor: ActorKey) -> Result<Option<Record>> {
        let values = self.read(|| vec![self.load_command(&actor)]).await?;
        self.record(&actor, &values[0])
    }

    pub(super) async fn save(
        &self,
        actor: ActorKey,
        over: Option<Tag>,
        record: Record,
        changes: Vec<ReminderChange>,
    ) -> Result<bool> {
        check_size(&actor, &record, self.max_state)?;
        let over = over.map(|tag| tag.0.to_string()).unwrap_or_default();
        let save = |accepted: &str| {
            let command = if changes.is_empty() && !over.is_empty() {
                let command = RedisCommand::new("EVAL").arg(lua_scripts::REPLACE).arg("1");
                command.arg(keys_and_records::record_key(&self.cluster, &actor)).arg(&over).arg(accepted)
            } else {
                self.script(lua_scripts::SAVE, &actor, &over, accepted)
            };
            let command = command.arg(keys_and_records::meta(&record)).arg(&record.data);
            changes.iter().fold(command, |command, one| reminders::change(command, &actor, one))
        };
        self.write(save, &over, &record.tag.0.to_string()).await
    }

    pub(super) async fn delete(&self, actor: ActorKey, over: Tag) -> Result<bool> {
        let over = over.0.to_string();
        // In ASCII, `;` follows `:`, so this range covers all the actor's reminders.
        let names = reminders::entry(&actor, "");
        let (first, end) = (format!("[{names}"), format!("({};", names.trim_end_matches(':')));
        let delete =
            |accepted: &str| self.script(lua_scripts::DELETE, &actor, &over, accepted).arg(&first).arg(&end);
        self.write(delete, &over, "").await
    }

    /// Begins the command of a script that replaces or deletes the record with the tag `over`.
    fn script(&self, script: &str, actor: &ActorKey, over: &str, accepted: &str) -> RedisCommand {
        let command = RedisCommand::new("EVAL").arg(script).arg("5");
        let command = command.arg(keys_and_records::record_key(&self.cluster, actor));
        let keys = ["actors", "due", "rem", "reminders"];
        let keys = keys.map(|name| keys_and_records::partition_key(&self.cluster, actor.partition(), name));
        let command = keys.iter().fold(command, RedisCommand::arg);
        command.arg(over).arg(accepted).arg(keys_and_records::index_entry(actor))
    }

    pub(super) fn load_command(&self, actor: &ActorKey) -> RedisCommand {
        RedisCommand::new("HMGET")
            .arg(keys_and_records::record_key(&self.cluster, actor))
            .arg("meta")
            .arg("data")
    }

    /// Reads the result of [`load_command`](Self::load_command).
    pub(super) fn record(&self, actor: &ActorKey, value: &RedisValue) -> Result<Option<Record>> {
        let RedisValue::List(fields) = value else { return Ok(None) };
        let [RedisValue::Bytes(meta), RedisValue::Bytes(data)] = &fields[..] else { return Ok(None) };
        let record = keys_and_records::parse_record(meta, data.clone());
        record.map(Some).ok_or_else(|| {
            let key = keys_and_records::record_key(&self.cluster, actor);
            unavailable(&self.url, &format!("has an unreadable record in the key {key}"))
        })
    }
}
