-- The end of each commit. KEYS begins with the record and the mark. After the named arguments come the conditions and then the
-- changes, as steps. The parts before this one define the steps.
local expires, expects, tag, lifetime, conditions = unpack(ARGV, 1, 5)
if now > expires + 0 then return {'expired'} end
if tag ~= '' then
  local old = call('HGET', KEYS[1], 'meta')
  local head = old or call('GET', KEYS[2]) or ''
  local stored = head:match('^%d*')
  if stored ~= expects then
    if stored ~= tag then return {old and 'record' or 'mark', head} end
    -- WAIT covers only the writes of its own connection.
    if old then call('HSET', KEYS[1], 'meta', old) else call('SET', KEYS[2], head, 'PX', lifetime) end
    return 1
  end
end
local at, holds = 6
for index = 0, conditions - 1 do
  at, holds = run(at)
  if not holds then return {'unmet', index} end
end
while ARGV[at] do at = run(at) end
return has_news and 3 or at_front and 2 or 1
