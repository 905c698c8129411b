package limits

import (
	"context"
	"encoding/json"
	"time"

	"github.com/redis/go-redis/v9"
)

const (
	// reportEvery is the interval of reports. It grows by that much for each namesPerReport names, so that a
	// process writes about 50 KB a second at most.
	reportEvery    = time.Second
	namesPerReport = 500
	// reportGrace is for how long Redis keeps a report after the next one was due.
	reportGrace = 5 * time.Second
	// returnGrace is for how long a requeued attempt still counts after its delay: Temporal's timers are that late.
	returnGrace = time.Second
)

// waiter is an activity that waits for a limit or a lock, in this process or requeued by it.
type waiter struct {
	since time.Time
	until time.Time // zero while it is in this process
}

// CountWaiter counts an activity as a waiter in Admin.List, until the returned function is called. If the attempt
// was requeued, pass the delay to it, and else 0: the activity then counts until it is due on some worker again.
// activity identifies it over all its attempts, and since is when it began to wait.
func (v *View) CountWaiter(id ID, activity string, since time.Time) (done func(requeuedFor time.Duration)) {
	v.mu.Lock()
	defer v.mu.Unlock()
	e := v.use(id, time.Now())
	if e.waiters == nil {
		e.waiters = make(map[string]*waiter)
	}
	w := &waiter{since: since}
	e.waiters[activity] = w

	return func(requeuedFor time.Duration) {
		v.mu.Lock()
		defer v.mu.Unlock()
		switch {
		case e.waiters[activity] != w: // a later attempt has taken its place
		case requeuedFor > 0:
			w.until = time.Now().Add(requeuedFor + returnGrace)
		default:
			delete(e.waiters, activity)
		}
	}
}

func (e *entry) forgetReturnedWaiters(now time.Time) {
	for activity, w := range e.waiters {
		if !w.until.IsZero() && w.until.Before(now) {
			delete(e.waiters, activity)
		}
	}
}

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

// reportUntil stores reports until ctx ends, and then removes the last one. It ignores errors: the sync logs a
// missing permission, and the health monitor an outage.
func (v *View) reportUntil(ctx context.Context) {
	keys := []string{v.space.LimitReport(v.id), v.space.LimitReports(), v.space.LimitsKnown()}
	stored := false
	for pause := syncEvery; sleep(ctx, pause); {
		r := v.newReport()
		pause = reportEvery * time.Duration(1+len(r.Limits)/namesPerReport)
		text, _ := json.Marshal(r) // strings and numbers can always be encoded
		args := append([]any{v.id, text, (pause + reportGrace).Milliseconds()}, r.known()...)
		request, cancel := context.WithTimeout(context.Background(), opTimeout)
		stored = storeReport.Run(request, v.client, keys, args...).Err() == nil
		cancel()
	}
	if stored {
		request, cancel := context.WithTimeout(context.Background(), opTimeout)
		defer cancel()
		v.client.Del(request, keys[0])
	}
}

func (v *View) newReport() report {
	v.mu.Lock()
	defer v.mu.Unlock()
	r := report{Revision: revision, Process: v.process, Limits: make(map[string]usage, len(v.entries))}
	now := time.Now()
	for id, e := range v.entries {
		e.forgetReturnedWaiters(now)
		if id.Kind == Lock && len(e.waiters) == 0 {
			continue
		}
		u := usage{Base: e.base, Uses: v.stateOf(id, e, e.base, now).Values, Waiters: len(e.waiters)}
		u.Starts, u.Identities = e.starts.recent(v.redisTime(now)), e.identities
		for _, w := range e.waiters {
			if since := v.redisTime(w.since); u.Oldest == 0 || since < u.Oldest {
				u.Oldest = since
			}
		}
		r.Limits[id.String()] = u
	}
	return r
}
