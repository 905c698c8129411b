-- The script with which workers of 0.7.0 append. Do not change it.
local call = redis.call
local function id(n)
	return string.format('%.0f', n)
end

local count = math.floor((#ARGV - 8) / 4)
local stream, message = ARGV[4 * count + 9], ARGV[4 * count + 10]
if ARGV[8] == '1' and redis.acl_check_cmd then
	local needed = {
		{'incrby', KEYS[1], '1'}, {'pexpire', KEYS[1], '1'}, {'setnx', KEYS[2], ''},
		{'rpush', KEYS[3], ''}, {'ltrim', KEYS[3], '0', '-1'}, {'zadd', KEYS[4], '1', ''}, {'zcard', KEYS[4]},
		{'hset', KEYS[5], '', ''}, {'hdel', KEYS[5], ''}, {ARGV[1], ARGV[2], ''}, stream and {'publish', stream, ''}}
	for _, command in ipairs(needed) do
		local answered, allowed = pcall(redis.acl_check_cmd, unpack(command))
		if answered and not allowed then
			return redis.error_reply('NOPERM this user may not run ' .. command[1] .. ' on the keys or channels of events')
		end
	end
end

local known = call('GET', KEYS[1])
local before = tonumber(known or ARGV[3])
call('INCRBY', KEYS[1], known and count or id(before + count))
call('SETNX', KEYS[2], ARGV[4])
local begun, bodies, last = false, {}, nil
for i = 1, count do
	local body, run, score, task = unpack(ARGV, 4 * i + 5, 4 * i + 8)
	bodies[i] = body
	if run ~= last then
		begun, last = redis.pcall('HSETNX', KEYS[5], 'r:' .. run, id(before + i)) ~= 0 or begun, run
	end
	if score == 'p' then
		if redis.pcall('ZMSCORE', KEYS[4], task)[1] ~= false then
			call('HSET', KEYS[5], 'p:' .. task, body)
		end
	elseif score ~= '' then
		local old = tonumber(redis.pcall('ZMSCORE', KEYS[4], task)[1] or 0)
		if old < tonumber(score) then
			call('ZADD', KEYS[4], 'GT', score, task)
			call('HDEL', KEYS[5], id(old) .. ':' .. task, 'p:' .. task)
		end
		if old <= tonumber(score) then
			call('HSET', KEYS[5], score .. ':' .. task, body)
		end
	end
end
if call('RPUSH', KEYS[3], unpack(bodies)) > tonumber(ARGV[5]) then
	call('LTRIM', KEYS[3], '-' .. ARGV[5], -1)
end
for _, key in ipairs(KEYS) do
	local left = redis.pcall('PTTL', key)
	if type(left) ~= 'number' or left < tonumber(ARGV[6]) and left ~= -2 then
		call('PEXPIRE', key, ARGV[7])
		begun = true
	end
end
local tasks = call('ZCARD', KEYS[4])
local fields = begun and redis.pcall('HLEN', KEYS[5])
for i = 1, count do
	call(ARGV[1], ARGV[2], '{"id":' .. id(before + i) .. ',' .. string.sub(bodies[i], 2))
end
if stream then
	call('PUBLISH', stream, '{"id":' .. id(before + count) .. ',' .. string.sub(message, 2))
end
return {before + count, tasks, begun and 1 or 0, type(fields) == 'number' and fields or 0}
