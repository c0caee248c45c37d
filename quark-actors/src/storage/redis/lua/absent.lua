-- Takes pairs: the place of a hash in KEYS, and a field of it.
function step.are_absent(key, field, ...)
  return not key or not call('HGET', KEYS[key + 0], field) and step.are_absent(...)
end
