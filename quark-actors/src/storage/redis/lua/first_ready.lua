-- Returns the earliest due time among the entries `r:`, in a list that is empty without any.
local from, earliest = 'r:'
repeat
  local page = redis.call('ZRANGEBYLEX', KEYS[2], '(' .. from, '(r;', 'LIMIT', 0, 32)
  for _, entry in ipairs(page) do
    local lane, time = entry:match('^(r:[^:]*:%d+:[^:]*:[^:]*:)(%d+):')
    from = lane .. ';'
    if not earliest or time < earliest then earliest = time end
  end
until #page < 32 or earliest + 0 == 0
return {earliest}
