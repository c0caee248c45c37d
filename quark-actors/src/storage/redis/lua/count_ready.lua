-- Returns three values for each name and lane with tasks that are due by ARGV[1]: the beginning of their entries, their number, and the
-- `since` of `ReadyCount`. Two more values follow: ARGV[1], and the time at which the next task is due, or '-'.
local found, from, now, next_due = {}, 'r:', padded(ARGV[1]), '-'
repeat
  local page = redis.call('ZRANGEBYLEX', KEYS[2], '(' .. from, '(r;', 'LIMIT', 0, 32)
  for _, entry in ipairs(page) do
    local lane, time, sent, job = entry:match('^(r:[^:]*:%d+:[^:]*:[^:]*:)(%d+):(%d+):(.*)$')
    from = time > now and lane .. ';' or entry
    if time <= now then
      if found[#found - 2] ~= lane then
        for _, value in ipairs({lane, '0', '-'}) do found[#found + 1] = value end
      end
      found[#found - 1] = tostring(found[#found - 1] + 1)
      local since, oldest = time > sent and time or sent, found[#found]
      if (oldest == '-' or since < oldest) and (time + 0 > 0 or open_job(1, job).was_claimed == '0') then found[#found] = since end
    elseif next_due == '-' or time < next_due then
      next_due = time
    end
  end
until #page < 32
found[#found + 1] = ARGV[1]
found[#found + 1] = next_due
return found
