function step.append(key, actor, name, turns, id, sent, sender, due, progress, body)
  local q = open(key, actor, name)
  at_front = at_front ~= false and not q.number
  if find(q, id) then return end
  local position = count(q)
  if q.number then
    q.length = q.length + 1
  else
    q.number, q.length, q.first, q.sent, q.due, q.rank = position, 1, id, sent, due, turns == '' and '-' or position
    enter(q)
  end
  call('HSET', q.hash, 'm:' .. q.number .. id, table.concat({position, sent, sender, progress}, ' '), 'b:' .. q.number .. id, body)
  call('ZADD', q.index, '0', 'm:' .. q.number .. position .. id)
  if sender ~= '' then call('ZADD', q.index, '0', 's:' .. q.number .. sender .. ' ' .. id) end
  save(q)
end
