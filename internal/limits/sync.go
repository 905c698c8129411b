package limits

import (
	"context"
	_ "embed"
	"encoding/json"
	"errors"
	"fmt"
	"strconv"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/compozy/temporal-redis/internal/connection/backoff"
	"github.com/compozy/temporal-redis/internal/connection/rediserr"
	"github.com/compozy/temporal-redis/internal/keys"
)

var (
	//go:embed clock.lua
	clockSource string
	//go:embed sync.lua
	syncSource string

	clockScript = redis.NewScript(clockSource)
	syncScript  = redis.NewScript(clockSource + syncSource)
)

func clockKeys(space keys.Space) []string {
	return []string{space.LimitOverrides(), space.LimitBackoffs(), space.LimitsClock()}
}

// CorrectClock moves the stored times back if Redis' clock was set back. It fails only in an outage. If the Redis user
// may not run scripts, the workers make the same correction.
func CorrectClock(ctx context.Context, client redis.UniversalClient, space keys.Space) error {
	if err := clockScript.Run(ctx, client, clockKeys(space)).Err(); isOutage(wrap("read the clock", err)) {
		return err
	}
	return nil
}

const (
	// opTimeout bounds a request of a View.
	opTimeout = 2 * time.Second
	// reviewEvery is how often a View checks whether something that has an end time, such as a pause or a backoff, has
	// ended. So the View notices an end at most this late.
	reviewEvery = 100 * time.Millisecond
	// deniedPause is the interval of syncs while Redis denies them.
	deniedPause = 5 * time.Second
)

// syncer runs sync.lua for a View, one request at a time.
type syncer struct {
	*View
	number      int  // the number of the last batch of charges
	unconfirmed bool // Redis has not confirmed the last batch, so each sync resends it unchanged
}

// request is what one sync sends.
type request struct {
	keys     []string
	args     []any
	queues   []ID
	backoffs map[ID]time.Time
	done     chan struct{} // see View.nextSync
}

func (s *syncer) syncUntil(ctx context.Context) {
	wantedAt := time.Now()
	for ctx.Err() == nil {
		pause := syncEvery
		if time.Since(wantedAt) > idleAfter {
			pause = idleSyncEvery
		}
		switch err := s.sync(); {
		case err == nil:
			select {
			case <-s.syncNow:
				wantedAt = time.Now()
			case <-time.After(pause):
			case <-ctx.Done():
			}
		case isOutage(err):
			backoff.Sleep(ctx, syncEvery)
		default:
			backoff.Sleep(ctx, deniedPause)
		}
	}
}

// isOutage reports whether err means that this process cannot use Redis at all, and not only that Redis rejects this
// script.
func isOutage(err error) bool {
	return errors.Is(err, rediserr.ErrUnavailable) || errors.Is(err, rediserr.ErrClosed) || rediserr.IsShutOut(err)
}

// flush syncs until Redis has all spent tokens and backoffs of this process, or a sync fails. An unconfirmed batch is
// sent first.
func (s *syncer) flush() {
	for s.hasUnsent() {
		if err := s.sync(); err != nil {
			s.log.Warn("the last calls of Spend or Backoff in this process may not have reached Redis, "+
				"so other workers may not count them", "error", err)
			return
		}
	}
}

func (s *syncer) hasUnsent() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, e := range s.entries {
		if e.hasNews(time.Now()) {
			return true
		}
	}
	return false
}

func (s *syncer) sync() error {
	ctx, cancel := context.WithTimeout(context.Background(), opTimeout)
	defer cancel()
	req := s.newRequest()
	if req.done != nil {
		defer close(req.done)
	}
	reply, err := syncScript.Run(ctx, s.client, req.keys, req.args...).StringSlice()
	var unknown rediserr.UnknownRetries
	for unknown.Wait(ctx, err) { // a retry is safe, because Redis charges each batch only once
		reply, err = syncScript.Run(ctx, s.client, req.keys, req.args...).StringSlice()
	}
	if err == nil {
		err = s.accept(req, reply)
	}
	if err == nil {
		return nil
	}
	err = wrap("sync", err)
	if !isOutage(err) {
		s.continueAlone(err)
	}
	return err
}

