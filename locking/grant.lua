-- Runs after redislock's request for a lock, in the same round trip. If the request was granted, it issues the
-- fencing token and stores a copy of the lock. If not, it returns the holder and the free permits.
--
-- KEYS[1]   the lock, or the requested permit
-- KEYS[2]   its fencing token counter
-- KEYS[3]   the copy of its last grant, followed by the fencing token that this master first issued for it. With ':' and a
--           lock token, it names the key that marks that token as revoked (revoke.lua)
-- ARGV[1]   the value that the request has tried to store
-- ARGV[2]   the proposed fencing token
-- ARGV[3]   the TTL of the copy, and of a counter that is not ahead of the clock, in seconds
--
-- A request that will take any permit of a limit also has these:
--
-- KEYS[4]   the wake-ups
-- KEYS[5]   the reservation
-- ARGV[4]   the key of a permit without its number
-- ARGV[5]   the number of the requested permit
-- ARGV[6]   the number of permits
-- ARGV[7]   1 if a release has woken the caller
-- ARGV[8]   the name under which the caller reserves the permits, or ''
-- ARGV[9]   the TTL of the reservation, in milliseconds
-- ARGV[10]  the highest permit that may be held
-- ARGV[11]  the key of the shared search, or '' to search alone. It is not among KEYS, so that the script also runs
--           where an ACL denies that key
--
-- Reply: {'granted', fencing token, the copy before this grant, other taken permits if they were counted...}
--    or: {'refused', the lock of the oldest holder, free permits...}
local lock, counter, copy = KEYS[1], KEYS[2], KEYS[3]
local wanted, proposedFence, historyTTL = ARGV[1], ARGV[2], ARGV[3]
local token = string.sub(wanted, 1, 22)

