-- `rest` has the last two fields of `meta`.
function step.keep(tag, rest, mark, lifetime)
  local old = call('HGET', KEYS[1], 'meta')
  if old then call('HSET', KEYS[1], 'meta', tag .. old:match(' [^ ]* %d+ ') .. rest) else call('SET', KEYS[2], mark, 'PX', lifetime) end
end
-- KEYS[key] is `record-index` of the partition.
function step.delete(key, name, mark, lifetime)
  call('DEL', KEYS[1])
  call('ZREM', KEYS[key + 0], name)
  call('SET', KEYS[2], mark, 'PX', lifetime)
end
