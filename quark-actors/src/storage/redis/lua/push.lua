-- Takes messages and changes of jobs from the outbox of the partition ARGV[1]: each has its number, and then its step. KEYS[1] is `mail-rows`.
-- ARGV[2] is set if there is a change of a job, which a full Redis must accept so that the job can end.
local field, at = 'h:' .. ARGV[1], 3
local highest = call('HGET', KEYS[1], field) or '0'
if ARGV[2] ~= '' then call('HDEL', KEYS[1], field) end
-- Gives WAIT a write also if all are duplicates. Without the deletion, a full Redis refuses it, and the messages stay where they are.
call('HSET', KEYS[1], field, highest)
while ARGV[at] do
  if ARGV[at] + 0 > highest + 0 then
    highest = ARGV[at]
    at = run(at + 1)
    call('HSET', KEYS[1], field, highest)
  else
    at = at + 3 + ARGV[at + 2]
  end
end
return 1