local function startsWith(value, prefix)
	return value and string.sub(value, 1, #prefix) == prefix
end

-- A fencing token is at least the clock in microseconds, so it increases even if the counter is lost. The caller
-- proposes its estimate of the clock, so that all masters issue the same token. It may lag by at most 0.1 s.
local function lowestFence(time)
	local clock = time[1] * 1e6 + time[2]
	if clock - proposedFence > 1e5 then
		return time[1] .. string.sub('00000' .. time[2], -6) -- as text, because Lua prints only 14 digits
	end
	return proposedFence
end

-- An expired counter restarts at the clock, so a counter that is ahead is kept until the clock has passed it. A counter
-- of 2^53 or more makes each request fail, so it expires as usual.
local function counterTTL(fence, time)
	local secondsAhead = fence / 1e6 - time[1]
	if secondsAhead < 1 or fence >= 2 ^ 53 then
		return historyTTL
	end
	return historyTTL + math.floor(secondsAhead)
end

local function grant()
	local time = redis.call('TIME')
	local fence = lowestFence(time)
	if redis.call('ZADD', counter, 'GT', 'CH', fence, 'm') == 0 then -- the counter is ahead of the clock
		fence = redis.call('ZINCRBY', counter, '1', 'm')
	end
	redis.call('EXPIRE', counter, counterTTL(tonumber(fence), time))
	local previous = redis.call('SET', copy, wanted .. fence, 'EX', historyTTL, 'GET')
	if startsWith(previous, wanted) then -- a repeated request, with no other grant in between
		redis.call('SET', copy, previous, 'KEEPTTL')
	end
	return {'granted', fence, previous or ''}
end

local found = redis.call('GET', lock)
if found == wanted and type(redis.pcall('GET', copy .. ':' .. token)) == 'string' then -- fails while a Cluster moves the slot
	redis.call('DEL', lock) -- the request has arrived after its own release, or after ForceRelease
	return {'refused', ''}
end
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
local highest, searchKey = tonumber(ARGV[10]), ARGV[11]

-- A process close to Redis could always beat the waiter that a release wakes. So a waiter that lost the race
-- reserves its permits. Until it gets one, others can take them only after a wake-up of their own.
local reservedPlaces, reservedBy = string.match(redis.call('GET', reservation) or '0 ', '(%d+) (.*)')
local reserved = woken and 0 or tonumber(reservedPlaces)
local mayReserve = waiter ~= '' and (reservedBy == '' or reservedBy == waiter)

-- A request can arrive after its own retry was granted. It must not delete that permit, whose lease may be valid. If the
-- caller still waits for the reply, it learns from the count below whether a lowered limit is full.
local wasGranted = found == wanted and startsWith(redis.call('GET', copy), token)

-- Waiters share a search that has read many permits, so that its cost does not grow with their number. A shared search
-- can only cause a refusal, never a grant. It is stored as
-- '<time in ms> <1 if a lowered limit is full> 0 <free permits with commas> <lock of the oldest holder>'.
-- The 0 has no meaning, but version 1.0.2 cannot parse the value without it.
local searchTTL, maxFree, maxSharedFree, maxCheapReads = 500, 8, 1000, 50
local now, shared
if searchKey ~= '' then
	local time = redis.call('TIME')
	now = time[1] * 1000 + math.floor(time[2] / 1000)
	local stored = redis.pcall('GET', searchKey)
	local at, isFull, free, oldest = string.match(type(stored) == 'string' and stored or '', '^(%d+) (%d) %d+ ([%d,]*) (.*)')
	if at and math.abs(now - at) <= searchTTL then -- the key outlives its TTL if the clock is set back
		shared = {isFull = isFull == '1', free = free, oldest = oldest}
	end
end

-- After a limit was lowered, permits above it may still be held. They count as well. A request that is refused anyway
-- relies on the shared search.
local full, taken = shared and shared.isFull and not wasGranted, {}
if highest > places and not full and (found == wanted or not shared) then
	for other = 1, highest do
		local value = redis.pcall('GET', prefix .. other) -- a failure counts as taken
		if value and value ~= wanted then
			table.insert(taken, tostring(other))
			if #taken == places then
				break
			end
		end
	end
	full = #taken == places
end

if wasGranted or (found == wanted and place > reserved and not full) then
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

local function mayTake(permit)
	return permit > reserved and permit <= places and not full
end

-- Both searches return the lock of the oldest holder, and the free permits that the caller may take.
local function reuseSearch()
	local free = {}
	for _, isAbove in ipairs({true, false}) do -- from the requested permit on, so that waiters get different ones
		for other in string.gmatch(shared.free, '%d+') do
			local permit = tonumber(other)
			if #free == maxFree then
				break
			elseif (permit > place) == isAbove and mayTake(permit) and not redis.pcall('GET', prefix .. other) then
				table.insert(free, other)
			end
		end
	end
	return shared.oldest, free
end

-- The search stops at maxFree permits, so it reads about as many as are taken, however large the limit is. But a
-- waiter completes a search that was not cheap, in order to share it. In a slow Redis, more than maxFree permits are
-- being handed over at any time, and separate searches for those would keep Redis slow.
local function search()
	local oldest, oldestAt = '', math.huge
	local free, freeForAnyone = {}, {}
	for step = 0, places - 1 do
		local other = (place + step) % places + 1
		local value = redis.pcall('GET', prefix .. other) -- fails while a Cluster moves the slot
		if type(value) == 'string' then
			local at = tonumber(string.match(value, '"at":(%d+)') or '')
			if at and at < oldestAt then
				oldest, oldestAt = value, at
			end
		elseif not value then
			if not full and #freeForAnyone < maxSharedFree then
				table.insert(freeForAnyone, other)
			end
			if mayTake(other) and #free < maxFree then
				table.insert(free, tostring(other))
			end
			if #free == maxFree and (searchKey == '' or step < maxCheapReads or #freeForAnyone == maxSharedFree) then
				return oldest, free
			end
		end
	end
	if searchKey ~= '' then
		table.sort(freeForAnyone)
		local fields = {now, full and 1 or 0, 0, table.concat(freeForAnyone, ','), oldest}
		redis.pcall('SET', searchKey, table.concat(fields, ' '), 'PX', searchTTL) -- a full Redis rejects this
	end
	return oldest, free
end

local oldest, free = (shared and reuseSearch or search)()
if mayReserve and #free == 0 then
	redis.call('SET', reservation, ARGV[6] .. ' ' .. waiter, 'PX', reservationTTL)
end
return {'refused', oldest, unpack(free)}
