-- Revokes a lock token: deletes its lock, and marks the token, so that no request that is still in flight stores the
-- lock again (grant.lua, hold.lua). It keeps the counter and the copy of the lock, so fencing tokens keep increasing and
-- Lease.Follows sees the next grant.
--
-- KEYS[1]  the lock or permit
-- ARGV[1]  the token
-- ARGV[2]  the key of the mark. It is not among KEYS, so that the script also runs while a Cluster moves the slot
-- ARGV[3]  the TTL of the mark, in milliseconds
-- ARGV[4]  only for the stray copy of a hold: the key of the note that its release does not report a loss; see hold.lua
-- ARGV[5]  the TTL of that note, in milliseconds
--
-- Reply: 1 if the lock was deleted, or else 0
local lock = KEYS[1]
local token, mark, markTTL = ARGV[1], ARGV[2], ARGV[3]
local note, noteTTL = ARGV[4], ARGV[5]

local deleted = 0
if redis.call('GETRANGE', lock, 0, #token - 1) == token then
	deleted = redis.call('DEL', lock)
	if note then
		redis.pcall('SET', note, 'ended:', 'PX', noteTTL)
	end
end
redis.pcall('SET', mark, '', 'PX', markTTL) -- a full Redis may reject this
return deleted
