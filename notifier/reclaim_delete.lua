-- Deletes all keys of a log, unless the log has got an event since it was inspected.
--
-- KEYS: seq, epoch, log, snapshot and details of one workflow id.
-- ARGV: the last id at the time of the inspection.
-- Reply: 1 if it has deleted the log, and else 0.
local seq = KEYS[1]
local last_id = ARGV[1]

if redis.call('GET', seq) ~= last_id then
	return 0
end
redis.call('DEL', unpack(KEYS))
return 1
