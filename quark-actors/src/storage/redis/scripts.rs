//! Commits as Lua scripts, and their results. All keys of an actor are in one slot of a Redis Cluster.
//!
//! The scripts use only the commands of the documented ACL line, which has no `EVALSHA`. A full Redis refuses a script only at
//! its first write, and only if that needs memory. So a deletion begins with `DEL`, and a new state with `HSET`.

use std::time::SystemTime;

use bytes::Bytes;
use quark_core::{RedisCommand, RedisValue, Result};

use super::format;
use crate::storage::commit::{
    Commit, Condition, Head, MARK_LIFETIME, Outcome, RecordChange, RowChange, StateChange, expired,
};
use crate::storage::{ReminderChange, to_millis};

/// Any commit. The keys are the record, the mark, and of the partition `actors`, `due`, `rem` and `reminders`. After the named
/// arguments, each condition has two (entry, due time), and each row three (entry, score, value; empty for none).
///
/// A commit that finds its own tag writes that again, because `WAIT` covers only the writes of its own connection.
const COMMIT: &str = "
local expires, change, expects, tag, meta, data, mark, lifetime, name, prefix, conditions = unpack(ARGV, 1, 11)
if redis.call('TIME')[1] * 1000 > expires + 0 then return {'expired'} end
local old = redis.call('HGET', KEYS[1], 'meta')
if change ~= '' then
  local head = old or redis.call('GET', KEYS[2]) or ''
  local stored = string.match(head, '^%d*')
  if stored ~= expects then
    if stored ~= tag then return {old and 'record' or 'mark', head} end
    if old then redis.call('HSET', KEYS[1], 'meta', old) else redis.call('SET', KEYS[2], head, 'PX', lifetime) end
    return 1
  end
end
local rows = 12 + 2 * conditions
for i = 12, rows - 1, 2 do
  if string.match(redis.call('HGET', KEYS[5], ARGV[i]) or '', '^%d+') ~= ARGV[i + 1] then return {'unmet', (i - 12) / 2} end
end
local function row(entry, score, value)
  if value == '' then
    redis.call('HDEL', KEYS[5], entry)
    redis.call('ZREM', KEYS[6], entry)
  else
    redis.call('HSET', KEYS[5], entry, value)
    redis.call('ZADD', KEYS[6], 0, entry)
  end
  if score == '' then redis.call('ZREM', KEYS[4], entry) else redis.call('ZADD', KEYS[4], score, entry) end
end
if change == 'set' then
  redis.call('HSET', KEYS[1], 'meta', meta, 'data', data)
  redis.call('ZADD', KEYS[3], 0, name)
  redis.call('DEL', KEYS[2])
elseif change == 'keep' and old then
  redis.call('HSET', KEYS[1], 'meta', tag .. string.match(old, ' [^ ]* %d+ ') .. meta)
elseif change ~= '' then
  if change == 'delete' then
    redis.call('DEL', KEYS[1])
    redis.call('ZREM', KEYS[3], name)
    for _, entry in ipairs(redis.call('ZRANGEBYLEX', KEYS[6], '[' .. prefix .. ':', '(' .. prefix .. ';')) do row(entry, '', '') end
  end
  redis.call('SET', KEYS[2], mark, 'PX', lifetime)
end
for i = rows, #ARGV, 3 do row(ARGV[i], ARGV[i + 1], ARGV[i + 2]) end
return 1";

/// The commit of most turns, which replaces a record and nothing else. Returns 0 if [`COMMIT`] must decide. It is short, because
/// Redis hashes a script on each call, and has one key, so that it works while its slot is moved.
const REPLACE: &str = "
if redis.call('TIME')[1] * 1000 > ARGV[1] + 0 or string.match(redis.call('HGET', KEYS[1], 'meta') or '', '^%d*') ~= ARGV[2] then return 0 end
redis.call('HSET', KEYS[1], 'meta', ARGV[3], 'data', ARGV[4])
return 1";

/// The result of [`replace`] if the commit needs [`commit`].
pub(super) const UNDECIDED: RedisValue = RedisValue::Integer(0);

/// Returns the server's Unix time in microseconds.
pub(super) const TIME: &str = "
local time = redis.call('TIME')
return time[1] * 1000000 + time[2]";

