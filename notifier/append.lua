-- Appends events to the log, updates the snapshot, and publishes the events, each with its id.
--
-- KEYS: seq, epoch, log, snapshot and details of one workflow id.
-- ARGV: 'publish' or 'spublish', and the channel;
--       for a new log, the number before its first id, which is the time in µs, and its epoch;
--       the log's length in entries, its retention in ms, and its TTL in ms;
--       '1' to check the permissions first;
--       for each event its body, run id, score ('p' for progress, '' to leave the snapshot as it is) and task key;
--       optionally the channel of the stream, and a message for that channel.
-- Reply: the last id; the number of tasks in the snapshot; and, if a run starts or the TTL was extended, 1 and the
--        number of fields in the details, or else 0 and 0.
--
-- It stores progress only for tasks in the snapshot. No reader would see other progress, since the first status
-- of a task deletes it.
--
-- Redis does not undo a script that fails. So the script can check first whether the user may run
-- its commands, and it publishes last: Redis allows PUBLISH also while it rejects writes. Commands that older
-- versions did not need go through pcall for the same reason. Only a definite denial stops the append: if the
-- check itself fails, the real commands decide. Redis 8.8 requires the right number of arguments in that check.
-- It extends the TTL of a key when less than the retention is left, so also when the key is new.
local seq, epoch, log, snapshot, details = unpack(KEYS)
local publish, channel = ARGV[1], ARGV[2]
local seed, new_epoch = ARGV[3], ARGV[4]
local length, retention, ttl = ARGV[5], ARGV[6], ARGV[7]
local check_permissions = ARGV[8]

local call = redis.call
local function id(n)
	return string.format('%.0f', n)
end

-- An append can arrive after its own retry, and after later appends of its publisher. Reports whether a field of the details
-- has such a later event than body. Source and number are the last fields of a body.
local function has_later(field, body)
	local pattern, tail = '"source":"([^"]*)","number":(%d+)}$', -100
	local stored = redis.pcall('HGET', details, field)
	if type(stored) ~= 'string' then
		return false
	end
	local source, number = string.match(string.sub(body, tail), pattern)
	local stored_source, stored_number = string.match(string.sub(stored, tail), pattern)
	return source and source == stored_source and tonumber(stored_number) > tonumber(number)
end

local count = math.floor((#ARGV - 8) / 4)
local stream, message = ARGV[4 * count + 9], ARGV[4 * count + 10]
if check_permissions == '1' and redis.acl_check_cmd then
	local needed = {
		{'incrby', seq, '1'}, {'pexpire', seq, '1'}, {'setnx', epoch, ''},
		{'rpush', log, ''}, {'ltrim', log, '0', '-1'}, {'zadd', snapshot, '1', ''}, {'zcard', snapshot},
		{'hset', details, '', ''}, {'hdel', details, ''}, {publish, channel, ''}, stream and {'publish', stream, ''}}
	for _, command in ipairs(needed) do
		local answered, allowed = pcall(redis.acl_check_cmd, unpack(command))
		if answered and not allowed then
			return redis.error_reply('NOPERM this user may not run ' .. command[1] .. ' on the keys or channels of events')
		end
	end
end
if count == 0 then -- a probe, which only shows that Redis runs this script
	return {0, 0, 0, 0}
end

local known = call('GET', seq)
local before = tonumber(known or seed)
call('INCRBY', seq, known and count or id(before + count))
call('SETNX', epoch, new_epoch)
local begun, bodies, last = false, {}, nil
for i = 1, count do
	local body, run, score, task = unpack(ARGV, 4 * i + 5, 4 * i + 8)
	bodies[i] = body
	if run ~= last and not stream then -- a stream event starts no run
		begun, last = redis.pcall('HSETNX', details, 'r:' .. run, id(before + i)) ~= 0 or begun, run
	end
	if score == 'p' then
		if redis.pcall('ZMSCORE', snapshot, task)[1] ~= false and not has_later('p:' .. task, body) then
			call('HSET', details, 'p:' .. task, body)
		end
	elseif score ~= '' then
		local old = tonumber(redis.pcall('ZMSCORE', snapshot, task)[1] or 0)
		if old < tonumber(score) then
			call('ZADD', snapshot, 'GT', score, task)
			call('HDEL', details, id(old) .. ':' .. task, 'p:' .. task)
		end
		if old < tonumber(score) or old == tonumber(score) and not has_later(score .. ':' .. task, body) then
			call('HSET', details, score .. ':' .. task, body)
		end
	end
end
if call('RPUSH', log, unpack(bodies)) > tonumber(length) then
	call('LTRIM', log, '-' .. length, -1)
end
for _, key in ipairs(KEYS) do
	local left = redis.pcall('PTTL', key)
	if type(left) ~= 'number' or left < tonumber(retention) and left ~= -2 then
		call('PEXPIRE', key, ttl)
		begun = true
	end
end
local tasks = call('ZCARD', snapshot)
local fields = begun and redis.pcall('HLEN', details)
for i = 1, count do
	call(publish, channel, '{"id":' .. id(before + i) .. ',' .. string.sub(bodies[i], 2))
end
if stream then
	call('PUBLISH', stream, '{"id":' .. id(before + count) .. ',' .. string.sub(message, 2))
end
return {before + count, tasks, begun and 1 or 0, type(fields) == 'number' and fields or 0}
