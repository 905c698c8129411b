-- Deletes a record, unless another run has written to it. KEYS: the record. ARGV: the run id.
local record, own, most = KEYS[1], 'run ' .. ARGV[1], 256
local members = redis.call('ZRANGEBYSCORE', record, '-inf', '+inf', 'LIMIT', 0, most + 1)
-- A large record is left to expire. Otherwise each run of a frequently restarted id would read the marks of all others.
if #members > most then
	return 0
end
for _, member in ipairs(members) do
	if member:sub(1, 4) == 'run ' and member ~= own then
		return 0
	end
end
return redis.call('DEL', record)
