-- Deletes all keys of a log, unless it has got an event since it was inspected. Returns 1 if it has done so.
local seq = KEYS[1]
local last_id = ARGV[1]

if redis.call('GET', seq) ~= last_id then
	return 0
end
redis.call('DEL', unpack(KEYS))
return 1
