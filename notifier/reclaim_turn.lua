-- Takes or renews the turn to reclaim the memory of a master. Returns whose turn it is, the result of the last round, and
-- that result's TTL in ms. With a TTL of 0 it ends the turn instead, and stores a result if there is one.
-- It deletes first, because a full Redis then lets the script write.
local turn, last_result = KEYS[1], KEYS[2]
local process, turn_ttl, result, result_ttl = ARGV[1], ARGV[2], ARGV[3], ARGV[4]

local holder = redis.call('GET', turn) or process
if holder == process then
	redis.call('DEL', turn)
	if turn_ttl ~= '0' then
		redis.call('SET', turn, process, 'PX', turn_ttl)
	elseif result then
		redis.call('SET', last_result, result, 'PX', result_ttl)
	end
end
return {holder, redis.call('GET', last_result) or '', tostring(redis.call('PTTL', last_result))}
