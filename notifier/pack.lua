-- Replaces a log and its snapshot with their packed form, unless the log has changed since it was read.
--
-- KEYS: seq, epoch, log, snapshot and details of one workflow id, and a key of their slot that never exists.
-- ARGV: the last id and the number of entries that were read; the packed log; the number of runs; the field and the
--       value of each run; the score and the key of each unfinished task.
-- Reply: 1 if it has packed the log, and else 0.
--
-- The script deletes first, because a full Redis then lets it write. While the slot moves, a Cluster would reject the
-- writes to the deleted keys, and the log would be lost. The absent key makes it reject the whole script instead.
local seq, log, snapshot, details = KEYS[1], KEYS[3], KEYS[4], KEYS[5]
local last_id, entries, packed = ARGV[1], tonumber(ARGV[2]), ARGV[3]
local runs = tonumber(ARGV[4])

if redis.call('GET', seq) ~= last_id or redis.call('LLEN', log) ~= entries or entries == 0 then
	return 0
end
local ttl = redis.call('PTTL', seq)
redis.call('DEL', log, snapshot, details)
redis.call('HSET', details, 'packed', packed)
local first_task = 5 + 2 * runs
for i = 5, first_task - 1, 2 do
	redis.call('HSET', details, ARGV[i], ARGV[i + 1])
end
for i = first_task, #ARGV, 2 do
	redis.call('ZADD', snapshot, ARGV[i], ARGV[i + 1])
end
if ttl >= 0 then
	redis.call('PEXPIRE', details, ttl)
	redis.call('PEXPIRE', snapshot, ttl)
end
return 1
