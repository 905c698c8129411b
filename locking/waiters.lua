-- Records that a process waits for a lock or limit, and decides whether the process blocks for a wake-up or sleeps.
-- seniority.go has the design. Times are in milliseconds on Redis' clock.
--
-- KEYS[1]  the waiter lists of the name: a line for each number of permits, level of urgency and group
-- ARGV[1]  the number of the list; see listNumber in waiterlist.go
-- ARGV[2]  the id of the process
-- ARGV[3]  when its wait started, from an earlier reply; 0 at first
-- ARGV[4]  for how long it has waited
-- ARGV[5]  the second in which it was last counted, from an earlier reply
-- ARGV[6]  its number of waiting Acquire calls; 0 removes its entry
--
-- Reply: {1 if its turn is near or else 0, when its wait started, the current second, the number of waiting processes,
-- the longest wait}. It is empty after a removal, and if Redis did not store the list.
--
-- A line has these fields, with spaces between them. Each call writes the key, and JSON would be twice as large.
--
--   the number of the list, the second of the last call, when the entries last changed,
--   the processes and the calls counted in that second, the same two for the second before,
--   the entries, oldest first, as '<start of the wait>:<id>:<last check-in>'
local key, list, id = KEYS[1], ARGV[1], ARGV[2]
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

-- Find the line of this list. Keep the lines of other lists while they are in use.
local lines, changed, entries = {}, now, ''
local current, previous = {processes = 0, calls = 0}, {processes = 0, calls = 0}
local stored = redis.pcall('GET', key)
local linePattern = '((%d+) (%d+) (%d+) (%d+) (%d+) (%d+) (%d+) ([^\n]*))'
for line, number, usedIn, changedAt, lastProcesses, lastCalls, earlierProcesses, earlierCalls, listed in
	string.gmatch(type(stored) == 'string' and stored or '', linePattern)
do
	local age = second - usedIn
	local isInUse = age == 0 or age == 1
	if isInUse and number ~= list then
		table.insert(lines, line)
	elseif isInUse then
		changed, entries = tonumber(changedAt), listed
		previous = {processes = tonumber(lastProcesses), calls = tonumber(lastCalls)}
		if age == 0 then
			current = previous
			previous = {processes = tonumber(earlierProcesses), calls = tonumber(earlierCalls)}
		end
	end
end

-- Count each process once a second. The count of the current second is incomplete, so the previous count is kept.
if calls > 0 and countedIn ~= second then
	current.processes = current.processes + 1
	current.calls = current.calls + calls
end

-- Keep the oldest of this process and the entries that have not expired.
local oldest, position, wasListed = {}, 1, false
for entry, otherSince, otherID, seen in string.gmatch(entries, '((%d+):([^:]+):(%d+))') do
	otherSince = tonumber(otherSince)
	if otherID == id then
		wasListed = otherSince == since
	elseif isRecent(tonumber(seen)) then
		table.insert(oldest, entry)
		if otherSince <= since then
			position = #oldest + 1
		end
	end
end
local isListed = calls > 0 and position <= maxListed
if isListed then
	table.insert(oldest, position, string.format('%d:%s:%d', since, id, now))
	oldest[maxListed + 1] = nil
end
if isListed ~= wasListed then
	changed = now
end

table.insert(lines, string.format('%s %d %d %d %d %d %d ', list, second, changed,
	current.processes, current.calls, previous.processes, previous.calls) .. table.concat(oldest, ' '))
local status = redis.pcall('SET', key, table.concat(lines, '\n'), 'PX', entryTTL) -- a full Redis rejects this
if calls == 0 or not status or status.err then
	return {}
end

local function sinceOf(rank)
	return tonumber(string.match(oldest[math.min(rank, #oldest)], '%d+'))
end
local nearUpTo = sinceOf(nearWhileStill)
if isRecent(changed) then
	nearUpTo = math.max(nearUpTo + window, sinceOf(nearWhileMoving))
end
local processes = math.max(previous.processes, current.processes)
return {since <= nearUpTo and 1 or 0, since, second, processes, now - sinceOf(1)}
