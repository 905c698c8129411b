-- Corrects the overrides and backoffs after Redis' clock was set back. sync.lua follows it in the same script.
--
-- KEYS: overrides, backoffs, and the latest time of the clock. Times are in µs, but in ms inside overrides and backoffs.
-- ARGV: none.
-- Reply: nil, if it runs alone.
local overridesKey, backoffsKey, clockKey = KEYS[1], KEYS[2], KEYS[3]
local versionLen, noteEvery, noteTTL = 16, 1e6, 86400000

local time = redis.call('TIME')
local now = time[1] * 1e6 + time[2]

-- Formats a whole number with all its digits. Lua's own conversion prints only 14 digits.
local function text(number)
	return string.format('%.0f', number)
end

-- Runs a command that reads a string. A key of another type counts as empty, and the next write replaces it. Other
-- errors end the script.
local function read(...)
	local value = redis.pcall(...)
	if type(value) == 'table' and not string.find(value.err, 'WRONGTYPE') then
		return redis.call(...)
	end
	return type(value) == 'string' and value or ''
end

-- Stores the current time in key, and returns how far the clock is behind the time that was stored before. When the
-- clock is set back, only the first caller gets a result above 0. While Redis rejects writes, the result is 0.
local function setBackSince(key)
	local noted = tonumber(read('GET', key)) or 0
	if noted <= now and now < noted + noteEvery then
		return 0
	end
	local reply = redis.pcall('SET', key, text(now), 'PX', noteTTL)
	return type(reply) == 'table' and reply.err and 0 or math.max(noted - now, 0)
end

-- Moves the times in the JSON at key back, and gives the value a new version. fields are patterns that match the names
-- of the JSON fields that contain times.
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

