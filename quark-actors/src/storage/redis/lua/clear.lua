-- Without `only`, removes the messages of all senders. The queue's own messages have the sender '', and no entries `s:`.
function step.clear(key, actor, name, only)
  local q = open(key, actor, name)
  if not q.number then return end
  -- A long queue is left to the sweep, because a script stops the server.
  if not only and q.length + 0 > 1000 then
    q.length = 0
    advance(q)
    return call('ZADD', q.index, '0', 'g:' .. q.number)
  end
  local prefix = (only or '') == '' and 'm:' .. q.number or 's:' .. q.number .. only .. ' '
  local after = prefix
  repeat
    local entries = call('ZRANGEBYLEX', q.index, '(' .. after, '(' .. prefix .. 'g', 'LIMIT', '0', '1000')
    for _, entry in ipairs(entries) do
      local id = entry:sub(-32)
      local position, _, sender = find(q, id)
      if sender == (only or sender) then drop(q, id, position, sender) end
    end
    after = entries[1000]
  until not after
  if find(q, q.first) then save(q) else advance(q) end
end
