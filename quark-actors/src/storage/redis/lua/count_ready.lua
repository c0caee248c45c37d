-- Returns three values for each name and rank that has tasks which are due by ARGV[1]: the name, and what `ReadyCount` has.
local function between(from, to, most) return redis.call('ZRANGEBYLEX', KEYS[2], '(' .. from, '(' .. to, 'LIMIT', '0', most) end
local found, first = {}, between('r:', 'r;', 1)[1]
while first do
  local rank, name = first:match('^(r:([^:]*):%d*:)')
  local due, oldest = between(rank, rank .. padded(ARGV[1]) .. ';', -1), nil
  for _, entry in ipairs(due) do
    local time, sent, job = entry:match('^(%d+):(%d+):(.*)$', #rank + 1)
    local since = time > sent and time or sent
    if (not oldest or since < oldest) and (time + 0 > 0 or open_job(1, job).was_claimed == '0') then oldest = since end
  end
  if #due > 0 then
    for _, value in ipairs({name, tostring(#due), oldest or '-'}) do found[#found + 1] = value end
  end
  first = between(rank .. ';', 'r;', 1)[1]
end
return found
