-- Describes a log without sending its content. Returns, as strings: its last id; the number of its unpacked entries; the
-- estimated bytes of one of them, and of all keys; the time of its last event; the final status of its newest run,
-- or ""; and when it was packed, in ms.
local seq, log, snapshot, details = KEYS[1], KEYS[3], KEYS[4], KEYS[5]
local final_score = tonumber(ARGV[1])
local key_bytes, field_bytes = 100 + #seq, 400

local packed = redis.call('HGET', details, 'packed') or ''
local packed_id, packed_at, packed_end, last_event = string.match(packed, '^(%d+) (%d+) (%S+) (%S+)\n')

local entries, entry_bytes = redis.call('LLEN', log), 0
if entries > 0 then
	last_event = string.match(redis.call('LINDEX', log, -1), '"time":"([^"]+)"')
	for quarter = 1, 3 do
		entry_bytes = entry_bytes + math.ceil(#redis.call('LINDEX', log, math.floor(entries * quarter / 4)) / 3)
	end
end

local bytes = (entries > 0 and 5 or 3) * key_bytes + #packed + entries * entry_bytes
local run, began = '', 0
for _, field in ipairs(redis.call('HKEYS', details)) do
	local kind = string.sub(field, 1, 2)
	if kind == 'r:' then
		local id = tonumber(redis.call('HGET', details, field)) or 0
		if id > began and field ~= 'r:' then
			run, began = string.sub(field, 3), id
		end
	elseif kind == 'p:' then
		bytes = bytes + #redis.call('HGET', details, field)
	elseif field ~= 'packed' then
		bytes = bytes + field_bytes
	end
end

local ending
local score = tonumber(redis.call('ZMSCORE', snapshot, run .. '/')[1] or 0)
if score >= final_score then
	local body = redis.call('HGET', details, string.format('%.0f:', score) .. run .. '/')
	ending = string.match(body or '', '"status":"([%u_]+)"')
elseif packed_id and began <= tonumber(packed_id) then
	ending = packed_end
end
return {redis.call('GET', seq) or '', tostring(entries), tostring(entry_bytes), tostring(bytes),
	last_event or '', ending or '', packed_at or '0'}
