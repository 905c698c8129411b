-- Raises a fencing token counter to a value, unless it is higher. An expired counter restarts at this master's clock, so
-- the counter is kept until that clock has passed the value. The script never shortens the counter's TTL.
--
-- KEYS[1]  the counter
-- ARGV[1]  the fencing token
-- ARGV[2]  the TTL of a counter that is not ahead of the clock, in seconds
--
-- Reply: 'OK'

local counter, fence, historyTTL = KEYS[1], ARGV[1], ARGV[2]

local time = redis.call('TIME')
local ttl = historyTTL + math.max(math.floor(fence / 1e6) - time[1], 0)
redis.call('ZADD', counter, 'GT', fence, 'm')
redis.call('EXPIRE', counter, ttl, 'NX') -- GT alone would leave a new counter without a TTL
redis.call('EXPIRE', counter, ttl, 'GT')
return 'OK'
