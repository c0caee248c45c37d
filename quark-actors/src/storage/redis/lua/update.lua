function step.update(key, actor, name, id, due, progress)
  local q = open(key, actor, name)
  local position, sent, sender = find(q, id)
  if not position then return end
  call('HSET', q.hash, 'm:' .. q.number .. id, table.concat({position, sent, sender, progress}, ' '))
  if q.first == id and q.due ~= due then advance(q) end
end