func (s *syncer) newRequest() request {
	s.mu.Lock()
	defer s.mu.Unlock()
	req := request{
		keys:     append(clockKeys(s.space), s.space.LimitSent(s.id)),
		backoffs: make(map[ID]time.Time),
	}
	req.done, s.nextSync = s.nextSync, nil
	if !s.unconfirmed {
		s.beginBatch()
	}

	now := time.Now()
	var budgets []any
	backoffMillis := make(map[string]int64)
	for id, e := range s.entries {
		if e.backoff.After(now) {
			req.backoffs[id] = e.backoff
			backoffMillis[id.String()] = e.backoff.Sub(now).Milliseconds()
		}
		if id.Kind == Queue {
			b := s.budgetOf(id, e, now)
			req.queues = append(req.queues, id)
			req.keys = append(req.keys, s.space.LimitBudget(id.Name), s.space.LimitRate(id.Name), s.space.LimitClock(id.Name))
			budgets = append(budgets, b.rate, b.sent.spent, b.sent.expected)
		}
	}

	var backoffs []byte
	var version string
	if len(backoffMillis) > 0 || s.knowsBackoffBeyondCap(now) {
		backoffs, _ = json.Marshal(backoffMillis) // strings and numbers can always be encoded
		version = newVersion()
	}
	number := 0
	if s.unconfirmed {
		number = s.number
	}
	req.args = []any{s.overrides.version, s.backoffs.version, version, backoffs, number, Burst.Microseconds(), MaxDelay.Microseconds()}
	req.args = append(req.args, budgets...)
	return req
}

// knowsBackoffBeyondCap reports whether Redis' clock was set back before clock.lua could notice that. The sign is a
// backoff that ends more than MaxDelay from now. Any write of the backoffs caps them again. The caller holds the
// mutex.
func (s *syncer) knowsBackoffBeyondCap(now time.Time) bool {
	latest := s.redisTime(now.Add(MaxDelay + staleAfter))
	for _, end := range s.backoffs.Entries {
		if end > latest {
			return true
		}
	}
	return false
}

// beginBatch moves the unsent charges of all budgets into a new batch. The caller holds the mutex.
func (s *syncer) beginBatch() {
	s.number++
	for _, e := range s.entries {
		b := &e.budget
		b.sent, b.unsent = b.unsent, charges{}
		s.unconfirmed = s.unconfirmed || b.sent != charges{}
	}
}

// accept updates the View with a reply of sync.lua.
func (s *syncer) accept(req request, reply []string) error {
	const firstBudget, perBudget, unchanged = 3, 3, "="
	now := time.Now()
	if len(reply) != firstBudget+perBudget*len(req.queues) {
		return fmt.Errorf("an unknown reply of %d elements", len(reply))
	}
	redisNow := ParseMicros(reply[0])
	overrides, backoffs := s.overrides, s.backoffs // no lock is needed: only this goroutine changes them
	if reply[1] != unchanged {
		overrides = ParseTable[Settings](reply[1])
	}
	if reply[2] != unchanged {
		backoffs = ParseTable[Millis](reply[2])
	}

	s.mu.Lock()
	defer s.mu.Unlock()
	s.overrides, s.backoffs = overrides, backoffs
	s.skew = redisNow.Sub(now)
	resumed := !s.isFresh(now)
	s.syncedAt, s.denied, s.unconfirmed = now, false, false
	for id, sent := range req.backoffs {
		if e := s.entries[id]; e != nil && e.backoff.Equal(sent) {
			e.backoff = time.Time{} // Redis has stored the backoff; a local copy would survive if an operator clears it
		}
	}
	local := func(micros string) time.Time { return now.Add(ParseMicros(micros).Sub(redisNow)) }
	for i, id := range req.queues {
		e := s.entries[id]
		if e == nil {
			continue
		}
		stored := reply[firstBudget+perBudget*i:]
		rate, _ := strconv.Atoi(stored[0])
		e.budget = budget{known: true, rate: rate, paidAt: local(stored[1]), pullAt: local(stored[2]), unsent: e.budget.unsent}
		s.budgetOf(id, e, now).charge(e.budget.unsent, now)
		s.notify(id, e, now)
	}
	if resumed { // the View was stale, so callers of Read may be waiting
		s.notifyAll(now)
	}
	return nil
}

// continueAlone lets limits work with what this process knows, while Redis denies the sync. Unsent tokens and
// backoffs are kept until Redis allows the sync again.
func (s *syncer) continueAlone(err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.denied {
		s.log.Warn("this worker ignores overrides of limits, and shares no token budget or backoff; "+
			"if the error is a denied permission, allow its Redis user EVAL, EVALSHA, TIME, GET, GETRANGE and SET", "error", err)
	}
	s.denied = true
	now := time.Now()
	for _, e := range s.entries {
		e.budget.forgetRepaid(now)
	}
	s.notifyAll(now)
}

// ParseMicros parses a Unix time in microseconds. A text that is not a number gives a time long ago.
func ParseMicros(text string) time.Time {
	micros, _ := strconv.ParseInt(text, 10, 64)
	return time.UnixMicro(micros)
}
