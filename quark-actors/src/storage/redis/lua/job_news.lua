function step.tell_job(key, own, job, name, number, entry, retries)
  local j = open_job(key, job)
  if not j or stage_of(j) == 'ended' and name:sub(1, 6) ~= 'child ' or retries ~= '' and retries ~= j.retries then return end
  if not put_entry(own, name, number, entry) then return end
  j.news = ('%d'):format(j.news + 1)
  if name == 'verdict ' then j.verdict = j.news end
  save_job(key, job, j)
end
function step.wake_job(key, _, job)
  local j = open_job(key, job)
  if not j then return end
  j.news = ('%d'):format(j.news + 1)
  save_job(key, job, j)
end
