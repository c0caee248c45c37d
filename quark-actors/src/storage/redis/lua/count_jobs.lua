-- Returns the name and the value of each count of jobs.
local found = {}
for i, name in ipairs(redis.call('ZRANGEBYLEX', KEYS[2], '(c:', '(c;')) do
  found[2 * i - 1], found[2 * i] = name, redis.call('HGET', KEYS[1], name)
end
return found
