-- Appends events to the log of a workflow id, updates its snapshot, and publishes the events, each with its id.
--
-- Returns {the last id, the number of tasks in the snapshot if one is new and else 0, 1 if a run begins or the
-- time to live was extended and else 0}.
--
-- Redis does not undo a script that ends with an error. So the script can check first whether the user may run
-- its commands, and it publishes last: Redis allows PUBLISH also while it refuses writes. Commands that older
-- versions did not need go through pcall for the same reason.
local counter, epoch, log, snapshot, details = unpack(KEYS)
local publish, channel = ARGV[1], ARGV[2] -- PUBLISH or SPUBLISH
local seed, newEpoch = ARGV[3], ARGV[4] -- for a new log
local length, retention, timeToLive = ARGV[5], ARGV[6], ARGV[7] -- entries, ms, ms
local checkPermissions = ARGV[8] == '1'
-- Each event has four more arguments: body, run id, score and task key.
local count = (#ARGV - 8) / 4

local call = redis.call

-- Lua itself prints only 14 digits.
local function digits(n)
	return string.format('%.0f', n)
end

if checkPermissions and redis.acl_check_cmd then
	local needed = {incrby = counter, rpush = log, ltrim = log, zadd = snapshot, zcard = snapshot,
		hset = details, hdel = details, setnx = epoch, pexpire = counter, [publish] = channel}
	for command, name in pairs(needed) do
		if not redis.acl_check_cmd(command, name, '') then
			return redis.error_reply('NOPERM this user may not run ' .. command .. ' on the keys or channels of events')
		end
	end
end

-- All keys get the same time to live: when less than the retention is left, and when a reply shows that one of
-- them may be new.
local left = redis.pcall('PTTL', epoch)
local extend = type(left) ~= 'number' or left < tonumber(retention)

local lastID = call('INCRBY', counter, count)
if lastID == count then
	lastID = call('INCRBY', counter, seed)
	extend = true
end
if extend then
	call('SETNX', epoch, newEpoch)
end

-- Stores a status unless the snapshot has a newer one of its task, and returns 1 if the task is new.
local function putStatus(task, score, body)
	local old = tonumber(redis.pcall('ZMSCORE', snapshot, task)[1] or 0)
	local new = 0
	if old < tonumber(score) then
		new = call('ZADD', snapshot, 'GT', score, task)
		call('HDEL', details, digits(old) .. ':' .. task, 'p:' .. task)
	end
	if old <= tonumber(score) then
		call('HSET', details, score .. ':' .. task, body)
	end
	return new
end

local ids, bodies, lastRun, newTasks = {}, {}, nil, 0
for i = 1, count do
	local body, run, score, task = unpack(ARGV, 4 * i + 5, 4 * i + 8)
	ids[i], bodies[i] = digits(lastID - count + i), body
	if run ~= lastRun and redis.pcall('HSETNX', details, 'r:' .. run, ids[i]) ~= 0 then
		extend = true
	end
	lastRun = run
	if score == 'p' then -- progress
		call('HSET', details, 'p:' .. task, body)
	elseif score ~= '' then -- an empty one leaves the snapshot as it is
		newTasks = newTasks + putStatus(task, score, body)
	end
end

local entries = call('RPUSH', log, unpack(bodies))
if entries > tonumber(length) then
	call('LTRIM', log, '-' .. length, -1)
end
local tasks = 0
if newTasks > 0 then
	tasks = call('ZCARD', snapshot)
	extend = extend or tasks == newTasks
end
extend = extend or entries == count
if extend then
	for _, key in ipairs(KEYS) do
		call('PEXPIRE', key, timeToLive)
	end
end

for i = 1, count do
	call(publish, channel, '{"id":' .. ids[i] .. ',' .. string.sub(bodies[i], 2))
end
return {lastID, tasks, extend and 1 or 0}
