-- Takes messages and changes of jobs from the outbox of the partition ARGV[1]: each has its number, and then its step. KEYS[1] is `mail-rows`.
local field, at = 'h:' .. ARGV[1], 2
local highest = call('HGET', KEYS[1], field) or '0'
-- Gives WAIT a write also if all are duplicates. A full Redis refuses it, and the messages stay where they are.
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
