-- Runs after redislock's request for a lock, in the same round trip. If the request was granted, it issues the
-- fencing token and stores a copy of the lock. If not, it returns the holder and the free permits.
--
-- Granted: {'granted', fence, the lock that was granted before, other taken permits if they were counted...}
-- Refused: {'refused', the lock of the holder, free permits...}
local lock, counter, copy = KEYS[1], KEYS[2], KEYS[3]
local wanted, proposedFence, historyTTL = ARGV[1], ARGV[2], ARGV[3]

-- A fencing token is at least the clock in microseconds, so it increases even if the counter is lost. The caller
-- proposes its estimate of the clock, so that all masters issue the same token. It may lag by at most 0.1 s.
local function lowestFence()
	local time = redis.call('TIME')
	local clock = time[1] * 1e6 + time[2]
	if clock - proposedFence > 1e5 then
		return time[1] .. string.sub('00000' .. time[2], -6) -- as text, because Lua prints only 14 digits
	end
	return proposedFence
end

local function grant()
	local fence = lowestFence()
	if redis.call('ZADD', counter, 'GT', 'CH', fence, 'm') == 0 then -- the counter is ahead of the clock
		fence = redis.call('ZINCRBY', counter, '1', 'm')
	end
	redis.call('EXPIRE', counter, historyTTL)
	return {'granted', fence, redis.call('SET', copy, wanted, 'EX', historyTTL, 'GET') or ''}
end

local found = redis.call('GET', lock)
if #KEYS == 3 then -- a lock, or one specific permit
	if found == wanted then
		return grant()
	end
	return {'refused', found or ''}
end

-- The rest is for a request that will take any permit of a limit.
local queue, reservation = KEYS[4], KEYS[5]
local prefix, place, places = ARGV[4], tonumber(ARGV[5]), tonumber(ARGV[6])
local woken, waiter, reservationTTL = ARGV[7] == '1', ARGV[8], ARGV[9]

-- A process close to Redis could always beat the waiter that a release wakes. So a waiter that lost the race
-- reserves its permits. Until it gets one, others can take them only after a wake-up of their own.
local reservedPlaces, reservedBy = string.match(redis.call('GET', reservation) or '0 ', '(%d+) (.*)')
local reserved = woken and 0 or tonumber(reservedPlaces)
local mayReserve = waiter ~= '' and (reservedBy == '' or reservedBy == waiter)

-- After a limit was lowered, permits above it may still be held. They count as well.
local highest, taken = tonumber(ARGV[10]), {}
for other = 1, highest > places and highest or 0 do
	local value = redis.pcall('GET', prefix .. other) -- a failure counts as taken
	if value and value ~= wanted then
		table.insert(taken, tostring(other))
		if #taken == places then
			break
		end
	end
end
local full = #taken == places

if found == wanted and place > reserved and not full then
	redis.call('ZREM', queue, ARGV[5]) -- the wake-up of the last release
	if mayReserve then
		redis.call('DEL', reservation)
	end
	local reply = grant()
	for _, other in ipairs(taken) do
		table.insert(reply, other)
	end
	return reply
elseif found == wanted then
	redis.call('DEL', lock) -- the permit is reserved for another waiter, or the limit is full
end

-- The search stops at 8 free permits, so it reads about as many as are taken, however large the limit is.
local free, oldestLock, oldestAt = {}, '', math.huge
for step = 0, places - 1 do
	local other = (place + step) % places + 1
	local value = redis.pcall('GET', prefix .. other) -- fails while a Cluster moves the slot
	if type(value) == 'string' then
		local at = tonumber(string.match(value, '"at":(%d+)') or '')
		if at and at < oldestAt then
			oldestLock, oldestAt = value, at
		end
	elseif not value and other > reserved and not full then
		table.insert(free, tostring(other))
		if #free == 8 then
			break
		end
	end
end
if mayReserve and #free == 0 then
	redis.call('SET', reservation, ARGV[6] .. ' ' .. waiter, 'PX', reservationTTL)
end
return {'refused', oldestLock, unpack(free)}
