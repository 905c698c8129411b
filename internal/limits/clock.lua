-- Corrects the overrides and backoffs after Redis' clock was set back. sync.lua follows it in the same script.
--
-- KEYS: overrides, backoffs, and the latest time of the clock. Times are in µs, and in ms inside the first two.
-- ARGV: none.
-- Reply: nil, if it runs alone.
local overridesKey, backoffsKey, clockKey = KEYS[1], KEYS[2], KEYS[3]
local versionLen, noteEvery, noteTTL = 16, 1e6, 86400000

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

-- Notes the time in a key, and returns by how much the clock is behind the time that was there. Only one caller learns
-- of each step back, and none while Redis rejects writes.
local function setBackSince(key)
	local noted = tonumber(read('GET', key)) or 0
	if noted <= now and now < noted + noteEvery then
		return 0
	end
	local reply = redis.pcall('SET', key, text(now), 'PX', noteTTL)
	return type(reply) == 'table' and reply.err and 0 or math.max(noted - now, 0)
end

-- Moves the times in the JSON of a table, which are the numbers of these fields, and gives it a new version.
local function moveBack(key, by, fields)
	local json = string.sub(read('GET', key), versionLen + 1)
	for _, field in ipairs(fields) do
		json = string.gsub(json, '(' .. field .. '":)(%d+)', function(name, ms)
			return name .. text(math.max(tonumber(ms) - math.floor(by / 1000), 1))
		end)
	end
	if json ~= '' then
		redis.call('SET', key, string.format('%016.0f', now) .. json, 'KEEPTTL')
	end
end

local setBack = setBackSince(clockKey)
if setBack > 0 then
	moveBack(overridesKey, setBack, {'"at', '"until'})
	moveBack(backoffsKey, setBack, {'[^\\]'}) -- every field; an escaped quote is part of a name
end

