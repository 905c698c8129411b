-- Adds members to a record. KEYS: the record. ARGV: the time and the TTL in ms, and the members.
local record, now, ttl = KEYS[1], tonumber(ARGV[1]), tonumber(ARGV[2])
for i = 3, #ARGV do
	redis.call('ZADD', record, 'GT', ARGV[1], ARGV[i])
end
if redis.call('PTTL', record) < ttl then
	redis.call('PEXPIRE', record, ARGV[2])
end
-- No sweep trims the record of an id that is not an open workflow, so it could grow forever.
if #redis.call('ZRANGEBYSCORE', record, '-inf', ttl - now) == 0 then
	redis.call('ZREMRANGEBYSCORE', record, 0, now - 2 * ttl)
end
return 0
