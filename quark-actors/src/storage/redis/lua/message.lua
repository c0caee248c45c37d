function step.is_there(key, actor, name, id, version, is_first)
  local q = open(key, actor, name)
  local _, _, _, stored = find(q, id)
  return stored == version and (is_first == '' or q.first == id)
end
function step.remove(key, actor, name, id)
  local q = open(key, actor, name)
  local position, _, sender = find(q, id)
  if not position then return end
  drop(q, id, position, sender)
  if q.first == id then advance(q) else save(q) end
end
