//! Lua scripts for atomic writes. All keys of an actor are in one slot of a Redis Cluster.
//!
//! `KEYS[1]` is the actor's record. `KEYS[2]` to `KEYS[5]` belong to its partition: the record index, and the reminders' due
//! times, contents and names. Writes are compare-and-set: `ARGV[1]` is the expected tag, empty if no record may exist.
//! `ARGV[2]` is also accepted: on a retry, it is the tag that the unanswered attempt may have written. On a mismatch, the
//! script returns the stored tag.

/// Writes a record. `ARGV[3]` is its index entry, `ARGV[4]` and `ARGV[5]` are `meta` and `data`. Each changed reminder adds
/// three arguments: name, due time (empty if set aside) and contents (empty to delete it).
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

/// Fast path for most turns: replaces an existing record without changing reminders. Takes only `KEYS[1]`; `ARGV[3]` and
/// `ARGV[4]` are `meta` and `data`. Kept short because Redis hashes the script and copies its arguments on each call.
pub(super) const REPLACE: &str = "
local tag = string.match(redis.call('HGET', KEYS[1], 'meta') or '', '^%d*')
if tag ~= ARGV[1] and tag ~= ARGV[2] then return tag end
redis.call('HSET', KEYS[1], 'meta', ARGV[3], 'data', ARGV[4])
return 1";

/// Deletes a record and the actor's reminders. `ARGV[3]` is its index entry; `ARGV[4]` and `ARGV[5]` bound the lexicographic
/// range of its reminder names.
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

/// Replaces a reminder if its due time is still `ARGV[1]`. `ARGV[2]` to `ARGV[4]` are name, due time and contents, as in
/// [`SAVE`]. `KEYS[1]` holds the due times, `KEYS[2]` the contents.
pub(super) const UPDATE_REMINDER: &str = "
local stored = redis.call('HGET', KEYS[2], ARGV[2])
if not stored or string.match(stored, '^%d+') ~= ARGV[1] then return '' end
if ARGV[3] == '' then redis.call('ZREM', KEYS[1], ARGV[2]) else redis.call('ZADD', KEYS[1], ARGV[3], ARGV[2]) end
redis.call('HSET', KEYS[2], ARGV[2], ARGV[4])
return 1";

/// Returns the server's Unix time in microseconds.
pub(super) const TIME: &str = "
local time = redis.call('TIME')
return time[1] * 1000000 + time[2]";
