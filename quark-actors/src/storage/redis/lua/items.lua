function step.life(value) call('HSET', KEYS[1], 'life', value) end
-- Without `value`, removes the item.
function step.item(key, entry, value)
  if value then
    call('HSET', KEYS[key + 0], entry, value)
    call('ZADD', KEYS[key + 1], '0', entry)
  else
    call('HDEL', KEYS[key + 0], entry)
    call('ZREM', KEYS[key + 1], entry)
  end
end
function step.discard(key, entry) call('ZADD', KEYS[key + 1], '0', entry) end
