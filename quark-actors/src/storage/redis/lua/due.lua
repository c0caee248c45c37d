-- Reads the due queues of the actor ARGV[1], at the time ARGV[2]. Returns whether there is more, the next due time, and for each
-- queue its name and messages.
local prefix, queues, each, bytes = 'd:' .. ARGV[1], ARGV[3] + 0, ARGV[4], ARGV[5] + 0
local at_once, now = prefix .. ('0'):rep(19) .. ';', prefix .. ARGV[2] .. ';'
local function between(from, to, most)
  return redis.call('ZRANGEBYLEX', KEYS[2], '(' .. from, '(' .. to, 'LIMIT', '0', most)
end
local later = (between(now, prefix .. ';', 1)[1] or ''):sub(#prefix + 1, #prefix + 19)
local found, has_more = {}, 0
-- Retries come first, because queues that are due at once could keep them waiting for ever.
for _, range in ipairs({{at_once, now}, {prefix, at_once}}) do
  for _, entry in ipairs(between(range[1], range[2], queues + 1)) do
    if #found == queues or bytes <= 0 then return {1, later, found} end
    local name = entry:sub(#prefix + 37)
    local number, length = redis.call('HGET', KEYS[1], 'q:' .. ARGV[1] .. name):match('^(%d+) (%d+)')
    local front
    front, bytes = read(number, '', each, bytes)
    if #front < length + 0 then has_more = 1 end
    found[#found + 1] = {name, front}
  end
end
return {has_more, later, found}
