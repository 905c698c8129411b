-- Removes the statuses and the progress of earlier runs from a snapshot. The entries of the log stay.
--
-- KEYS: seq, epoch, log, snapshot and details of one workflow id.
-- ARGV: the number of runs that keep their statuses, and the number of runs whose ids stay known.
-- Reply: 1 if it has removed a status or progress, and else 0.
-- Includes: reclaim_runs.lua.
local snapshot, details = KEYS[4], KEYS[5]
local keep, known_runs = tonumber(ARGV[1]), tonumber(ARGV[2])

local fields = redis.call('HKEYS', details)
local runs, _, kept_runs = list_runs(details, fields, keep)
local removed = 0
for _, field in ipairs(fields) do
	local task = earlier_task(field, runs, kept_runs)
	if task then
		redis.call('ZREM', snapshot, task)
		redis.call('HDEL', details, field)
		removed = 1
	end
end
for i = math.max(known_runs, kept_runs) + 1, #runs do
	redis.call('HDEL', details, 'r:' .. runs[i].id)
end
return removed
