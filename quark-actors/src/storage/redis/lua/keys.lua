-- KEYS[key] is the hash `answer-rows` of a partition, and the next key has their ends.
function step.is_free(key, entry, time)
  local ends = (call('HGET', KEYS[key + 0], entry) or ''):match('^%d+')
  return not ends or ends + 0 < time + 0
end
-- Returns true if further keys may have ended.
function step.sweep(key, most)
  local oldest = call('ZRANGE', KEYS[key + 1], '0', most - 1, 'WITHSCORES')
  for i = 1, #oldest, 2 do
    if oldest[i + 1] + 0 >= now then return false end
    call('HDEL', KEYS[key + 0], oldest[i])
    call('ZREM', KEYS[key + 1], oldest[i])
  end
  return #oldest > 0
end
function step.key(key, entry, ends, value)
  call('HSET', KEYS[key + 0], entry, value)
  call('ZADD', KEYS[key + 1], ends, entry)
end
