-- Records that a process waits for a lock or limit, and decides whether the process blocks for a wake-up or sleeps.
-- seniority.go has the design. Times are in milliseconds on Redis' clock.
--
-- KEYS[1]  the waiter lists of the name, as JSON: one for each number of permits that waiters pass
-- ARGV[1]  the number of permits, or 0 for a lock
-- ARGV[2]  the id of the process
-- ARGV[3]  when its wait started, from an earlier reply; 0 at first
-- ARGV[4]  for how long it has waited
-- ARGV[5]  the second in which it was last counted, from an earlier reply
-- ARGV[6]  its number of waiting Acquire calls; 0 removes its entry
--
-- Reply: {1 if its turn is near or else 0, when its wait started, the current second, the number of waiting processes,
-- the longest wait}. It is empty after a removal, and if Redis did not store the list.
local key, permits, id = KEYS[1], ARGV[1], ARGV[2]
local since, waited = tonumber(ARGV[3]), tonumber(ARGV[4])
local countedIn, calls = tonumber(ARGV[5]), tonumber(ARGV[6])

local maxListed, nearWhileStill, nearWhileMoving, window = 6, 2, 4, 1000
local entryTTL = 1500 -- a process calls this script about every 800 ms

local time = redis.call('TIME')
local second = tonumber(time[1])
local now = second * 1000 + math.floor(time[2] / 1000)
if since == 0 or since > now then
	since = now - waited
end

local function isRecent(at)
	return at <= now and now - at < entryTTL -- the clock may have been set back
end

local lists = {}
local isReadable, stored = pcall(cjson.decode, redis.pcall('GET', key))
for size, list in pairs(isReadable and type(stored) == 'table' and stored or {}) do
	if type(list) == 'table' and (list.second == second or list.second == second - 1) then
		lists[size] = list
	end
end
local list = lists[permits] or {oldest = {}, changed = now, current = {processes = 0, calls = 0}}
lists[permits] = list

-- Count each process once a second. The count of the current second is incomplete, so the previous count is kept.
if list.second ~= second then
	list.second = second
	list.previous = list.current
	list.current = {processes = 0, calls = 0}
end
if calls > 0 and countedIn ~= second then
	list.current.processes = list.current.processes + 1
	list.current.calls = list.current.calls + calls
end

-- Keep the oldest of this process and the entries that have not expired.
local own = {id = id, since = since, seen = now}
local oldest, wasListed = calls > 0 and {own} or {}, false
for _, entry in ipairs(list.oldest) do
	if entry.id == id then
		wasListed = entry.since == since
	elseif isRecent(entry.seen) then
		table.insert(oldest, entry)
	end
end
table.sort(oldest, function(a, b)
	return a.since < b.since or (a.since == b.since and a.id < b.id)
end)
local isListed = calls > 0 and (#oldest <= maxListed or table.remove(oldest) ~= own)
if isListed ~= wasListed then
	list.changed = now
end
list.oldest = oldest

local status = redis.pcall('SET', key, cjson.encode(lists), 'PX', entryTTL) -- a full Redis rejects this
if calls == 0 or not status or status.err then
	return {}
end

local function sinceOf(position)
	return oldest[math.min(position, #oldest)].since
end
local nearUpTo = sinceOf(nearWhileStill)
if isRecent(list.changed) then
	nearUpTo = math.max(nearUpTo + window, sinceOf(nearWhileMoving))
end
local processes = math.max(list.previous.processes, list.current.processes)
return {since <= nearUpTo and 1 or 0, since, second, processes, now - oldest[1].since}
