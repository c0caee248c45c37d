-- Reads up to ARGV[2] entries after the position ARGV[1], while ARGV[3] bytes are left. Returns the position and the body of each.
local bytes, found = ARGV[3] + 0, {}
for i, position in ipairs(redis.call('ZRANGEBYLEX', KEYS[2], '(' .. ARGV[1], '+', 'LIMIT', '0', ARGV[2])) do
  if bytes <= 0 then break end
  local entry = redis.call('HGET', KEYS[1], 'e:' .. position)
  found[2 * i - 1], found[2 * i], bytes = position, entry, bytes - #entry
end
return found
