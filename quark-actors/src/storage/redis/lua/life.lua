-- KEYS[key] is the hash `item-rows` of a partition, and the next key has their order.
-- Discards the items of the actor's last life, unless that is `life`. Without `life`, the actor is deleted.
function step.begin_life(key, actor, life)
  local last = call('HGET', KEYS[key + 0], 'l:' .. actor)
  if last == life then return end
  if last then call('ZADD', KEYS[key + 1], '0', 'g:' .. last) end
  if life then call('HSET', KEYS[key + 0], 'l:' .. actor, life) elseif last then call('HDEL', KEYS[key + 0], 'l:' .. actor) end
end
