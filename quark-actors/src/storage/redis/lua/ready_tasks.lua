-- Finds the first ARGV[1] entries `r:` of each name and lane that are due at once, and as many of those that are due at a time.
-- Returns them and then their digest, or nothing if that is ARGV[2].
local found, from, most, group, count = {}, 'r:', ARGV[1] + 0
repeat
  local page = redis.call('ZRANGEBYLEX', KEYS[2], '(' .. from, '(r;', 'LIMIT', 0, 12)
  for _, entry in ipairs(page) do
    local its = entry:match('^(r:[^:]*:%d+:[^:]*:[^:]*:0+):') or entry:match('^r:[^:]*:%d+:[^:]*:[^:]*')
    group, count = its, its == group and count + 1 or 1
    if count <= most then found[#found + 1] = entry end
    from = count < most and entry or group .. ';'
  end
until #page < 12
found[#found + 1] = redis.sha1hex(table.concat(found))
return found[#found] == ARGV[2] and {} or found
