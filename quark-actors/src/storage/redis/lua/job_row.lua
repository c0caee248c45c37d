-- Keeps the index and the counts in step with the head of a job.
local function stage_of(j)
  if j.status ~= 'queued' and j.status ~= 'running' and j.status ~= 'waiting' then return 'ended' end
  return j.is_delayed == '1' and 'delayed' or 'ordered'
end
-- The rule of `JobRow::due`.
local function due_of(j)
  local stage = stage_of(j)
  if stage == 'ended' then return j.wakes end
  if j.verdict ~= '-' and j.was_claimed == '0' then return '0' end
  if stage == 'delayed' then return j.wakes end
  if j.is_first == '0' then return '-' end
  if j.verdict ~= '-' and j.verdict + 0 > j.news_read + 0 then return '0' end
  if j.news + 0 > j.news_read + 0 then return j.retry_at == '-' and '0' or j.retry_at end
  return j.wakes
end
-- Returns the job's entries in the index. The value of one that is counted is the name of its count.
local function listings(j)
  if not j then return {} end
  local stage, due, of = stage_of(j), due_of(j), j.job:match('^[^:]*')
  local all = {['a:' .. j.job:sub(1, -33) .. stage .. ':' .. padded(j.number) .. ':' .. j.job] = true}
  if stage == 'delayed' and due ~= '-' then all['d:' .. j.job:sub(1, -33) .. padded(due) .. ':' .. padded(j.number) .. ':' .. j.job] = true end
  local is_ready = due ~= '-' and j.lane and (j.status == 'queued' or j.status == 'waiting')
  if is_ready then all['r:' .. of .. ':' .. j.lane .. ':' .. padded(due) .. ':' .. padded(j.sent) .. ':' .. j.job] = true end
  if due ~= '-' and (not is_ready or j.verdict ~= '-') then all['t:' .. padded(due) .. ':' .. j.job] = true end
  if j.has_undos == '1' and stage ~= 'ended' then all['u:' .. j.job] = true end
  for _, class in ipairs({j.status, j.is_problem == '1' and 'problem' or nil}) do
    all['n:' .. class .. ':' .. of .. ':' .. padded(j.ended == '-' and j.sent or j.ended) .. ':' .. j.job] = 'c:' .. class .. ':' .. of
  end
  return all
end
local function count_job(key, name, change)
  if name == true then return end
  local count = (call('HGET', KEYS[key + 0], name) or 0) + change
  if count <= 0 then return call('HDEL', KEYS[key + 0], name), call('ZREM', KEYS[key + 1], name) end
  call('HSET', KEYS[key + 0], name, count)
  if count == 1 then call('ZADD', KEYS[key + 1], '0', name) end
end
-- Replaces the head of a job; without `j`, removes it.
local function save_job(key, job, j)
  local old, new, head = listings(open_job(key, job)), listings(j), {}
  if j then
    for at, field in ipairs(FIELDS) do head[at] = j[field] end
    call('HSET', KEYS[key + 0], 'h:' .. job, table.concat(head, ' '))
  else
    call('HDEL', KEYS[key + 0], 'h:' .. job, 'b:' .. job, 's:' .. job)
  end
  for entry, name in pairs(old) do
    if not new[entry] then count_job(key, name, -call('ZREM', KEYS[key + 1], entry)) end
  end
  for entry, name in pairs(new) do
    if not old[entry] then count_job(key, name, call('ZADD', KEYS[key + 1], '0', entry)) end
  end
end
