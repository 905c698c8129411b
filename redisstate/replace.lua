-- Overwrites a config, unless it no longer has the expected content. Replies with 1 if it did, or else with 0.
--
-- KEYS[1]  the config
-- ARGV[1]  the beginning of the expected value, at least up to its digest
-- ARGV[2]  the new value, followed by the options of SET
if redis.call('GETRANGE', KEYS[1], 0, #ARGV[1] - 1) ~= ARGV[1] then
	return 0
end
redis.call('SET', KEYS[1], unpack(ARGV, 2))
return 1
