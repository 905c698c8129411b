-- Takes a request's cost from the state of an account, or replaces that state. state.go explains the state, and has
-- the same arithmetic for outages.
--
-- KEYS: the account, the index of all accounts, and the overflows of the account's lines and retries (overflow.go).
-- ARGV: the account's id, its minimum TTL in ms, its state if there is none, the operation, the id of the process
--       ('' for a swap), and the operand as JSON:
--         'take'   the head of the process's line
--         'retry'  the process's requests that back off
--         'swap'   the new state
-- Reply: '1' if the operation succeeded and else '0', the state afterwards, and the number of lines in the overflow.
--
-- A stored value is the time of its state in µs, a space, and the state as JSON.
local key, index, linesOverflow, retryingOverflow = KEYS[1], KEYS[2], KEYS[3], KEYS[4]
local id, ttl, initial = ARGV[1], tonumber(ARGV[2]), ARGV[3]
local operation, caller, operand = ARGV[4], ARGV[5], ARGV[6]
local maxListed, scoreBase, retryingTTLSeconds = 8, 1e6, 3
-- An overflow's entry has to outlast the poll interval of a process that the state does not list.
local overflowTTLSeconds = 3
local reserveShare, maxUrgentPriority, startIntervalSeconds, timerSlackSeconds, maxIntervalsAhead = 0.1, 2, 0.2, 0.02, 3
local requests, units = 1, 4

local time = redis.call('TIME')
local now = time[1] * 1e6 + time[2]

-- Formats a whole number with all its digits. Lua's own conversion prints only 14 digits.
local function text(number)
	return string.format('%.0f', number)
end

-- If the key has another type than a string, the account counts as new, and the SET below replaces the key. After any
-- other error, GET is repeated with redis.call, which ends the script with that error.
local stored = redis.pcall('GET', key)
if type(stored) == 'table' and not string.find(stored.err, 'WRONGTYPE') then
	redis.call('GET', key)
end
stored = type(stored) == 'string' and stored or ''

local function advance(s, passed)
	s.clock = s.clock + passed
	s.pause = math.max(s.pause - passed, 0)
	s.next = math.max(s.next - passed, -timerSlackSeconds)
	for _, b in pairs(s.buckets) do
		b.left = math.min(b.left + b.rate * passed, b.size)
		b.valid = math.max(b.valid - passed, 0)
	end
	local lines = {}
	for process, h in pairs(s.lines) do
		h.age = h.age + passed
		h.ttl = h.ttl - passed
		if h.ttl > 0 then
			lines[process] = h
		end
	end
	s.lines = lines
	local retrying = {}
	for process, r in pairs(s.retrying) do
		if s.clock - r.at < retryingTTLSeconds then
			retrying[process] = r
		end
	end
	s.retrying = retrying
end

local function chargeFor(s, estimate)
	local cost = {unpack(estimate)}
	for _, b in pairs(s.buckets) do
		if estimate[b.unit + 1] > b.size then
			cost[b.unit + 1] = math.min(cost[b.unit + 1], reserveShare * b.size)
		end
	end
	return cost
end

local function add(sum, cost)
	for u = 1, units do
		sum[u] = sum[u] + cost[u]
	end
end

local function precedes(h, other)
	return h.priority < other.priority or (h.priority == other.priority and h.age > other.age)
end

local function aheadOf(s, process, h)
	local sum = {0, 0, 0, 0}
	for other, first in pairs(s.lines) do
		if other ~= process and precedes(first, h) then
			add(sum, chargeFor(s, first.cost))
		end
	end
	return sum
end

local function missing(b, priority, own, ahead)
	local reserve = reserveShare * math.min(b.size, 60 * b.rate)
	if priority <= maxUrgentPriority then
		reserve = reserve / 2
	end
	return math.min(own[b.unit + 1] + reserve, b.size) + ahead[b.unit + 1] - b.left
end

local function mustWait(s, h, own, ahead)
	for _, b in pairs(s.buckets) do
		if b.valid > 0 and missing(b, h.priority, own, ahead) > 0 then
			return true
		end
	end
	local skipsInterval = h.is_successor and s.gap > 0
	return s.pause > 0 or (not skipsInterval and s.next + ahead[requests] * s.gap > 0)
end

local function take(s, process, h)
	local own = chargeFor(s, h.cost)
	if mustWait(s, h, own, aheadOf(s, process, h)) then
		s.lines[process] = h
		return false
	end
	s.lines[process] = nil
	add(s.taken, own)
	s.next = math.min(s.next + s.gap, maxIntervalsAhead * s.gap)
	for _, b in pairs(s.buckets) do
		if missing(b, h.priority, own, {0, 0, 0, 0}) > 0 then
			s.next = math.max(s.next, startIntervalSeconds)
		end
		b.left = math.max(b.left - own[b.unit + 1], 0)
	end
	return true
