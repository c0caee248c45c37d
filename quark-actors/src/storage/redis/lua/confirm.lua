-- Gives WAIT a write to wait for. The deletion lets a full Redis accept it.
function step.confirm(key)
  call('HDEL', KEYS[key + 0], 'confirm')
  call('HSET', KEYS[key + 0], 'confirm', '')
end
