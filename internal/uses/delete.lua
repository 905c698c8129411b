-- Deletes a record, unless another run has written to it. KEYS: the record. ARGV: the run id.
local record, own = KEYS[1], 'run ' .. ARGV[1]
-- A large record is left to expire. Otherwise each run of a frequently restarted id would read the marks of all others.
if redis.call('ZCARD', record) > 256 then
	return 0
end
for _, member in ipairs(redis.call('ZRANGEBYSCORE', record, '-inf', '+inf')) do
	if member:sub(1, 4) == 'run ' and member ~= own then
		return 0
	end
end
return redis.call('DEL', record)
