-- Follows a change of the first message. The queue goes behind those that are due at the same time.
local function advance(q)
  call('ZREM', q.index, q.entry, timed(q), ranked(q))
  if q.length == 0 then return call('HDEL', q.hash, q.entry) end
  q.first = call('ZRANGEBYLEX', q.index, '[m:' .. q.number, '+', 'LIMIT', '0', '1')[1]:sub(-32)
  local _, sent, _, _, due = find(q, q.first)
  q.sent, q.due = sent, due
  if q.rank ~= '-' then q.rank = count(q) end
  enter(q)
  save(q)
end
local function drop(q, id, position, sender)
  call('HDEL', q.hash, 'm:' .. q.number .. id, 'b:' .. q.number .. id)
  call('ZREM', q.index, 'm:' .. q.number .. position .. id, 's:' .. q.number .. sender .. ' ' .. id)
  q.length = q.length - 1
end
