-- Reads items. KEYS are the record, `item-rows` and `item-index`. Returns the life or '', 1 if a limit was reached, and keys and values.
local start, stop, most, bytes, is_reversed = unpack(ARGV)
local life = redis.call('HGET', KEYS[1], 'life')
if not life then return {'', 0} end
local prefix, entries = 'i:' .. life:sub(1, 16)
if is_reversed == '' then
  entries = redis.call('ZRANGEBYLEX', KEYS[3], '[' .. prefix .. start, '(' .. prefix .. stop, 'LIMIT', '0', most)
else
  entries = redis.call('ZRANGE', KEYS[3], '(' .. prefix .. stop, '[' .. prefix .. start, 'BYLEX', 'REV', 'LIMIT', '0', most)
end
local found = {life, #entries == most + 0 and 1 or 0}
for i, entry in ipairs(entries) do
  if bytes + 0 <= 0 then
    found[2] = 1
    break
  end
  local value = redis.call('HGET', KEYS[2], entry)
  found[2 * i + 1], found[2 * i + 2], bytes = entry:sub(19), value, bytes - #value
end
return found
