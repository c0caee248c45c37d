//! Lua scripts for atomic writes. All keys of an actor are in one slot of a Redis Cluster.
//!
//! `KEYS[1]` is the record of the actor. The others belong to its partition: the index of records, the reminders by time, their
//! contents, and their names. `ARGV[1]` is the tag of the record that is
//! replaced, empty if there must be none. `ARGV[2]` is a second tag that is accepted: after an attempt without an answer, it is
//! the one that this attempt may have left. A refused write returns the tag that was found.

/// Writes a record. `ARGV[3]` is its entry in the index, `ARGV[4]` and `ARGV[5]` are its fields. Three arguments follow for each
/// changed reminder: its name, its time unless it is set aside, and its contents, which are empty to remove it.
pub(super) const SAVE: &str = "
local meta = redis.call('HGET', KEYS[1], 'meta')
local tag = meta and string.match(meta, '^%d*') or ''
if tag ~= ARGV[1] and tag ~= ARGV[2] then return tag end
redis.call('HSET', KEYS[1], 'meta', ARGV[4], 'data', ARGV[5])
redis.call('ZADD', KEYS[2], 0, ARGV[3])
for i = 6, #ARGV, 3 do
  if ARGV[i + 1] == '' then redis.call('ZREM', KEYS[3], ARGV[i]) else redis.call('ZADD', KEYS[3], ARGV[i + 1], ARGV[i]) end
  if ARGV[i + 2] == '' then
    redis.call('HDEL', KEYS[4], ARGV[i])
    redis.call('ZREM', KEYS[5], ARGV[i])
  else
    redis.call('HSET', KEYS[4], ARGV[i], ARGV[i + 2])
    redis.call('ZADD', KEYS[5], 0, ARGV[i])
  end
end
return 1";

/// Replaces an existing record without changing reminders, as most turns do. It has only the first key, and `ARGV[3]` and
/// `ARGV[4]` are the fields. Redis hashes the text of a script and copies its arguments for each call.
pub(super) const REPLACE: &str = "
local tag = string.match(redis.call('HGET', KEYS[1], 'meta') or '', '^%d*')
if tag ~= ARGV[1] and tag ~= ARGV[2] then return tag end
redis.call('HSET', KEYS[1], 'meta', ARGV[3], 'data', ARGV[4])
return 1";

/// Deletes a record and the actor's reminders. `ARGV[3]` is its entry in the index. The names of its reminders are between
/// `ARGV[4]` and `ARGV[5]`.
pub(super) const DELETE: &str = "
local meta = redis.call('HGET', KEYS[1], 'meta')
local tag = meta and string.match(meta, '^%d*') or ''
if tag ~= ARGV[1] and tag ~= ARGV[2] then return tag end
redis.call('DEL', KEYS[1])
redis.call('ZREM', KEYS[2], ARGV[3])
for _, name in ipairs(redis.call('ZRANGEBYLEX', KEYS[5], ARGV[4], ARGV[5])) do
  redis.call('ZREM', KEYS[3], name)
  redis.call('HDEL', KEYS[4], name)
  redis.call('ZREM', KEYS[5], name)
end
return 1";

/// Replaces a reminder if its time is still `ARGV[1]`. The other arguments are those of [`SAVE`], the keys the reminders by time
/// and their contents.
pub(super) const UPDATE_REMINDER: &str = "
local stored = redis.call('HGET', KEYS[2], ARGV[2])
if not stored or string.match(stored, '^%d+') ~= ARGV[1] then return '' end
if ARGV[3] == '' then redis.call('ZREM', KEYS[1], ARGV[2]) else redis.call('ZADD', KEYS[1], ARGV[3], ARGV[2]) end
redis.call('HSET', KEYS[2], ARGV[2], ARGV[4])
return 1";

/// Returns the time in microseconds.
pub(super) const TIME: &str = "
local time = redis.call('TIME')
return time[1] * 1000000 + time[2]";
