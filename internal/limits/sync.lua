-- Stores the backoffs and spent tokens of one process, and returns the current overrides, backoffs and budgets.
--
-- KEYS: the three keys of clock.lua, the number of the process's last batch, and for each of its queues the budget,
--       the rate and the latest time of the clock.
-- ARGV: the seven values that are named below, and then for each queue the tokens per minute, the tokens that the batch
--       has spent, and the tokens that it expects to spend.
-- Reply: the clock, the overrides, the backoffs, and for each queue the reply of syncBudget. Times are in µs.
local sentKey = KEYS[4]
local knownOverrides, knownBackoffs, newVersion = ARGV[1], ARGV[2], ARGV[3]
local newBackoffs, batch = ARGV[4], tonumber(ARGV[5])
local burst, maxDelay = tonumber(ARGV[6]), tonumber(ARGV[7])
local firstBudgetKey, firstBudgetArg = 5, 8

local function lengthenBackoffs()
	local nowMs = math.ceil(now / 1000)
	local readable, stored = pcall(cjson.decode, string.sub(read('GET', backoffsKey), versionLen + 1))
	local ends = {}
	for id, at in pairs(readable and type(stored) == 'table' and stored or {}) do
		if type(at) == 'number' and at > nowMs then
			ends[id] = math.min(at, nowMs + maxDelay / 1000)
		end
	end
	for id, ms in pairs(cjson.decode(newBackoffs)) do
		ends[id] = math.max(ends[id] or 0, nowMs + ms)
	end
	redis.call('SET', backoffsKey, newVersion .. cjson.encode(ends), 'PX', text(maxDelay / 1000))
end

-- Returns the value of key, or '=' if the value still has the version that the process knows.
local function unlessKnown(key, version)
	if read('GETRANGE', key, 0, versionLen - 1) == version then
		return '='
	end
	return read('GET', key)
end

local function within(lowest, time, highest)
	return math.min(math.max(time, lowest), highest)
end

-- Charges the spent tokens to a budget. Returns the budget's rate, the time at which its debt is paid off, and the time
-- at which it admits the next task.
local function syncBudget(budgetKey, rateKey, budgetClockKey, rate, spent, expected, knowsOverrides)
	local storedPaidAt = tonumber(read('GET', budgetKey)) or 0
	local storedRate, storedPullAt = string.match(read('GET', rateKey), '^([1-9]%d*) (%d+)$')
	storedRate, storedPullAt = tonumber(storedRate), tonumber(storedPullAt) or 0
	if not knowsOverrides then -- the process's rate may be outdated
		rate = storedRate or rate
	end
	-- Each budget has its own clock key, because a process can only correct the budgets of its own queues.
	local by = rate > 0 and setBackSince(budgetClockKey) or 0
	local paidAt, pullAt = within(now - burst, storedPaidAt - by, now + maxDelay), within(0, storedPullAt - by, now + burst)
	if rate == 0 then
		return rate, paidAt, pullAt
	end

	local clockWasSetBack = paidAt < storedPaidAt or pullAt < storedPullAt
	local hasNewRate = rate ~= storedRate and (storedRate or paidAt > now)
	if hasNewRate and storedRate and paidAt > now then -- a debt stays the same number of tokens
		paidAt = math.min(now + (paidAt - now) * storedRate / rate, now + maxDelay)
	end
	if expected > 0 then
		pullAt = math.min(math.max(pullAt, paidAt) + expected / rate * 60e6, now + burst)
	end
	paidAt = within(now - burst, paidAt + spent / rate * 60e6, now + maxDelay)
	if spent ~= 0 or expected > 0 or hasNewRate or clockWasSetBack then
		redis.call('SET', budgetKey, text(paidAt), 'PX', text((paidAt - now + burst) / 1000 + 1000))
		redis.call('SET', rateKey, text(rate) .. ' ' .. text(pullAt), 'PX', text((maxDelay + burst) / 1000))
	end
	return rate, paidAt, pullAt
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
for i = 0, (#KEYS - firstBudgetKey + 1) / 3 - 1 do
	local key, arg = firstBudgetKey + 3 * i, firstBudgetArg + 3 * i
	local spent, expected = isNew and tonumber(ARGV[arg + 1]) or 0, isNew and tonumber(ARGV[arg + 2]) or 0
	local rate, paidAt, pullAt = syncBudget(KEYS[key], KEYS[key + 1], KEYS[key + 2], tonumber(ARGV[arg]), spent, expected, reply[2] == '=')
	table.insert(reply, text(rate))
	table.insert(reply, text(paidAt))
	table.insert(reply, text(pullAt))
end
return reply
