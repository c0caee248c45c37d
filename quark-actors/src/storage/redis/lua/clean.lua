-- Deletes up to ARGV[1] discarded items and ranges. Returns 0 if there are no more.
local left = ARGV[1] + 0
while left > 0 do
  local gone = redis.call('ZRANGEBYLEX', KEYS[2], '(g:', '(g;', 'LIMIT', '0', '1')[1]
  if not gone then return 0 end
  local prefix = 'i:' .. gone:sub(3, 18)
  local start, stop = prefix, prefix:sub(1, -2) .. string.char(prefix:byte(-1) + 1)
  if #gone > 18 then
    local size = gone:sub(19, 22)
    start, stop = prefix .. gone:sub(23, 22 + size), prefix .. gone:sub(23 + size)
  end
  local entries = redis.call('ZRANGEBYLEX', KEYS[2], '[' .. start, '(' .. stop, 'LIMIT', '0', left)
  if #entries > 0 then
    redis.call('HDEL', KEYS[1], unpack(entries))
    redis.call('ZREM', KEYS[2], unpack(entries))
  end
  if #entries < left then redis.call('ZREM', KEYS[2], gone) end
  left = left - #entries - 1
end
return 1
