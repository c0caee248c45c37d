-- Returns the ends of the last entries `n:` of one type, or of each if the class has none, between two such ends.
local class, before, after, most = unpack(ARGV)
local names, found = {'c:' .. class}, {}
if class:sub(-1) == ':' then names = redis.call('ZRANGEBYLEX', KEYS[2], '(c:' .. class, '(c:' .. class:sub(1, -2) .. ';') end
for _, name in ipairs(names) do
  local prefix = 'n' .. name:sub(2) .. ':'
  for _, entry in ipairs(redis.call('ZRANGE', KEYS[2], '(' .. prefix .. before, '(' .. prefix .. after, 'BYLEX', 'REV', 'LIMIT', '0', most)) do
    found[#found + 1] = entry:sub(#prefix + 1)
  end
end
return found
