-- Removes the entries `x:` in ARGV, each with its field unless that has changed.
for _, entry in ipairs(ARGV) do
  local time, job = entry:match('^x:(%d+):(.*)')
  if padded(call('HGET', KEYS[1], 'x:' .. job) or '') == time then call('HDEL', KEYS[1], 'x:' .. job) end
  call('ZREM', KEYS[2], entry)
end
return 0
