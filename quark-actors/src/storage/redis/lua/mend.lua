-- Replaces those of the entries `t:` in ARGV that do not match their queues. Returns their number.
local mended = 0
for _, entry in ipairs(ARGV) do
  local q = open(1, entry:match('^t:%d+:([^:]*:[^:]*:)(.*)'))
  if not q.number or timed(q) ~= entry then
    mended = mended + call('ZREM', q.index, entry)
    if q.number then enter(q) end
  end
end
return mended
