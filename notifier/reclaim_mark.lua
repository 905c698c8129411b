-- Raises the time up to which logs have been deleted.
--
-- KEYS: the key with that time.
-- ARGV: the new time and the TTL, both in ms.
-- Reply: 1.
--
-- The script deletes first, because a full Redis then lets it write.
local deleted_until = KEYS[1]
local time, ttl = ARGV[1], ARGV[2]

if tonumber(time) > tonumber(redis.call('GET', deleted_until) or 0) then
	redis.call('DEL', deleted_until)
	redis.call('SET', deleted_until, time, 'PX', ttl)
end
return 1
