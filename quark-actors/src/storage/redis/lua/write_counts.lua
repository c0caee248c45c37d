-- Returns the server's statistics of the commands without which no script changes an index, and of those that move or drop all keys of a
-- slot. The second value is the number of calls of INFO, which this script raises.
local all, found = redis.call('INFO', 'commandstats'), {}
local function statistics(name) return all:match('cmdstat_' .. name .. ':calls=([^\r\n]*)') or '' end
for at, name in ipairs({'hset', 'hdel', 'zrem', 'flushall', 'flushdb', 'swapdb', 'restore', 'restore%-asking', 'cluster', 'cluster|setslot'}) do
  found[at] = statistics(name)
end
return {table.concat(found, ' '), tonumber(statistics('info'):match('^%d+')) or 0}
