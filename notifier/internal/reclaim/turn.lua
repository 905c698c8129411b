-- Takes, renews or ends the turn to reclaim the memory of a master.
--
-- KEYS: the turn, and the result of the last round.
-- ARGV: the id of the process, and the TTL of the turn in ms. A TTL of 0 ends the turn, and may be followed by a new
--       result and its TTL in ms.
-- Reply, as strings: the process whose turn it is, the result of the last round or '', and that result's TTL in ms.
--
-- The script deletes first, because a full Redis then lets it write.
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
