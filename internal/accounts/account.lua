-- Takes a request's cost from the state of an account, or replaces that state. state.go explains the state, and has
-- the same arithmetic for outages.
--
-- KEYS: the account, and the index of all accounts.
-- ARGV: the account's id, its least TTL in ms, its state if there is none, and one of
--         'take', the id of the process, the head of its line
--         'swap', the new state
-- Reply: '1' if it did that and else '0', and the state afterwards.
--
-- A stored value is the time of its state in µs, a space, and the state as JSON.
local key, index = KEYS[1], KEYS[2]
local id, ttl, initial, operation = ARGV[1], tonumber(ARGV[2]), ARGV[3], ARGV[4]
local reserveShare, maxUrgentPriority, startIntervalSeconds, timerSlackSeconds, maxIntervalsAhead = 0.1, 2, 0.2, 0.02, 3
local requests, units = 1, 4

local time = redis.call('TIME')
local now = time[1] * 1e6 + time[2]

-- Lua itself prints only 14 digits.
local function text(number)
	return string.format('%.0f', number)
end

-- A key of another type counts as empty, and the next write replaces it. Other errors end the script.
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

local function aheadOf(s, process, h)
	local sum = {0, 0, 0, 0}
	for other, first in pairs(s.lines) do
		local precedes = first.priority < h.priority or (first.priority == h.priority and first.age > h.age)
		if other ~= process and precedes then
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

-- Takes do not make a swap fail, or a busy account could never be corrected. They are carried over instead.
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
	new.epoch = s.epoch
	return true
end

local function decode(json)
	local s = cjson.decode(json)
	s.buckets, s.lines = s.buckets or {}, s.lines or {}
	return s
end

-- It leaves out empty tables, which could be encoded as arrays. It also sets the TTL.
local function encode(s)
	for _, b in pairs(s.buckets) do
		if b.rate == 0 then -- a window is kept until its reset
			ttl = math.max(ttl, math.ceil(1000 * (b.reset_at - s.clock)))
		end
	end
	s.buckets = next(s.buckets) and s.buckets or nil
	s.lines = next(s.lines) and s.lines or nil
	return cjson.encode(s)
end

-- Returns the reply for a state that was stored at a time.
local function operate(json, at)
	local s = decode(json)
	advance(s, math.max(now - at, 0) / 1e6)
	if operation == 'take' then
		local isGranted = take(s, ARGV[5], cjson.decode(ARGV[6]))
		return {isGranted and '1' or '0', encode(s)}
	end
	local new = decode(ARGV[5])
	if swap(s, new) then
		return {'1', encode(new)}
	end
	return {'0', encode(s)}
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

-- A user that may not write the index only misses the listing.
if redis.pcall('ZADD', index, text(now / 1000 + ttl), id) == 1 then
	redis.pcall('ZREMRANGEBYSCORE', index, '-inf', text(now / 1000))
end
redis.pcall('PEXPIRE', index, text(ttl), 'NX')
redis.pcall('PEXPIRE', index, text(ttl), 'GT')
return reply
