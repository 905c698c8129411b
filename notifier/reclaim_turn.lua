-- Takes or renews the turn to reclaim the memory of a master. Returns the result of the last round and its TTL in ms, or
-- nil if it is another process's turn. With a TTL of 0 it ends the turn instead, and stores a result if there is one.
-- It deletes first, because a full Redis then lets the script write.
local turn, last_result = KEYS[1], KEYS[2]
local process, turn_ttl, result, result_ttl = ARGV[1], ARGV[2], ARGV[3], ARGV[4]

local holder = redis.call('GET', turn)
if holder and holder ~= process then
	return false
end
redis.call('DEL', turn)
if turn_ttl ~= '0' then
	redis.call('SET', turn, process, 'PX', turn_ttl)
elseif result then
	redis.call('SET', last_result, result, 'PX', result_ttl)
end
return {redis.call('GET', last_result) or '', tostring(redis.call('PTTL', last_result))}
