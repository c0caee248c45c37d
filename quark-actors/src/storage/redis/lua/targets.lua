-- Returns the partitions for which there is an outbox.
local found, from = {}, '(o:'
while true do
  local entry = redis.call('ZRANGEBYLEX', KEYS[2], from, '(o;', 'LIMIT', '0', '1')[1]
  if not entry then return found end
  found[#found + 1], from = entry:sub(3, 5), '(' .. entry:sub(1, 5) .. 'g'
end
