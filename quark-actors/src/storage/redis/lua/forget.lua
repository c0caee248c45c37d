-- Deletes entries of outboxes; so few that `unpack` takes them.
redis.call('HDEL', KEYS[1], unpack(ARGV))
return redis.call('ZREM', KEYS[2], unpack(ARGV))
