-- Extends the record of an open run, after removing what the run does not need.
--
-- KEYS: the record. ARGV: the time and the TTL in ms, the run id, and the time of the oldest use that the run needs.
-- Reply: the members.
local record, now, ttl, run, since = KEYS[1], ARGV[1], ARGV[2], ARGV[3], ARGV[4]
if redis.call('EXISTS', record) == 0 then
	return {}
end
redis.call('ZADD', record, '-' .. now, 'swept')
if redis.call('PTTL', record) < tonumber(ttl) then
	redis.call('PEXPIRE', record, ttl)
end
if redis.call('ZREM', record, 'reset ' .. run) == 1 then
	redis.call('ZADD', record, now, 'reset ' .. run)
else
	redis.call('ZREMRANGEBYSCORE', record, 0, '(' .. since)
end
return redis.call('ZRANGEBYSCORE', record, 0, '+inf')