/// Returns the short command for a commit, if it has one.
pub(super) fn replace(cluster: &str, commit: &Commit, expires: SystemTime) -> Option<RedisCommand> {
    let change = commit.record.as_ref().filter(|_| commit.conditions.is_empty() && commit.rows.is_empty())?;
    let (expects, record) = (change.expects?, change.applied_to(None)?);
    let command =
        RedisCommand::new("EVAL").arg(REPLACE).arg("1").arg(format::record_key(cluster, &commit.actor));
    let command = command.arg(to_millis(expires).to_string()).arg(expects.0.to_string());
    Some(command.arg(format::meta(&record)).arg(&record.data))
}

pub(super) fn commit(cluster: &str, commit: &Commit, expires: SystemTime) -> RedisCommand {
    let (actor, partition) = (&commit.actor, commit.actor.partition());
    let command = RedisCommand::new("EVAL").arg(COMMIT).arg("6");
    let command = command.arg(format::record_key(cluster, actor)).arg(format::mark_key(cluster, actor));
    let keys =
        ["actors", "due", "rem", "reminders"].map(|name| format::partition_key(cluster, partition, name));
    let command = keys.iter().fold(command, RedisCommand::arg).arg(to_millis(expires).to_string());
    let command = match &commit.record {
        Some(change) => with_change(command, change),
        None => [""; 6].iter().fold(command, RedisCommand::arg),
    };
    let prefix = format::reminder_entry(actor, "");
    let mut command = command
        .arg(MARK_LIFETIME.as_millis().to_string())
        .arg(format::index_entry(actor))
        .arg(&prefix[..prefix.len() - 1])
        .arg(commit.conditions.len().to_string());
    for condition in &commit.conditions {
        let Condition::ReminderDue { name, due } = condition else { continue };
        command = command.arg(format::reminder_entry(actor, name)).arg(to_millis(*due).to_string());
    }
    let reminders = commit
        .rows
        .iter()
        .filter_map(|row| if let RowChange::Reminder(change) = row { Some(change) } else { None });
    reminders.fold(command, |command, change| match change {
        ReminderChange::Cancel(name) => command.arg(format::reminder_entry(actor, name)).arg("").arg(""),
        ReminderChange::Set(reminder) => command
            .arg(format::reminder_entry(actor, &reminder.name))
            .arg(format::score(reminder))
            .arg(format::reminder_value(reminder)),
    })
}

/// Adds the arguments from `change` to `mark`. For `keep`, `meta` has only its last two fields.
fn with_change(command: RedisCommand, change: &RecordChange) -> RedisCommand {
    let (kind, meta, data) = match change.applied_to(None) {
        Some(record) => ("set", format::meta(&record), record.data),
        None if change.state == StateChange::Delete => ("delete", String::new(), Bytes::new()),
        None => ("keep", format!("{} {}", to_millis(change.written), change.silo), Bytes::new()),
    };
    let expects = change.expects.map(|tag| tag.0.to_string()).unwrap_or_default();
    let command = command.arg(kind).arg(expects).arg(change.tag.0.to_string());
    command.arg(meta).arg(data).arg(format::mark(change.tag, &change.silo))
}

/// Reads the result of a script; `None` if what is stored cannot be read.
pub(super) fn outcome(value: &RedisValue) -> Option<Result<Outcome>> {
    let parts = match value {
        RedisValue::Integer(1) => return Some(Ok(Outcome::Stored)),
        RedisValue::List(parts) => parts,
        _ => return None,
    };
    let [RedisValue::Bytes(kind), details @ ..] = &parts[..] else { return None };
    Some(Ok(match (&kind[..], details) {
        (b"expired", []) => return Some(Err(expired())),
        (b"unmet", [RedisValue::Integer(index)]) => Outcome::Unmet(usize::try_from(*index).ok()?),
        (b"mark", [RedisValue::Bytes(mark)]) if mark.is_empty() => Outcome::OtherTag(None),
        (b"mark", [RedisValue::Bytes(mark)]) => {
            let (tag, silo) = format::parse_mark(mark)?;
            Outcome::OtherTag(Some(Head { tag, silo, has_state: false }))
        }
        (b"record", [RedisValue::Bytes(meta)]) => {
            let record = format::parse_record(meta, Bytes::new())?;
            Outcome::OtherTag(Some(Head { tag: record.tag, silo: record.silo, has_state: true }))
        }
        _ => return None,
    }))
}
