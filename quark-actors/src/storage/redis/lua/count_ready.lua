-- Returns three values for each name and rank with tasks that are due by ARGV[1]: the beginning of their entries, their number, and the
-- `since` of `ReadyCount`.
local found, from, now = {}, 'r:', padded(ARGV[1])
repeat
  local page = redis.call('ZRANGEBYLEX', KEYS[2], '(' .. from, '(r;', 'LIMIT', 0, 32)
  for _, entry in ipairs(page) do
    local rank, time, sent, job = entry:match('^(r:[^:]*:%d*:)(%d+):(%d+):(.*)$')
    from = time > now and rank .. ';' or entry
    if time <= now then
      if found[#found - 2] ~= rank then
        for _, value in ipairs({rank, '0', '-'}) do found[#found + 1] = value end
      end
      found[#found - 1] = tostring(found[#found - 1] + 1)
      local since, oldest = time > sent and time or sent, found[#found]
      if (oldest == '-' or since < oldest) and (time + 0 > 0 or open_job(1, job).was_claimed == '0') then found[#found] = since end
    end
  end
until #page < 32
return found
