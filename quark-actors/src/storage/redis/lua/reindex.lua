-- Gives up to ARGV[1] queues their entries `t:`. Returns 0 at the end of a pass. What an earlier release writes during a pass is
-- left to the next one, so that each reaches its end.
local last, indexed, after = unpack(call('HMGET', KEYS[1], 'last', 'indexed', 'indexing'))
if not after then
  if not last or last == indexed then return 0 end
  after = 'q:'
  call('HSET', KEYS[1], 'indexed', last, 'indexing', after)
end
local entries = call('ZRANGEBYLEX', KEYS[2], '(' .. after, '(q;', 'LIMIT', '0', ARGV[1])
for _, entry in ipairs(entries) do
  local q = open(1, entry:match('^q:([^:]*:[^:]*:)(.*)'))
  if q.number then enter(q) end
end
after = entries[ARGV[1] + 0]
if after then call('HSET', KEYS[1], 'indexing', after) else call('HDEL', KEYS[1], 'indexing') end
return after and 1 or 0
