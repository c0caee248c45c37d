local function drop_entry(own, name)
  local position = find_entry(own, name)
  if not position then return end
  call('HDEL', KEYS[own + 0], 'k:' .. name, 'e:' .. position)
  call('ZREM', KEYS[own + 1], position)
end
-- Returns false if the job has the entry already.
local function put_entry(own, name, number, entry)
  if not step.lacks_entry(nil, own, nil, name, number) then return false end
  local position = ('%019d'):format((call('HGET', KEYS[own + 0], 'last') or 0) + 1)
  -- The first write needs memory, so a full Redis refuses the script.
  call('HSET', KEYS[own + 0], 'last', position, 'e:' .. position, entry)
  drop_entry(own, name)
  call('HSET', KEYS[own + 0], 'k:' .. name, position .. ' ' .. number)
  call('ZADD', KEYS[own + 1], '0', position)
  return true
end
function step.add_entry(key, own, job, name, number, entry, news_read)
  local j = open_job(key, job)
  if not j then return end
  has_news = has_news or j.news + 0 > news_read + 0
  if put_entry(own, name, number, entry) and name == 'verdict ' then
    j.verdict = '0'
    save_job(key, job, j)
  end
end
function step.remove_entry(_, own, _, name)
  if name ~= 'verdict ' then drop_entry(own, name) end
end
