-- Returns the first ARGV[1] entries `r:` of each name and rank that are due at once, and as many of those that are due at a time.
local function between(from, to, most) return redis.call('ZRANGEBYLEX', KEYS[2], '(' .. from, '(' .. to, 'LIMIT', '0', most) end
local found, first = {}, between('r:', 'r;', 1)[1]
while first do
  local rank = first:match('^r:[^:]*:%d*:')
  local at_once, last = rank .. ('0'):rep(19) .. ';', rank .. ';'
  for _, range in ipairs({{rank, at_once}, {at_once, last}}) do
    for _, entry in ipairs(between(range[1], range[2], ARGV[1])) do found[#found + 1] = entry end
  end
  first = between(last, 'r;', 1)[1]
end
return found
