-- What the steps for jobs share. KEYS[key] is the hash `job-rows` of a partition, and the next key its index. KEYS[own] is the hash of the
-- job, and the next key has the positions of its entries.
local FIELDS = {'number', 'is_first', 'news', 'verdict', 'sent', 'version', 'status', 'is_delayed', 'was_claimed', 'has_undos',
  'is_problem', 'news_read', 'wakes', 'retry_at', 'ended', 'retries', 'lane'}
-- Sets the fields of a job from this one on.
local function fill(j, at, fields)
  for value in fields:gmatch('%S+') do j[FIELDS[at]], at = value, at + 1 end
  return j
end
local function open_job(key, job)
  local head = call('HGET', KEYS[key + 0], 'h:' .. job)
  return head and fill({key = key, job = job}, 1, head)
end
local function padded(number) return ('0'):rep(19 - #number) .. number end
-- Returns the position and the number of an entry.
local function find_entry(own, name) return (call('HGET', KEYS[own + 0], 'k:' .. name) or ''):match('^(%d+) (%d+)$') end
function step.lacks_job(key, _, job) return not open_job(key, job) end
function step.job_has(key, _, job, field, value) return (open_job(key, job) or {})[field] == value end
function step.lacks_entry(_, own, _, name, number)
  local _, stored = find_entry(own, name)
  return not stored or stored + 0 < number + 0
end
function step.has_no_undos(key, actor)
  return not call('ZRANGEBYLEX', KEYS[key + 1], '[u:' .. actor, '(u:' .. actor .. 'g', 'LIMIT', '0', '1')[1]
end

-- Takes the prefixes of an actor's entries `a:`.
function step.has_none_from(key, number, ...)
  for _, prefix in ipairs({...}) do
    if call('ZRANGEBYLEX', KEYS[key + 1], '[' .. prefix .. number, '(' .. prefix .. ':', 'LIMIT', '0', '1')[1] then return false end
  end
  return true
end