end

-- Replaces the state s with new, unless another swap has changed the version. Requests that were granted since new was
-- read do not make the swap fail, or a busy account could never be corrected. Their costs are charged to new instead.
local function swap(s, new)
	if new.version ~= s.version then
		return false
	end
	advance(new, math.max(s.clock - new.clock, 0))
	for _, b in pairs(new.buckets) do
		local takenSince = math.max(s.taken[b.unit + 1] - new.taken[b.unit + 1], 0)
		b.left = math.max(b.left - takenSince, 0)
	end
	new.version, new.taken, new.lines, new.next = s.version + 1, s.taken, s.lines, math.min(s.next, maxIntervalsAhead * new.gap)
	new.epoch, new.retrying = s.epoch, s.retrying
	return true
end

local function returnsLater(r, other)
	return r.at + r.longest > other.at + other.longest
end

-- Sorts the processes in entries, keeps the first maxListed, and moves the others to the sorted set overflow. If the
-- Redis user may not write that set, the only effect is that operators see too few waiters.
local function trim(entries, isBefore, overflow, countField)
	local processes = {}
	for process in pairs(entries) do
		processes[#processes + 1] = process
	end
	if #processes <= maxListed then
		return
	end
	table.sort(processes, function(a, b)
		return isBefore(entries[a], entries[b]) or (not isBefore(entries[b], entries[a]) and a < b)
	end)
	for i = maxListed + 1, #processes do
		local count = math.min(entries[processes[i]][countField], scoreBase - 1)
		redis.pcall('ZADD', overflow, text((time[1] + overflowTTLSeconds) * scoreBase + count), processes[i])
		entries[processes[i]] = nil
	end
	redis.pcall('ZREMRANGEBYSCORE', overflow, '-inf', text(time[1] * scoreBase - 1))
	redis.pcall('PEXPIRE', overflow, text(1000 * overflowTTLSeconds))
end

local function decode(json)
	local s = cjson.decode(json)
	s.buckets, s.lines, s.retrying = s.buckets or {}, s.lines or {}, s.retrying or {}
	return s
end

-- Returns the state as JSON, and extends ttl to the last reset of a window. Empty tables are left out, because cjson
-- could encode them as arrays.
local function encode(s)
	for _, b in pairs(s.buckets) do
		if b.rate == 0 then -- A rate of 0 marks a fixed window, which has to be kept until its reset.
			ttl = math.max(ttl, math.ceil(1000 * (b.reset_at - s.clock)))
		end
	end
	s.buckets = next(s.buckets) and s.buckets or nil
	s.lines = next(s.lines) and s.lines or nil
	s.retrying = next(s.retrying) and s.retrying or nil
	return cjson.encode(s)
end

-- Runs the operation on the state in json, which was stored at the time at, and returns the script's reply.
local function operate(json, at)
	local s = decode(json)
	advance(s, math.max(now - at, 0) / 1e6)
	local isDone = true
	if operation == 'take' then
		isDone = take(s, caller, cjson.decode(operand))
	elseif operation == 'retry' then
		s.retrying[caller] = cjson.decode(operand)
		s.retrying[caller].at = s.clock
	else
		local new = decode(operand)
		isDone = swap(s, new)
		s = isDone and new or s
	end
	trim(s.lines, precedes, linesOverflow, 'length')
	trim(s.retrying, returnsLater, retryingOverflow, 'count')
	local unlisted = tonumber(redis.pcall('ZCARD', linesOverflow)) or 0
	if unlisted > 0 and operation == 'take' and (isDone or s.lines[caller]) then
		unlisted = unlisted - (tonumber(redis.pcall('ZREM', linesOverflow, caller)) or 0)
	end
	return {isDone and '1' or '0', encode(s), text(unlisted)}
end

local space = string.find(stored, ' ', 1, true)
local isReadable, reply
if space then
	isReadable, reply = pcall(operate, string.sub(stored, space + 1), tonumber(string.sub(stored, 1, space - 1)))
end
if not isReadable then
	reply = operate(initial, now)
end
redis.call('SET', key, text(now) .. ' ' .. reply[2], 'PX', text(ttl))

-- Adds the account to the index of all accounts. If the Redis user may not write the index, the only effect is that
-- listings miss the account.
if redis.pcall('ZADD', index, text(now / 1000 + ttl), id) == 1 then
	redis.pcall('ZREMRANGEBYSCORE', index, '-inf', text(now / 1000))
end
redis.pcall('PEXPIRE', index, text(ttl), 'NX')
redis.pcall('PEXPIRE', index, text(ttl), 'GT')
return reply
