-- Deletes up to ARGV[1] messages of a queue that was cleared. Returns 0 if there is no such queue.
local gone = call('ZRANGEBYLEX', KEYS[2], '(g:', '(g;', 'LIMIT', '0', '1')[1]
if not gone then return 0 end
local q = {hash = KEYS[1], index = KEYS[2], number = gone:sub(3), length = 0}
local entries = call('ZRANGEBYLEX', q.index, '(m:' .. q.number, '(m:' .. q.number .. 'g', 'LIMIT', '0', ARGV[1])
for _, entry in ipairs(entries) do
  local id = entry:sub(-32)
  local position, _, sender = find(q, id)
  drop(q, id, position, sender)
end
if #entries == 0 then call('ZREM', q.index, gone) end
return 1
