-- Adds a message to the outbox for the partition `target`. The clock keeps numbers apart that a failover has forgotten.
function step.post(key, target, parcel)
  at_front = false
  local hash = KEYS[key + 0]
  local number = ('%016d'):format(math.max(time[1] * 1000000 + time[2], (call('HGET', hash, 'posted') or 0) + 1))
  call('HSET', hash, 'posted', number, 'o:' .. target .. number, parcel)
  call('ZADD', KEYS[key + 1], '0', 'o:' .. target .. number)
end
