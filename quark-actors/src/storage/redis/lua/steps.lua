-- The beginning of each script that has steps. A step is the name of a function in `step`, the number of its arguments, and these.
local call, step = redis.call, {}
-- Nil until a message is appended or a job is started, then whether each was the first of its queue or its order.
local at_front
-- True once an entry is added to a job with news that its run has not read.
local has_news
local time = call('TIME')
local now = time[1] * 1000 + math.floor(time[2] / 1000)
local function run(at)
  local last = at + 1 + ARGV[at + 1]
  return last + 1, step[ARGV[at]](unpack(ARGV, at + 2, last))
end
