-- Deletes a lock if it has this token. It keeps the counter and the copy of the lock, so fencing tokens keep increasing
-- and Lease.Follows sees the next grant.
--
-- KEYS[1]  the lock or permit
-- ARGV[1]  the token
--
-- Reply: 1 if the lock was deleted, or else 0
local lock = KEYS[1]
local token = ARGV[1]

if redis.call('GETRANGE', lock, 0, #token - 1) == token then
	return redis.call('DEL', lock)
end
return 0
