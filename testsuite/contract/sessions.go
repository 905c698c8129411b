package contract

import (
	"fmt"
	"math"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/redis/go-redis/v9"

	"github.com/compozy/temporal-redis/redisstate"
)

// SessionsBackend is an empty store of sessions for one test.
type SessionsBackend struct {
	// Open returns another Sessions on the same values, as another process would have, and closes
	// it at the end of the test. The suite sets a TTL in the options.
	Open func(tb testing.TB, opts redisstate.Options) *redisstate.Sessions
	// Pass ages the stored values by d.
	Pass func(tb testing.TB, d time.Duration)
	// Flush deletes all stored values.
	Flush func(tb testing.TB)
}

var sessionCases = []testCase[SessionsBackend]{
	{"keeps values of any name for all processes, until they are deleted", sessionKeepsValues},
	{"expires after its TTL, which each use extends and none shortens", sessionExpires},
}

// Sessions tests that the sessions of a backend keep the promises of [redisstate.Sessions]. It calls
// open once for each test; the tests run in parallel. It logs how many cases passed and returns the
// count; see [Tally].
//
// It does not test Redis outages.
func Sessions(t *testing.T, open func(tb testing.TB) SessionsBackend) *Tally {
	t.Helper()
	return run(t, "Sessions", sessionCases, open)
}

// SessionsOnRedis returns a backend that runs [redisstate.Sessions] on Redis. connect returns a
// client for another process, which may be the same client again, and closes it after the test. The
// servers may have other data.
func SessionsOnRedis(tb testing.TB, connect func(tb testing.TB) redis.UniversalClient) SessionsBackend {
	tb.Helper()
	keys := newRedisKeys(tb, connect(tb))
	return SessionsBackend{
		Open: func(tb testing.TB, opts redisstate.Options) *redisstate.Sessions {
			tb.Helper()
			opts.Namespace = keys.namespace
			opts.Registerer = prometheus.NewRegistry()
			sessions, err := redisstate.NewSessions(connect(tb), opts)
			must(tb, err)
			closeAtEnd(tb, sessions)
			return sessions
		},
		Pass:  keys.pass,
		Flush: keys.flush,
	}
}

// testSession is the Session of one process.
type testSession struct {
	*redisstate.Session
	tb testing.TB
}

func (b SessionsBackend) open(tb testing.TB, executionID string, ttl time.Duration) testSession {
	tb.Helper()
	opened, err := b.Open(tb, redisstate.Options{TTL: ttl}).Open(executionID)
	must(tb, err)
	return testSession{opened, tb}
}

// wantAll fails the test unless the session has exactly these values.
func (s testSession) wantAll(want map[string]any) {
	s.tb.Helper()
	all, err := s.All(s.tb.Context())
	if err != nil || len(all) != len(want) {
		s.tb.Fatalf("got %d values, %v; want %d", len(all), err, len(want))
	}
	for name, value := range want {
		one, err := s.Get(s.tb.Context(), name)
		must(s.tb, err)
		wantEqual(s.tb, fmt.Sprintf("%.40q by Get", name), string(one.JSON()), fmt.Sprint(value))
		wantEqual(s.tb, fmt.Sprintf("%.40q by All", name), string(all[name].JSON()), fmt.Sprint(value))
	}
	wantErr(s.tb, "a missing value", errOf(s.Get(s.tb.Context(), "missing")), redisstate.ErrNotFound)
}

func sessionKeepsValues(tb testing.TB, b SessionsBackend) {
	ctx := tb.Context()
	s := b.open(tb, "e", defaultTTL)
	same := b.open(tb, "e", defaultTTL) // in another process
	other := b.open(tb, "other", defaultTTL)
	must(tb, other.Set(ctx, "a", 5))
	values := map[string]any{"big": math.MaxInt64}
	for i, name := range []string{
		"a", "A", "a:b", "*", "{a}", " ", "\n", "\x00", "ä", "a\u0308", "%", "%00", "-1", "FIELDS", strings.Repeat("n", 1024),
	} {
		values[name] = i
	}

	same.wantAll(nil)
	must(tb, s.Set(ctx, "a", -1))
	for range 2 { // callers retry writes whose reply was lost
		must(tb, s.SetMany(ctx, values))
		same.wantAll(values)
	}

	must(tb, s.Delete(ctx, "a", "none", "a"))
	delete(values, "a")
	same.wantAll(values)

	for range 2 {
		must(tb, s.Drop(ctx))
		same.wantAll(nil)
	}
	other.wantAll(map[string]any{"a": 5})

	b.Flush(tb)
	must(tb, other.Set(ctx, "b", 6)) // the id of a lost session can be used again
	other.wantAll(map[string]any{"b": 6})
}

// All values of a session expire together.
func sessionExpires(tb testing.TB, b SessionsBackend) {
	ctx := tb.Context()
	s := b.open(tb, "e", shortTTL)
	must(tb, s.Set(ctx, "first", 0))
	for _, use := range []func() error{
		func() error { return s.Set(ctx, "a", 1) },
		func() error { return errOf(s.Get(ctx, "first")) },
		func() error { return errOf(s.All(ctx)) },
	} {
		b.Pass(tb, shortTTL*3/4)
		must(tb, use())
	}
	b.Pass(tb, shortTTL*3/4)
	s.wantAll(map[string]any{"first": 0, "a": 1})

	b.Pass(tb, shortTTL+time.Minute)
	s.wantAll(nil)

	longLived := b.open(tb, "e", 8*shortTTL)
	must(tb, longLived.Set(ctx, "a", 1))
	must(tb, s.Set(ctx, "b", 2)) // a shorter TTL does not shorten it
	b.Pass(tb, 7*shortTTL)
	s.wantAll(map[string]any{"a": 1, "b": 2})
}
