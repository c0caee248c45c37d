-- The steps by which a job may join or leave the order of its actor.
local STATE = 6
-- Returns the job with the lowest number in the order of this one's actor.
local function front_job(key, job)
  local prefix = 'a:' .. job:sub(1, -33) .. 'ordered:'
  local entry = call('ZRANGEBYLEX', KEYS[key + 1], '[' .. prefix, '(' .. prefix .. ':', 'LIMIT', '0', '1')[1]
  return entry and entry:sub(#prefix + 21)
end
-- Gives a job the next number, and makes it first if it is alone in the order.
local function join(j)
  j.number = ('%d'):format((call('HGET', KEYS[j.key + 0], 'last') or 0) + 1)
  j.is_first = stage_of(j) == 'ordered' and not front_job(j.key, j.job) and '1' or '0'
  call('HSET', KEYS[j.key + 0], 'last', j.number)
end
local function promote(key, job)
  local front = front_job(key, job)
  local j = front and open_job(key, front)
  if not j then return end
  j.is_first = '1'
  save_job(key, front, j)
end
-- Replaces the entry of a job in the index of expiries; without a time, removes it.
local function index_expiry(key, job, time)
  local old = call('HGET', KEYS[key + 0], 'x:' .. job)
  if time then call('HSET', KEYS[key + 0], 'x:' .. job, time) elseif old then call('HDEL', KEYS[key + 0], 'x:' .. job) end
  if old then call('ZREM', KEYS[key + 1], 'x:' .. padded(old) .. ':' .. job) end
  if time then call('ZADD', KEYS[key + 1], '0', 'x:' .. padded(time) .. ':' .. job) end
end
function step.start_job(key, own, job, sent, start, head, state, arguments, body, expires)
  local j = not open_job(key, job) and fill({key = key, job = job, news = '0', verdict = '-', sent = sent}, STATE, head)
  if j then
    join(j)
    call('HSET', KEYS[key + 0], 'b:' .. job, start, 's:' .. job, state)
    call('HSET', KEYS[own + 0], 'arguments', arguments, 'body', body)
    save_job(key, job, j)
    if expires then index_expiry(key, job, expires) end
  end
  at_front = at_front ~= false and j and j.is_first == '1'
end
function step.update_job(key, own, job, head, state, result)
  local j = open_job(key, job)
  if not j then return end
  local was_ordered, was_first = stage_of(j) == 'ordered', j.is_first == '1'
  local is_ordered = stage_of(fill(j, STATE, head)) == 'ordered'
  if not is_ordered then j.is_first = '0' elseif not was_ordered then join(j) end
  call('HSET', KEYS[key + 0], 's:' .. job, state)
  if result then call('HSET', KEYS[own + 0], 'result', result) end
  save_job(key, job, j)
  if was_first and not is_ordered then promote(key, job) end
end
function step.update_first_job(key, own, job, ...)
  if step.job_has(key, own, job, 'is_first', '1') then step.update_job(key, own, job, ...) end
end
function step.replace_job(key, own, job, arguments)
  if open_job(key, job) then call('HSET', KEYS[own + 0], 'arguments', arguments) end
end
function step.set_expiry(key, _, job, time)
  if open_job(key, job) then index_expiry(key, job, time) end
end

function step.retry_job(key, own, job, retries, version)
  local j = open_job(key, job)
  if not j or stage_of(j) ~= 'ended' or j.retries ~= retries then return end
  j.version, j.status, j.is_delayed, j.is_problem, j.verdict = version, 'queued', '0', '0', '-'
  j.wakes, j.retry_at, j.ended, j.retries = '0', '-', '-', ('%d'):format(retries + 1)
  join(j)
  drop_entry(own, 'verdict ')
  save_job(key, job, j)
end
function step.forget_job(key, own, job)
  local j = open_job(key, job)
  if not j then return end
  call('DEL', KEYS[own + 0], KEYS[own + 1])
  save_job(key, job)
  index_expiry(key, job)
  if j.is_first == '1' then promote(key, job) end
end
