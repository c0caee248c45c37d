-- KEYS[key] is `reminder-rows` of a partition, and the next keys are `reminders` and `due`.
function step.is_due(key, entry, due)
  return (call('HGET', KEYS[key + 0], entry) or ''):match('^%d+') == due
end
-- `score` and `value` are empty for none.
function step.reminder(key, entry, score, value)
  if value == '' then
    call('HDEL', KEYS[key + 0], entry)
    call('ZREM', KEYS[key + 1], entry)
  else
    call('HSET', KEYS[key + 0], entry, value)
    call('ZADD', KEYS[key + 1], '0', entry)
  end
  if score == '' then call('ZREM', KEYS[key + 2], entry) else call('ZADD', KEYS[key + 2], score, entry) end
end
function step.cancel_all(key, prefix)
  for _, entry in ipairs(call('ZRANGEBYLEX', KEYS[key + 1], '[' .. prefix, '(' .. prefix:sub(1, -2) .. ';')) do
    step.reminder(key, entry, '', '')
  end
end
