-- KEYS[key] is `record-index` of the partition.
function step.set(key, name, meta, data)
  call('HSET', KEYS[1], 'meta', meta, 'data', data)
  call('ZADD', KEYS[key + 0], '0', name)
  call('DEL', KEYS[2])
end
