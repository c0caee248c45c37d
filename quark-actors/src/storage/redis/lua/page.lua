-- Reads the queue with the entry ARGV[1].
local row = redis.call('HGET', KEYS[1], ARGV[1])
return row and read(row:match('^%d+'), ARGV[2], ARGV[3], ARGV[4] + 0) or {}
