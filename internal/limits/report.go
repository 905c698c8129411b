package limits

import "github.com/redis/go-redis/v9"

// revision tells the reports of this version from those of 0.5.0, which have none.
const revision = 1

// report is what a process stores about itself.
type report struct {
	Revision int              `json:"revision,omitempty"`
	Process  string           `json:"process"`
	Limits   map[string]usage `json:"limits"` // by ID.String
}

// usage is what a process reports about one name.
type usage struct {
	Base    Values `json:"base,omitzero"`
	Uses    Values `json:"uses,omitzero"`
	Waiters int    `json:"waiters,omitempty"`
	Oldest  millis `json:"oldest,omitempty"` // when the oldest waiter began to wait

	Starts     starts   `json:"starts,omitempty"`
	Identities []string `json:"identities,omitempty"` // of the process's pollers
}

// storeReport has a report, and what outlives it, expire by Redis' clock.
var storeReport = redis.NewScript(`
local now = redis.call('TIME')[1] * 1000
local process, report, ttl = ARGV[1], ARGV[2], ARGV[3]
redis.call('SET', KEYS[1], report, 'PX', ttl)
redis.call('ZREMRANGEBYSCORE', KEYS[2], '-inf', string.format('%.0f', now))
redis.call('ZADD', KEYS[2], string.format('%.0f', now + ttl), process)
redis.call('PEXPIRE', KEYS[2], 3600000)
for i = 4, #ARGV, 2 do
	redis.call('ZADD', KEYS[3], string.format('%.0f', now + ARGV[i + 1]), ARGV[i])
end
if #ARGV > 3 then
	redis.call('ZREMRANGEBYSCORE', KEYS[3], '-inf', string.format('%.0f', now))
	redis.call('PEXPIRE', KEYS[3], 86400000)
end
return 1`)
