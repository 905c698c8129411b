-- Stores the backoffs and spent tokens of one process, and returns what it has to know.
--
-- KEYS: overrides, backoffs, the number of the process's last batch, and the budgets of its queues.
-- ARGV: see below, and then for each budget by how many µs the batch moves it.
-- Reply: the clock in µs, the overrides, the backoffs, and the time of each budget in µs.
local overridesKey, backoffsKey, sentKey = KEYS[1], KEYS[2], KEYS[3]
local knownOverrides, knownBackoffs, newVersion = ARGV[1], ARGV[2], ARGV[3]
local newBackoffs, batch = ARGV[4], tonumber(ARGV[5])
local burst, maxDelay = tonumber(ARGV[6]), tonumber(ARGV[7])
local versionLen, firstBudgetKey, firstBudgetArg = 16, 4, 8

local time = redis.call('TIME')
local now = time[1] * 1e6 + time[2]

-- Lua itself prints only 14 digits.
local function text(number)
	return string.format('%.0f', number)
end

-- A key of another type counts as empty, and the next write replaces it. Other errors end the script.
local function read(...)
	local value = redis.pcall(...)
	if type(value) == 'table' and not string.find(value.err, 'WRONGTYPE') then
		return redis.call(...)
	end
	return type(value) == 'string' and value or ''
end

local function lengthenBackoffs()
	local nowMs = math.ceil(now / 1000)
	local readable, stored = pcall(cjson.decode, string.sub(read('GET', backoffsKey), versionLen + 1))
	local ends = {}
	for id, at in pairs(readable and type(stored) == 'table' and stored or {}) do
		if type(at) == 'number' and at > nowMs then
			ends[id] = at
		end
	end
	for id, ms in pairs(cjson.decode(newBackoffs)) do
		ends[id] = math.max(ends[id] or 0, nowMs + ms)
	end
	redis.call('SET', backoffsKey, newVersion .. cjson.encode(ends), 'PX', text(maxDelay / 1000))
end

-- Returns '=' if the process has this version.
local function unlessKnown(key, version)
	if read('GETRANGE', key, 0, versionLen - 1) == version then
		return '='
	end
	return read('GET', key)
end

if newBackoffs ~= '' then
	lengthenBackoffs()
end
local reply = {text(now), unlessKnown(overridesKey, knownOverrides), unlessKnown(backoffsKey, knownBackoffs)}

-- A batch arrives again if its reply was lost.
local isNew = batch > 0 and batch > (tonumber(read('GET', sentKey)) or 0)
if isNew then
	redis.call('SET', sentKey, ARGV[5], 'PX', text(maxDelay / 1000))
end
for i = 0, #KEYS - firstBudgetKey do
	local key, cost = KEYS[firstBudgetKey + i], tonumber(ARGV[firstBudgetArg + i])
	local at = math.max(tonumber(read('GET', key)) or 0, now - burst)
	if isNew and cost ~= 0 then
		at = math.min(math.max(at + cost, now - burst), now + maxDelay)
		redis.call('SET', key, text(at), 'PX', text((at - now + burst) / 1000 + 1000))
	end
	table.insert(reply, text(at))
end
return reply
