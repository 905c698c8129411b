-- Stores the report of a process. The report and the entries of both sets expire by Redis' clock. TTLs are in ms.
--
-- KEYS: the report, the set of processes that report, and the set of known limits.
-- ARGV: the process, its report and that report's TTL, and then each known limit with its TTL.
-- Reply: 1.
local reportKey, reportsKey, knownKey = KEYS[1], KEYS[2], KEYS[3]
local process, report, ttl = ARGV[1], ARGV[2], ARGV[3]

local now = redis.call('TIME')[1] * 1000
redis.call('SET', reportKey, report, 'PX', ttl)
redis.call('ZREMRANGEBYSCORE', reportsKey, '-inf', string.format('%.0f', now))
redis.call('ZADD', reportsKey, string.format('%.0f', now + ttl), process)
redis.call('PEXPIRE', reportsKey, 3600000)
for i = 4, #ARGV, 2 do
	local member, memberTTL = ARGV[i], ARGV[i + 1]
	redis.call('ZADD', knownKey, string.format('%.0f', now + memberTTL), member)
end
if #ARGV > 3 then
	redis.call('ZREMRANGEBYSCORE', knownKey, '-inf', string.format('%.0f', now))
	redis.call('PEXPIRE', knownKey, 86400000)
end
return 1
