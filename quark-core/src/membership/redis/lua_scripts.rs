//! Lua scripts for atomic operations. Each uses a single key, as a Redis Cluster requires.
//!
//! A full Redis refuses a script only if its first write needs memory. Workers must be able to join it, because only they free it. So
//! each script begins with a deletion: of what it writes next, or of an empty range.

/// Writes a row unless it contains a later incarnation, or the same one at another endpoint. Returns the conflicting
/// row, or 1 if the row already contained this incarnation, or 0 otherwise. An unreadable row is overwritten.
pub(super) const WRITE_ROW: &str = "
local row, again = redis.pcall('GET', KEYS[1]), 0
if type(row) == 'string' then
    local readable, info = pcall(cjson.decode, row)
    if readable and type(info) == 'table' then
        local other, mine = tonumber(info.incarnation) or 0, tonumber(ARGV[2])
        local elsewhere = info.address ~= ARGV[3] or tonumber(info.port) ~= tonumber(ARGV[4])
        if other > mine or (other == mine and elsewhere) then return row end
        if other == mine then again = 1 end
    end
end
redis.call('DEL', KEYS[1])
redis.call('SET', KEYS[1], ARGV[1], 'PX', ARGV[5])
return again";

/// Replaces a row if it is unchanged. An empty string stands for a missing row.
pub(super) const CLAIM_ROW: &str = "
local row = redis.pcall('GET', KEYS[1])
if type(row) ~= 'string' then row = '' end
if row ~= ARGV[1] then return 0 end
redis.call('DEL', KEYS[1])
redis.call('SET', KEYS[1], ARGV[2], 'PX', ARGV[3])
return 1";

/// Deletes a row if it is unchanged.
pub(super) const DELETE_ROW: &str = "
if redis.pcall('GET', KEYS[1]) == ARGV[1] then return redis.call('DEL', KEYS[1]) end
return 0";

/// Raises a counter to the given value, but never lowers it. Returns 1 if the counter was lower.
pub(super) const RAISE_COUNTER: &str = "
local now = tonumber(redis.call('GET', KEYS[1])) or 0
if now >= tonumber(ARGV[1]) then return 0 end
redis.call('DEL', KEYS[1])
redis.call('SET', KEYS[1], ARGV[1])
return 1";

/// Sets the version if there is none.
pub(super) const BEGIN_VERSION: &str = "
if redis.call('GET', KEYS[1]) then return 0 end
redis.call('DEL', KEYS[1])
redis.call('SET', KEYS[1], ARGV[1])
return 1";

/// Adds to the version, and returns it as text, because Lua rounds large numbers.
pub(super) const RAISE_VERSION: &str = "
local old = redis.call('GET', KEYS[1]) or '0'
redis.call('DEL', KEYS[1])
redis.call('SET', KEYS[1], old)
redis.call('INCRBY', KEYS[1], ARGV[1])
return redis.call('GET', KEYS[1])";

/// Gives one score to members of a sorted set. Returns how many of them are new.
pub(super) const ADD_MEMBERS: &str = "
redis.call('ZREMRANGEBYSCORE', KEYS[1], 1, 0)
local added = 0
for at = 2, #ARGV do added = added + redis.call('ZADD', KEYS[1], ARGV[1], ARGV[at]) end
return added";

/// Records a vote and returns the number of recent ones. Each voter must repeat its vote before it expires.
pub(super) const VOTE: &str = "
local time = redis.call('TIME')
local now, ttl = time[1] * 1000 + math.floor(time[2] / 1000), tonumber(ARGV[2])
redis.call('ZREMRANGEBYSCORE', KEYS[1], '-inf', now - ttl)
redis.call('ZADD', KEYS[1], now, ARGV[1])
redis.call('PEXPIRE', KEYS[1], ttl)
return redis.call('ZCARD', KEYS[1])";
