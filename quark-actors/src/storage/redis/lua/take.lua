-- Reads the fronts of the outboxes for the partitions from ARGV[4] on. Stops at ARGV[2] messages or ARGV[3] bytes, and leaves out
-- numbers above ARGV[1]. Returns that limit, how many outboxes were read to it, and entries with their messages.
local call, room, bytes, found = redis.call, ARGV[2] + 0, ARGV[3] + 0, {}
local posted = call('HGET', KEYS[1], 'posted')
if not posted then return {'0', #ARGV - 3, found} end
-- Gives WAIT a write, so that the replicas have all that is read. The deletion lets a full Redis accept it.
call('HDEL', KEYS[1], 'posted')
call('HSET', KEYS[1], 'posted', posted)
local limit = ARGV[1] == '' and posted or ARGV[1]
for i = 4, #ARGV do
  for _, entry in ipairs(call('ZRANGEBYLEX', KEYS[2], '[o:' .. ARGV[i], '[o:' .. ARGV[i] .. limit, 'LIMIT', '0', room + 1)) do
    if room == 0 or bytes <= 0 then return {limit, i - 4, found} end
    local parcel = call('HGET', KEYS[1], entry) or ''
    found[#found + 1] = {entry, parcel}
    room, bytes = room - 1, bytes - #parcel
  end
end
return {limit, #ARGV - 3, found}
