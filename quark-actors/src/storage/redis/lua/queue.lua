-- What the steps for messages share. KEYS[key] is the hash `mail` of a partition, and the next key its index.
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
