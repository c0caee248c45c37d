-- Reads up to `most` messages after a position, while `bytes` are left. Returns id, row and body of each, and the bytes left.
local function read(number, after, most, bytes)
  local prefix, found = 'm:' .. number, {}
  local from = after == '' and prefix or prefix .. after .. 'g'
  for i, entry in ipairs(redis.call('ZRANGEBYLEX', KEYS[2], '(' .. from, '(' .. prefix .. 'g', 'LIMIT', '0', most)) do
    if bytes <= 0 then break end
    local id = entry:sub(-32)
    local row = redis.call('HMGET', KEYS[1], prefix .. id, 'b:' .. number .. id)
    found[i], bytes = {id, row[1], row[2]}, bytes - #row[2]
  end
  return found, bytes
end
