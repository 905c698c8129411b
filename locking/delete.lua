-- Deletes a lock if it has this token, and returns 1 in that case. It keeps the counter and the copy of the lock, so
-- fencing tokens keep increasing and Lease.Follows sees the next grant.
local lock = KEYS[1]
local token = ARGV[1]

if redis.call('GETRANGE', lock, 0, #token - 1) == token then
	return redis.call('DEL', lock)
end
return 0
