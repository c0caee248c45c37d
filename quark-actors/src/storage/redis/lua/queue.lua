-- What the steps for messages share. KEYS[key] is the hash `mail-rows` of a partition, and the next key its index.
local function open(key, actor, name)
  local q = {hash = KEYS[key + 0], index = KEYS[key + 1], actor = actor, name = name, entry = 'q:' .. actor .. name}
  q.number, q.length, q.first, q.sent, q.due, q.rank =
    (call('HGET', q.hash, q.entry) or ''):match('^(%d+) (%d+) (%x+) (%d+) (%d+) (%S+)$')
  return q
end
-- Returns position, time, sender, version and due time of a message.
local function find(q, id)
  return (q.number and call('HGET', q.hash, 'm:' .. q.number .. id) or ''):match('^(%d+) (%d+) ([^ ]*) (%d+) (%d+) ')
end
local function count(q)
  local number = ('%016d'):format((call('HGET', q.hash, 'last') or 0) + 1)
  call('HSET', q.hash, 'last', number)
  return number
end
local function save(q)
  call('HSET', q.hash, q.entry, table.concat({q.number, q.length, q.first, q.sent, q.due, q.rank}, ' '))
end
local function ranked(q)
  return 'd:' .. q.actor .. ('0'):rep(19 - #q.due) .. q.due .. ':' .. q.rank .. q.name
end
local function timed(q)
  return 't:' .. ('0'):rep(19 - #q.due) .. q.due .. ':' .. q.actor .. q.name
end
-- Gives the queue its entries in the index. One that has a rank is not 'aside'.
local function enter(q)
  local entries = {'0', q.entry}
  if q.name ~= 'aside' then entries[3], entries[4] = '0', timed(q) end
  if q.rank ~= '-' then entries[5], entries[6] = '0', ranked(q) end
  call('ZADD', q.index, unpack(entries))
end
