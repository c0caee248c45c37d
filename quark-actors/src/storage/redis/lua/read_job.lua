-- Reads the job ARGV[1]. KEYS are `job-rows`, its index, and the job's own.
local job = ARGV[1]
return {redis.call('HMGET', KEYS[1], 'h:' .. job, 'b:' .. job, 's:' .. job), redis.call('HMGET', KEYS[3], 'arguments', 'body', 'result')}
